//! The syntax of the demo's commands.

/// A command that only the demo's shell can run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DemoCommand {
    /// NODES.
    Nodes,
    /// STOP NODE number, ...
    Stop(Vec<u8>),
    /// KILL NODE number, ...
    Kill(Vec<u8>),
    /// START NODE number, ...
    Start(Vec<u8>),
    /// ADD NODE.
    Add,
    /// LOGINS [ON|OFF].
    Logins(Option<bool>),
    /// TOUR.
    Tour,
}

/// How the commands begin, for completion. ADD also begins a statement, and is completed as such.
pub(crate) const PHRASES: [&str; 6] = ["NODES", "STOP NODE", "KILL NODE", "START NODE", "LOGINS", "TOUR"];

/// The words of a text's first line, in upper case.
fn words_of(text: &str) -> impl Iterator<Item = String> {
    let line = text.trim_start().split(['\n', '\r', ';']).next().unwrap_or_default();
    line.split([' ', '\t', ',']).filter(|word| !word.is_empty()).map(str::to_ascii_uppercase)
}

/// Whether a text begins with one of the demo's commands. ADD IDENTITY and START TRANSACTION are left to the server.
pub(crate) fn is_command(text: &str) -> bool {
    let mut words = words_of(text);
    match (words.next().unwrap_or_default().as_str(), words.next()) {
        ("NODES" | "LOGINS" | "TOUR" | "STOP" | "KILL", _) => true,
        ("START", next) => next.is_none_or(|next| next != "TRANSACTION"),
        ("ADD", Some(next)) => next == "NODE" || next == "NODES",
        _ => false,
    }
}

/// Parses a line for which [`is_command`] holds.
pub(crate) fn parse(line: &str) -> Result<DemoCommand, String> {
    let words: Vec<String> = words_of(line).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words.as_slice() {
        ["NODES"] => Ok(DemoCommand::Nodes),
        ["TOUR"] => Ok(DemoCommand::Tour),
        ["ADD", "NODE"] => Ok(DemoCommand::Add),
        ["LOGINS"] => Ok(DemoCommand::Logins(None)),
        ["LOGINS", state @ ("ON" | "OFF")] => Ok(DemoCommand::Logins(Some(*state == "ON"))),
        ["STOP", rest @ ..] => numbers("STOP", rest).map(DemoCommand::Stop),
        ["KILL", rest @ ..] => numbers("KILL", rest).map(DemoCommand::Kill),
        ["START", rest @ ..] => numbers("START", rest).map(DemoCommand::Start),
        ["ADD", ..] => Err("ADD NODE adds one node to starling demo, and takes nothing else".to_owned()),
        ["LOGINS", ..] => Err("LOGINS takes ON or OFF".to_owned()),
        _ => Err(format!("{} takes no arguments", words.first().unwrap_or(&""))),
    }
}

fn numbers(verb: &str, words: &[&str]) -> Result<Vec<u8>, String> {
    let words = words.strip_prefix(&["NODE"]).or(words.strip_prefix(&["NODES"])).unwrap_or(words);
    let numbers: Option<Vec<u8>> = words.iter().map(|word| word.parse().ok()).collect();
    let mut numbers = numbers.filter(|numbers| !numbers.is_empty()).ok_or_else(|| {
        format!("{verb} takes the number of a node of starling demo, as in {verb} NODE 2. NODES lists the nodes")
    })?;
    numbers.sort_unstable();
    numbers.dedup();
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_with_the_same_first_word_are_not_commands() {
        for statement in ["ADD IDENTITY 'a' TO ROLE b", "add\nidentity", "start transaction;", "tours", ""] {
            assert!(!is_command(statement), "{statement}");
        }
    }

    #[test]
    fn commands_are_read() {
        for (line, command) in [
            ("nodes;", DemoCommand::Nodes),
            ("kill 3", DemoCommand::Kill(vec![3])),
            ("Stop Node 2,1, 2", DemoCommand::Stop(vec![1, 2])),
            ("START NODES 1 2", DemoCommand::Start(vec![1, 2])),
            ("add node", DemoCommand::Add),
            ("logins off", DemoCommand::Logins(Some(false))),
        ] {
            assert!(is_command(line), "{line}");
            assert_eq!(parse(line), Ok(command), "{line}");
        }
        for line in ["STOP", "KILL NODE", "START NODE 127.0.0.2", "KILL NODE 300", "ADD NODE 4", "LOGINS 1", "TOUR 2"] {
            assert!(is_command(line) && parse(line).is_err(), "{line}");
        }
    }
}

//! The texts of the command HELP, from `help.txt`.
//!
//! In that file, a line `# NAME, ALIAS | summary` begins a topic. The shell's commands come first. The demo's commands follow the
//! line `# DEMO`, and the statements follow the line `# CQL`.

use crate::language::suggest::nearest;

const TEXT: &str = include_str!("help.txt");

struct Topic {
    names: Vec<&'static str>,
    summary: &'static str,
    body: &'static str,
}

fn parse(text: &'static str) -> impl Iterator<Item = Topic> {
    text.split("\n# ").filter_map(|section| {
        let (title, body) = section.split_once('\n')?;
        let (names, summary) = title.split_once(" | ")?;
        Some(Topic { names: names.split(", ").collect(), summary, body: body.trim_end() })
    })
}

/// The first words of the topics.
pub(crate) fn topics() -> impl Iterator<Item = &'static str> {
    parse(TEXT).filter_map(|topic| topic.names[0].split(' ').next()).filter(|name| !name.starts_with('\\'))
}

/// The help for a topic in upper case, or the list of all topics.
pub(crate) fn help(wanted: Option<&str>) -> Result<String, String> {
    let Some(wanted) = wanted.map(|wanted| wanted.replace('_', " ").replace("CREATE VIEW", "VIEW")) else {
        return Ok(overview());
    };
    let is_wanted = |name: &&str| {
        format!("{} ", name.trim_start_matches('\\').to_uppercase())
            .starts_with(&format!("{} ", wanted.trim_start_matches('\\')))
    };
    let found = parse(TEXT).filter(|topic| topic.names.iter().any(is_wanted));
    let text: String =
        found.map(|topic| format!("\n{}: {}\n{}\n", topic.names[0], topic.summary, topic.body)).collect();
    match nearest(&wanted, parse(TEXT).flat_map(|topic| topic.names)) {
        _ if !text.is_empty() => Ok(text + "\n"),
        // The topic ALTER also has ALTER TABLE.
        _ if wanted.contains(' ') => help(wanted.rsplit_once(' ').map(|(first_words, _)| first_words)),
        Some(meant) => Err(format!("there is no help about {wanted}. Did you mean {meant}?")),
        None => Err(format!("there is no help about {wanted}; HELP lists the topics")),
    }
}

fn overview() -> String {
    let (commands, statements) = TEXT.split_once("\n# CQL\n").unwrap_or((TEXT, ""));
    let (commands, of_demo) = commands.split_once("\n# DEMO\n").unwrap_or((commands, ""));
    let list =
        |text| parse(text).map(|topic| format!("  {:<20}{}\n", topic.names[0], topic.summary)).collect::<String>();
    format!(
        "\nCommands of the shell end with their line:\n{}\n\
         COPY goes on if the next line begins with WITH or AND. So at the prompt, it runs\n\
         at once only with a semicolon.\n\nOnly in the shell of starling demo:\n{}\n\
         Statements end with a semicolon:\n{}\n\
         HELP SELECT explains one topic. Tab completes, Ctrl-R searches the history.\n\n",
        list(commands),
        list(of_demo),
        list(statements)
    )
}

#[cfg(test)]
mod tests {
    use starling_cql_lite::parser::syntax_error;

    use super::*;
    use crate::command;
    use crate::input::Script;

    #[test]
    fn topics_are_found_by_their_first_words() {
        assert!(help(None).is_ok_and(|text| text.contains("CONSISTENCY") && text.contains("CREATE TABLE")));
        assert!(help(Some("QUIT")).is_ok_and(|text| text.starts_with("\nEXIT")));
        assert!(
            help(Some("CREATE")).is_ok_and(|text| text.contains("CREATE KEYSPACE") && text.contains("CREATE INDEX"))
        );
        assert!(help(Some("ALTER TABLE")).is_ok_and(|text| text.contains("ALTER TABLE name ADD")));
        assert!(help(Some("SELCT")).is_err_and(|text| text.ends_with("Did you mean SELECT?")));
        for name in ["VIEW", "MATERIALIZED VIEWS", "CREATE VIEW", "CREATE_MATERIALIZED_VIEW"] {
            assert!(help(Some(name)).is_ok_and(|text| text.starts_with("\nVIEWS")), "{name}");
        }
        for name in command::SUPPORTED.iter().chain(crate::language::STATEMENT_WORDS).chain(&crate::demo::PHRASES) {
            assert!(help(Some(name)).is_ok(), "{name}");
        }
    }

    #[test]
    fn each_statement_has_an_example_that_parses() -> std::io::Result<()> {
        for topic in parse(TEXT) {
            let example = topic.body.split_once("Example:\n").map_or("", |(_, example)| example);
            assert!(!example.is_empty() || command::is_command(topic.names[0]), "{}", topic.names[0]);
            let mut script = Script::of_text(None, example.to_owned());
            while let Some(item) = script.next_item()? {
                let is_valid = if item.is_command {
                    command::parse(&item.text).is_ok()
                } else {
                    syntax_error(&item.text).is_none()
                };
                assert!(is_valid, "{}", item.text);
            }
        }
        assert!(TEXT.lines().all(|line| line.len() <= 80));
        Ok(())
    }
}

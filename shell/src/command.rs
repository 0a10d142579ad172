//! The shell's own commands, which are not CQL.

use std::str::FromStr;
use std::time::Duration;

use clap::ValueEnum;
use starling_cql_lite::lexer::TokenKind;
use starling_driver::{ConsistencyLevel, Uuid};

use crate::demo::{self, DemoCommand};
use crate::language::{Word, words};
use crate::render::Format;

/// A command of the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// HELP [topic].
    Help(Option<String>),
    /// EXIT, QUIT.
    Exit,
    /// CONSISTENCY [level].
    Consistency(Option<ConsistencyLevel>),
    /// SERIAL CONSISTENCY [level].
    SerialConsistency(Option<ConsistencyLevel>),
    /// PAGING [ON|OFF|rows].
    Paging(Option<Paging>),
    /// EXPAND [ON|OFF].
    Expand(Option<bool>),
    /// SHOW VERSION.
    ShowVersion,
    /// SHOW HOST.
    ShowHost,
    /// SHOW VIEWS, `\dv`.
    ShowViews,
    /// SHOW STREAMS.
    ShowStreams,
    /// SOURCE 'file'.
    Source(String),
    /// CLEAR, CLS.
    Clear,
    /// DESCRIBE ..., which the server answers.
    Describe(String),
    /// `\d name`, with the DESCRIBE statement. At a terminal it leaves out the options that do not matter.
    DescribeBriefly(String),
    /// `\x`.
    ToggleExpand,
    /// `\timing`.
    ToggleElapsed,
    /// TRACING [ON|OFF].
    Tracing(Option<bool>),
    /// ELAPSED [ON|OFF].
    Elapsed(Option<bool>),
    /// FORMAT [name].
    Format(Option<Format>),
    /// CAPTURE ['file'|OFF].
    Capture(Option<Capture>),
    /// LOGIN role ['password'].
    Login(String, Option<String>),
    /// SHOW SESSION id.
    ShowSession(Uuid),
    /// COPY ..., as written.
    Copy(String),
    /// SAMPLE.
    Sample,
    /// `\watch [seconds [times]]`.
    Watch(Duration, Option<u64>),
    /// `\chart`.
    Chart,
    /// A command that only the shell of `starling demo` can run.
    Demo(DemoCommand),
}

/// The setting of the command CAPTURE.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Capture {
    /// Results are appended to this file.
    File(String),
    /// Results are printed.
    Off,
}

/// The setting of the command PAGING.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paging {
    /// Paging with the page size that was set before.
    On,
    /// No paging: all rows at once.
    Off,
    /// Paging with this number of rows per page.
    Rows(u32),
}

/// Commands that cqlsh has but this shell lacks.
const NOT_SUPPORTED: &[&str] = &["UNICODE", "DEBUG", "HISTORY"];

/// The first words of the commands.
pub const SUPPORTED: &[&str] = &[
    "HELP",
    "?",
    "EXIT",
    "QUIT",
    "CONSISTENCY",
    "SERIAL",
    "PAGING",
    "EXPAND",
    "SHOW",
    "SOURCE",
    "CLEAR",
    "CLS",
    "DESCRIBE",
    "DESC",
    "TRACING",
    "ELAPSED",
    "FORMAT",
    "CAPTURE",
    "LOGIN",
    "COPY",
    "SAMPLE",
];

/// Whether a text begins with one of the shell's commands rather than a CQL statement.
pub fn is_command(text: &str) -> bool {
    let name = first_word(text).to_ascii_uppercase();
    text.starts_with('\\')
        || SUPPORTED.contains(&name.as_str())
        || NOT_SUPPORTED.contains(&name.as_str())
        || demo::is_command(text)
}

fn first_word(text: &str) -> &str {
    let text = text.trim_start();
    if text.starts_with('?') {
        return "?";
    }
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default()
}

/// Parses a command. The error is a message for the user.
pub fn parse(line: &str) -> Result<Command, String> {
    let line = line.trim().trim_end_matches(';').trim_end();
    if let Some(short) = line.strip_prefix('\\') {
        return parse_short(short);
    }
    if demo::is_command(line) {
        return demo::parse(line).map(Command::Demo);
    }
    let name = first_word(line);
    let rest = line[name.len()..].trim();
    let words: Vec<&str> = rest.split_whitespace().collect();
    let upper: Vec<String> = words.iter().map(|word| word.to_ascii_uppercase()).collect();
    let upper: Vec<&str> = upper.iter().map(String::as_str).collect();
    let name = name.to_ascii_uppercase();
    match (name.as_str(), upper.as_slice()) {
        ("HELP" | "?", []) => Ok(Command::Help(None)),
        ("HELP" | "?", topic) => Ok(Command::Help(Some(topic.join(" ")))),
        ("EXIT" | "QUIT", []) => Ok(Command::Exit),
        ("CONSISTENCY", []) => Ok(Command::Consistency(None)),
        ("CONSISTENCY", [level]) => level_of(level).map(|level| Command::Consistency(Some(level))),
        ("SERIAL", ["CONSISTENCY"]) => Ok(Command::SerialConsistency(None)),
        ("SERIAL", ["CONSISTENCY", level]) => match level_of(level)? {
            level @ (ConsistencyLevel::Serial | ConsistencyLevel::LocalSerial) => {
                Ok(Command::SerialConsistency(Some(level)))
            }
            _ => Err("the serial consistency level is SERIAL or LOCAL_SERIAL".to_owned()),
        },
        ("PAGING", []) => Ok(Command::Paging(None)),
        ("PAGING", ["ON"]) => Ok(Command::Paging(Some(Paging::On))),
        ("PAGING", ["OFF"]) => Ok(Command::Paging(Some(Paging::Off))),
        ("PAGING", [rows]) => match rows.parse() {
            Ok(rows) if rows > 0 => Ok(Command::Paging(Some(Paging::Rows(rows)))),
            _ => Err(format!("PAGING takes ON, OFF or a number of rows, not {rows}")),
        },
        ("EXPAND", []) => Ok(Command::Expand(None)),
        ("EXPAND", ["ON"]) => Ok(Command::Expand(Some(true))),
        ("EXPAND", ["OFF"]) => Ok(Command::Expand(Some(false))),
        ("SHOW", ["VERSION"]) => Ok(Command::ShowVersion),
        ("SHOW", ["HOST"]) => Ok(Command::ShowHost),
        ("SHOW", ["SESSION", id]) => id.parse().map(Command::ShowSession).map_err(|_| format!("{id} is not a UUID")),
        ("SHOW", ["VIEWS"]) | ("SHOW" | "DESCRIBE" | "DESC", ["MATERIALIZED", "VIEWS"]) => Ok(Command::ShowViews),
        ("SHOW", ["STREAMS"]) => Ok(Command::ShowStreams),
        ("SHOW", ["TABLES"]) => parse("DESCRIBE TABLES"),
        ("SHOW", ["DATABASES" | "KEYSPACES" | "SCHEMAS"]) => parse("DESCRIBE KEYSPACES"),
        ("SHOW", ["CREATE", "TABLE", _] | ["COLUMNS", "FROM", _]) => parse(&format!("DESCRIBE TABLE {}", words[2])),
        ("SHOW", _) => {
            Err("SHOW takes TABLES, VIEWS, STREAMS, VERSION, HOST or SESSION with the id of a trace. DESCRIBE shows the schema".to_owned())
        }
        ("SOURCE", _) => path_of(rest).map(Command::Source),
        ("TRACING", [] | ["ON" | "OFF"]) => Ok(Command::Tracing(upper.first().map(|word| *word == "ON"))),
        ("ELAPSED", [] | ["ON" | "OFF"]) => Ok(Command::Elapsed(upper.first().map(|word| *word == "ON"))),
        ("FORMAT", []) => Ok(Command::Format(None)),
        ("FORMAT", [format]) => match Format::from_str(format, true) {
            Ok(format) => Ok(Command::Format(Some(format))),
            Err(_) => Err("FORMAT takes table, csv, json, jsonl or markdown".to_owned()),
        },
        ("CAPTURE", []) => Ok(Command::Capture(None)),
        ("CAPTURE", ["OFF"]) => Ok(Command::Capture(Some(Capture::Off))),
        ("CAPTURE", _) => path_of(rest).map(|path| Command::Capture(Some(Capture::File(path)))),
        ("LOGIN", _) => login(rest),
        ("COPY", _) => Ok(Command::Copy(line.to_owned())),
        ("SAMPLE", []) => Ok(Command::Sample),
        ("CLEAR" | "CLS", []) => Ok(Command::Clear),
        ("DESCRIBE" | "DESC", _) => Ok(Command::Describe(format!("DESCRIBE {rest}"))),
        (name, _) if NOT_SUPPORTED.contains(&name) => Err(format!("{name} is not supported by this shell")),
        (name, _) if SUPPORTED.contains(&name) => Err(format!("{name} does not take `{rest}`; see HELP {name}")),
        _ => Err(format!("unknown command {name}; see HELP")),
    }
}

/// Parses a command after its backslash, as in psql.
fn parse_short(line: &str) -> Result<Command, String> {
    let (name, rest) = line.split_once(char::is_whitespace).map_or((line, ""), |(name, rest)| (name, rest.trim()));
    match (name, rest) {
        ("q", "") => Ok(Command::Exit),
        ("?" | "h", topic) => parse(&format!("HELP {topic}")),
        ("l", "") => parse("DESCRIBE KEYSPACES"),
        ("d" | "dt", "") => parse("DESCRIBE TABLES"),
        ("dv" | "dm", "") => Ok(Command::ShowViews),
        ("d", name) => Ok(Command::DescribeBriefly(format!("DESCRIBE {name}"))),
        ("d+", name) => parse(&format!("DESCRIBE {name}")),
        ("x", "") => Ok(Command::ToggleExpand),
        ("x", state) => parse(&format!("EXPAND {state}")),
        ("timing", "") => Ok(Command::ToggleElapsed),
        ("timing", state) => parse(&format!("ELAPSED {state}")),
        ("i", file) => parse(&format!("SOURCE {file}")),
        ("c" | "connect", _) => Err("to change the keyspace, write USE name;".to_owned()),
        ("du", _) => Err("to list the roles, write LIST ROLES;".to_owned()),
        ("chart", "") => Ok(Command::Chart),
        ("watch", _) => {
            let mut numbers = rest.split_whitespace();
            let seconds = numbers.next().map_or(Some(2.0), |text| text.parse::<f64>().ok());
            let pause = seconds.filter(|seconds| (0.01..=86_400.0).contains(seconds)).map(Duration::from_secs_f64);
            match (pause, numbers.next().map(str::parse).transpose(), numbers.next()) {
                (Some(pause), Ok(times), None) => Ok(Command::Watch(pause, times)),
                _ => Err("\\watch takes the seconds between two runs, and then the number of runs".to_owned()),
            }
        }
        _ => Err(format!("unknown command \\{line}; see HELP")),
    }
}

/// The error does not quote the arguments, because they may contain a password.
fn login(arguments: &str) -> Result<Command, String> {
    let is_text = |word: &Word<'_>| matches!(word.kind, TokenKind::String | TokenKind::DollarString);
    let is_role = |word: &Word<'_>| word.name().is_some() || is_text(word);
    match words(arguments).as_slice() {
        [role] if is_role(role) => Ok(Command::Login(role.unquoted(), None)),
        [role, password] if is_role(role) && is_text(password) => {
            Ok(Command::Login(role.unquoted(), Some(password.unquoted())))
        }
        _ => Err("LOGIN takes a role, and then perhaps its password in single quotes".to_owned()),
    }
}

fn level_of(name: &str) -> Result<ConsistencyLevel, String> {
    ConsistencyLevel::from_str(name).map_err(|_| format!("{name} is not a consistency level"))
}

/// Removes the quotes around a file name, if there are any.
fn path_of(text: &str) -> Result<String, String> {
    let quoted = text.strip_prefix('\'').and_then(|text| text.strip_suffix('\''));
    let path = quoted.map_or_else(|| text.to_owned(), |text| text.replace("''", "'"));
    if path.is_empty() { Err("SOURCE wants a file's name in quotes".to_owned()) } else { Ok(path) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_known_by_their_first_word() {
        for command in ["help", "CONSISTENCY quorum", "desc tables", "? x", "TRACING ON", "exit;"] {
            assert!(is_command(command), "{command}");
        }
        for statement in ["SELECT 1", "describes", "use x", "INSERT", "", "LIST ROLES"] {
            assert!(!is_command(statement), "{statement}");
        }
    }

    #[test]
    fn commands_are_read() {
        for (line, command) in [
            ("help", Command::Help(None)),
            ("HELP paging ;", Command::Help(Some("PAGING".to_owned()))),
            ("quit;", Command::Exit),
            ("consistency", Command::Consistency(None)),
            ("consistency local_quorum", Command::Consistency(Some(ConsistencyLevel::LocalQuorum))),
            ("serial consistency LOCAL_SERIAL", Command::SerialConsistency(Some(ConsistencyLevel::LocalSerial))),
            ("paging 20", Command::Paging(Some(Paging::Rows(20)))),
            ("PAGING off", Command::Paging(Some(Paging::Off))),
            ("expand on", Command::Expand(Some(true))),
            ("show version", Command::ShowVersion),
            ("source '/tmp/it''s.cql'", Command::Source("/tmp/it's.cql".to_owned())),
            ("desc keyspace \"Ks\"", Command::Describe("DESCRIBE keyspace \"Ks\"".to_owned())),
            ("cls", Command::Clear),
            ("tracing on", Command::Tracing(Some(true))),
            ("format JSONL", Command::Format(Some(Format::Jsonl))),
            ("login Ada 'it''s'", Command::Login("Ada".to_owned(), Some("it's".to_owned()))),
            ("\\d ks.t", Command::DescribeBriefly("DESCRIBE ks.t".to_owned())),
            ("show create table Ks.t", Command::Describe("DESCRIBE TABLE Ks.t".to_owned())),
            ("\\x", Command::ToggleExpand),
            ("\\timing off", Command::Elapsed(Some(false))),
            ("\\watch 0.5 3", Command::Watch(Duration::from_millis(500), Some(3))),
        ] {
            assert_eq!(parse(line), Ok(command), "{line}");
        }
    }

    #[test]
    fn wrong_commands_are_named() {
        for (line, part) in [
            ("consistency most", "MOST is not a consistency level"),
            ("serial consistency ONE", "SERIAL or LOCAL_SERIAL"),
            ("paging 0", "ON, OFF or a number"),
            ("expand maybe", "EXPAND does not take `maybe`"),
            ("show session", "VERSION, HOST or SESSION"),
            ("source", "wants a file's name"),
            ("debug", "DEBUG is not supported"),
            ("login ada secret", "in single quotes"),
            ("\\watch NaN", "seconds"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}

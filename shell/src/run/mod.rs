//! Runs statements and commands.

mod advice;
mod commands;
mod describe;
mod outcome;
mod query;
mod trace;

use std::fs::File;

use starling_driver::{ConsistencyLevel, NodeSession, QueryOptions};

use crate::copy::checkpoint::Resumable;
use crate::demo::Demo;
use crate::error_text::{Failure, with_missing_flag};
use crate::input::{Item, Script};
use crate::language::{Word, quoted, words};
use crate::render::{Format, Style};
use crate::settings::Settings;
use crate::{command, output, terminal};

/// Rows per page at the prompt, as in cqlsh.
const PAGE_ROWS: u32 = 100;

/// Rows to fetch per request where the output is not paged.
const FETCH_ROWS: u32 = 5_000;

/// Whether a script goes on after a statement has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnError {
    Stop,
    /// Goes on, unless the connection or the output is lost.
    GoOn,
}

/// How a script has ended.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Ending {
    pub has_failed: bool,
    /// Whether it has ended with EXIT.
    pub is_exit: bool,
    /// Why the rest of it could not be read.
    pub unreadable: Option<String>,
}

/// A session with the settings that commands change.
pub(crate) struct Shell {
    pub session: NodeSession,
    pub settings: Settings,
    pub consistency: ConsistencyLevel,
    serial_consistency: Option<ConsistencyLevel>,
    page_rows: Option<u32>,
    /// It falls when a guardrail refuses the size of a page.
    page_rows_max: u32,
    expand: bool,
    is_tracing: bool,
    shows_elapsed: bool,
    /// The file that gets the results, with its name.
    capture: Option<(String, File)>,
    /// The statement that `\watch` and `\chart` repeat.
    last_select: Option<String>,
    /// Counts the changes of role, so that other sessions can follow them.
    pub logins: u64,
    /// Stays set if Ctrl-C has interrupted a COPY that can be resumed.
    pub resumable: Resumable,
    /// Whether the last USE at the prompt has failed.
    has_use_failed: bool,
    /// The nodes, if this is the shell of `starling demo`.
    pub demo: Option<Demo>,
}

impl Shell {
    pub async fn connect(settings: Settings) -> Result<Shell, String> {
        let builder = settings.keyspace.iter().fold(settings.builder.clone(), |builder, name| builder.keyspace(name));
        let session = builder.connect_to_node().await;
        Ok(Shell {
            session: session
                .map_err(|error| with_missing_flag(format!("cannot connect to {}: {error}", settings.host)))?,
            consistency: ConsistencyLevel::One,
            serial_consistency: None,
            page_rows: Some(PAGE_ROWS),
            page_rows_max: u32::MAX,
            expand: false,
            is_tracing: false,
            shows_elapsed: settings.is_interactive,
            capture: None,
            last_select: None,
            logins: 0,
            resumable: Resumable::default(),
            has_use_failed: false,
            demo: None,
            settings,
        })
    }

    /// Runs a script. `depth` is the number of SOURCE commands that have led to it.
    pub async fn run_script(&mut self, script: &mut Script, on_error: OnError, depth: usize) -> Ending {
        let mut ending = Ending::default();
        loop {
            let item = match script.next_item() {
                Ok(Some(item)) => item,
                Ok(None) => return ending,
                Err(error) => {
                    return Ending { unreadable: Some(format!("cannot read the standard input: {error}")), ..ending };
                }
            };
            let is_typed = self.settings.is_interactive && depth == 0;
            if is_typed && let Some(refusal) = self.refusal_after_failed_use(&item) {
                eprintln!("{}", self.wrapped(&refusal));
                return ending;
            }
            if is_typed && self.settings.asks_first && !is_confirmed(&item) {
                eprintln!("It was not run.");
                return ending;
            }
            // Commands run even without a connection, because some of them bring it back.
            let connection = self.follow_demo().await;
            let result = match item.is_command.then(|| command::parse(&item.text)) {
                None if connection.is_err() => connection,
                None => self.statement(&item.text).await,
                Some(Ok(command::Command::Exit)) => return Ending { is_exit: true, ..ending },
                Some(Ok(command)) => self.command(command, script, depth).await,
                Some(Err(message)) => Err(message.into()),
            };
            if is_typed && first_words(&item).first().is_some_and(|word| word.is("use")) {
                self.has_use_failed = result.is_err();
            }
            if let Err(failure) = &result {
                self.report(failure, &item, script);
            }
            if result.is_ok() && !output::has_failed() {
                continue;
            }
            ending.has_failed = true;
            if on_error == OnError::Stop {
                return ending;
            }
            if !self.session.is_connected() && self.demo.is_none() || output::has_failed() {
                eprintln!("starling shell: the rest of the input is not run");
                return ending;
            }
        }
    }

    /// Lines that were typed ahead, or pasted without bracketed paste, arrive one by one. After a failed USE, they must not change
    /// the keyspace that was in use before.
    fn refusal_after_failed_use(&self, item: &Item) -> Option<String> {
        let keyspace = quoted(self.session.keyspace().filter(|_| self.has_use_failed)?);
        may_change_current_keyspace(&words(&item.text)).then(|| {
            format!(
                "Not run, because the last USE has failed. Run USE again, or USE {keyspace}; to stay in {keyspace}."
            )
        })
    }

    fn report(&self, failure: &Failure, item: &Item, script: &Script) {
        if failure.message.is_empty() {
            return;
        }
        let origin = script.name.as_deref().map(|name| (name, item.line));
        let text = failure.describe(&item.text, origin, self.screen().map(|screen| screen.width));
        let (first, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
        let has_colors = self.settings.has_colors && self.settings.is_interactive;
        eprintln!("{}{}", Style::Error.paint_if(has_colors, &self.wrapped(first)), self.wrapped(rest));
    }

    /// Prints a message that is not a result. It goes to standard error if standard output is meant for a program.
    pub fn tell(&self, message: &str) {
        if self.settings.format == Format::Table { say!("{message}") } else { eprintln!("{message}") }
    }

    fn options(&self) -> QueryOptions {
        let mut options = QueryOptions::default().consistency(self.consistency);
        options.serial_consistency = self.serial_consistency;
        options.page_size(self.page_rows.filter(|_| self.settings.is_interactive).unwrap_or(FETCH_ROWS))
    }
}

fn first_words(item: &Item) -> Vec<Word<'_>> {
    words(&item.text[..item.text.floor_char_boundary(200)])
}

/// Whether a statement may change a table, type or index whose keyspace it does not name.
fn may_change_current_keyspace(words: &[Word<'_>]) -> bool {
    let [verb, object, ..] = words else { return false };
    // The target is the first name after the keywords.
    let lacks_keyspace = |statement: &[Word<'_>]| {
        let keywords = ["into", "table", "columnfamily", "type", "index", "if", "not", "exists"];
        let marker = if verb.is("create") && object.is_any(&["index", "custom"]) { "on" } else { "from" };
        let has_marker = marker == "on" || statement[0].is("delete");
        let start = statement.iter().position(|word| has_marker && word.is(marker)).unwrap_or(0);
        let mut target = statement[start + 1..].iter().skip_while(|word| word.is_any(&keywords));
        target.nth(1).is_none_or(|next| next.text != ".")
    };
    if verb.is("begin") {
        return (0..words.len())
            .any(|at| words[at].is_any(&["insert", "update", "delete"]) && lacks_keyspace(&words[at..]));
    }
    let is_change = verb.is_any(&["insert", "update", "delete", "truncate", "create", "alter", "drop", "source"])
        || verb.is("copy") && words.iter().any(|word| word.is("from"));
    is_change && !object.is_any(&["keyspace", "role", "user", "service", "service_level"]) && lacks_keyspace(words)
}

/// Asks before a statement that destroys data.
fn is_confirmed(item: &Item) -> bool {
    if !first_words(item).first().is_some_and(|word| word.is_any(&["drop", "truncate"])) {
        return true;
    }
    let statement: Vec<&str> = item.text.split_whitespace().collect();
    if terminal::has_waiting_input() {
        eprintln!("This statement needs a confirmation, but further input is waiting. Enter it again by itself.");
        return false;
    }
    let answer = terminal::ask(&format!("Really {}? [y/N] ", statement.join(" ")));
    answer.is_some_and(|answer| ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stub::{Action, Stub};
    use crate::{LoginArgs, ShellArgs};

    #[test]
    fn only_changes_without_a_keyspace_depend_on_use() {
        let changes = "DELETE a FROM t | DROP TABLE IF EXISTS t | TRUNCATE t | COPY t FROM 'a' | UPDATE t SET a.b = 1 | \
            CREATE INDEX ON t (a) | BEGIN BATCH UPDATE k.t SET a = 1; INSERT INTO t (a) VALUES (1); APPLY BATCH";
        let others = "SELECT * FROM t | COPY t TO STDOUT | CREATE TABLE IF NOT EXISTS k.t | CREATE TYPE k.t | DROP ROLE r | \
            CREATE INDEX i ON k.t (a) | CREATE KEYSPACE k | BEGIN BATCH DELETE a FROM k.t; APPLY BATCH";
        for (statements, expected) in [(changes, true), (others, false)] {
            for statement in statements.split(" | ") {
                assert_eq!(may_change_current_keyspace(&words(statement)), expected, "{statement}");
            }
        }
    }

    #[tokio::test]
    async fn a_file_that_includes_itself_fails() -> Result<(), Box<dyn std::error::Error>> {
        let stub = Stub::start(&[0], |_, _| Action::Void).await;
        let (host, execute, login) = (stub.contact_point(), Some(String::new()), LoginArgs::default());
        let arguments = ShellArgs { host, execute, file: None, keyspace: None, request_timeout: 60, login };
        let mut shell = Shell::connect(Settings::of(&arguments.into())?).await?;
        let file = tempfile::NamedTempFile::new()?;
        let source = format!("SOURCE '{}'", file.path().display());
        for (content, has_failed) in [("INSERT", false), (source.as_str(), true)] {
            std::fs::write(file.path(), content)?;
            let ending = shell.run_script(&mut Script::of_text(None, source.clone()), OnError::Stop, 0).await;
            assert_eq!(ending.has_failed, has_failed);
        }
        Ok(())
    }
}

//! Runs statements and commands, and prints their results.

use std::fs;

use rustyline::DefaultEditor;
use starling_driver::{ConsistencyLevel, NodeSession, QueryOptions, QueryResult};

use crate::command::{self, Command, Paging};
use crate::error_text::format_error;
use crate::help::help;
use crate::script::{Item, items};
use crate::{output, table};

/// Rows per page at the prompt, as in cqlsh.
const PAGE_ROWS: u32 = 100;

/// Rows to fetch per request where the output is not paged.
const FETCH_ROWS: u32 = 5_000;

/// Maximum nesting of files that run others with SOURCE.
const SOURCE_DEPTH_MAX: usize = 16;

/// The result of a statement or command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommandResult {
    /// It succeeded.
    Done,
    /// It failed, and the error has been printed.
    Failed,
    /// The shell is to exit.
    Exit,
}

/// A session with the settings that commands change.
pub struct Shell {
    session: NodeSession,
    host: String,
    consistency: ConsistencyLevel,
    serial_consistency: Option<ConsistencyLevel>,
    page_rows: Option<u32>,
    expand: bool,
    /// Whether the shell is interactive, so that it waits for Enter after each page.
    pub at_prompt: bool,
}

impl Shell {
    /// Creates a shell for a connected session. `host` is the node's name as the user gave it.
    pub fn new(session: NodeSession, host: String) -> Shell {
        Shell {
            session,
            host,
            consistency: ConsistencyLevel::One,
            serial_consistency: None,
            page_rows: Some(PAGE_ROWS),
            expand: false,
            at_prompt: false,
        }
    }

    /// The default keyspace, as set by USE.
    pub fn keyspace(&self) -> Option<&str> {
        self.session.keyspace()
    }

    /// Whether the node was reachable when the latest statement ended.
    pub fn is_connected(&self) -> bool {
        self.session.is_connected()
    }

    /// The text that the prompt begins with.
    pub fn greeting(&self) -> String {
        format!("Connected to {} at {}\nUse HELP for help.", self.session.cluster_name(), self.host)
    }

    /// Runs all statements and commands of a text. Stops at the first failure and returns `false` then. The last
    /// statement needs no semicolon.
    pub async fn run_script(&mut self, text: &str) -> bool {
        self.run_file(text, 0).await
    }

    /// As [`Shell::run_script`], for a text that as many files have led to as `depth` says, by SOURCE.
    async fn run_file(&mut self, text: &str, depth: usize) -> bool {
        let items = items(text);
        for item in items.complete.into_iter().chain(items.rest.map(Item::Statement)) {
            match self.run_item(item, depth).await {
                CommandResult::Done => {}
                CommandResult::Failed => return false,
                CommandResult::Exit => break,
            }
        }
        true
    }

    /// Runs one statement or command.
    pub async fn run(&mut self, item: Item<'_>) -> CommandResult {
        self.run_item(item, 0).await
    }

    async fn run_item(&mut self, item: Item<'_>, depth: usize) -> CommandResult {
        let result = match item {
            Item::Statement(statement) => self.statement(statement).await,
            Item::Command(line) => match command::parse(line) {
                Ok(command) => self.command(command, depth).await,
                Err(reason) => {
                    eprintln!("{reason}");
                    CommandResult::Failed
                }
            },
        };
        if result == CommandResult::Done && output::has_failed() { CommandResult::Failed } else { result }
    }

    async fn command(&mut self, command: Command, depth: usize) -> CommandResult {
        match command {
            Command::Exit => return CommandResult::Exit,
            Command::Help(topic) => match help(topic.as_deref()) {
                Some(text) => put!("{text}"),
                None => return failed(&format!("there is no help about {}", topic.unwrap_or_default())),
            },
            Command::Consistency(None) => say!("Current consistency level is {}.", self.consistency),
            Command::Consistency(Some(level)) => {
                self.consistency = level;
                say!("Consistency level set to {level}.");
            }
            Command::SerialConsistency(None) => {
                let level = self.serial_consistency.unwrap_or(ConsistencyLevel::Serial);
                say!("Current serial consistency level is {level}.");
            }
            Command::SerialConsistency(Some(level)) => {
                self.serial_consistency = Some(level);
                say!("Serial consistency level set to {level}.");
            }
            Command::Paging(change) => self.set_paging(change),
            Command::Expand(change) => {
                self.expand = change.unwrap_or(self.expand);
                say!("Expanded output is {}.", if self.expand { "on" } else { "off" });
            }
            Command::ShowVersion => return self.show_version().await,
            Command::ShowHost => {
                say!("Connected to {} at {}.", self.session.cluster_name(), self.host);
            }
            Command::Source(path) => return self.source(&path, depth).await,
            Command::Clear => put!("\x1b[2J\x1b[H"),
            Command::Describe(statement) => return self.describe(&statement).await,
        }
        CommandResult::Done
    }

    fn set_paging(&mut self, change: Option<Paging>) {
        match change {
            None => {}
            Some(Paging::On) => self.page_rows = self.page_rows.or(Some(PAGE_ROWS)),
            Some(Paging::Off) => self.page_rows = None,
            Some(Paging::Rows(rows)) => self.page_rows = Some(rows),
        }
        match self.page_rows {
            Some(rows) => say!("Query paging is on, {rows} rows at a time."),
            None => say!("Query paging is off."),
        }
    }

    async fn source(&mut self, path: &str, depth: usize) -> CommandResult {
        let text = match fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) => return failed(&format!("{path}: {error}")),
        };
        if depth == SOURCE_DEPTH_MAX {
            return failed(&format!("{path}: files include each other too deeply"));
        }
        let worked = Box::pin(self.run_file(&text, depth + 1)).await;
        if worked { CommandResult::Done } else { CommandResult::Failed }
    }

    fn options(&self) -> QueryOptions {
        let mut options = QueryOptions::default().consistency(self.consistency);
        options.serial_consistency = self.serial_consistency;
        let page_rows = self.page_rows.filter(|_| self.at_prompt);
        options.page_size(page_rows.unwrap_or(FETCH_ROWS))
    }

    /// Runs a statement and prints its rows, page by page.
    async fn statement(&mut self, statement: &str) -> CommandResult {
        let mut options = self.options();
        let mut shown = 0;
        loop {
            let page = match self.session.query(statement, &options).await {
                Ok(page) => page,
                Err(error) => return failed(&format_error(&error, statement)),
            };
            for warning in page.warnings() {
                eprintln!("Warning: {warning}");
            }
            if page.columns().is_empty() {
                return CommandResult::Done;
            }
            self.print_page(&page, shown);
            shown += page.rows().len();
            match page.paging_state() {
                Some(state) => options = options.paging_state(state.clone()),
                None => break,
            }
            if output::has_failed() || self.page_rows.is_some() && self.at_prompt && !ask_for_next_page() {
                break;
            }
        }
        say!("\n{}\n", table::count(shown));
        CommandResult::Done
    }

    fn print_page(&self, page: &QueryResult, shown: usize) {
        let names: Vec<String> = page.columns().iter().map(|column| column.name.clone()).collect();
        if self.expand {
            put!("\n{}", table::expanded(&names, page.rows(), shown + 1));
        } else if shown == 0 || !page.rows().is_empty() {
            put!("\n{}", table::aligned(&names, page.rows()));
        }
    }

    /// Runs DESCRIBE and prints its result: CREATE statements as plain text, everything else as a table.
    async fn describe(&mut self, statement: &str) -> CommandResult {
        let mut options = self.options().page_size(FETCH_ROWS);
        loop {
            let page = match self.session.query(statement, &options).await {
                Ok(page) => page,
                Err(error) => return failed(&format_error(&error, statement)),
            };
            let creates = page.columns().iter().any(|column| column.name == "create_statement");
            if creates {
                for row in page.rows() {
                    say!("\n{}", row.get::<String>("create_statement").unwrap_or_default());
                }
                say!();
            } else {
                self.print_page(&page, 0);
                say!();
            }
            match page.paging_state() {
                Some(state) => options = options.paging_state(state.clone()),
                None => return CommandResult::Done,
            }
        }
    }

    async fn show_version(&mut self) -> CommandResult {
        let statement = "SELECT release_version, cql_version, native_protocol_version FROM system.local";
        let options = self.options();
        let result = match self.session.query(statement, &options).await {
            Ok(result) => result,
            Err(error) => return failed(&format_error(&error, statement)),
        };
        let own = env!("CARGO_PKG_VERSION");
        if let Some(row) = result.rows().first() {
            let text = |name: &str| row.get::<String>(name).unwrap_or_default();
            let (release, cql, protocol) =
                (text("release_version"), text("cql_version"), text("native_protocol_version"));
            say!("[shell {own} | Starling {release} | CQL spec {cql} | Native protocol v{protocol}]");
        }
        CommandResult::Done
    }
}

fn failed(reason: &str) -> CommandResult {
    eprintln!("{reason}");
    CommandResult::Failed
}

/// Asks whether to show the next page: `true` if the user presses Enter, `false` after any other input. Ctrl-C is an
/// answer here, not a signal: nothing goes on reading then that would take the next statement.
fn ask_for_next_page() -> bool {
    let answer = DefaultEditor::new().and_then(|mut editor| editor.readline("---MORE---"));
    answer.is_ok_and(|line| line.trim().is_empty())
}

#[cfg(test)]
mod tests {
    use starling_driver::SessionOptions;

    use super::*;
    use crate::stub::{Action, Stub};

    #[tokio::test]
    async fn a_cancelled_source_leaves_nothing_behind() {
        let stub = Stub::start(&[0], |_, _| Action::Void).await;
        let session = NodeSession::connect(stub.contact_point(), SessionOptions::default()).await.unwrap();
        let mut shell = Shell::new(session, String::new());
        let file = tempfile::NamedTempFile::new().unwrap();
        let source = format!("SOURCE '{}'", file.path().display());
        fs::write(file.path(), "INSERT").unwrap();
        for _ in 0..=SOURCE_DEPTH_MAX {
            tokio::select! {
                biased;
                outcome = shell.run(Item::Command(&source)) => panic!("it did not wait: {outcome:?}"),
                () = std::future::ready(()) => {}
            }
        }
        assert_eq!(shell.run(Item::Command(&source)).await, CommandResult::Done);
        fs::write(file.path(), &source).unwrap();
        assert_eq!(shell.run(Item::Command(&source)).await, CommandResult::Failed, "a file that includes itself");
    }
}

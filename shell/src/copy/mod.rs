//! COPY TO and COPY FROM. docs/manual/copy.md describes them.

pub(crate) mod checkpoint;
mod export;
mod import;
mod keys;
mod options;
pub(crate) mod pace;
mod propose;
mod read;
#[cfg(test)]
mod round_trip;
mod statement;
mod style;
#[cfg(test)]
mod styles_test;
mod table;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::net::SocketAddr;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use starling_driver::{DriverError, QueryOptions, Session};
use tokio::task::JoinSet;

use crate::error_text::Failure;
use crate::input::Script;
use crate::language::quoted;
use crate::run::Shell;
use options::Options;
pub(crate) use options::option_names;
use propose::{Input, Proposal};
use read::Origin;
use statement::CopyStatement;
use table::Table;

/// A node that does not accept a connection within this time is reached through the shell's own node.
const PROBE_TIME: Duration = Duration::from_secs(1);

/// The format of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileFormat {
    Csv,
    Json,
    Jsonl,
    Parquet,
}

impl FileFormat {
    fn named(name: &str) -> Option<FileFormat> {
        match name.to_ascii_lowercase().as_str() {
            "csv" | "tsv" => Some(FileFormat::Csv),
            "json" => Some(FileFormat::Json),
            "jsonl" | "ndjson" => Some(FileFormat::Jsonl),
            "parquet" => Some(FileFormat::Parquet),
            _ => None,
        }
    }

    /// The format that a file's name shows.
    fn of_file(path: &str) -> Option<FileFormat> {
        FileFormat::named(path.to_ascii_lowercase().trim_end_matches(".gz").rsplit_once('.')?.1)
    }
}

/// The session, table and options of an import or export.
struct Job {
    session: Session,
    table: Table,
    options: Options,
    /// The options of each request.
    request: QueryOptions,
    resumable: checkpoint::Resumable,
}

/// Whether a text is a whole COPY statement. Further options could still follow it.
pub(crate) fn is_whole(text: &str) -> bool {
    CopyStatement::parse(text).is_ok()
}

/// Whether the lines after a COPY statement may be its data.
pub(crate) fn takes_data(text: &str) -> bool {
    statement::reads_stdin(text)
}

/// Runs a COPY statement. `script` has the data of `FROM STDIN` if it is the standard input itself.
pub(crate) async fn run(shell: &mut Shell, text: &str, script: &mut Script) -> Result<(), Failure> {
    if !(script.is_stdin() && statement::reads_stdin(text)) {
        return run_with(shell, text, None).await;
    }
    let mut data = script.data();
    let result = run_with(shell, text, Some(&mut data)).await;
    // After a failure, the remaining data must not be run as statements.
    std::io::copy(&mut data, &mut std::io::sink())
        .map_err(|error| format!("cannot read the standard input: {error}"))?;
    result
}

async fn run_with(shell: &mut Shell, text: &str, mut data: Option<&mut dyn std::io::Read>) -> Result<(), Failure> {
    let statement = CopyStatement::parse(text)?;
    let (keyspace, name) = statement.table.clone().unwrap_or_default();
    let keyspace = keyspace.or_else(|| shell.session.keyspace().map(str::to_owned));
    let section = format!("{}.{name}", keyspace.as_deref().unwrap_or_default());
    let options = Options::of(&statement, &section, &shell.settings.cqlshrc)?;
    let needs_proposal = statement.table.is_none() || options.creates_table;
    if needs_proposal && statement.columns.is_some() {
        return Err("a new table gets its columns from the file, so leave out the list of columns".into());
    }
    let input = needs_proposal.then(|| Input::new(statement.path.as_deref(), data.take())).transpose()?;
    let name = input.as_ref().filter(|_| name.is_empty()).map_or(name, Input::table_name);
    if let Some(input) = input.as_ref().filter(|_| !options.creates_table) {
        let proposal = Proposal::of(input, &options)?;
        print_decisions(&input.origin().name(), &proposal.decisions, &ProgressBar::hidden());
        proposal.print(&quoted(&name));
        return Ok(());
    }
    let keyspace = keyspace.ok_or("no keyspace is in use; write keyspace.table, or run USE first")?;
    let session = connect(shell).await?;
    // A resumed import has created its table already.
    if let Some(input) = input.as_ref().filter(|_| !options.resumes) {
        let (proposal, full_name) =
            (Proposal::of(input, &options)?, format!("{}.{}", quoted(&keyspace), quoted(&name)));
        session.cql(proposal.statement(&full_name).as_str(), ()).run().await?;
        proposal.print(&full_name);
    }
    let table = Table::load(&session, &keyspace, &name, &statement, options.keeps_times).await?;
    let mut request = QueryOptions::default().consistency(shell.consistency);
    request.timeout_ms = options.timeout_ms;
    let job = Job { session, table, options, request, resumable: shell.resumable.clone() };
    let summary = if statement.is_import {
        let files = statement.path.as_deref().map(import::files).transpose()?.unwrap_or_default();
        let stdin = input.as_ref().map_or_else(|| Origin::of_stdin(data), Input::origin);
        import::import(&job, &files, stdin).await?
    } else {
        export::export(&job, statement.path.as_deref()).await?
    };
    if statement.is_import || statement.path.is_some() {
        shell.tell(&summary);
    }
    Ok(())
}

/// Prints the decisions about a file, in one block on standard error.
fn print_decisions(file: &str, decisions: &[String], bar: &ProgressBar) {
    if !decisions.is_empty() {
        // The lines quote the file, which must not be able to control the terminal.
        let lines: String =
            decisions.iter().map(|line| format!("\n  {}", line.replace(char::is_control, "?"))).collect();
        bar.suspend(|| eprintln!("Note: this is how {file} is read:{lines}"));
    }
}

/// Opens a session with all nodes. Behind a proxy or a forwarded port, it may have to use the shell's node for all of them.
async fn connect(shell: &Shell) -> Result<Session, DriverError> {
    let session = shell.settings.builder.clone().connect().await?;
    let mut probes = JoinSet::new();
    for member in session.cluster().members() {
        let address = SocketAddr::new(member.rpc_address, member.native_transport_port);
        let probe = tokio::time::timeout(PROBE_TIME, tokio::net::TcpStream::connect(address));
        probes.spawn(async move { (!matches!(probe.await, Ok(Ok(_)))).then_some(address) });
    }
    let unreachable: BTreeSet<SocketAddr> = probes.join_all().await.into_iter().flatten().collect();
    let Some(own) = shell.session.address().filter(|_| !unreachable.is_empty()) else { return Ok(session) };
    let translate = move |address| if unreachable.contains(&address) { own } else { address };
    shell.settings.builder.clone().translate_addresses(translate).connect().await
}

/// A bar on standard error, if that is a terminal. It disappears when it is dropped.
pub(crate) fn progress_bar(length: Option<u64>) -> ProgressBar {
    let template = if length.is_some() { "{bar:16} {percent:>3}% {msg}, {eta} left" } else { "{spinner} {msg}" };
    let bar =
        if std::io::stderr().is_terminal() { ProgressBar::new(length.unwrap_or(0)) } else { ProgressBar::hidden() };
    bar.with_style(ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()))
}

/// `3 rows`, or `1 row`.
fn rows_text(rows: u64) -> String {
    if rows == 1 { "1 row".to_owned() } else { format!("{rows} rows") }
}

//! Copies the tables one after the other, several token ranges at a time, and records the progress after each page.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use serde::{Deserialize, Serialize};
use starling_driver::{Bytes, CqlError, CqlType, DriverError, PreparedStatement, Session, Uuid, Value};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

use super::layout::{Layout, SelectedRow};
use super::ranges::{RANGES, Scan, bounds};
use super::writer::Writer;
use super::{Clusters, MigrateCommand, counted, persevere, printable};
use crate::copy::checkpoint::Checkpoint;
use crate::copy::progress_bar;

/// Number of writes in flight for each range that is being read.
const WRITES_PER_RANGE: usize = 16;
/// Maximum number of a partition's rows that one task writes.
const ROWS_PER_WRITE: usize = 20;

/// The first refused rows of a table are also printed.
const PRINTED_MAX: u64 = 10;

/// How far a range has been written.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Position {
    #[default]
    Start,
    /// The source's paging state.
    At(Vec<u8>),
    End,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct TableProgress {
    rows: u64,
    /// The number of rows that the target has refused. `rows` does not count them.
    #[serde(default)]
    refused: u64,
    ranges: BTreeMap<usize, Position>,
}

/// A range has reached a position after this many more rows. Each line names a row that the target has refused.
type Step = (usize, Position, usize, Vec<String>);

/// The file that names the refused rows.
fn refusals_file(command: &MigrateCommand) -> PathBuf {
    command.state_file.with_extension("refused")
}

/// Returns whether every row was copied.
pub(super) async fn run(clusters: &Clusters, tables: &[Layout], command: &MigrateCommand) -> Result<bool, String> {
    for table in tables {
        table.check_target(&clusters.target).await?;
    }
    let (path, began) = (&command.state_file, Instant::now());
    let mut checkpoint =
        Checkpoint::new(Some(path.clone()), identity(clusters, tables).await.map_err(|error| error.to_string())?);
    let mut progress: BTreeMap<String, TableProgress> = BTreeMap::new();
    if path.exists() {
        progress = checkpoint.load().map_err(|_| of_other_migration(path))?;
        say!(
            "Continuing after {}, as {} records.",
            counted(progress.values().map(|table| table.rows).sum(), "row"),
            path.display()
        );
    } else {
        // Mostly there is none.
        let _ = fs::remove_file(refusals_file(command));
    }
    for table in tables {
        let outcome = copy_table(clusters, table, command, &mut progress, &mut checkpoint).await;
        checkpoint.save(&progress);
        let rows = outcome.map_err(|error| {
            format!("{}: {error}\nOnce the cause is gone, run the same command again to continue.", table.name)
        })?;
        say!("{}: {}", table.name, counted(rows, "row"));
    }
    checkpoint.remove();
    let rows = counted(progress.values().map(|table| table.rows).sum(), "row");
    let (refused, seconds) = (progress.values().map(|table| table.refused).sum(), began.elapsed().as_secs_f64());
    match refused {
        0 => say!("Copied {rows} in {seconds:.1} s. Now run this command with --verify."),
        _ => say!(
            "Copied {rows} in {seconds:.1} s. The target has refused {}: see {}.",
            counted(refused, "row"),
            refusals_file(command).display()
        ),
    }
    Ok(refused == 0)
}

fn of_other_migration(state_file: &Path) -> String {
    format!("{} records another migration. Remove the file, or name another with --state-file", state_file.display())
}

/// Fails if there is a state file that this migration cannot continue from.
pub(super) async fn check_state_file(clusters: &Clusters, tables: &[Layout], path: &Path) -> Result<(), String> {
    if !path.exists() {
        return Ok(());
    }
    // A table that the target lacks has no identity.
    let mut checkpoint = Checkpoint::new(Some(path.to_owned()), identity(clusters, tables).await.unwrap_or_default());
    checkpoint.load::<BTreeMap<String, TableProgress>>().map(drop).map_err(|_| of_other_migration(path))
}

fn record_refusal(path: &Path, line: &str) -> Result<(), String> {
    let file = File::options().create(true).append(true).open(path);
    file.and_then(|mut file| writeln!(file, "{line}")).map_err(|error| format!("{}: {error}", path.display()))
}

/// The progress is valid only for the same tables on both sides, and not for tables that were dropped and created again.
async fn identity(clusters: &Clusters, tables: &[Layout]) -> Result<String, DriverError> {
    async fn id(session: &Session, table: &Layout) -> Result<Uuid, DriverError> {
        let query = "SELECT id FROM system_schema.tables WHERE keyspace_name = ? AND table_name = ?";
        Ok(session.cql(query, (&table.name.keyspace, &table.name.table)).one::<(Uuid,)>().await?.0)
    }
    let mut identity = format!("{} to {}:", clusters.source.cluster().name(), clusters.target.cluster().name());
    for table in tables {
        identity +=
            &format!(" {} {} {}", table.name, id(&clusters.source, table).await?, id(&clusters.target, table).await?);
    }
    Ok(identity)
}

/// Returns the number of rows, with those of earlier runs.
async fn copy_table(
    clusters: &Clusters,
    layout: &Layout,
    command: &MigrateCommand,
    progress: &mut BTreeMap<String, TableProgress>,
    checkpoint: &mut Checkpoint,
) -> Result<u64, Box<dyn std::error::Error>> {
    let (name, parallel) = (layout.name.to_string(), command.parallel.into());
    let (steps, mut taken) = mpsc::channel(parallel);
    let copier = Arc::new(Copier {
        writer: Writer::prepare(clusters, layout, layout.check_target(&clusters.target).await?).await?,
        select: clusters.source.prepare(&layout.select_range()).await?,
        source: clusters.source.clone(),
        turns: Semaphore::new(parallel),
        steps,
    });
    let (mut tasks, bar) = (JoinSet::new(), progress_bar(Some(RANGES as u64)));
    for range in 0..RANGES {
        let position = progress.entry(name.clone()).or_default().ranges.entry(range).or_default().clone();
        let copier = copier.clone();
        tasks.spawn(async move {
            if let Err(error) = copier.copy_range(range, position).await {
                let _ = copier.steps.send(Err(error)).await;
            }
        });
    }
    drop(copier);
    while let Some(step) = taken.recv().await {
        let (range, position, rows, refused) = step.inspect_err(|_| bar.finish_and_clear())?;
        let table = progress.entry(name.clone()).or_default();
        for line in refused.iter().map(|line| printable(&format!("{name}: {line}")).replace('\n', "?")) {
            record_refusal(&refusals_file(command), &line)?;
            table.refused += 1;
            if table.refused <= PRINTED_MAX {
                bar.suspend(|| eprintln!("{line}"));
            }
        }
        table.ranges.insert(range, position);
        table.rows += (rows - refused.len()) as u64;
        bar.set_position(table.ranges.values().filter(|position| **position == Position::End).count() as u64);
        bar.set_message(format!("{name}: {}", counted(table.rows, "row")));
        if checkpoint.is_due() {
            checkpoint.save(progress);
        }
    }
    // Passes a panic on, so that no range is missing unnoticed.
    tasks.join_all().await;
    bar.finish_and_clear();
    Ok(progress[&name].rows)
}

struct Copier {
    source: Session,
    select: PreparedStatement,
    writer: Writer,
    /// Limits the number of ranges that are copied at a time.
    turns: Semaphore,
    steps: mpsc::Sender<Result<Step, DriverError>>,
}

impl Copier {
    async fn copy_range(self: &Arc<Self>, range: usize, mut position: Position) -> Result<(), DriverError> {
        let _turn = self.turns.acquire().await;
        let scan =
            Scan { session: &self.source, select: &self.select, layout: &self.writer.layout, bounds: bounds(range) };
        loop {
            let (rows, next) = match position {
                Position::Start => scan.page(None).await?,
                Position::At(state) => scan.page(Some(Bytes::from(state))).await?,
                Position::End => return Ok(()),
            };
            let refused = self.write_page(&rows).await?;
            position = next.map_or(Position::End, |state| Position::At(state.to_vec()));
            // Nobody listens after another range has failed.
            let _ = self.steps.send(Ok((range, position.clone(), rows.len(), refused))).await;
        }
    }

    /// Returns a line for each row that the target has refused.
    async fn write_page(self: &Arc<Self>, rows: &[SelectedRow]) -> Result<Vec<String>, DriverError> {
        let (length, mut writes, mut refused) = (self.writer.layout.partition_key_length, JoinSet::new(), Vec::new());
        let lost = |error| DriverError::Protocol(format!("a write has failed: {error}"));
        for partition in
            rows.chunk_by(|first, second| first.token == second.token && first.key[..length] == second.key[..length])
        {
            for (index, rows) in partition.chunks(ROWS_PER_WRITE).enumerate() {
                if writes.len() == WRITES_PER_RANGE {
                    refused
                        .extend(writes.join_next().await.transpose().map_err(lost)?.transpose()?.into_iter().flatten());
                }
                let (copier, rows) = (self.clone(), rows.to_vec());
                writes.spawn(async move { copier.write_rows(&rows, index == 0).await });
            }
        }
        for written in writes.join_all().await {
            refused.extend(written?);
        }
        Ok(refused)
    }

    /// Writes rows of one partition. If the target refuses them, it writes each row alone, to find the wrong rows.
    async fn write_rows(&self, rows: &[SelectedRow], with_statics: bool) -> Result<Vec<String>, DriverError> {
        let blames_row =
            |error: &DriverError| matches!(error, DriverError::Value(_) | DriverError::Server(CqlError::Invalid(_)));
        match persevere(|| self.writer.write(rows, with_statics)).await {
            Err(error) if blames_row(&error) => {}
            written => return written.map(|()| Vec::new()),
        }
        let (mut refused, mut lacks_statics) = (Vec::new(), with_statics);
        for row in rows.chunks(1) {
            match persevere(|| self.writer.write(row, lacks_statics)).await {
                Ok(()) => lacks_statics = false,
                Err(error) if blames_row(&error) => {
                    let layout = &self.writer.layout;
                    let invalid = layout
                        .slots
                        .iter()
                        .zip(&row[0].slots)
                        .find(|(slot, stored)| is_invalid(&slot.cql_type, &stored.value));
                    let column = invalid.map(|(slot, _)| format!("column {}: ", slot.selector)).unwrap_or_default();
                    refused.push(format!("the row {} is refused: {column}{error}", layout.key_text(&row[0].key)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(refused)
    }
}

/// Whether the bytes of a slot are no value of its type, such as a text that is not UTF-8.
fn is_invalid(cql_type: &CqlType, value: &Value) -> bool {
    match (cql_type, value) {
        (_, Value::Blob(bytes)) => cql_type.validate(bytes).is_err(),
        (CqlType::List(inner) | CqlType::Set(inner), Value::List(items)) => {
            items.iter().any(|item| is_invalid(inner, item))
        }
        (CqlType::Map(keys, values), Value::Map(entries)) => {
            entries.iter().any(|(key, value)| is_invalid(keys, key) || is_invalid(values, value))
        }
        _ => false,
    }
}

#[test]
fn text_that_is_not_utf8_is_found_in_collections() {
    let is_found = |byte: u8| {
        is_invalid(&CqlType::Set(Box::new(CqlType::Text)), &Value::List(vec![Value::Blob(vec![byte].into())]))
    };
    assert!(is_found(0xe9) && !is_found(b'e'));
}

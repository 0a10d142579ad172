//! `starling stream`: exports a table's changes to Kafka or to a file. docs/manual/change-streams.md describes it.
//!
//! The driver's consumer reads the changes, [`events`] turns them into records, and [`export`] delivers those.

mod appender;
mod arguments;
mod events;
mod export;
mod json;
mod kafka;
mod lines;

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{TryFutureExt, TryStreamExt};
use starling_driver::changes::{ChangeError, ConsumerBuilder, Start};
use starling_driver::{Row, Session};
use tokio::signal::unix::{SignalKind, signal};

pub use arguments::StreamCommand;

use crate::error_text::with_missing_flag;
use crate::language::{qualified_name, words};
use crate::migrate::printable;
use crate::settings::Settings;
use events::Encoder;
use export::{Export, Target};
use kafka::Kafka;
use lines::Lines;

/// How long an exporter that stops tries to tell its group.
const FAREWELL: Duration = Duration::from_secs(5);

/// Runs the exporter and returns the exit code: 0 if it has reached `--until`, or was stopped by a signal and had no `--until`; otherwise 2.
pub fn stream(command: &StreamCommand) -> i32 {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string());
    let outcome = runtime.and_then(|runtime| {
        let outcome = runtime.block_on(run(command));
        runtime.shutdown_background();
        outcome
    });
    outcome.inspect_err(|reason| warn(reason)).map_or(2, |()| 0)
}

/// The keyspace and the table, which are spelled as in CQL.
fn table_name(text: &str, default_keyspace: Option<String>) -> Result<(String, String), String> {
    let words = words(text);
    let name = qualified_name(&words).filter(|(.., count)| *count == words.len());
    name.and_then(|(keyspace, table, _)| Some((keyspace.or(default_keyspace)?, table)))
        .ok_or_else(|| format!("{text} is not of the form KEYSPACE.TABLE"))
}

/// The tables of a list with commas. Names of tables have no commas, even in quotes.
fn table_names(list: &str, default_keyspace: Option<&String>) -> Result<BTreeSet<(String, String)>, String> {
    list.split(',').map(|text| table_name(text.trim(), default_keyspace.cloned())).collect()
}

fn warn(text: &str) {
    eprintln!("starling stream: {}", printable(text));
}

fn explain(error: ChangeError) -> String {
    match error {
        ChangeError::KeysChanged(_) => {
            format!("{error}. Empty the copy, and build it again after --rewind scan. Or pass --allow-new-keys")
        }
        error => error.to_string(),
    }
}

/// The target of each table.
fn targets(command: &StreamCommand, tables: &BTreeSet<(String, String)>) -> Result<Vec<Target>, String> {
    let topics = tables.iter().map(|(keyspace, table)| Kafka::of(command, (keyspace, table)));
    if let Some(topics) = topics.collect::<Result<Option<Vec<Kafka>>, String>>()? {
        if BTreeSet::from_iter(topics.iter().map(|topic| &topic.name)).len() < tables.len() {
            return Err(
                "each table needs a topic of its own. Leave out the topic, or put {keyspace} and {table} into its name"
                    .into(),
            );
        }
        return Ok(topics.into_iter().map(|kafka| Target::Kafka(Box::new(kafka))).collect());
    }
    let lines = Lines::open(&command.to, command.retry_duration())?;
    if lines.is_pipe && command.group.is_some() {
        warn(
            "the group moves on once events are in the pipe, so they are lost if its reader ends early. --to FILE loses none",
        );
    }
    Ok(tables.iter().map(|_| Target::Lines { lines: lines.clone(), is_shared: tables.len() > 1 }).collect())
}

fn consumer(command: &StreamCommand, session: &Session, (keyspace, table): &(String, String)) -> ConsumerBuilder<Row> {
    let start = command.from.unwrap_or(if command.initial_scan { Start::Scan } else { Start::Oldest });
    let builder =
        session.changes(keyspace, table).retry_for(command.retry_duration()).start_at(start).skip_oversized_rows();
    let builder = command.group.iter().fold(builder, |builder, group| builder.group(group));
    if command.allow_new_keys { builder } else { builder.stable_keys() }
}

async fn run(command: &StreamCommand) -> Result<(), String> {
    let settings = Settings::of(&command.as_shell_command())?;
    let tables = table_names(&command.table, settings.keyspace.as_ref())?;
    let connecting = settings
        .builder
        .connect()
        .map_err(|error| with_missing_flag(format!("cannot connect to {}: {error}", settings.host)));
    let group = command.group.as_deref().unwrap_or_default();
    if let Some(start) = command.rewind {
        let session = connecting.await?;
        for name in &tables {
            consumer(command, &session, name).rewind(start).await.map_err(explain)?;
            eprintln!("The group {group} of {}.{} was moved.", name.0, name.1);
        }
        if start == Start::Scan {
            warn("a scan sends no deletions, so begin with an empty copy");
        }
        return Ok(());
    }
    let targets = targets(command, &tables)?;
    let rejects = command.rejects.as_deref().map(|path| Lines::open(path, command.retry_duration())).transpose()?;
    let (session, mut exports) = (connecting.await?, Vec::new());
    let consumers =
        try_join_all(tables.iter().map(|name| consumer(command, &session, name).start())).await.map_err(explain)?;
    for (((keyspace, table), target), consumer) in tables.iter().zip(targets).zip(consumers) {
        if consumer.has_created_group() {
            eprintln!(
                "Created the group {group} for {keyspace}.{table}. If you expected it to exist, as after a restore of the table, empty your copy and build it again."
            );
        }
        exports.push(Export::new(consumer, Encoder::new(command, keyspace, table), target, rejects.clone()));
    }
    let listen = |kind| signal(kind).map_err(|error| error.to_string());
    let (mut interrupt, mut terminate) = (listen(SignalKind::interrupt())?, listen(SignalKind::terminate())?);
    let stopped = || command.until.map_or(Ok(()), |_| Err("stopped before everything was delivered".to_owned()));
    let outcome = tokio::select! {
        outcome = FuturesUnordered::from_iter(exports.iter_mut().map(|export| export.run(command))).try_collect::<()>() => outcome,
        _ = interrupt.recv() => stopped(),
        _ = terminate.recv() => stopped(),
    };
    let _ = tokio::time::timeout(FAREWELL, join_all(exports.into_iter().map(Export::end))).await;
    outcome
}

#[test]
fn names_are_spelled_as_in_cql() {
    let name = |text| table_name(text, None).map(|(keyspace, table)| format!("{keyspace} {table}"));
    assert_eq!([name("Shop.Orders"), name("shop.\"Or.ders\"")], [Ok("shop orders".into()), Ok("shop Or.ders".into())]);
    assert!(name("orders").is_err() && name("a.b.c").is_err());
    assert_eq!(table_name("orders", Some("shop".into())), Ok(("shop".into(), "orders".into())));
}

//! `starling stream`: exports a table's changes to Kafka or to a file. docs/manual/change-streams.md describes it.
//!
//! The driver's consumer reads the changes, and [`events`] turns them into records. A batch is committed only after its target has it for
//! good, so a failure repeats events and loses none.

mod arguments;
mod events;
mod json;
mod kafka;
mod lines;

use std::time::Duration;

use starling_driver::Row;
use starling_driver::changes::Consumer;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

pub use arguments::StreamCommand;

use crate::language::{qualified_name, words};
use crate::migrate::printable;
use crate::settings::Settings;
use events::{Encoder, Record};
use kafka::Kafka;
use lines::Lines;

/// `--until now` goes this far beyond its start, in milliseconds. A row that has just expired takes that long to reach the stream.
const EXPIRY_DELAY_MS: i64 = 2_500;
/// How long an exporter that stops tries to tell its group.
const FAREWELL: Duration = Duration::from_secs(5);

enum Target {
    Lines(Lines),
    Kafka(Box<Kafka>),
}

impl Target {
    /// Returns once the target has the records for good.
    async fn write(&mut self, records: &[Record]) -> Result<(), String> {
        match self {
            Target::Lines(lines) => lines.write(records).await,
            Target::Kafka(kafka) => kafka.write(records).await,
        }
    }
}

/// Runs the exporter and returns the exit code: 0 if it has reached `--until`, or was stopped by a signal and had no `--until`; otherwise 2.
pub fn stream(command: &StreamCommand) -> i32 {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(|error| error.to_string());
    let outcome = runtime.and_then(|runtime| {
        let outcome = runtime.block_on(run(command));
        runtime.shutdown_background();
        outcome
    });
    outcome.inspect_err(|reason| eprintln!("starling stream: {}", printable(reason))).map_or(2, |()| 0)
}

/// The keyspace and the table, which are spelled as in CQL.
fn table_name(text: &str, default_keyspace: Option<String>) -> Result<(String, String), String> {
    let words = words(text);
    let name = qualified_name(&words).filter(|(.., count)| *count == words.len());
    name.and_then(|(keyspace, table, _)| Some((keyspace.or(default_keyspace)?, table)))
        .ok_or_else(|| format!("{text} is not of the form KEYSPACE.TABLE"))
}

async fn run(command: &StreamCommand) -> Result<(), String> {
    let settings = Settings::of(&command.as_shell_command())?;
    let (keyspace, table) = table_name(&command.table, settings.keyspace)?;
    let retry_for = Duration::from_secs(command.retry_for.into());
    let mut target = match Kafka::of(command, (&keyspace, &table), retry_for)? {
        Some(kafka) => Target::Kafka(Box::new(kafka)),
        None => Target::Lines(Lines::open(&command.to)?),
    };
    let session =
        settings.builder.connect().await.map_err(|error| format!("cannot connect to {}: {error}", settings.host))?;
    let builder = session.changes(&keyspace, &table).retry_for(retry_for);
    let builder = command.group.iter().fold(builder, |builder, group| builder.group(group));
    let builder = if command.initial_scan { builder.initial_scan() } else { builder };
    let mut consumer = builder.start().await.map_err(|error| error.to_string())?;
    if let Some(group) = command.group.as_ref().filter(|_| consumer.has_created_group()) {
        eprintln!(
            "The group {group} is new. If it has existed before, as before a DROP TABLE and a restore, empty your copy and build it again."
        );
    }

    let signals =
        [SignalKind::interrupt(), SignalKind::terminate()].map(|kind| signal(kind).map_err(|error| error.to_string()));
    let [mut interrupt, mut terminate] = match signals {
        [Ok(interrupt), Ok(terminate)] => [interrupt, terminate],
        [Err(error), _] | [_, Err(error)] => return Err(error),
    };
    let mut export = Export { encoder: Encoder::new(command, keyspace, table), is_delivered: true };
    let stopped = || command.until.map_or(Ok(()), |_| Err("stopped before everything was delivered".to_owned()));
    let outcome = tokio::select! {
        outcome = export.run(command, &mut consumer, &mut target) => outcome,
        _ = interrupt.recv() => stopped(),
        _ = terminate.recv() => stopped(),
    };
    // If this fails, the next exporter waits a few seconds and repeats the last batch.
    let farewell = async { if export.is_delivered { consumer.close().await } else { consumer.abandon().await } };
    let _ = tokio::time::timeout(FAREWELL, farewell).await;
    outcome
}

struct Export {
    encoder: Encoder,
    /// Whether the target has the consumer's last batch.
    is_delivered: bool,
}

impl Export {
    async fn run(
        &mut self,
        command: &StreamCommand,
        consumer: &mut Consumer<Row>,
        target: &mut Target,
    ) -> Result<(), String> {
        let until_ms = match command.until {
            Some(_) => Some(consumer.now_ms().await.map_err(|error| error.to_string())? + EXPIRY_DELAY_MS),
            None => None,
        };
        if let Target::Kafka(kafka) = target {
            kafka.write(&[]).await?;
        }
        let state = |consumer: &Consumer<Row>| (consumer.complete_until_ms(), consumer.group_progress());
        let mut progress = (state(consumer), Instant::now());
        while until_ms.is_none_or(|until_ms| consumer.complete_until_ms() < Some(until_ms)) {
            let batch = consumer.next_batch().await.map_err(|error| error.to_string())?;
            self.is_delivered = batch.is_empty();
            target.write(&self.encoder.records(&batch)?).await?;
            self.is_delivered = true;
            let complete_until_ms = consumer.complete_until_ms();
            if let (Target::Kafka(kafka), Some(at_ms)) = (&mut *target, complete_until_ms) {
                kafka.write_mark(&self.encoder, at_ms, until_ms.is_some_and(|until_ms| at_ms >= until_ms)).await?;
            }
            if !batch.is_empty() || state(consumer) != progress.0 {
                progress = (state(consumer), Instant::now());
            } else if until_ms.is_some() && progress.1.elapsed().as_secs() >= u64::from(command.retry_for).max(30) {
                return Err("the stream does not advance: nodes are down, or another exporter of the group is stuck. See `starling admin streams`".into());
            }
        }
        Ok(())
    }
}

#[test]
fn names_are_spelled_as_in_cql() {
    let name = |text| table_name(text, None).map(|(keyspace, table)| format!("{keyspace} {table}"));
    assert_eq!([name("Shop.Orders"), name("shop.\"Or.ders\"")], [Ok("shop orders".into()), Ok("shop Or.ders".into())]);
    assert!(name("orders").is_err() && name("a.b.c").is_err());
    assert_eq!(table_name("orders", Some("shop".into())), Ok(("shop".into(), "orders".into())));
}

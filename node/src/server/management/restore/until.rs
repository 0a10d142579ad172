//! The part of a restore with `--until`: checks the time against the restorable interval.

use std::sync::Arc;
use std::time::{Duration, Instant};

use jiff::Timestamp;
use starling_assembly::Node;
use starling_assembly::restore::{ChangeLog, History, PointInTime, Selection, latest_write};
use starling_catalog::schema::{ChangeStream, Schema, Table, TableOptions};
use starling_cluster::Metadata;
use starling_storage::store::Store;

use super::backup::Backup;
use super::log_source::OpenLog;
use crate::server::platform::archive::on_thread;

/// How long a restore waits for the stream to pass a time that is not in the future, in addition to the timeout of writes.
const MARK_PATIENCE: Duration = Duration::from_secs(20);
/// The pause before another look at the stream.
const PAUSE: Duration = Duration::from_millis(500);

const UNCERTAIN_DEFINITION: &str = " Warning: the stream lacks a change of the table's definition. The columns, options, indexes and views \
                                    may be those of another time: check them with DESCRIBE.";

/// The time to restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// A wall-clock time, in microseconds since 1970.
    Time(i64),
    /// A stamp, as the column `stamp` of `NAME_changes` shows it.
    Stamp(u64),
}

impl std::str::FromStr for Until {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Ok(stamp) = text.trim().parse() {
            return Ok(Until::Stamp(stamp));
        }
        let zoned = text
            .trim()
            .to_ascii_uppercase()
            .replace("UTC", "Z")
            .replace(" Z", "Z")
            .replace(" +", "+")
            .replace(" -", "-");
        zoned.parse().map(|time: Timestamp| Until::Time(time.as_microsecond())).map_err(|_| {
            format!(
                "--until {text} is not a time with a zone. Write it like 2027-01-05T14:30:00Z or '2027-01-05 15:30:00.250+01:00', or give \
                 a stamp in microseconds"
            )
        })
    }
}

/// A table at a point in time, with the log that has its changes.
pub(super) struct Rewind {
    /// The table as the snapshot defines it.
    pub source: Arc<Table>,
    pub point: PointInTime,
    pub log: ChangeLog<'static>,
}

/// The one selected table, and its stream.
pub(super) fn captured_table(selection: &Selection) -> Result<(Arc<Table>, ChangeStream), String> {
    let tables = selection.keyspaces().flat_map(|keyspace| keyspace.tables.values());
    let table = tables
        .last()
        .filter(|_| !selection.has_whole_keyspaces())
        .ok_or("--until needs one table: give KEYSPACE.TABLE")?;
    let stream = table.stream.clone().ok_or_else(|| {
        format!(
            "{}.{} had no change stream when the snapshot was taken. --until needs cdc = true",
            table.keyspace, table.name
        )
    })?;
    Ok((table.clone(), stream))
}

/// Chooses the checkpoints and the changes for a time. Returns the checkpoints, and a note with the restorable interval.
pub(super) async fn rewind(
    node: &Node,
    (backup, stores): (&mut Backup, Vec<Store>),
    selection: &Selection,
    OpenLog { log, metadata: later, ends_at }: OpenLog,
    until: Until,
) -> Result<(Rewind, Vec<Store>, String), String> {
    let (table, stream) = captured_table(selection)?;
    let stamp_at = |wall_us: i64| u64::try_from(later.accepted_clocks.stamp_at_us(wall_us)).unwrap_or(0);
    let until = match until {
        Until::Time(wall_us) => stamp_at(wall_us),
        Until::Stamp(stamp) => stamp,
    };
    let taken_at =
        stamp_at(backup.id().ok_or("--until needs a snapshot of this release")?.taken_at_ms.saturating_mul(1_000));
    let may_wait = ends_at.is_none() && until <= node.clock().stamp_now();
    let (mut settings, source, began) = (node.settings(), table.clone(), Instant::now());
    let until_us = later.accepted_clocks.issued_us(until.try_into().unwrap_or(i64::MAX));
    settings.write_request_timeout.ms = node.write_timeout_at_ms(&later, until_us / 1_000);
    let patience = MARK_PATIENCE + Duration::from_millis(settings.write_request_timeout.ms);
    let find = move || loop {
        let mut history = History::find(&log, (&table, &stream), (taken_at, &stores), &settings)?;
        history.latest = history.latest.min(ends_at.unwrap_or(u64::MAX));
        if history.latest >= until.max(taken_at) || !may_wait || began.elapsed() >= patience {
            let writes = stores.iter().map(latest_write).collect::<Result<Vec<u64>, String>>()?;
            return Ok::<_, String>((history, writes, log, stores));
        }
        std::thread::sleep(PAUSE);
    };
    let (history, writes, log, stores) =
        on_thread(find).await?.map_err(|error| match node.clock().reads_before_writes() {
            true => {
                format!("{error}. Clocks have been ahead: run `starling admin accept-clocks` before the next snapshot")
            }
            false => error,
        })?;

    let earliest = backup.earliest_restorable(selection, &writes).max(history.earliest);
    let interval = describe_interval(&later, &source, earliest, history.latest) + clock_warning(node, until);
    if !(earliest..=history.latest).contains(&until) {
        return Err(format!(
            "{} is outside the interval that can be restored. {interval} Nothing was written",
            show(&later, until)
        ));
    }
    let is_kept: Vec<bool> = writes.iter().map(|latest| *latest <= until).collect();
    backup.skip_later_checkpoints(&is_kept);
    let stores = stores.into_iter().zip(is_kept).filter_map(|(store, is_kept)| is_kept.then_some(store)).collect();
    let schema = backup.metadata.schema.clone();
    let (point, log) = on_thread(move || history.at(&log, &schema, until).map(|point| (point, log))).await??;
    let doubt = if point.is_definition_certain() { "" } else { UNCERTAIN_DEFINITION };
    Ok((
        Rewind { source, point, log },
        stores,
        format!("{interval} Restoring it as of {}.{doubt}", show(&later, until)),
    ))
}

/// The log has only the stamps of writes, so it cannot tell when a write from the future really happened.
fn clock_warning(node: &Node, until: u64) -> &'static str {
    let clock = node.clock();
    if clock.reads_before_writes() || clock.stamp_lead_us() > 0 && until <= clock.now_us().unsigned_abs() {
        " Warning: clocks have been ahead. The writes of that period count as later, so this restore leaves them out. To include them, \
         restore to a time after `starling admin accept-clocks`."
    } else {
        ""
    }
}

fn show(metadata: &Metadata, stamp: u64) -> String {
    let time = i64::try_from(stamp)
        .ok()
        .and_then(|stamp| Timestamp::from_microsecond(metadata.accepted_clocks.issued_us(stamp)).ok());
    time.map_or_else(|| stamp.to_string(), |time| format!("{time:.6}"))
}

fn describe_interval(metadata: &Metadata, table: &Table, earliest: u64, latest: u64) -> String {
    let (name, from) = (format!("{}.{}", table.keyspace, table.name), show(metadata, earliest));
    match earliest <= latest {
        true => format!("{name} can be restored to any time from {from} to {}.", show(metadata, latest)),
        false => {
            format!("{name} can be restored from {from} on, but its change stream is not complete up to that time.")
        }
    }
}

impl Rewind {
    /// The schema of the table while it is being filled. It is not captured, and no tombstone is purged: the replayed changes arrive
    /// in any order, and a deletion may come before the row that it deletes.
    pub fn filling_schema(&self) -> Schema {
        let mut schema = self.point.schema.clone();
        for table in self.point.schema.tables() {
            let mut table = Table { stream: None, ..Table::clone(table) };
            table.options.texts.remove("cdc");
            table.options.gc_grace_s = i32::MAX.unsigned_abs();
            schema.replace(table);
        }
        schema
    }

    /// The table's own options.
    pub fn options(&self) -> TableOptions {
        self.point.schema.tables().next().unwrap_or(&self.source).options.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_as_people_write_them() {
        let at_us = 1_799_159_400_250_000;
        for text in [
            "2027-01-05T14:30:00.25Z",
            "2027-01-05 14:30:00.250000+0000",
            " 2027-01-05 15:30:00.25 +01:00",
            "2027-01-05t14:30:00.25 utc",
        ] {
            assert_eq!(text.parse(), Ok(Until::Time(at_us)), "{text}");
        }
        assert_eq!("1799159400250000".parse(), Ok(Until::Stamp(1_799_159_400_250_000)));
        for text in ["2027-01-05 14:30:00", "2027-01-05", "yesterday", ""] {
            assert!(text.parse::<Until>().is_err_and(|error| error.contains("with a zone")), "{text}");
        }
    }
}

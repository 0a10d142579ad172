//! The requests of the scenario, and their CQL.

use starling_assembly::client::{ClientRequest, Parameters};
use starling_query::plan::BoundValues;
use starling_ring::ConsistencyLevel;

use super::model::Operation;

/// Creates the table of counters. A cluster refuses this until it is upgraded.
pub(super) const CREATE_COUNTERS: &str =
    "CREATE TABLE IF NOT EXISTS sim.counters (k int, c int, n counter, PRIMARY KEY (k, c))";
/// Number of updates of one counter. Each update has a digit of the counter's value in base 4.
pub(super) const DIGITS: u32 = 31;
/// The partition key of the first place that logged batches write to. Conditional writes use lower keys.
const FIRST_PLACE_KEY: i32 = 1_000;

/// An update of a counter. Its delta is a power of four, so the counter's value shows how often each update was applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Increment {
    /// The partition key.
    pub key: i32,
    /// The number of the update within its partition. It determines the row and the delta.
    pub number: u32,
}

impl Increment {
    pub(super) fn row(self) -> i32 {
        (self.number / DIGITS) as i32
    }

    /// Every second row counts downwards.
    pub(super) fn delta(self) -> i64 {
        (if self.row() % 2 == 0 { 1 } else { -1 }) << (2 * (self.number % DIGITS))
    }
}

/// What a request does. A *place* is a partition for logged batches: places alternate between two tables, and two
/// neighbours share a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// An operation on the partition of `ledger` with this key.
    Partition(i32, Operation),
    /// One counter update, or a counter batch.
    Count(Vec<Increment>),
    /// Reads the counters of the partition with this key.
    ReadCounters(i32),
    /// A logged batch with this number. It writes a row with that number into each of these places.
    Batch(i32, Vec<i32>),
    /// Deletes the row of the batch with this number from this place.
    DeletePart(i32, i32),
    /// Reads a place.
    ReadPlace(i32),
    /// Any other statement. No oracle checks its effect.
    Cql(String),
}

/// A statement with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// What the request does.
    pub work: Work,
    /// The consistency level; for a conditional write, the level of its commit.
    pub level: ConsistencyLevel,
    /// The serial consistency level of a conditional write.
    pub serial_level: ConsistencyLevel,
    /// The request id, which makes retries safe.
    pub id: Option<u128>,
    /// The client's timestamp, in microseconds since 1970.
    pub timestamp_us: Option<i64>,
}

impl Request {
    /// A request at QUORUM and SERIAL, without an id.
    pub fn new(work: Work) -> Self {
        let level = match work {
            Work::Partition(_, Operation::Read) => ConsistencyLevel::Serial,
            _ => ConsistencyLevel::Quorum,
        };
        Request { work, level, serial_level: ConsistencyLevel::Serial, id: None, timestamp_us: None }
    }

    /// The same request at another consistency level.
    pub fn at(self, level: ConsistencyLevel) -> Self {
        Request { level, ..self }
    }

    /// The same request with a request id.
    pub fn with_id(self, id: u128) -> Self {
        Request { id: Some(id), ..self }
    }

    pub(super) fn is_serial_read(&self) -> bool {
        matches!(self.level, ConsistencyLevel::Serial | ConsistencyLevel::LocalSerial)
    }

    /// Whether a cluster must refuse the request until all its nodes are upgraded.
    pub(super) fn needs_upgrade(&self) -> bool {
        match &self.work {
            Work::Partition(_, operation) => operation.is_write() || self.is_serial_read(),
            Work::Count(_) | Work::Batch(..) => true,
            Work::Cql(text) => text.starts_with(CREATE_COUNTERS),
            Work::ReadCounters(_) | Work::DeletePart(..) | Work::ReadPlace(_) => false,
        }
    }

    pub(super) fn message(&self) -> ClientRequest {
        let parameters = Parameters {
            serial_consistency: self.serial_level,
            request_id: self.id,
            timestamp_us: self.timestamp_us,
            ..Parameters::new(self.level, BoundValues::NONE)
        };
        ClientRequest::Query { text: self.work.text(), parameters }
    }
}

impl Work {
    fn text(&self) -> String {
        match self {
            Work::Partition(key, operation) => operation_text(*key, operation),
            Work::Count(increments) => {
                let update = |increment: &Increment| {
                    let (sign, size) = (if increment.delta() < 0 { '-' } else { '+' }, increment.delta().abs());
                    let (key, row) = (increment.key, increment.row());
                    format!("UPDATE sim.counters SET n = n {sign} {size} WHERE k = {key} AND c = {row}")
                };
                match &increments[..] {
                    [only] => update(only),
                    _ => batch_text("COUNTER ", increments.iter().map(update)),
                }
            }
            Work::ReadCounters(key) => format!("SELECT c, n FROM sim.counters WHERE k = {key}"),
            Work::Batch(number, places) => {
                let insert = |(table, key)| format!("INSERT INTO {table} (k, c, v) VALUES ({key}, {number}, {number})");
                batch_text("", places.iter().copied().map(table_and_key).map(insert))
            }
            Work::DeletePart(number, place) => {
                let (table, key) = table_and_key(*place);
                format!("DELETE FROM {table} WHERE k = {key} AND c = {number}")
            }
            Work::ReadPlace(place) => {
                let (table, key) = table_and_key(*place);
                format!("SELECT c, v FROM {table} WHERE k = {key}")
            }
            Work::Cql(text) => text.clone(),
        }
    }
}

/// The table and the partition key of a place.
pub(super) fn table_and_key(place: i32) -> (&'static str, i32) {
    (if place % 2 == 0 { "sim.parts" } else { "sim.ledger" }, FIRST_PLACE_KEY + place / 2)
}

fn batch_text(kind: &str, statements: impl Iterator<Item = String>) -> String {
    format!("BEGIN {kind}BATCH {}; APPLY BATCH", statements.collect::<Vec<_>>().join("; "))
}

fn operation_text(key: i32, operation: &Operation) -> String {
    let literal = |value: &Option<i64>| value.map_or_else(|| "null".to_owned(), |value| value.to_string());
    let set = |row: &i32, change: String| format!("UPDATE sim.ledger SET {change} WHERE k = {key} AND c = {row}");
    let delete = |row: &i32| format!("DELETE FROM sim.ledger WHERE k = {key} AND c = {row}");
    match operation {
        Operation::Insert(row, value) => {
            format!("INSERT INTO sim.ledger (k, c, v) VALUES ({key}, {row}, {value}) IF NOT EXISTS")
        }
        Operation::Swap(row, expected, value) => {
            format!("{} IF v = {}", set(row, format!("v = {value}")), literal(expected))
        }
        Operation::Overwrite(row, value) => set(row, format!("v = {value}")) + " IF EXISTS",
        Operation::Delete(row, None) => delete(row) + " IF EXISTS",
        Operation::Delete(row, Some(expected)) => format!("{} IF v = {expected}", delete(row)),
        Operation::Append(row, element) => set(row, format!("l = l + [{element}]")) + " IF EXISTS",
        Operation::Prepend(row, element) => set(row, format!("l = [{element}] + l")) + " IF EXISTS",
        Operation::Batch { expected, version, written, deleted } => {
            let expected = literal(expected);
            let guard = format!("UPDATE sim.ledger SET version = {version} WHERE k = {key} IF version = {expected}");
            let writes = written.iter().map(|row| set(row, format!("v = {version}")));
            batch_text("", [guard].into_iter().chain(writes).chain(deleted.iter().map(delete)))
        }
        Operation::Read => format!("SELECT c, version, v, l FROM sim.ledger WHERE k = {key}"),
        Operation::ReadValue(row) => format!("SELECT v FROM sim.ledger WHERE k = {key} AND c = {row}"),
    }
}

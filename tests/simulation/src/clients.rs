//! Clients and their statements. Each client has one request under way at a time.

use bytes::Bytes;
use starling_assembly::client::{ClientRequest, ClientResponse, Parameters, Session};
use starling_cluster::LogPosition;
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{BoundValue, BoundValues};
use starling_ring::ConsistencyLevel;

use crate::ddl::{Element, Step};
use crate::oracle::Outcome;
use crate::random::Random;
use crate::shape::Shape;
use crate::wide::ModelClient;

/// The operation that a client has under way. Traces print these names.
#[derive(Clone, Debug)]
pub enum ClientOperation {
    /// None: think time.
    Thinking,
    /// Creating the keyspace, or a table of the workload with this index.
    Setup { workload: usize },
    /// Raising the replication factor.
    Replicating,
    /// Writing (or deleting) a register.
    Writing { key: i32, timestamp: i64 },
    /// Changing the schema of a side table, or adding and dropping columns.
    Changing { element: Element, step: Step },
    /// A request of its [`ModelClient`], on wide partitions.
    Owning,
    /// Reading a register, which must return at least `floor`.
    Reading { key: i32, floor: i64 },
    /// Writing into the table `scratch`, which is truncated now and then.
    WritingScratch { key: i32, value: i64 },
    /// Truncating `scratch`.
    Truncating { number: usize },
    /// Reading from `scratch`. `began`: the oracle's step at the start.
    ReadingScratch { key: i32, began: u64 },
    /// Adding an element to a list.
    Adding { key: i32, value: i64 },
    /// Reading a list. `began`: the oracle's step at the start.
    ReadingList { key: i32, began: u64 },
    /// Writing the next number into a register of its own (read-your-writes).
    Noting { key: i32, number: i64 },
    /// Reading a register of its own (read-your-writes).
    Recalling { key: i32 },
    /// A request whose clock stamp is minutes ahead of all clocks.
    Misleading,
    /// A request on a table with conditional writes.
    Transacting,
    /// A schema change that its workload remembers.
    Administering,
    /// A write or a page of a query on a table with indexes.
    Indexing,
    /// A plain read or write that its workload remembers.
    Plain,
    /// Like `Plain`, for an oracle that lets the server replace a driver's timestamp.
    Probing,
}

impl ClientOperation {
    /// Whether a node that neither crashes nor pauses must answer it within the client's timeout.
    pub fn is_quick(&self) -> bool {
        matches!(
            self,
            ClientOperation::Owning
                | ClientOperation::Writing { .. }
                | ClientOperation::Reading { .. }
                | ClientOperation::WritingScratch { .. }
                | ClientOperation::ReadingScratch { .. }
                | ClientOperation::Adding { .. }
                | ClientOperation::ReadingList { .. }
                | ClientOperation::Noting { .. }
                | ClientOperation::Recalling { .. }
                | ClientOperation::Misleading
                | ClientOperation::Transacting
                | ClientOperation::Indexing
                | ClientOperation::Plain
                | ClientOperation::Probing
        )
    }
}

/// A client.
pub struct Client {
    /// The index of its workload.
    pub workload: usize,
    /// Whether a script has it send one request.
    pub is_scripted: bool,
    pub session: Session,
    pub operation: ClientOperation,
    /// Number of the request under way, or 0. Responses to earlier requests are ignored.
    pub request: u64,
    /// The coordinator of that request.
    pub node: usize,
    /// Range of the think time between two requests, in microseconds.
    pub think_us: (u64, u64),
    /// Set for a client that uses wide partitions instead of registers.
    pub model_client: Option<ModelClient>,
    /// When the request reached the coordinator, in microseconds, and the number of the node's life then.
    pub arrived: Option<(u64, u32)>,
    /// The coordinator's position in the epoch log when the request arrived.
    pub position: LogPosition,
    /// The highest clock stamp of all responses.
    pub stamp: u64,
}

impl Client {
    pub fn new(random: &mut Random) -> Self {
        let think = random.between(20_000, 120_000);
        Client {
            workload: 0,
            is_scripted: false,
            session: Session::default(),
            operation: ClientOperation::Thinking,
            request: 0,
            node: 0,
            think_us: (think / 4, think * 2),
            model_client: None,
            arrived: None,
            position: LogPosition::ZERO,
            stamp: 0,
        }
    }
}

/// `gc_grace_seconds` of the tables with deletions: less than a machine may be away.
pub const GC_GRACE_S: u32 = 30;

/// The tables of the registers and lists.
pub const TABLES: [&str; 4] = [
    "CREATE TABLE sim.registers (k int PRIMARY KEY, v bigint)",
    "CREATE TABLE sim.scratch (k int PRIMARY KEY, v bigint)",
    "CREATE TABLE sim.lists (k int PRIMARY KEY, l list<bigint>)",
    "CREATE TABLE sim.diaries (k int PRIMARY KEY, v bigint)",
];

/// The statement that raises the replication factor.
pub fn replicate(shape: &Shape) -> ClientRequest {
    plain(&format!("ALTER KEYSPACE sim WITH replication = {}", shape.replication(4)))
}

/// Number of keys of the table `scratch`.
pub const SCRATCH_KEYS: u64 = 3;
/// Truncates the table `scratch`.
pub const TRUNCATE: &str = "TRUNCATE sim.scratch";
const WRITE_SCRATCH: &str = "INSERT INTO sim.scratch (k, v) VALUES (?, ?)";
const READ_SCRATCH: &str = "SELECT v FROM sim.scratch WHERE k = ?";
const APPEND: &str = "UPDATE sim.lists SET l = l + ? WHERE k = ?";
const PREPEND: &str = "UPDATE sim.lists SET l = ? + l WHERE k = ?";
const READ_LIST: &str = "SELECT l FROM sim.lists WHERE k = ?";
const WRITE_OWN: &str = "INSERT INTO sim.diaries (k, v) VALUES (?, ?)";
const READ_OWN: &str = "SELECT v FROM sim.diaries WHERE k = ?";
const WRITE: &str = "INSERT INTO sim.registers (k, v) VALUES (?, ?)";
const DELETE: &str = "DELETE FROM sim.registers WHERE k = ?";
const READ: &str = "SELECT v FROM sim.registers WHERE k = ?";
const SCAN: &str = "SELECT v FROM sim.registers WHERE token(k) = token(?)";

/// A statement without bound values, at QUORUM.
pub fn plain(text: &str) -> ClientRequest {
    query(text, BoundValues::NONE, ConsistencyLevel::Quorum, None)
}

/// Writes `timestamp` into a register, as value and as timestamp.
pub fn write(key: i32, timestamp: i64, level: ConsistencyLevel) -> ClientRequest {
    let values = BoundValues::Positional(vec![int(key), bigint(timestamp)]);
    query(WRITE, values, level, Some(timestamp))
}

/// Writes `timestamp` into the table `scratch`, as value and as timestamp.
pub fn write_scratch(key: i32, timestamp: i64) -> ClientRequest {
    let values = BoundValues::Positional(vec![int(key), bigint(timestamp)]);
    query(WRITE_SCRATCH, values, ConsistencyLevel::Quorum, Some(timestamp))
}

/// Reads a key of the table `scratch`.
pub fn read_scratch(key: i32) -> ClientRequest {
    query(READ_SCRATCH, BoundValues::Positional(vec![int(key)]), ConsistencyLevel::Quorum, None)
}

/// Adds an element at one end of a list.
pub fn add(key: i32, value: i64, at_front: bool) -> ClientRequest {
    let list = [&1i32.to_be_bytes()[..], &8i32.to_be_bytes(), &value.to_be_bytes()].concat();
    let values = BoundValues::Positional(vec![BoundValue::Value(list.into()), int(key)]);
    query(if at_front { PREPEND } else { APPEND }, values, ConsistencyLevel::Quorum, None)
}

/// Reads a list.
pub fn read_list(key: i32, level: ConsistencyLevel) -> ClientRequest {
    query(READ_LIST, BoundValues::Positional(vec![int(key)]), level, None)
}

/// Writes a number into a client's own register. The server assigns the timestamp, higher than `stamp`.
pub fn write_own(key: i32, number: i64, stamp: Option<u64>) -> ClientRequest {
    let values = BoundValues::Positional(vec![int(key), bigint(number)]);
    with_stamp(query(WRITE_OWN, values, ConsistencyLevel::Quorum, None), stamp)
}

/// Reads a client's own register.
pub fn read_own(key: i32, stamp: Option<u64>) -> ClientRequest {
    with_stamp(query(READ_OWN, BoundValues::Positional(vec![int(key)]), ConsistencyLevel::Quorum, None), stamp)
}

fn with_stamp(mut request: ClientRequest, stamp: Option<u64>) -> ClientRequest {
    if let ClientRequest::Query { parameters, .. } = &mut request {
        parameters.stamp = stamp;
    }
    request
}

/// Deletes a register.
pub fn delete(key: i32, timestamp: i64, level: ConsistencyLevel) -> ClientRequest {
    let values = BoundValues::Positional(vec![int(key)]);
    query(DELETE, values, level, Some(timestamp))
}

/// Reads a register.
pub fn read(key: i32, level: ConsistencyLevel) -> ClientRequest {
    query(READ, BoundValues::Positional(vec![int(key)]), level, None)
}

/// Reads a register by a scan of the token range that holds it alone.
pub fn scan(key: i32, level: ConsistencyLevel) -> ClientRequest {
    query(SCAN, BoundValues::Positional(vec![int(key)]), level, None)
}

fn int(value: i32) -> BoundValue {
    BoundValue::Value(Bytes::copy_from_slice(&value.to_be_bytes()))
}

fn bigint(value: i64) -> BoundValue {
    BoundValue::Value(Bytes::copy_from_slice(&value.to_be_bytes()))
}

fn query(text: &str, values: BoundValues, level: ConsistencyLevel, timestamp_us: Option<i64>) -> ClientRequest {
    let parameters = Parameters { page_size: Some(100), timestamp_us, ..Parameters::new(level, values) };
    ClientRequest::Query { text: text.to_owned(), parameters }
}

/// The outcome of a write, by its response.
pub fn write_outcome(response: &ClientResponse) -> Outcome {
    match response {
        ClientResponse::Error(CqlError::WriteTimeout { .. } | CqlError::WriteFailure { .. } | CqlError::Server(_)) => {
            Outcome::Unknown
        }
        ClientResponse::Error(_) => Outcome::Refused,
        _ => Outcome::Acknowledged,
    }
}

/// The register's value in a response; `None` if there is no such row.
pub fn read_value(response: &ClientResponse) -> Result<Option<i64>, String> {
    match response {
        ClientResponse::Rows { page, .. } => match page.cells.first() {
            None => Ok(None),
            Some(Some(bytes)) => match <[u8; 8]>::try_from(&bytes[..]) {
                Ok(bytes) => Ok(Some(i64::from_be_bytes(bytes))),
                Err(_) => Err("a value that is no bigint".into()),
            },
            Some(None) => Ok(None),
        },
        ClientResponse::Error(error) => Err(error.to_string()),
        _ => Err("not rows".into()),
    }
}

/// The elements of a list in a response.
pub fn list_read(response: &ClientResponse) -> Result<Vec<i64>, String> {
    let ClientResponse::Rows { page, .. } = response else { return Err("not rows".into()) };
    let Some(Some(bytes)) = page.cells.first() else { return Ok(Vec::new()) };
    let wrong = || format!("{bytes:?}, which is no list of bigints");
    let (count, elements) = bytes.split_first_chunk::<4>().ok_or_else(wrong)?;
    let is_element = |element: &[u8]| element.len() == 12 && element.starts_with(&8i32.to_be_bytes());
    let is_whole = elements.len() == 12 * i32::from_be_bytes(*count) as usize && elements.chunks(12).all(is_element);
    let bigint = |element: &[u8]| element.last_chunk::<8>().copied().map(i64::from_be_bytes);
    if is_whole { elements.chunks(12).map(bigint).collect::<Option<_>>().ok_or_else(wrong) } else { Err(wrong()) }
}

/// A response in a few words, for the trace.
pub fn response_summary(response: &ClientResponse) -> String {
    match response {
        ClientResponse::Error(error) => error.to_string(),
        ClientResponse::Rows { page, .. } => {
            format!("{} rows, {:?}", page.row_count(), read_value(response).ok().flatten())
        }
        _ => "done".into(),
    }
}

//! Large rows that do not compress, in the keyspace `disk`.

use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use starling_cql_lite::protocol::CqlError;
use starling_ring::ConsistencyLevel::{self, One};

use crate::faults::draw::Draw;
use crate::harness::{HANG_GUARD, wait_until};
use crate::log::client::{Client, Failure};

pub const ROW_BYTES: usize = 500_000;

/// Random letters. Each row has another part of them.
static NOISE: LazyLock<String> = LazyLock::new(|| {
    let mut draw = Draw::of(1);
    (0..2 * ROW_BYTES).map(|_| char::from(b'0' + draw.below(64) as u8)).collect()
});

fn value(key: usize) -> &'static str {
    &NOISE[key % ROW_BYTES..][..ROW_BYTES]
}

/// A client of one node.
pub struct Rows(Client);

impl Rows {
    pub fn at(address: Ipv4Addr) -> Rows {
        Rows(Client::connect(address))
    }

    /// Creates the keyspace and its tables.
    pub fn create(address: Ipv4Addr, replicas: usize, tables: &[&str]) -> Rows {
        let mut rows = Rows::at(address);
        let replication = format!("{{'class': 'SimpleStrategy', 'replication_factor': {replicas}}}");
        rows.run(&format!("CREATE KEYSPACE disk WITH replication = {replication}"));
        tables.iter().for_each(|table| rows.create_table(table));
        rows
    }

    pub fn create_table(&mut self, table: &str) {
        self.run(&format!("CREATE TABLE IF NOT EXISTS disk.{table} (k int PRIMARY KEY, v text)"));
    }

    /// Changes the schema. A node whose disk has just run full can count as down for some seconds, and nothing is changed meanwhile.
    pub fn run(&mut self, cql: &str) {
        wait_until(cql, || match self.0.query(cql, One) {
            Ok(_) => true,
            Err(Failure::Error(CqlError::Unavailable { .. })) => false,
            Err(failure) => panic!("{cql}: {failure:?}"),
        });
    }

    pub fn insert(&mut self, table: &str, key: usize, level: ConsistencyLevel) -> Result<(), Failure> {
        self.0.query(&format!("INSERT INTO disk.{table} (k, v) VALUES ({key}, '{}')", value(key)), level).map(drop)
    }

    /// Inserts rows, each until it is acknowledged.
    pub fn insert_all(&mut self, table: &str, keys: Range<usize>) {
        keys.for_each(|key| wait_until("a write is acknowledged", || self.insert(table, key, One).is_ok()));
    }

    /// Inserts the keys from `first` on, into the tables in turn, until a write is refused for a full disk. Returns the
    /// acknowledged keys and the refusal.
    pub fn fill(&mut self, tables: &[&str], first: usize, level: ConsistencyLevel) -> (Range<usize>, CqlError) {
        let (mut key, mut progress_at) = (first, Instant::now());
        loop {
            match self.insert(tables[key % tables.len()], key, level) {
                Ok(()) => (key, progress_at) = (key + 1, Instant::now()),
                // A busy machine.
                Err(Failure::Error(CqlError::WriteTimeout { .. })) if progress_at.elapsed() < HANG_GUARD => {}
                Err(Failure::Error(error)) if error.to_string().contains(" is full") => return (first..key, error),
                Err(failure) => panic!("after {} rows: {failure:?}", key - first),
            }
        }
    }

    /// Asserts that these rows have the values that were written.
    pub fn check(&mut self, table: &str, keys: impl IntoIterator<Item = usize>) {
        for key in keys {
            let found = self.0.texts(&format!("SELECT v FROM disk.{table} WHERE k = {key}"));
            assert!(found == [[value(key)]], "row {key} of {table} is missing or wrong");
        }
    }

    /// Asserts that a table is empty.
    pub fn check_empty(&mut self, table: &str) {
        assert_eq!(self.0.query(&format!("SELECT k FROM disk.{table} LIMIT 1"), One).unwrap().len(), 0);
    }

    /// Waits for an acknowledged write, which must come within 30 s of `since`. Returns how long it took.
    pub fn resume(&mut self, table: &str, since: Instant) -> Duration {
        wait_until("writes resume", || self.insert(table, 0, One).is_ok());
        assert!(since.elapsed() < Duration::from_secs(30), "writes resumed only after {:?}", since.elapsed());
        since.elapsed()
    }
}

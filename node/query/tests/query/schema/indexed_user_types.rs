//! An index stays complete when a replica gets values with a new field before it learns of the ALTER TYPE.

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::Table;
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::index::{IndexDefinition, Lookup, Narrowing, TermRange, Terms};
use starling_storage::model::{Cell, CellContent, ColumnData, Mutation, Partition, ReadCommand, ReadTarget, Row};
use starling_storage::store::{IndexRules, IndexStep, Store, StoreSettings};

use super::session::Session;

const ROWS: u32 = 100;
/// The key of each map entry, and the position of each list element.
const PATH: &[u8] = b"path";

/// The wire format of a tuple or a user-defined type.
fn fields(values: &[&[u8]]) -> Vec<u8> {
    values.iter().flat_map(|value| [&(value.len() as u32).to_be_bytes()[..], value].concat()).collect()
}

/// The store of a replica, and its table before and after the ALTER TYPE.
struct Replica {
    store: Store,
    old: Table,
    new: Table,
    target: &'static str,
}

impl Replica {
    fn new(column_type: &str, target: &'static str) -> Replica {
        let mut session = Session::new();
        session.run("CREATE TYPE address (street text)");
        session.run(&format!("CREATE TABLE t (k int PRIMARY KEY, v {column_type})"));
        session.run(&format!("CREATE INDEX ON t ({target})"));
        let old = session.table("t").clone();
        session.run("ALTER TYPE address ADD city text");
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let store = Store::open(engine, StoreSettings::default()).unwrap();
        let replica = Replica { store, old, new: session.table("t").clone(), target };
        replica.learn(&replica.old);
        replica.settle(0);
        replica
    }

    fn learn(&self, table: &Table) {
        self.store.indexer().set_indexes(vec![(table.table, table.indexes[0].definition(table))]);
    }

    fn settle(&self, now_s: i64) {
        let rules = IndexRules { now_s, expired_s: now_s, rows_per_step: 1_024, is_disk_low: false };
        assert!((0..1_000).any(|_| self.store.indexer().maintain(&rules).unwrap() == IndexStep::Idle));
    }

    fn write(&self, value: &[u8]) {
        let column = self.new.column("v").unwrap();
        let path = column.cql_type.is_multi_cell().then_some(Bytes::from_static(PATH));
        let content = CellContent::Live { value: Bytes::copy_from_slice(value), expiry: None };
        let cells = vec![Cell { path, timestamp_us: 1, content }];
        let row = Row { columns: vec![ColumnData { column: column.id, deletion: None, cells }], ..Row::default() };
        for number in 0..ROWS {
            let key = Bytes::copy_from_slice(&number.to_be_bytes());
            let partition =
                Partition { rows: vec![(Bytes::new(), row.clone())], ..Partition::empty(Token::from_key(&key), key) };
            let mutation = Mutation { table: self.new.table, issue_stamp: 1, partition };
            self.store.commit(&[mutation], Durability::NoSync).unwrap();
        }
    }

    /// Number of rows that the replica nominates to a coordinator that has the new type.
    fn candidates(&self, value: &[u8]) -> u32 {
        let (table, index) = (&self.new, &self.new.indexes[0]);
        let term =
            if self.target == "entries(v)" { index.entry_term(table, PATH, value) } else { index.term(table, value) };
        let narrowing = Narrowing::Candidates { index: index.id, lookup: Lookup::Ranges(vec![TermRange::only(term)]) };
        let all =
            ReadCommand::of_stored(table.table, false, ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX });
        let command = ReadCommand { narrowing: Some(Arc::new(narrowing)), now_s: 100, ..all };
        self.store.read(&command).unwrap().partitions.len() as u32
    }

    /// Numbers of all, of missing and of stale entries.
    fn entries(&self) -> [u32; 3] {
        let check = self.store.indexer().check(self.new.table, self.new.indexes[0].id, 100).unwrap();
        [check.entries, check.missing, check.stale].map(|count| count as u32)
    }
}

#[test]
fn values_that_are_newer_than_the_schema_are_found_before_and_after_it_arrives() {
    let address = fields(&[b"High Street", b"York"]);
    for (column_type, target, value) in [
        ("frozen<address>", "v", address.clone()),
        ("tuple<frozen<address>>", "v", fields(&[&address])),
        ("frozen<list<frozen<address>>>", "full(v)", [&1u32.to_be_bytes()[..], &fields(&[&address])].concat()),
        ("list<frozen<address>>", "v", address.clone()),
        ("map<text, frozen<address>>", "values(v)", address.clone()),
        ("map<text, frozen<address>>", "entries(v)", address.clone()),
    ] {
        let replica = Replica::new(column_type, target);
        replica.write(&value);
        assert_eq!(replica.candidates(&value), ROWS, "{column_type}");
        replica.settle(10);
        assert_eq!(replica.candidates(&value), ROWS, "{column_type}");
        replica.learn(&replica.new);
        assert_eq!((replica.candidates(&value), replica.entries()), (ROWS, [ROWS, 0, ROWS]), "{column_type}");
        replica.settle(20);
        assert_eq!((replica.candidates(&value), replica.entries()), (ROWS, [ROWS, 0, 0]), "{column_type}");
    }
}

/// A step of a sweep can begin just before the schema changes.
#[test]
fn a_sweep_with_the_older_type_keeps_the_entries_of_newer_values() {
    let (replica, value) = (Replica::new("frozen<address>", "v"), fields(&[b"High Street", b"York"]));
    replica.learn(&replica.new);
    replica.write(&value);
    replica.learn(&replica.old);
    replica.settle(10);
    replica.learn(&replica.new);
    assert_eq!(replica.candidates(&value), ROWS);
}

/// What release 3 did with a value that did not fit its type.
#[derive(Debug)]
struct RawBytes;

impl Terms for RawBytes {
    fn terms(&self, _: Option<&[u8]>, value: &[u8], found: &mut dyn FnMut(&[u8])) {
        found(value);
    }
}

#[test]
fn verification_adds_the_rows_that_release_3_left_out() {
    let (replica, value) = (Replica::new("frozen<address>", "v"), fields(&[b"High Street", b"York"]));
    let (table, index) = (replica.old.table, &replica.old.indexes[0]);
    let definition = IndexDefinition { terms: Arc::new(RawBytes), ..index.definition(&replica.old) };
    replica.store.indexer().set_indexes(vec![(table, definition)]);
    replica.write(&value);
    replica.learn(&replica.new);
    assert_eq!(replica.candidates(&value), 0);
    assert_eq!(replica.store.indexer().verify(table, index.id, &[], usize::MAX).unwrap().missing, ROWS as usize);
    assert_eq!(replica.candidates(&value), ROWS);
}

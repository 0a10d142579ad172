//! Two replicas that each hold a part of the writes. The table `t` has indexes, and its twin `u` has the same rows without them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::{BindContext, BoundValues, Operation, Page, ReadOperation, ReadProgress};
use starling_ring::Token;
use starling_storage::engine::Durability;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::index::{LookupPath, Nominated, Redirect, unite};
use starling_storage::merge::merge_partition;
use starling_storage::model::{Partition, ReadCommand, ReadResult, ReadTarget};
use starling_storage::range_read::{RangeAnswer, RangeRead};
use starling_storage::store::{IndexRules, IndexStep, ReadMode, Store, StoreSettings};

use super::support::{Db, Rows};

/// Bits of the replicas that a write reaches.
pub const BOTH: u8 = 0b11;

/// How the commands of a read are executed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Style {
    pub page_size: Option<u32>,
    /// Replicas stop after every row or candidate.
    pub has_tiny_answers: bool,
    /// The ring is split at a token that changes from command to command, as if ranges were moving.
    pub is_moving: bool,
    /// The stores that answer lookups and choose their own index, as since format version 7. With none, the coordinator chooses.
    pub planners: &'static [usize],
}

/// The first replica; the second with unbuilt indexes; the second with built indexes; a replica that has all writes.
const STORED_WRITES: [u8; 4] = [0b01, 0b10, 0b10, BOTH];

pub struct Replicas {
    /// Has all writes, like the reconciled answers of the replicas.
    pub merged: Db,
    stores: [Store; 4],
    writes: i64,
    /// The commands of the last SELECT.
    pub commands: RefCell<Vec<ReadCommand>>,
    /// How the first of the planners has answered each lookup of the last SELECT.
    pub paths: RefCell<Vec<LookupPath>>,
}

impl Replicas {
    /// `columns`: the definition of both tables. `indexes`: the text after `CREATE INDEX ON t`.
    pub fn new(columns: &str, indexes: &[&str]) -> Replicas {
        let mut merged = Db::new(&[&format!("CREATE TABLE t {columns}"), &format!("CREATE TABLE u {columns}")]);
        indexes.iter().for_each(|index| merged.ddl(&format!("CREATE INDEX ON t {index}")));
        let table = &merged.schema.keyspaces["ks"].tables["t"];
        let stores = [(); 4].map(|()| {
            let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
            let store = Store::open(engine, StoreSettings::default()).unwrap();
            store.set_indexes(table.indexes.iter().map(|index| (table.table, index.definition(table))).collect());
            store
        });
        let replicas = Replicas { merged, stores, writes: 0, commands: RefCell::default(), paths: RefCell::default() };
        replicas.settle();
        replicas
    }

    /// Does the background work. The second store never builds its indexes, so it has to scan.
    pub fn settle(&self) {
        let now_s = self.merged.now_s;
        let rules = IndexRules { now_s: now_s + self.writes, expired_s: now_s, rows_per_step: 256, is_disk_low: false };
        for store in [0, 2, 3].map(|number| &self.stores[number]) {
            assert!((0..10_000).any(|_| store.maintain_indexes(&rules).unwrap() == IndexStep::Idle));
        }
    }

    /// Writes to both tables, for which the statement has `$`. Each write is newer than the one before.
    pub fn write(&mut self, replicas: u8, cql: &str) {
        self.writes += 1;
        let context = BindContext { client_timestamp_us: Some(self.writes), ..self.merged.context() };
        for table in ["t", "u"] {
            let prepared = self.merged.prepare(&cql.replace('$', table)).unwrap();
            let operation = prepared.bind(BoundValues::Positional(Vec::new()), &context).unwrap();
            self.merged.commit(&operation);
            let Operation::Write(write) = operation else { panic!("not a write: {cql}") };
            let mutations: Vec<_> = write.mutations.iter().map(|mutation| mutation.mutation.clone()).collect();
            for (store, _) in self.stores.iter().zip(STORED_WRITES).filter(|(_, stored)| replicas & stored != 0) {
                store.commit(&mutations, Durability::NoSync).unwrap();
            }
        }
    }

    /// The rows of all pages as text.
    pub fn select(&self, cql: &str, style: Style) -> Result<Vec<String>, CqlError> {
        self.commands.borrow_mut().clear();
        self.paths.borrow_mut().clear();
        let mut all = Rows { columns: self.merged.prepare(cql)?.columns.clone(), rows: Vec::new(), pages: 0 };
        let mut paging_state = None;
        loop {
            let page = self.next_page(cql, style, paging_state)?;
            all.rows.extend(page.rows().map(<[_]>::to_vec));
            let Some(state) = page.paging_state.clone() else { return Ok(all.text()) };
            assert_eq!(Some(page.row_count()), style.page_size.map(|size| size as usize), "a short page of {cql}");
            paging_state = Some(state);
        }
    }

    /// Plans a SELECT with the present schema, and reads one page.
    pub fn next_page(&self, cql: &str, style: Style, paging_state: Option<Bytes>) -> Result<Page, CqlError> {
        let context = BindContext { page_size: style.page_size, paging_state, ..self.merged.context() };
        let operation = self.merged.prepare(cql)?.bind(BoundValues::Positional(Vec::new()), &context)?;
        let Operation::Read(read) = operation else { panic!("not a read: {cql}") };
        self.page(*read, style)
    }

    pub fn rows(&self, cql: &str) -> String {
        self.select(cql, Style::default()).unwrap_or_else(|error| panic!("{cql}: {error}")).join(" ")
    }

    fn page(&self, mut read: ReadOperation, style: Style) -> Result<Page, CqlError> {
        if !style.planners.is_empty() {
            read.let_replicas_plan(style.planners.len() == 1);
        }
        let mut progress = ReadProgress::new(read);
        while let Some(mut command) = progress.next_command() {
            let number = self.commands.borrow().len();
            assert!(number < 10_000, "no progress");
            if style.has_tiny_answers {
                command.size_limit_bytes = 1;
            }
            let mut covered_to = None;
            if let ReadTarget::TokenRange { start, end } = &mut command.target {
                let split = Token([1 << 62, 0, -(1 << 62)][number % 3]);
                if style.is_moving && *start < split {
                    *end = split.min(*end);
                }
                covered_to = Some(*end);
            }
            let result = match command.asks_for_candidates() {
                true if style.planners.is_empty() => Ok(self.candidates(&command)),
                true => self.planned_candidates(&command, style.planners),
                false => Ok(self.merged.store.read(&command).unwrap()),
            };
            self.commands.borrow_mut().push(command);
            match result {
                Ok(result) => progress.feed(result, covered_to)?,
                Err(redirect) => progress.redirect(redirect),
            }
        }
        progress.finish()
    }

    fn planned_candidates(&self, command: &ReadCommand, planners: &[usize]) -> Result<ReadResult, Redirect> {
        let read = RangeRead::whole(Arc::new(command.clone()), planners.len() == 1).unwrap();
        assert_eq!(RangeRead::decode(&read.encode()).as_ref(), Ok(&read));
        let (last, mut answers) = (read.ranges[0].1, Vec::new());
        for planner in planners {
            let answer =
                self.stores[*planner].read_ranges(&Arc::new(read.clone()), ReadMode::default()).unwrap().unwrap();
            let mut answer = RangeAnswer::decode(&answer.encode()).unwrap();
            let path = answer.path.unwrap();
            self.paths.borrow_mut().extend(answers.is_empty().then_some(path));
            match path {
                LookupPath::LeftToScan { rows_per_match } => return Err(Redirect::Scan { rows_per_match }),
                LookupPath::TooMany => return Err(Redirect::TooMany),
                path => answers.push(Nominated {
                    range_ends: vec![last],
                    result: answer.parts.remove(0).into_result(),
                    path,
                }),
            }
        }
        unite(answers, last, command.reversed, read.is_alone)
    }

    /// The union of the replicas' candidates, up to where the shorter answer ends.
    fn candidates(&self, command: &ReadCommand) -> ReadResult {
        let answers = [0, 1].map(|number| self.stores[number].read(command).unwrap());
        let ends = answers.iter().filter_map(|answer| answer.truncated_at.clone());
        let truncated_at =
            ends.min_by_key(|end| (end.token, end.key.clone(), end.clustering.is_none(), end.clustering.clone()));
        let mut united: BTreeMap<_, Partition> = BTreeMap::new();
        for partition in answers.into_iter().flat_map(|answer| answer.partitions) {
            let (token, key) = (partition.token, partition.key.clone());
            merge_partition(
                united.entry((token, key.clone())).or_insert_with(|| Partition::empty(token, key)),
                partition,
            );
        }
        if let Some(end) = &truncated_at {
            let last = (end.token, end.key.clone());
            united.retain(|id, _| *id <= last);
            if let (Some(partition), Some(clustering)) = (united.get_mut(&last), &end.clustering) {
                partition.rows.retain(|(key, _)| key <= clustering);
            }
        }
        ReadResult { partitions: united.into_values().collect(), cuts: Vec::new(), truncated_at }
    }
}

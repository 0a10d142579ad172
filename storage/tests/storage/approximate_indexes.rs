//! Approximate vector indexes: their recall, when they stay exact, and what they keep of deleted vectors.
#![allow(clippy::unwrap_used, reason = "a test panics where it fails")]

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use starling_planted::{Limit, shrink_limits};
use starling_ring::Token;
use starling_storage::engine::{Batch, Direction, Durability, Engine, Space};
use starling_storage::index::*;
use starling_storage::model::*;
use starling_storage::range_read::RangeRead;
use starling_storage::store::*;

use crate::common::*;
use crate::indexes::{Padded, commit, memory, rules, settle, stored_keys, write};
use crate::suite::open;
use crate::vector_indexes::{Vectors, vector};

const DIMENSIONS: u64 = 48;
const LIMIT: usize = 10;

/// A table whose row `n` is in the partition `n % partitions`, and has the tag `n % 10` and the rare tag `n % 100`.
struct Table {
    store: Store,
    similarity: Similarity,
    partitions: u32,
    rows: BTreeMap<u32, Bytes>,
    now_s: i64,
}

/// A vector near one of 30 centres.
fn clustered(number: u32) -> Bytes {
    let (centre, noise) = (vector(u32::MAX - number % 30, DIMENSIONS), vector(number, DIMENSIONS));
    let floats = |wire: &Bytes| wire.as_chunks().0.iter().map(|bytes| f32::from_be_bytes(*bytes)).collect::<Vec<f32>>();
    floats(&centre)
        .iter()
        .zip(floats(&noise))
        .flat_map(|(centre, noise)| (centre + 0.8 * noise).to_be_bytes())
        .collect()
}

impl Table {
    fn new(similarity: Similarity, is_forced: bool, partitions: u32) -> Table {
        shrink_limits(&[(Limit::ListVectors, 32), (Limit::GroupLists, 16)]);
        let store = open(&(memory(1) as Arc<dyn Engine>));
        let definition = |id: u32| {
            let terms: Arc<dyn Terms> = if id == 1 {
                Arc::new(Vectors(Some(Approximation { similarity, is_forced })))
            } else {
                Arc::new(Padded(0))
            };
            (
                TABLE,
                IndexDefinition { id: IndexId(id), source: Source::Column(ColumnId(id)), terms, is_vector: id == 1 },
            )
        };
        store.set_indexes([1, 2, 3].map(definition).to_vec());
        Table { store, similarity, partitions, rows: BTreeMap::new(), now_s: NOW_S }
    }

    fn write(&mut self, rows: impl Iterator<Item = (u32, Bytes)>) {
        let mutation = |(number, vector): (u32, Bytes)| {
            let mut mutation = write(number % self.partitions, &vector, self.now_s, None);
            let (clustering, row) = &mut mutation.partition.rows[0];
            *clustering = Bytes::copy_from_slice(&number.to_be_bytes());
            for (column, tag) in [(2, number % 10), (3, number % 100)] {
                let data = write(0, &[tag as u8], self.now_s, None).partition.rows.remove(0).1.columns.remove(0);
                row.columns.push(ColumnData { column: ColumnId(column), ..data });
            }
            self.rows.insert(number, vector);
            mutation
        };
        commit(&self.store, rows.map(mutation));
        self.settle(1);
    }

    fn delete_partition(&mut self, partition: u32) {
        let mut mutation = write(partition, &[], 0, None);
        mutation.partition.rows.clear();
        mutation.partition.deletion =
            Some(Deletion { timestamp_us: self.now_s, local_deletion_time_s: self.now_s, issue_stamp: 0 });
        commit(&self.store, [mutation].into_iter());
        self.rows.retain(|number, _| number % self.partitions != partition);
    }

    fn settle(&mut self, later_s: i64) {
        self.now_s += later_s;
        while self.store.maintain_indexes(&rules(self.now_s, 256)).unwrap() != IndexStep::Idle {}
    }

    fn read(&self, query: &Bytes, filter: Filter) -> Arc<RangeRead> {
        let asked = |id, lookup| IndexLookup { index: IndexId(id), lookup };
        let goal =
            SearchGoal::Nearest(asked(1, Lookup::Nearest { vector: query.clone(), similarity: self.similarity }));
        let mut search = Search { predicates: Vec::new(), goal, partition: None, driver: None };
        let mut command = ReadCommand { row_limit: LIMIT as u32, now_s: self.now_s, ..read_all() };
        match filter {
            Filter::None => {}
            Filter::Tag | Filter::RareTag => {
                search.predicates.push(asked(
                    if filter == Filter::Tag { 2 } else { 3 },
                    Lookup::Ranges(vec![TermRange::only(vec![3])]),
                ));
            }
            Filter::Partition => {
                let token = Token::from_key(search.partition.insert(Bytes::copy_from_slice(&3u32.to_be_bytes())));
                command.target = ReadTarget::TokenRange { start: Token(token.0 - 1), end: token };
            }
        }
        command.narrowing = Some(Arc::new(Narrowing::Search(search)));
        Arc::new(RangeRead::whole(Arc::new(command), true).unwrap())
    }

    /// The share of the nearest rows that 20 searches find, and the ways in which they were answered.
    fn recall(&self, filter: Filter, query: impl Fn(u32) -> Bytes) -> (f64, Vec<LookupPath>) {
        let modulus = [1, 10, 100, self.partitions][filter as usize];
        let (mut found, mut paths) = (0, BTreeSet::new());
        for query in (1_000_000..1_000_020).map(query) {
            let matching = self.rows.iter().filter(|(number, _)| *number % modulus == 3 % modulus);
            let mut ranked: Vec<_> =
                matching.map(|(number, row)| (-rank(self.similarity.search_score(&query, row)), *number)).collect();
            ranked.sort_unstable();
            let mut answer = self.store.read_ranges(&self.read(&query, filter), ReadMode::default()).unwrap().unwrap();
            paths.extend(answer.path);
            for (key, _) in
                answer.parts.remove(0).into_result().partitions.into_iter().flat_map(|partition| partition.rows)
            {
                let number = u32::from_be_bytes(key[..].try_into().unwrap());
                let place = ranked.iter().position(|(_, row)| *row == number).expect("only matching rows are returned");
                found += usize::from(ranked[place].0 <= ranked[LIMIT - 1].0);
            }
        }
        (found as f64 / (20 * LIMIT) as f64, paths.into_iter().collect())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Filter {
    None,
    Tag,
    RareTag,
    Partition,
}

const FILTERS: [Filter; 4] = [Filter::None, Filter::Tag, Filter::RareTag, Filter::Partition];

#[test]
fn recall_holds_with_filters_and_after_half_of_the_rows_were_replaced() {
    for similarity in [Similarity::Cosine, Similarity::DotProduct, Similarity::Euclidean] {
        let mut table = Table::new(similarity, true, 7);
        table.write((0..4_000).map(|number| (number, clustered(number))));
        for is_replaced in [false, true] {
            if is_replaced {
                table.write(
                    (0..4_000).filter(|number| number / 100 % 2 == 0).map(|number| (number, clustered(number + 7_777))),
                );
                table.delete_partition(5);
            }
            for filter in FILTERS {
                let (recall, paths) = table.recall(filter, clustered);
                assert!(
                    recall >= 0.95 && paths == [LookupPath::NearestLists],
                    "{similarity:?}, {filter:?}: {recall} by {paths:?}"
                );
            }
        }
    }
}

/// A zero vector is nearer to most points than the centroids of other clusters are, so the lists of zeros rank first.
#[test]
fn recall_holds_among_many_zero_vectors() {
    let zero = Bytes::from(vec![0; 4 * DIMENSIONS as usize]);
    let mut table = Table::new(Similarity::Euclidean, true, 7);
    let row = |number: u32| if number.is_multiple_of(2) { vector(number, DIMENSIONS) } else { zero.clone() };
    table.write((0..8_000).map(|number| (number, row(number))));
    let stored = |query: u32| row(query % 4_000 * 2);
    let is_found = |query: u32| {
        let read = table.read(&stored(query), Filter::None);
        let mut answer = table.store.read_ranges(&read, ReadMode::default()).unwrap().unwrap();
        let mut rows = answer.parts.remove(0).into_result().partitions.into_iter().flat_map(|partition| partition.rows);
        rows.any(|(key, _)| key[..] == (query * 2).to_be_bytes())
    };
    let found = (0..100).filter(|query| is_found(*query)).count();
    assert!(found >= 95, "{found} of 100 stored vectors were found");
}

#[test]
fn recall_holds_without_clusters_and_among_equal_vectors() {
    let unclustered = |number| vector(number, DIMENSIONS);
    let repeated = |number| vector(number % 4, DIMENSIONS);
    for rows in [&unclustered as &dyn Fn(u32) -> Bytes, &repeated] {
        let mut table = Table::new(Similarity::Cosine, true, 7);
        table.write((0..4_000).map(|number| (number, rows(number))));
        let (recall, _) = table.recall(Filter::None, rows);
        assert!(recall >= 0.95, "{recall}");
    }
}

#[test]
fn small_tables_small_partitions_and_selective_filters_stay_exact() {
    let mut table = Table::new(Similarity::Cosine, false, 7);
    table.write((0..10_000).map(|number| (number, clustered(number))));
    assert_eq!(table.recall(Filter::None, clustered), (1.0, vec![LookupPath::AllCodes]));
    table.write((10_000..12_000).map(|number| (number, clustered(number))));
    assert_eq!(table.recall(Filter::Partition, clustered), (1.0, vec![LookupPath::AllCodes]));
    assert_eq!(table.recall(Filter::RareTag, clustered), (1.0, vec![LookupPath::FewRows]));
    for filter in [Filter::None, Filter::Tag] {
        let (recall, paths) = table.recall(filter, clustered);
        assert!(recall >= 0.95 && paths == [LookupPath::NearestLists], "{filter:?}: {recall} by {paths:?}");
    }
}

#[test]
fn the_sampled_recall_shows_lost_lists_and_a_verification_restores_them() {
    let mut table = Table::new(Similarity::Cosine, true, 7);
    table.write((0..2_000).map(|number| (number, clustered(number))));
    let sample = |table: &mut Table| {
        for number in 0..40 {
            table
                .store
                .read_ranges(&table.read(&clustered(9_000 + number), Filter::None), ReadMode::default())
                .unwrap();
            table.settle(5);
        }
        table.store.index_status(TABLE, IndexId(1)).unwrap().recall.unwrap()
    };
    assert_eq!(table.store.index_status(TABLE, IndexId(1)).unwrap().recall, None);
    assert!(sample(&mut table) >= 0.95);
    // The bodies of the lists with even ids are emptied, apart from their means.
    let (snapshot, mut batch) = (table.store.engine().snapshot().unwrap(), Batch::new());
    for key in stored_keys(&table.store)
        .into_iter()
        .filter(|key| key.len() == 18 && key[11..14] == [1, 2, 4] && key[17] % 2 == 0)
    {
        let mut body = snapshot.get(Space::Indexes, &key).unwrap().unwrap()[..13 + 4 * 64].to_vec();
        body[1..5].fill(0);
        batch.put(Space::Indexes, key, body);
    }
    drop(snapshot);
    table.store.engine().write(batch, Durability::NoSync).unwrap();
    assert!(sample(&mut table) < 0.8);
    assert!(table.store.verify_index(TABLE, IndexId(1), &[], 10_000).unwrap().missing > 500);
    table.settle(1);
    assert_eq!(table.store.check_index(TABLE, IndexId(1), table.now_s).unwrap().missing, 0);
    assert!(table.recall(Filter::None, clustered).0 >= 0.95);
}

#[test]
fn nothing_is_left_of_deleted_vectors_after_a_full_sweep() {
    let mut table = Table::new(Similarity::Cosine, true, 4);
    table.write((0..2_000).map(|number| (number, clustered(number))));
    let size_bytes = |table: &Table| {
        let (snapshot, end) =
            (table.store.engine().snapshot().unwrap(), stored_keys(&table.store).into_iter().find(|key| key[11] == 2));
        let mut values = snapshot.cursor(Space::Indexes, &[], &end.unwrap(), Direction::Forward).unwrap();
        std::iter::from_fn(|| values.advance().unwrap().then(|| values.value().len())).sum::<usize>()
    };
    let before = size_bytes(&table);
    (0..3).for_each(|partition| table.delete_partition(partition));
    table.settle(10);
    assert!(size_bytes(&table) < before / 2, "{} of {before}", size_bytes(&table));
    table.delete_partition(3);
    table.settle(100_000);
    assert!(size_bytes(&table) < 50, "{}", size_bytes(&table));
}

#[test]
fn a_long_search_runs_in_steps_on_one_snapshot() {
    let mut table = Table::new(Similarity::Cosine, false, 7);
    table.write((0..2_000).map(|number| (number, clustered(number))));
    shrink_limits(&[(Limit::SearchStep, 100)]);
    let read = table.read(&clustered(9_000), Filter::None);
    let expected = table.store.read_ranges(&read, ReadMode::default()).unwrap().unwrap().encode();
    let (mut outcome, mut steps) = (table.store.indexer().look_up(read).step(), 1);
    table.write((0..2_000).map(|number| (number, clustered(number + 5_000))));
    while let Err(rest) = outcome {
        (outcome, steps) = (rest.step(), steps + 1);
    }
    assert!(steps >= 20, "{steps}");
    assert_eq!(outcome.unwrap().unwrap().encode(), expected);
}

/// A list of long keys is split by its size, which leaves its few short keys in a list that is too short.
#[test]
fn splitting_and_dissolving_end_with_keys_of_very_different_lengths() {
    let table = Table::new(Similarity::Euclidean, false, 1);
    shrink_limits(&[]);
    let row = |number: u8| {
        let (x, y, key_bytes) = [(-100.0, -100.0, 1), (1.0, 0.0, 1), (0.0, 5.0, 60_000)]
            [usize::from(number >= 100) + usize::from(number >= 130)];
        let mut mutation = write(1, [x + f32::from(number) / 100.0, y].map(f32::to_be_bytes).as_flattened(), 1, None);
        mutation.partition.rows[0].0 = vec![number; key_bytes].into();
        mutation
    };
    commit(&table.store, (0..149).map(row));
    settle(&table.store, NOW_S);
    assert_eq!(table.store.check_index(TABLE, IndexId(1), NOW_S).unwrap().missing, 0);
}

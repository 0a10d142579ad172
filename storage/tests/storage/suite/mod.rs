//! Behaviours of the store that hold for every engine.
#![allow(dead_code, reason = "each test uses its part")]

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::{Batch, Direction, Durability, Engine, Space};
use starling_storage::live::live_rows;
use starling_storage::model::*;
use starling_storage::store::stream::{StreamBatch, StreamBlock, StreamPosition, Streamed};
use starling_storage::store::stream_changes::LackingKeys;
use starling_storage::store::*;

use crate::common::*;

/// A step of a random test.
#[derive(Clone, Debug)]
pub enum Step {
    Commit(Vec<Mutation>),
    Flush,
    Compact,
    Fold,
    Purge,
    /// Reopens the store over the same engine.
    Reopen,
}

pub fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => vec(mutation(), 1..4).prop_map(Step::Commit),
        1 => Just(Step::Flush),
        1 => Just(Step::Compact),
        2 => Just(Step::Fold),
        2 => Just(Step::Purge),
        1 => Just(Step::Reopen),
    ]
}

pub fn settings() -> StoreSettings {
    StoreSettings {
        summed_leaves: 3,
        shards: 2,
        header_filter_bytes: 64,
        fold_threshold: 2,
        fold_queue_max: 8,
        ..StoreSettings::default()
    }
}

pub fn open(engine: &Arc<dyn Engine>) -> Store {
    Store::open(engine.clone(), settings()).expect("opens")
}

pub fn purge_all(store: &Store, now_s: i64, gc_grace_s: u32) -> PurgeProgress {
    let (start, end) = (Token::MIN, Token::MAX);
    let mut command = PurgeCommand { table: TABLE, gc_grace_s, now_s, start, end, resume: None, partitions_max: 1 };
    let mut all = PurgeProgress::default();
    loop {
        let progress = store.purge(&command).expect("purges");
        all.keys += progress.keys;
        all.postponed += progress.postponed;
        all.partitions += progress.partitions;
        match progress.resume {
            Some(resume) => command.resume = Some(resume),
            None => return all,
        }
    }
}

/// Reads all pages.
pub fn read_pages(command: &ReadCommand, mut read: impl FnMut(&ReadCommand) -> ReadResult) -> ModelRows {
    let mut rows = ModelRows::new();
    let mut command = command.clone();
    for _ in 0..1000 {
        let result = read(&command);
        assert_eq!(ReadResult::decode(&result.encode()).as_ref(), Ok(&result));
        let live: usize = result.partitions.iter().map(|p| live_rows(p, command.now_s).count()).sum();
        assert!(live <= command.row_limit as usize);
        add_live(&mut rows, &result, command.now_s);
        match result.truncated_at {
            Some(position) => command.resume = Some(position),
            None => return rows,
        }
    }
    panic!("the read does not come to an end");
}

/// A random read, and the part of the model that it should return.
pub fn random_read() -> impl Strategy<Value = ReadCommand> {
    let slices = prop_oneof![
        2 => Just(vec![]),
        1 => vec(0..7u8, 1..4).prop_map(|mut keys| {
            keys.sort_unstable();
            keys.dedup();
            keys.into_iter().map(|key| Slice::of_row(clustering(key))).collect()
        }),
        1 => (0..3u8, 0..3u8, 0..3u8).prop_map(|(start, gap, length)| {
            let slice = |a: u8, b: u8| Slice { start: clustering(a), end: clustering(b) };
            let next = start + 1 + gap;
            vec![slice(start, start + 1), slice(next, next + 1 + length)]
        }),
    ];
    let target = prop_oneof![
        (0..3u8).prop_map(|number| {
            let (token, key) = partition_of(number);
            ReadTarget::Partition { token, key }
        }),
        (-2..2i64, -2..2i64).prop_map(|(a, b)| ReadTarget::TokenRange { start: Token(a), end: Token(b) }),
        Just(ReadTarget::TokenRange { start: Token::MIN, end: Token::MAX }),
    ];
    let limits = (prop_oneof![Just(u32::MAX), 1..4u32], prop_oneof![Just(u32::MAX), Just(0), Just(100)]);
    (slices, target, limits, any::<bool>()).prop_map(|(slices, target, (row_limit, size_limit_bytes), reversed)| {
        ReadCommand { slices, target, row_limit, size_limit_bytes, reversed, ..read_all() }
    })
}

/// The rows of the model that a read selects.
pub fn expected(rows: &ModelRows, command: &ReadCommand) -> ModelRows {
    let mut rows = rows.clone();
    rows.retain(|(token, key), rows| {
        let is_target = match &command.target {
            ReadTarget::Partition { token: wanted, key: wanted_key } => (token, key) == (wanted, wanted_key),
            ReadTarget::TokenRange { start, end } => (*start == Token::MIN || start < token) && token <= end,
        };
        rows.retain(|clustering, _| {
            let within = |key: &Bytes| command.slices.iter().any(|slice| slice.contains(key));
            command.slices.is_empty() || clustering.as_ref().is_none_or(within)
        });
        is_target && !rows.is_empty()
    });
    rows
}

/// Gives each mutation a later timestamp than those before it, to which it is added.
pub fn stamp_in_order(batch: &mut [Mutation], before: &mut Vec<Mutation>) {
    for mutation in batch {
        stamp(mutation, before.len() as i64);
        before.push(mutation.clone());
    }
}

/// Random steps. After each, reads match the model and the read of partitions in memory. Timestamps follow the order of
/// commits, so that a purge without a grace period removes no tombstone that is still needed.
pub fn agrees_with_the_model(engine: Arc<dyn Engine>, steps: Vec<Step>, reads: Vec<ReadCommand>) {
    let mut store = open(&engine);
    let mut mutations: Vec<Mutation> = Vec::new();
    for (number, step) in steps.into_iter().enumerate() {
        match step {
            Step::Commit(mut batch) => {
                stamp_in_order(&mut batch, &mut mutations);
                assert_eq!(store.commit(&batch, Durability::NoSync), Ok(Committed::default()));
            }
            Step::Flush => engine.flush().expect("flushes"),
            Step::Compact => engine.compact().expect("compacts"),
            Step::Fold => {
                for shard in 0..store.shards() {
                    store.fold_pending(shard, 4).expect("folds");
                }
            }
            Step::Purge => {
                purge_all(&store, NOW_S, 0);
            }
            Step::Reopen => store = open(&engine),
        }
        let rows = model(&mutations, NOW_S);
        let command = &reads[number % reads.len()];
        match store.read_cached(command, 10_000, false) {
            Err(StoreError::Engine(starling_storage::engine::EngineError::NotCached)) => {}
            cached => assert_eq!(cached, store.read(command).map(|whole| Some(whole.into())), "{command:?}"),
        }
        let found = read_pages(command, |command| store.read(command).expect("reads"));
        assert_eq!(found, expected(&rows, command), "{command:?}");
        is_all_or_nothing_within_few_rows(&store, command);
        let fragments = store.read(&read_all()).expect("reads").partitions;
        let found = read_pages(command, |command| read_partitions(command, &fragments));
        assert_eq!(found, expected(&rows, command), "in memory: {command:?}");
    }
}

/// A read with a limited number of rows returns the normal result or nothing.
fn is_all_or_nothing_within_few_rows(store: &Store, command: &ReadCommand) {
    let whole = store.read(command).expect("reads");
    let rows: usize = whole.partitions.iter().map(|p| p.rows.len()).sum();
    for rows_max in 0..6 {
        let found = store.read_within(command, rows_max).expect("reads");
        assert!(found.is_none() || rows <= rows_max as usize, "{rows} rows within {rows_max}: {command:?}");
        assert!(found.is_none_or(|found| found == whole), "within {rows_max}: {command:?}");
    }
    assert_eq!(store.read_within(command, 10_000), Ok(Some(whole)), "{command:?}");
}

/// The result does not depend on the order or repetition of mutations.
pub fn converges(engines: [Arc<dyn Engine>; 2], mutations: Vec<Mutation>) {
    let [one, other] = engines.map(|engine| open(&engine));
    one.commit(&mutations, Durability::NoSync).expect("commits");
    for mutation in mutations.iter().rev().chain(&mutations) {
        other.commit(std::slice::from_ref(mutation), Durability::NoSync).expect("commits");
        let _ = other.read(&read_all());
        other.fold_pending(0, 1).expect("folds");
    }
    for now_s in [NOW_S, NOW_S + 10] {
        for gc_grace_s in [0, 1_000_000] {
            let command = ReadCommand { now_s, gc_grace_s, ..read_all() };
            assert_eq!(one.read(&command), other.read(&command));
        }
    }
    let digest = |store: &Store| starling_storage::canonical::digest(&store.read(&read_all()).expect("reads"));
    assert_eq!(digest(&one), digest(&other));
}

/// Copies token ranges of the table from one store to another, in blocks of `bytes_max`. Answers the size of the values.
pub fn stream(from: &Store, to: &Store, ranges: &[(Token, Token)], streamed: Streamed, bytes_max: usize) -> usize {
    let mut batch = StreamBatch::new(TABLE);
    let mut size_bytes = 0;
    for range in ranges {
        let mut at = StreamPosition::default();
        while !at.is_end() {
            let block = from.stream_block(TABLE, *range, &at, streamed, bytes_max).expect("streams");
            assert!(batch.takes(TABLE, *range));
            at = StreamPosition::decode(&block.next.encode()).expect("decodes");
            if streamed == Streamed::All {
                batch.add(*range, &block).expect("is whole");
                size_bytes += block.entries.len();
                continue;
            }
            assert!(batch.add(*range, &block).is_err(), "digests are no values");
            let mut lacking = to.lacking_keys(TABLE, *range, &block).expect("compares");
            while !lacking.is_empty() {
                lacking = LackingKeys::decode(&lacking.encode()).expect("decodes");
                let values = from.lacking_values(TABLE, *range, &lacking, bytes_max).expect("streams");
                batch.add(*range, &values).expect("is whole");
                size_bytes += values.entries.len();
                assert!(lacking.remove_up_to(&values.next), "it goes on");
            }
        }
    }
    let staged = vec![to.stage_stream(batch).expect("stages")];
    to.ingest_stream(staged, &[(b"progress".to_vec(), b"all".to_vec())]).expect("ingests");
    size_bytes
}

/// A streamed range merges with what is there, also if it comes twice.
pub fn streams_merge(engines: [Arc<dyn Engine>; 2], streamed: Vec<Mutation>, there: Vec<Mutation>) {
    let [one, other] = engines.clone().map(|engine| open(&engine));
    one.commit(&streamed, Durability::NoSync).expect("commits");
    other.commit(&there, Durability::NoSync).expect("commits");
    let ranges = [(Token::MIN, Token(0)), (Token(0), Token(1)), (Token(1), Token::MAX)];
    stream(&one, &other, &ranges, Streamed::All, 1);
    stream(&one, &other, &ranges[1..], Streamed::All, 1_000);
    assert_eq!(other.get_meta(b"progress").expect("reads").as_deref(), Some(&b"all"[..]));
    one.commit(&there, Durability::NoSync).expect("commits");
    let other = [other, open(&engines[1])];
    for now_s in [NOW_S, NOW_S + 10] {
        let command = ReadCommand { now_s, ..read_all() };
        for other in &other {
            assert_eq!(one.read(&command), other.read(&command));
        }
    }
}

/// A copy and what has changed since it began are all that there is, and what is there already does not come again.
pub fn changes_follow_a_copy(engines: [Arc<dyn Engine>; 2], before: &[Mutation], meanwhile: &[Mutation]) {
    let [one, other] = engines.map(|engine| open(&engine));
    one.commit(before, Durability::NoSync).expect("commits");
    let ranges = [(Token::MIN, Token(0)), (Token(0), Token::MAX)];
    ranges.iter().for_each(|range| one.track_changes(TABLE, *range));
    stream(&one, &other, &ranges, Streamed::All, 1_000);
    let changes = |bytes_max| stream(&one, &other, &ranges, Streamed::Changed, bytes_max);
    assert_eq!(changes(1_000), 0, "nothing was written");
    one.commit(meanwhile, Durability::NoSync).expect("commits");
    changes(1);
    assert_eq!(one.read(&read_all()), other.read(&read_all()));
    [&one, &other].iter().for_each(|store| _ = store.commit(meanwhile, Durability::NoSync).expect("commits"));
    assert_eq!(changes(1_000), 0, "it was written to both");
    let noted_bytes = one.changed_keys_bytes();
    ranges.iter().for_each(|range| one.close_changes(TABLE, *range));
    one.commit(before, Durability::NoSync).expect("commits");
    assert_eq!(one.changed_keys_bytes(), noted_bytes, "no more are noted");
    // All of a range that is not tracked, or not any more, is compared.
    one.forget_changes(|_, _, _| false);
    changes(1_000);
    assert_eq!(changes(1_000), 0, "both have the same");
    assert_eq!(one.changed_keys_bytes(), 0);
    assert_eq!(one.read(&read_all()), other.read(&read_all()));
}

/// A block that is damaged, or not of the range that was asked for, changes nothing.
pub fn refuses_foreign_blocks(engine: Arc<dyn Engine>, mutations: &[Mutation]) {
    let store = open(&engine);
    store.commit(mutations, Durability::NoSync).expect("commits");
    let all = (Token::MIN, Token::MAX);
    let whole = store.stream_block(TABLE, all, &StreamPosition::default(), Streamed::All, usize::MAX).expect("streams");
    assert!(whole.entries.len() > 20, "{whole:?}");
    let mut batch = StreamBatch::new(TABLE);
    for at in 0..whole.entries.len() {
        let mut entries = whole.entries.to_vec();
        entries[at] ^= 4;
        assert!(batch.add(all, &StreamBlock { entries: entries.into(), ..whole.clone() }).is_err());
        assert!(batch.add(all, &StreamBlock { entries: whole.entries.slice(..at), ..whole.clone() }).is_err());
    }
    assert!(batch.add((Token(1_000), Token::MAX), &whole).is_err(), "keys of another range");
    assert_eq!(batch.size_bytes, 0);
    batch.add(all, &whole).expect("is whole");
    assert!(batch.add(all, &whole).is_err(), "the same keys again");
    let dropped = TableRef { incarnation: TABLE.incarnation + 1, ..TABLE };
    store.set_tables(&[dropped], TABLE.id.0 + 1);
    let staged = vec![store.stage_stream(batch).expect("stages")];
    assert!(store.ingest_stream(staged, &[]).is_err(), "the table was truncated meanwhile");
}

fn upkeep(engine: &Arc<dyn Engine>, store: &mut Store, step: &Step) {
    match step {
        Step::Commit(_) => {}
        Step::Flush => engine.flush().expect("flushes"),
        Step::Compact => engine.compact().expect("compacts"),
        Step::Fold => {
            let _ = store.read(&read_all());
            (0..store.shards()).for_each(|shard| _ = store.fold_pending(shard, 4).expect("folds"));
        }
        Step::Purge => _ = purge_all(store, NOW_S, 0),
        Step::Reopen => *store = open(engine),
    }
}

/// Replicas that fold, purge and compact at different times have equal digests at any later time, also after cells have
/// expired.
pub fn digests_do_not_tell_of_upkeep(engines: [Arc<dyn Engine>; 2], steps: Vec<(Mutation, Step, Step)>) {
    let mut stores = engines.clone().map(|engine| open(&engine));
    for (number, (mut mutation, one, other)) in steps.into_iter().enumerate() {
        stamp(&mut mutation, number as i64);
        for (place, step) in [one, other].iter().enumerate() {
            stores[place].commit(std::slice::from_ref(&mutation), Durability::NoSync).expect("commits");
            upkeep(&engines[place], &mut stores[place], step);
        }
        for now_s in [NOW_S, NOW_S + 1, NOW_S + 10] {
            let command = ReadCommand { now_s, gc_grace_s: 0, ..read_all() };
            let [one, other] = [&stores[0], &stores[1]].map(|store| store.read(&command).expect("reads"));
            let digests = [&one, &other].map(starling_storage::canonical::digest);
            assert_eq!(digests[0], digests[1], "at {now_s}: {one:?}\n{other:?}");
        }
    }
}

/// The engine compared with a map: batches, snapshots, and cursors in both directions.
pub fn is_an_ordered_map(engine: Arc<dyn Engine>, steps: Vec<(u8, u8, u8)>) {
    let mut map: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    for (number, (kind, a, b)) in steps.into_iter().enumerate() {
        let (key, end) = (vec![a % 16], vec![b % 16]);
        let mut batch = Batch::new();
        match kind % 8 {
            0..4 => {
                batch.put(Space::Meta, key.clone(), vec![b, number as u8]);
                map.insert(key.clone(), vec![b, number as u8]);
            }
            4 | 5 => {
                batch.delete(Space::Meta, key.clone());
                map.remove(&key);
            }
            6 => {
                batch.delete_range(Space::Meta, key.clone(), end.clone());
                map.retain(|k, _| !(key <= *k && *k < end));
            }
            _ => engine.compact().expect("compacts"),
        }
        let before = engine.snapshot().expect("snapshot");
        let held = before.get(Space::Meta, &key).expect("reads");
        engine.write(batch, Durability::NoSync).expect("writes");
        assert_eq!(before.get(Space::Meta, &key).expect("reads"), held, "a snapshot changed");
        assert_eq!(engine.get(Space::Meta, &key).expect("reads").as_deref(), map.get(&key).map(Vec::as_slice));
        let snapshot = engine.snapshot().expect("snapshot");
        let (low, high) = (key.clone().min(end.clone()), key.max(end));
        let inside: Vec<_> = map.iter().filter(|(k, _)| low <= **k && **k < high).collect();
        for direction in [Direction::Forward, Direction::Reverse] {
            let mut cursor = snapshot.cursor(Space::Meta, &low, &high, direction).expect("cursor");
            let mut wanted: Vec<_> = inside.clone();
            if direction == Direction::Reverse {
                wanted.reverse();
            }
            for (key, value) in &wanted {
                assert!(cursor.advance().expect("advances"));
                assert_eq!((cursor.key(), cursor.value()), (key.as_slice(), value.as_slice()));
            }
            assert!(!cursor.advance().expect("advances"));
            assert!(!cursor.advance().expect("advances"));
            let middle = vec![(low[0] + high[0]) / 2];
            if low < high {
                let mut cursor = snapshot.cursor(Space::Meta, &low, &high, direction).expect("cursor");
                cursor.seek(&middle);
                let found = cursor.advance().expect("advances").then(|| cursor.key().to_vec());
                let wanted = match direction {
                    Direction::Forward => map.keys().find(|k| middle <= **k && **k < high),
                    Direction::Reverse => map.keys().rev().find(|k| **k < middle && low <= **k),
                };
                assert_eq!(found.as_ref(), wanted);
            }
        }
    }
}

/// Metadata, refused writes and dropped tables.
pub fn keeps_metadata_and_refuses_old_incarnations(engine: Arc<dyn Engine>) {
    let store = open(&engine);
    store.put_meta(b"a/1", b"one").expect("writes");
    store
        .put_meta_all(&[(b"a/2", Some(b"two")), (b"b", Some(b"")), (b"a/1", Some(b"1"))], Durability::NoSync)
        .expect("writes");
    assert_eq!(store.get_meta(b"a/1").expect("reads").as_deref(), Some(&b"1"[..]));
    assert_eq!(store.get_meta(b"b").expect("reads").as_deref(), Some(&b""[..]));
    let keys = |found: Vec<(Bytes, Bytes)>| found.into_iter().map(|(key, _)| key).collect::<Vec<_>>();
    assert_eq!(keys(store.scan_meta(b"a/", None, 9).expect("reads")), ["a/1", "a/2"]);
    assert_eq!(keys(store.scan_meta(b"a/", Some(b"a/1"), 9).expect("reads")), ["a/2"]);
    assert_eq!(keys(store.scan_meta(b"", None, 2).expect("reads")), ["a/1", "a/2"]);

    let (token, key) = partition_of(1);
    let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
    let rows = vec![(clustering(1), row)];
    let deletion = Some(Deletion { timestamp_us: 0, local_deletion_time_s: NOW_S, issue_stamp: 0 });
    let partition = Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows };
    let mutation = |id: u32, incarnation: u32| Mutation {
        table: TableRef { id: TableId(id), incarnation },
        issue_stamp: 0,
        partition: partition.clone(),
    };
    let truncated = TableRef { id: TABLE.id, incarnation: 2 };
    store.commit(&[mutation(1024, 1)], Durability::Sync).expect("commits");
    store.set_tables(&[truncated], 1030);
    let batch = [mutation(1024, 1), mutation(1024, 2), mutation(1024, 3), mutation(1029, 0), mutation(1030, 0)];
    let committed = store.commit(&batch, Durability::Sync).expect("commits");
    let (gone, behind) = (Refusal::Gone, Refusal::Behind);
    assert_eq!(committed.refused, [(0, gone), (2, behind), (3, gone), (4, behind)]);
    assert_eq!(store.read(&read_all()), Err(StoreError::Refused(gone)));
    let all = ReadCommand { table: truncated, ..read_all() };
    assert_eq!(store.read(&all).expect("reads").partitions, std::slice::from_ref(&partition));
    store.drop_table(TABLE.id, Some(2)).expect("drops");
    store.set_tables(&[TABLE], 1030);
    assert_eq!(store.read(&read_all()), Ok(ReadResult::default()));
    store.set_tables(&[truncated], 1030);
    assert_eq!(store.read(&all).expect("reads").partitions, [partition]);
    store.drop_table(TABLE.id, None).expect("drops");
    assert_eq!(store.read(&all), Ok(ReadResult::default()));
}

/// After a purge no deleted or expired data is left in any space.
pub fn purges_to_nothing(engine: Arc<dyn Engine>, mutations: Vec<Mutation>) {
    let store = open(&engine);
    store.commit(&mutations, Durability::NoSync).expect("commits");
    let partitions: Vec<Mutation> = (0..3)
        .map(|number| {
            let (token, key) = partition_of(number);
            let deletion = Some(Deletion { timestamp_us: 100, local_deletion_time_s: NOW_S, issue_stamp: 0 });
            let partition =
                Partition { token, key, deletion, range_tombstones: vec![], static_row: None, rows: vec![] };
            Mutation { table: TABLE, issue_stamp: 0, partition }
        })
        .collect();
    store.commit(&partitions, Durability::NoSync).expect("commits");
    purge_all(&store, NOW_S + 10, 100);
    let found = store.read(&read_all()).expect("reads");
    assert!(found.partitions.iter().all(|p| p.rows.is_empty() && p.deletion.is_some()), "shadowed data is left");
    purge_all(&store, NOW_S + 10, 1);
    engine.compact().expect("compacts");
    let snapshot = engine.snapshot().expect("snapshot");
    for space in [Space::Rows, Space::Headers] {
        let mut cursor = snapshot.cursor(space, &[], &[0xFF; 8], Direction::Forward).expect("cursor");
        assert!(!cursor.advance().expect("advances"), "{space:?} holds {:?}", cursor.key());
    }
    assert_eq!(store.read(&read_all()), Ok(ReadResult::default()));
}

/// A fragment that does not decode prevents no merge, loses no data, and is reported.
pub fn reports_damaged_fragments(engine: Arc<dyn Engine>) {
    let store = open(&engine);
    let (token, key) = partition_of(0);
    let row = Row { marker: Some(Marker { timestamp_us: 1, expiry: None }), ..Row::default() };
    let partition = Partition {
        token,
        key: key.clone(),
        deletion: None,
        range_tombstones: vec![],
        static_row: None,
        rows: vec![(clustering(1), row)],
    };
    let mutation = Mutation { table: TABLE, issue_stamp: 0, partition };
    let row_key = starling_storage::key::row_key(TABLE, token, &key, &clustering(1));
    store.commit(std::slice::from_ref(&mutation), Durability::NoSync).expect("commits");
    for noise in [&b"noise"[..], b"\x01", b"\xfe\x05"] {
        let mut batch = Batch::new();
        batch.merge(Space::Rows, row_key.clone(), noise.to_vec());
        engine.write(batch, Durability::NoSync).expect("writes");
        store.commit(std::slice::from_ref(&mutation), Durability::NoSync).expect("commits");
        engine.compact().expect("compacts");
    }
    assert!(matches!(store.read(&read_all()), Err(StoreError::Corrupt(_))));
    let held = engine.get(Space::Rows, &row_key).expect("reads").expect("is there");
    assert!(held.windows(5).any(|window| window == b"noise"));
}

//! Anti-entropy between two replicas: whatever each of them has missed, they are equal afterwards, and equal replicas
//! find no difference.
#![allow(clippy::expect_used, clippy::panic, reason = "a test panics where it fails")]

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::*;
use starling_repair::Payload;
use starling_repair::sync::{
    CompareRequest, CompareResponse, RowsOf, Sent, Span, SpansOf, SyncScope, SyncSession, SyncStats, answer,
};
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Durability, Engine, Space};
use starling_storage::model::*;
use starling_storage::store::{Store, StoreSettings};
use starling_storage::trees::{Interval, ItemDigest};

use crate::common::*;

fn store(seed: u64) -> Store {
    let settings = MemorySettings { seed, flush_one_in: 100, compact_one_in: 100 };
    Store::open(Arc::new(MemoryEngine::new(settings)), StoreSettings::default()).expect("opens")
}

fn hash_all(store: &Store, ranges: &[Interval]) {
    let Some(mut pass) = store.trees().begin_rehash(TABLE, ranges).expect("begins") else { return };
    while !store.trees().rehash_some(&mut pass, 1_000).expect("hashes").is_done {}
}

fn apply(store: &Store, mutations: &[Mutation]) {
    store.commit(mutations, Durability::NoSync).expect("commits");
}

/// Runs a comparison to its end. Returns its counters, and the bytes transferred.
fn sync(asking: &Store, responder: &Store, ranges: &[Interval]) -> (SyncStats, usize) {
    let (session, said) = session(asking, responder, ranges);
    (session.stats(), said)
}

fn session(asking: &Store, responder: &Store, ranges: &[Interval]) -> (SyncSession, usize) {
    session_with(asking, responder, ranges, apply)
}

fn session_with(
    asking: &Store,
    responder: &Store,
    ranges: &[Interval],
    mut apply: impl FnMut(&Store, &[Mutation]),
) -> (SyncSession, usize) {
    [asking, responder].iter().for_each(|store| hash_all(store, ranges));
    let scope = SyncScope { table: TABLE, purge_before_s: i64::MIN };
    let mut session = SyncSession::new(scope, ranges.iter().cloned());
    let mut said = 0;
    for _ in 0..10_000 {
        let Some(question) = session.ask(asking).expect("asks") else { return (session, said) };
        let answered = answer(responder, scope, &question).expect("answers");
        said += size_bytes(&question, &answered.answer);
        apply(responder, &answered.apply);
        let mutations = session.on_answer(asking, answered.answer).expect("is understood");
        apply(asking, &mutations);
    }
    panic!("a session without end");
}

/// Approximate encoded size.
fn size_bytes(question: &CompareRequest, answer: &CompareResponse) -> usize {
    let asked = match question {
        CompareRequest::Spans(parts) => {
            parts.iter().flat_map(|part| &part.spans).map(|span| 18 + span.end.0.len()).sum()
        }
        CompareRequest::Rows(parts) => parts.iter().map(|part| 20 + 16 * part.digests.len()).sum::<usize>(),
        CompareRequest::Take(sent) => sent.iter().map(|sent| 3 + sent.rows.0.len()).sum(),
    };
    let said = match answer {
        CompareResponse::Spans(different) => different.iter().map(|part| 1 + 2 * part.len()).sum::<usize>(),
        CompareResponse::Rows(rows) => {
            let of = |part: &starling_repair::sync::RowsAnswer| {
                3 + 4 * part.wanted.len() + part.rows.iter().map(|row| 2 + row.0.len()).sum::<usize>()
            };
            rows.iter().map(of).sum()
        }
        CompareResponse::Taken(rest, _) => rest.iter().map(|row| 2 + row.0.len()).sum(),
    };
    asked + said
}

/// All data of a store, in canonical form.
fn content(store: &Store, ranges: &[Interval]) -> Vec<Partition> {
    let mut found = Vec::new();
    for range in ranges {
        let visit = store.trees().visit_items(TABLE, range, i64::MIN, |item| {
            found.push(item.into_fragment().expect("has a key"));
            true
        });
        visit.expect("reads");
    }
    found
}

#[derive(Clone, Copy, Debug)]
enum Who {
    Both,
    One,
    Other,
}

fn who() -> impl Strategy<Value = Who> {
    prop_oneof![Just(Who::Both), Just(Who::One), Just(Who::Other)]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(500) })]

    #[test]
    fn replicas_become_equal_one_whole_partition_at_a_time(
        mut writes in vec((mutation(), who()), 0..40),
        seed in any::<u64>(),
        unit_us in prop_oneof![Just(1), Just(2_000_000)],
    ) {
        // Of two versions the one that is newer by more than a second is sent first.
        writes.iter_mut().for_each(|(mutation, _)| restamp(mutation, |timestamp| timestamp * unit_us));
        let ranges = [Interval::of_tokens(Token::MIN, Token(-1)), Interval::of_tokens(Token(-1), Token::MAX)];
        let (one, other) = (store(seed), store(seed ^ 1));
        for (mutation, who) in &writes {
            let mutation = std::slice::from_ref(mutation);
            if !matches!(who, Who::Other) {
                apply(&one, mutation);
            }
            if !matches!(who, Who::One) {
                apply(&other, mutation);
            }
        }
        let rows_of = |store: &Store, key: &Bytes| Vec::from_iter(content(store, &ranges).into_iter().filter(|rows| rows.key == key));
        let mut seen = Vec::new();
        session_with(&one, &other, &ranges, |store, mutations| {
            for mutation in mutations {
                apply(store, std::slice::from_ref(mutation));
                seen.push((mutation.partition.key.clone(), rows_of(store, &mutation.partition.key)));
            }
        });
        prop_assert_eq!(content(&one, &ranges), content(&other, &ranges));
        for (key, rows) in seen {
            prop_assert_eq!(rows, rows_of(&one, &key), "a reader could see a partition that is repaired in part");
        }
        let (stats, _) = sync(&other, &one, &ranges);
        prop_assert_eq!(stats, SyncStats::default(), "a difference that is none");
    }
}

fn position() -> impl Strategy<Value = Payload> {
    let written = (0..3u8, 0..7u8).prop_map(|(number, row)| {
        let (token, key) = partition_of(number);
        Interval::position(token, &key, &clustering(row))
    });
    prop_oneof![written, vec(any::<u8>(), 0..20).prop_map(Bytes::from)].prop_map(Payload)
}

fn question() -> impl Strategy<Value = CompareRequest> {
    let span = (position(), any::<u128>()).prop_map(|(end, sum)| Span { end, sum });
    let spans = (position(), vec(span, 0..5)).prop_map(|(start, spans)| SpansOf { start, spans });
    let digest = (any::<u64>(), any::<u64>(), any::<i64>());
    let digest = digest.prop_map(|(place, content, newest_us)| ItemDigest { place, content, newest_us }.into());
    let rows = (position(), position(), vec(digest, 0..5));
    let rows = rows.prop_map(|(start, end, digests)| RowsOf { start, end, digests });
    let sent = prop_oneof![
        partition().prop_map(|partition| partition.encode()),
        vec(any::<u8>(), 0..40).prop_map(Bytes::from)
    ];
    let sent = (sent, any::<bool>()).prop_map(|(rows, wants_rest)| Sent { rows: Payload(rows), wants_rest });
    prop_oneof![
        vec(spans, 0..4).prop_map(CompareRequest::Spans),
        vec(rows, 0..4).prop_map(CompareRequest::Rows),
        vec(sent, 0..4).prop_map(CompareRequest::Take),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(500) })]

    /// Any request is answered or refused.
    #[test]
    fn invalid_requests_are_refused_without_harm(writes in vec(mutation(), 0..20), questions in vec(question(), 1..8)) {
        let store = store(1);
        apply(&store, &writes);
        hash_all(&store, &[Interval::ALL]);
        let scope = SyncScope { table: TABLE, purge_before_s: i64::MIN };
        for question in &questions {
            if let Ok(answered) = answer(&store, scope, question) {
                apply(&store, &answered.apply);
                let mut session = SyncSession::new(scope, [Interval::ALL]);
                while session.ask(&store).is_ok_and(|asked| asked.is_some()) {
                    if session.on_answer(&store, answered.answer.clone()).is_err() {
                        break;
                    }
                }
            }
        }
    }
}

fn row(number: u32, partitions: u32, value: u8, timestamp_us: i64) -> Mutation {
    let key = Bytes::copy_from_slice(&(number % partitions).to_be_bytes());
    let content = CellContent::Live { value: Bytes::from(vec![value; 280]), expiry: None };
    let cell = Cell { path: None, timestamp_us, content };
    let column = ColumnData { column: ColumnId(1), deletion: None, cells: vec![cell] };
    let clustering = starling_storage::key::compose(&[starling_storage::key::KeyComponent {
        bytes: &(number / partitions).to_be_bytes(),
        fixed_length: Some(4),
        reversed: false,
    }]);
    let partition = Partition {
        token: Token::from_key(&key),
        key,
        deletion: None,
        range_tombstones: vec![],
        static_row: None,
        rows: vec![(clustering.into(), Row { columns: vec![column], ..Row::default() })],
    };
    Mutation { table: TABLE, issue_stamp: 0, partition }
}

/// The traffic depends on the differences: each row is sent once, with 4 KB for each leaf that differs.
#[test]
fn the_cost_follows_the_difference() {
    const ROWS: u32 = 12_000;
    for partitions in [ROWS, 20] {
        let (one, other) = (store(1), store(2));
        let all: Vec<Mutation> = (0..ROWS).map(|number| row(number, partitions, 1, 1)).collect();
        [&one, &other].iter().for_each(|store| apply(store, &all));
        let (stats, said) = sync(&one, &other, &[Interval::ALL]);
        assert_eq!(stats, SyncStats::default());
        assert!(said < 100, "{said} bytes to say that nothing differs");
        for (number, (count, asking)) in [(1, true), (30, false), (2_000, true), (2_000, false)].into_iter().enumerate()
        {
            let changed: Vec<Mutation> =
                (0..count).map(|n| row(n * (ROWS / count), partitions, 2, (2 + number as i64) * 1_000_000)).collect();
            apply(&one, &changed);
            let (stats, said) =
                if asking { sync(&one, &other, &[Interval::ALL]) } else { sync(&other, &one, &[Interval::ALL]) };
            let allowed = changed.len() * 300 * 3 / 2 + stats.leaves as usize * 4_096;
            assert!(said <= allowed, "{count} rows in {} leaves: {said} bytes, {allowed} allowed", stats.leaves);
            assert_eq!(stats.rows_sent + stats.rows_received, u64::from(count), "each row goes once");
            assert_eq!(content(&one, &[Interval::ALL]), content(&other, &[Interval::ALL]));
        }
    }
}

/// Data that one side cannot read is left out. When it can be read again, the next comparison finds the rest.
#[test]
fn unreadable_data_does_not_hide_other_differences() {
    const ROWS: u32 = 3_000;
    for seed in 0..24 {
        let engine = Arc::new(MemoryEngine::new(MemorySettings { seed, flush_one_in: 0, compact_one_in: 0 }));
        let damaged = Store::open(engine.clone(), StoreSettings::default()).expect("opens");
        let other = store(seed);
        let (is_asking, is_filled) = (seed % 2 == 0, seed % 4 < 2);
        for number in 0..ROWS {
            apply(&damaged, &[row(number, 300, 1, 1)]);
            if is_filled {
                apply(&other, &[row(number, 300, (number % 50 == 0).into(), 1)]);
            }
        }
        hash_all(&damaged, &[Interval::ALL]);
        engine.flush().expect("flushes");
        assert!(engine.corrupt_value(Space::Rows));
        let compare = || {
            let (asking, responder) = if is_asking { (&damaged, &other) } else { (&other, &damaged) };
            session(asking, responder, &[Interval::ALL]).0.is_incomplete()
        };
        for _ in 0..3 {
            assert!(compare(), "they are not the same, however often it is hashed again");
        }
        let rows = |store: &Store| -> BTreeSet<Bytes> {
            content(store, &[Interval::ALL]).iter().map(Partition::encode).collect()
        };
        let there = rows(&other);
        engine.restore();
        let unlike = rows(&damaged).difference(&there).count();
        assert!((1..=128).contains(&unlike), "{unlike} rows have not come");
        assert!(!compare());
        assert_eq!(content(&damaged, &[Interval::ALL]), content(&other, &[Interval::ALL]));
    }
}

/// A replica that has lost its data gets it back.
#[test]
fn an_empty_replica_is_filled_from_either_side() {
    for asking in [true, false] {
        let (full, empty) = (store(1), store(2));
        let all: Vec<Mutation> = (0..10_000).map(|number| row(number, 500, 1, 1)).collect();
        apply(&full, &all);
        if asking {
            sync(&empty, &full, &[Interval::ALL])
        } else {
            sync(&full, &empty, &[Interval::ALL])
        };
        assert_eq!(content(&empty, &[Interval::ALL]).len(), 10_000);
    }
}

//! A store with windows answers like a store that has none and never purges.

use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use starling_ring::Token;
use starling_storage::engine::memory::{MemoryEngine, MemorySettings};
use starling_storage::engine::{Direction, Durability, Engine, Space};
use starling_storage::key;
use starling_storage::model::{Deletion, ReadCommand, ReadTarget, Row, Slice};
use starling_storage::store::Store;

use super::{GRACE_S, START_S, TTL_S, begin_purge, clustering, mutation, open, options, purge, row};
use crate::common::{TABLE, read_all};

/// The kind of a step, a sensor, and a number.
pub type Step = (u8, u8, u8);

pub fn steps() -> impl Strategy<Value = Vec<Step>> {
    vec((0..32u8, 1..4u8, any::<u8>()), 50..400)
}

fn memory() -> Arc<dyn Engine> {
    Arc::new(MemoryEngine::new(MemorySettings::default()))
}

fn assert_same_reads(stores: [&Store; 2], (sensor, number): (u8, u8), now_s: i64, is_descending: bool) {
    let scan = ReadCommand { now_s, gc_grace_s: GRACE_S, ..read_all() };
    let target = ReadTarget::Partition { token: Token(sensor.into()), key: vec![sensor].into() };
    let mut bounds =
        [0, 9, 14, 40].map(|age_s| clustering((now_s - age_s - i64::from(number % 64)) * 1_000, is_descending));
    bounds.sort();
    let ranges = bounds.chunks(2).map(|pair| Slice { start: pair[0].clone(), end: pair[1].clone() }).collect();
    let rows = bounds.map(Slice::of_row);
    let slices = [Vec::new(), ranges, rows.to_vec(), rows[..1].to_vec()];
    let reads =
        slices.map(|slices| ReadCommand { target: target.clone(), slices, reversed: number > 127, ..scan.clone() });
    for command in reads.into_iter().chain([scan]) {
        assert_eq!(stores[0].read(&command).unwrap(), stores[1].read(&command).unwrap(), "{command:?}");
    }
}

/// Cursors that jump back and forth find the keys of a walk.
fn assert_seeks_work(store: &Store, sensor: u8) {
    let (snapshot, prefix) =
        (store.engine().snapshot().unwrap(), key::partition_prefix(TABLE, Token(sensor.into()), &[sensor]));
    for (start, end) in [key::token_range(TABLE, Token::MIN, Token::MAX), (prefix.clone(), key::partition_end(&prefix))]
    {
        let [mut forward, mut reverse] = [Direction::Forward, Direction::Reverse]
            .map(|direction| snapshot.cursor(Space::Rows, &start, &end, direction).unwrap());
        let keys = Vec::from_iter(std::iter::from_fn(|| forward.advance().unwrap().then(|| forward.key().to_vec())));
        for index in (0..10).map(|jump| jump * 7 % (keys.len() + 1)) {
            [&mut forward, &mut reverse].into_iter().for_each(|cursor| cursor.seek(keys.get(index).unwrap_or(&end)));
            for step in 0..3 {
                assert_eq!(forward.advance().unwrap().then(|| forward.key().to_vec()).as_ref(), keys.get(index + step));
                assert_eq!(
                    reverse.advance().unwrap().then(|| reverse.key().to_vec()).as_ref(),
                    keys.get(index.wrapping_sub(step + 1))
                );
            }
        }
    }
}

pub fn check(engine: &Arc<dyn Engine>, steps: &[Step], is_descending: bool) {
    let (plain, mut store) = (open(memory(), options(None)), open(engine.clone(), options(Some(5))));
    let (mut now_us, mut pass) = (START_S * 1_000_000, None);
    for &(kind, sensor, number) in steps {
        now_us += 700_001;
        let now_s = now_us / 1_000_000;
        let deletion = Some(Deletion { timestamp_us: now_us, local_deletion_time_s: now_s, issue_stamp: 1 });
        let at = |age_s: i64, row| mutation(sensor, vec![(clustering((now_s - age_s) * 1_000, is_descending), row)]);
        let write = |mutation| {
            [&plain, &store]
                .into_iter()
                .for_each(|store| _ = store.commit(std::slice::from_ref(&mutation), Durability::Sync).unwrap())
        };
        let age_s = i64::from(number % 90);
        match kind {
            0..10 => write(at(0, row(now_us, TTL_S, 1))),
            10..13 => write(at(age_s, row(now_us, [TTL_S, 0, 3, 150][usize::from(number / 64)], kind.into()))),
            13 => write(at(age_s, Row { deletion, ..Row::default() })),
            14 => write(at((i64::from(number) - 128).pow(5), row(now_us, TTL_S, 1))),
            15 if number < 40 => {
                let mut whole = mutation(sensor, Vec::new());
                whole.partition.deletion = deletion;
                write(whole);
            }
            15 if number < 60 => [&plain, &store]
                .into_iter()
                .for_each(|store| store.clear_ranges(&[(TABLE, Token(1), Token(2))]).unwrap()),
            15 if number < 160 => {
                (store, pass) =
                    (open(engine.clone(), options([None, Some(3), Some(5), Some(600)][usize::from(number % 4)])), None)
            }
            15 => store.flush().unwrap(),
            16 => assert_seeks_work(&store, sensor),
            17..20 => assert_same_reads([&store, &plain], (sensor, number), now_s, is_descending),
            _ => {
                store.purger().purge_some(pass.get_or_insert_with(|| begin_purge(&store, now_s)), i64::MAX).unwrap();
                pass.take_if(|pass| pass.is_done());
            }
        }
    }
    // In the end only the values without a TTL are stored.
    let (store, end_s) = (open(engine.clone(), options(Some(5))), now_us / 1_000_000 + 1_000);
    (0..3).for_each(|round| _ = purge(&store, end_s + 10 * round));
    assert_eq!(
        store.read(&read_all()).unwrap(),
        plain.read(&ReadCommand { now_s: end_s, gc_grace_s: 0, ..read_all() }).unwrap()
    );
    assert_eq!(store.window_count(TABLE).0, 0);
}

proptest! {
    #[test]
    fn windows_change_no_result(steps in steps(), is_descending: bool) {
        check(&memory(), &steps, is_descending);
    }
}

#[test]
fn a_partition_of_one_expiring_row_is_visited_once() {
    let store = open(memory(), options(None));
    purge(&store, START_S);
    store
        .commit(&[mutation(1, vec![(Default::default(), row(START_S * 1_000_000, TTL_S, 1))])], Durability::Sync)
        .unwrap();
    assert_eq!((0..70).map(|second| purge(&store, START_S + second)).sum::<usize>(), 1);
    assert_eq!(store.has_data_in(TABLE, Token::MIN, Token::MAX), Ok(false));
}

#[test]
fn the_number_of_windows_is_bounded_and_a_drop_removes_them() {
    let (engine, mut written) = (memory(), 0);
    let store = open(engine.clone(), options(Some(5)));
    purge(&store, START_S);
    for at_s in (START_S..).step_by(20).take(500) {
        store
            .commit(
                &[mutation(1, vec![(clustering(at_s * 1_000, false), row(at_s * 1_000_000, TTL_S, 1))])],
                Durability::Sync,
            )
            .unwrap();
        written += 1;
    }
    assert_eq!(store.window_count(TABLE), (192, 192));
    assert_eq!(store.read(&read_all()).unwrap().partitions[0].rows.len(), written);
    store.set_tables(&[], TABLE.id.0 + 1);
    assert_eq!([store.drop_gone_tables(), store.drop_gone_tables()], [Ok(1), Ok(0)]);
    assert!(!engine.snapshot().unwrap().cursor_uncached(Space::Rows, &[], &[0xFF]).unwrap().advance().unwrap());
}

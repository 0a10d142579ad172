//! No window is so long that it keeps expired rows for longer than they have lived.

use bytes::Bytes;
use starling_storage::engine::Durability;
use starling_storage::key::{KeyComponent, compose};
use starling_storage::store::Store;

use super::files::rocks;
use super::{START_S, TTL_S, clustering, mutation, open, options, purge, row};
use crate::common::TABLE;

fn write(store: &Store, key: Bytes, at_s: i64, ttl_s: u32) {
    store.commit(&[mutation(1, vec![(key, row(at_s * 1_000_000, ttl_s, 1))])], Durability::NoSync).unwrap();
}

/// The number of windows of ten seconds after a first write and a minute of usual writes.
fn windows_after(first: impl FnOnce(&Store), key_at: impl Fn(i64) -> Bytes) -> usize {
    let directory = tempfile::tempdir().unwrap();
    let store = open(rocks(directory.path()), options(Some(10)));
    purge(&store, START_S);
    first(&store);
    (START_S + 1..START_S + 60).for_each(|at_s| write(&store, key_at(at_s), at_s, TTL_S));
    store.window_count(TABLE).0
}

fn time(at_s: i64) -> Bytes {
    clustering(at_s * 1_000, false)
}

#[test]
fn one_row_with_a_long_ttl_makes_no_long_window() {
    assert_eq!(windows_after(|store| write(store, time(START_S), START_S, 365 * 86_400), time), 6);
}

#[test]
fn a_ttl_with_a_random_part_gets_as_few_windows_as_a_constant_ttl() {
    const DAY_S: i64 = 86_400;
    let [constant, varying] = [1, 3_600].map(|spread_s: i64| {
        let directory = tempfile::tempdir().unwrap();
        let store = open(rocks(directory.path()), options(Some(86_400)));
        purge(&store, START_S);
        for hour in 0..240 * 24 {
            let (at_s, ttl_s) = (START_S + hour * 3_600, 365 * DAY_S + hour * 7_919 % spread_s);
            write(&store, time(at_s), at_s, ttl_s.try_into().unwrap());
        }
        store.window_count(TABLE).0
    });
    assert!(constant < 48 && varying <= constant + 1, "{constant} and {varying} windows");
}

#[test]
fn no_window_is_created_while_purging_is_suspended() {
    let restore = |store: &Store| {
        let mut suspended = options(Some(10));
        suspended.grace_s = Some(i32::MAX.unsigned_abs());
        store.set_storage_options([(TABLE, suspended)].into());
        (START_S - 30..START_S).for_each(|at_s| write(store, time(at_s), at_s, TTL_S));
        store.set_storage_options([(TABLE, options(Some(10)))].into());
    };
    assert_eq!(windows_after(restore, time), 6);
}

#[test]
fn a_date_gets_a_window_only_if_rows_live_for_days() {
    let date = |at_s: i64| -> Bytes {
        let day = (1_u32 << 31) + (at_s / 86_400) as u32;
        compose(&[KeyComponent { bytes: &day.to_be_bytes(), fixed_length: Some(4), reversed: false }]).into()
    };
    assert_eq!(windows_after(|_| (), date), 0);
    assert_eq!(windows_after(|store| write(store, date(START_S), START_S, 7 * 86_400), date), 1);
}

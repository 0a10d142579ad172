//! The planner's choices for given files. `storage/tests/storage/tiers.rs` counts what they cost in a real store.

use super::*;

const NOW_S: u64 = 100 * 86_400;

/// A file of table 0 with the keys from `first` to `last`.
fn file(level: usize, first: u32, last: u32, size_bytes: u64) -> SortedFile {
    let key = |key: u32| [&[0; TABLE_BYTES][..], &key.to_be_bytes()].concat();
    SortedFile { level, first: key(first), last: key(last), size_bytes, created_s: NOW_S, ..SortedFile::default() }
}

/// A base of 24 slices with 1,000 keys and 4,000 bytes each, and these files.
fn store(more: impl IntoIterator<Item = SortedFile>) -> Vec<SortedFile> {
    let base = (0..96).map(|part| file(BASE, 250 * part, 250 * part + 249, 1_000));
    base.chain(more).zip(0..).map(|(file, number)| SortedFile { number, ..file }).collect()
}

fn tier(slice: u32, size_bytes: u64) -> SortedFile {
    file(5, 1_000 * slice, 1_000 * slice + 999, size_bytes)
}

fn planner() -> Planner {
    Planner::new(4, 4_000, 1_000)
}

fn base_merge(files: &[SortedFile]) -> Option<Vec<u64>> {
    planner().plan(files, NOW_S).long.filter(|long| long.level == BASE).map(|long| long.files)
}

#[test]
fn the_fullest_slice_is_merged_once_all_tiers_exceed_their_share() {
    let tiers = |size_bytes: u64| (0..24).map(move |slice| tier(slice, size_bytes + u64::from(slice == 7)));
    assert_eq!(base_merge(&store(tiers(1_100))), None);
    assert_eq!(base_merge(&store(tiers(1_300))), Some(vec![28, 103, 29, 30, 31]));
}

#[test]
fn a_slice_of_a_quiet_store_is_merged_if_it_is_full_deleted_settled_or_old() {
    let is_merged = |tier: SortedFile| {
        let mut files = store([tier]);
        files.iter_mut().for_each(|file| file.entries = 100);
        base_merge(&files).is_some()
    };
    assert_eq!([3_900, 4_000].map(|bytes| is_merged(tier(3, bytes))), [false, true]);
    assert_eq!([150, 200].map(|deletions| is_merged(SortedFile { deletions, ..tier(3, 10) })), [false, true]);
    let created_s = NOW_S - 2 * SETTLED_AFTER_S;
    assert_eq!([900, 1_000].map(|bytes| is_merged(SortedFile { created_s, ..tier(3, bytes) })), [false, true]);
    let with_age = |days: u64| SortedFile { oldest_data_s: NOW_S - days * 86_400, ..tier(3, 1) };
    assert_eq!([29, 31].map(|days| is_merged(with_age(days))), [false, true]);
}

#[test]
fn a_file_that_crosses_many_slices_is_cut_and_a_hopeless_cut_is_given_up() {
    let (files, mut planner) = (store([file(4, 0, 23_999, 100)]), planner());
    let plan = planner.plan(&files, NOW_S);
    assert_eq!(plan.boundaries.len(), 24);
    assert_eq!(plan.long.map(|long| (long.files, long.level)), Some((vec![96], 4)));
    let mut cut = || planner.plan(&files, NOW_S).long.inspect(|cut| planner.note_done(cut));
    assert_eq!(std::iter::from_fn(&mut cut).take(1_000).count(), 23 * usize::from(CUT_ATTEMPTS_MAX));
}

#[test]
fn streamed_tiers_are_no_debt_of_the_writers() {
    let (files, mut planner) = (store((0..24).map(|slice| tier(slice, 3_000))), planner());
    assert_eq!(planner.plan(&files, NOW_S).debt, 0.0);
    planner.note_done(&Compaction::of(Reason::Flushed { written_bytes: 4_000 }, [], 1));
    assert_eq!(planner.plan(&files, NOW_S).debt, 5.0);
    planner.note_done(&Compaction::of(Reason::Base { tier_bytes: 4_000 }, [], BASE));
    assert_eq!(planner.plan(&files, NOW_S).debt, 1.0, "a fifth of the merge has counted for the streamed tiers");
}

#[test]
fn level_0_is_merged_beside_a_long_compaction() {
    let flushed = (0..4).map(|_| file(0, 0, 23_999, 1_000));
    let mut files = store(flushed.chain([tier(0, 5_000), file(1, 0, 999, 10)]));
    files.iter_mut().filter(|file| file.level > 1 && file.last <= tier(0, 0).last).for_each(|file| file.is_busy = true);
    let plan = planner().plan(&files, NOW_S);
    assert_eq!((plan.short.map(|short| short.files), plan.long), (Some(vec![99, 98, 97, 96]), None));
}

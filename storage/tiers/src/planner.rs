//! Chooses the next compactions from the list of files. It reads no clock and calls no database.

use std::collections::BTreeMap;

use crate::layout::{Group, Slice, slices_of};
use crate::stack::{Step, next_step};
use crate::{BASE, SortedFile};

#[cfg(test)]
mod tests;

/// All tiers together may have this share of the base. That is the space that overwritten rows can waste. The slices take turns, so each is
/// merged at twice this share.
const TIER_SHARE: f64 = 0.3;
/// Tiers that got no writes for `SETTLED_AFTER_S` are merged from this share of their base on, which makes reads cheaper.
const SETTLED_SHARE: f64 = 0.25;
const SETTLED_AFTER_S: u64 = 3_600;
/// Each write reaches the base within this time, as with RocksDB's levels. So overwritten and deleted values leave the disk.
const AGE_MAX_S: u64 = 30 * 86_400;
/// The usual number of slices. The merge of a slice needs free space of its size.
const SLICES: u64 = 24;
/// Slices get larger than this only if there would be more than `SLICES_MAX`. Each merge of level 0 waits for a move in each slice.
const SLICE_BYTES_MAX: u64 = 4 << 30;
const SLICES_MAX: u64 = 64;
/// Tables with clustering columns get a third tier when the base has so many merges of level 0, and a fourth at ten times that.
const ARRIVALS_FOR_TWO_RUNS: u64 = 50;
/// Streamed tiers get this fraction of each merge into the base, so that streaming goes on beside saturating writers.
const STREAMED_SHARE: u64 = 5;
/// A cut is given up after so many rewritten files. A range tombstone can keep a file from ending at the cut.
const CUT_ATTEMPTS_MAX: u8 = 12;
/// Length of the ids of a table and of its time window at the start of a key.
const TABLE_BYTES: usize = 8;

/// The purpose of a compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reason {
    /// It merges level 0 into level 1. So many of its bytes came from writes, and not from streaming.
    Flushed {
        written_bytes: u64,
    },
    Move,
    Tiers,
    /// It merges tiers of this size into the base.
    Base {
        tier_bytes: u64,
    },
    /// It rewrites a file that crosses this boundary.
    Cut(Vec<u8>),
}

/// A compaction to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compaction {
    pub reason: Reason,
    pub files: Vec<u64>,
    pub input_bytes: u64,
    pub level: usize,
}

impl Compaction {
    fn of<'a>(reason: Reason, files: impl IntoIterator<Item = &'a SortedFile>, level: usize) -> Self {
        let (files, sizes): (Vec<u64>, Vec<u64>) = files.into_iter().map(|file| (file.number, file.size_bytes)).unzip();
        Compaction { reason, files, input_bytes: sizes.iter().sum(), level }
    }
}

/// What to do with the present files.
#[derive(Debug, Default)]
pub struct Plan {
    /// The next of the compactions that use level 0 or 1, or only move files. They must run one after the other.
    pub short: Option<Compaction>,
    /// The next of the other compactions, which can take minutes.
    pub long: Option<Compaction>,
    /// The keys before which compactions must end their files.
    pub boundaries: Vec<Vec<u8>>,
    pub slice_bytes: u64,
    pub base_bytes: u64,
    pub tier_bytes: u64,
    /// By how much the tiers exceed their share.
    pub excess_bytes: u64,
    /// The part of that excess which streaming has caused, or which was there at the start.
    pub streamed_bytes: u64,
    /// The part that writes have caused, in units of 1/5 of a merge of level 0 or of 1/160 of the base, whichever is larger.
    pub debt: f64,
}

/// Remembers the little that the files do not tell.
#[derive(Debug)]
pub struct Planner {
    /// Level 0 is merged when it has so many files.
    flushed_files: usize,
    /// The size of the last such merge.
    arrival_bytes: u64,
    /// Written bytes that the tiers have beyond their share. Streaming adds none, so that it does not slow writers down.
    owed_bytes: u64,
    streamed_bytes: u64,
    file_bytes_max: u64,
    cut_attempts: BTreeMap<Vec<u8>, u8>,
}

impl Planner {
    /// `arrival_bytes` is the expected size of `flushed_files` files of level 0.
    pub fn new(flushed_files: usize, arrival_bytes: u64, file_bytes_max: u64) -> Self {
        Planner {
            flushed_files,
            arrival_bytes,
            owed_bytes: 0,
            streamed_bytes: 0,
            file_bytes_max,
            cut_attempts: BTreeMap::new(),
        }
    }

    /// The size of the files that compactions write.
    pub fn file_bytes(&self, slice_bytes: u64) -> u64 {
        self.file_bytes_max.min(slice_bytes / 4)
    }

    /// Call this after each compaction that has succeeded.
    pub fn note_done(&mut self, compaction: &Compaction) {
        match &compaction.reason {
            Reason::Flushed { written_bytes } => {
                self.owed_bytes += written_bytes;
                // A merge of streamed or of old files says little about the next merge.
                self.arrival_bytes = (*written_bytes).max(self.arrival_bytes / 2);
            }
            Reason::Base { tier_bytes } => {
                let paid_bytes = tier_bytes - self.streamed_bytes.min(tier_bytes / STREAMED_SHARE);
                self.owed_bytes = self.owed_bytes.saturating_sub(paid_bytes);
            }
            Reason::Cut(key) => *self.cut_attempts.entry(key.clone()).or_default() += 1,
            Reason::Move | Reason::Tiers => {}
        }
    }

    /// `files` must mark the inputs of all running compactions as busy.
    pub fn plan(&mut self, files: &[SortedFile], now_s: u64) -> Plan {
        let bytes_in = |levels: std::ops::RangeInclusive<usize>| -> u64 {
            files.iter().filter(|file| levels.contains(&file.level)).map(|file| file.size_bytes).sum()
        };
        let (tier_bytes, base_bytes) = (bytes_in(1..=BASE - 1), bytes_in(BASE..=BASE));
        let slice_bytes = (base_bytes / SLICES).min(SLICE_BYTES_MAX).max(base_bytes / SLICES_MAX);
        let slice_bytes = slice_bytes.max(self.arrival_bytes / 4).max(1);
        let excess_bytes = tier_bytes.saturating_sub((base_bytes as f64 * TIER_SHARE) as u64);
        self.owed_bytes = self.owed_bytes.min(excess_bytes);
        self.streamed_bytes = excess_bytes - self.owed_bytes;
        let debt = self.owed_bytes as f64 / (self.arrival_bytes / 5).max(base_bytes / 160).max(1) as f64;
        let mut plan = Plan { slice_bytes, base_bytes, tier_bytes, excess_bytes, debt, ..Plan::default() };
        plan.streamed_bytes = self.streamed_bytes;

        let mut slices = slices_of(files, slice_bytes);
        self.cut_attempts.retain(|key, _| slices.iter().any(|slice| slice.cuts.contains(&&key[..])));
        for slice in &mut slices {
            slice.cuts.retain(|cut| self.cut_attempts.get(*cut).is_none_or(|attempts| *attempts < CUT_ATTEMPTS_MAX));
            let starts = slice.groups.first().map(Group::first_key).into_iter().chain(slice.cuts.iter().copied());
            plan.boundaries.extend(starts.map(<[u8]>::to_vec));
        }
        (plan.short, plan.long) = self.choose(&slices, &plan, now_s);
        Plan { short: plan.short.take().or_else(|| self.flushed_merge(files, now_s)), ..plan }
    }

    /// The next short and the next long compaction below level 0. They are in different slices.
    fn choose(&self, slices: &[Slice<'_>], plan: &Plan, now_s: u64) -> (Option<Compaction>, Option<Compaction>) {
        let (due, mut short, mut long) = (due_groups(slices, plan.excess_bytes, now_s), None, None);
        for (index, slice) in slices.iter().enumerate() {
            let is_due = due.iter().any(|(slice, _)| *slice == index);
            let Some(compaction) = self.step_of(slice, is_due, plan.base_bytes) else { continue };
            let uses_first_level = slice.files().any(|file| file.level == 1 && compaction.files.contains(&file.number));
            match uses_first_level || compaction.reason == Reason::Move {
                true => _ = short.get_or_insert((index, compaction)),
                false => _ = long.get_or_insert(compaction),
            }
        }
        let (short_slice, short) = short.unzip();
        let next_due = due.iter().find(|(slice, _)| Some(*slice) != short_slice);
        (
            short,
            long.or_else(|| next_due.map(|(slice, group)| self.base_merge(&slices[*slice], *group, plan.slice_bytes))),
        )
    }

    /// The move, merge or cut that a slice needs. The tiers of a slice that `is_due` for a merge into the base are not merged first.
    fn step_of(&self, slice: &Slice<'_>, is_due: bool, base_bytes: u64) -> Option<Compaction> {
        if slice.groups.iter().any(Group::is_busy) {
            return None;
        }
        let level_bytes = slice.level_bytes();
        let share = level_bytes[BASE] as f64 / base_bytes.max(1) as f64;
        let levels = |from: usize, to: usize| slice.files().filter(move |file| (from..=to).contains(&file.level));
        // A lookup skips most runs by their filters, but a read of neighbouring rows seeks in all. So such rows get about as many runs as levels.
        let runs_max = match slice.files().any(|file| file.is_sliced) {
            true => 2 + (base_bytes / self.arrival_bytes.max(1) / ARRIVALS_FOR_TWO_RUNS * 10).max(1).ilog10() as usize,
            false => BASE,
        };
        match (next_step(&level_bytes, (self.arrival_bytes as f64 * share) as u64, runs_max), slice.cuts.first()) {
            (Some(Step::Move { from, to }), _) => Some(Compaction::of(Reason::Move, levels(from, from), to)),
            (_, Some(cut)) => slice
                .files()
                .find(|file| *file.first < **cut && **cut <= *file.last)
                .map(|file| Compaction::of(Reason::Cut(cut.to_vec()), [file], file.level)),
            (Some(Step::Merge { to }), None) if !is_due => {
                // Level 0 cannot be merged while level 1 is busy.
                let has_two_runs = level_bytes[2..to].iter().any(|bytes| *bytes > 0);
                let is_long = has_two_runs && level_bytes[1..=to].iter().sum::<u64>() > self.arrival_bytes;
                Some(Compaction::of(Reason::Tiers, levels(1 + usize::from(is_long), to), to))
            }
            _ => None,
        }
    }

    /// Merges a group's tiers below level 1 into its base.
    fn base_merge(&self, slice: &Slice<'_>, group: usize, slice_bytes: u64) -> Compaction {
        let (before, group) = (group.checked_sub(1).map(|before| &slice.groups[before]), &slice.groups[group]);
        // Ascending keys never overlap the base, and would otherwise leave a small file behind each time.
        let is_small = |before: &&Group<'_>| {
            let is_of_table =
                |file: &&SortedFile| file.first.get(..TABLE_BYTES) == group.first_key().get(..TABLE_BYTES);
            before.tier_bytes() == 0
                && before.base_bytes() < self.file_bytes(slice_bytes) / 8
                && !before.is_busy()
                && before.files.iter().all(is_of_table)
        };
        let files = before.filter(is_small).into_iter().chain([group]).flat_map(|group| group.files.iter().copied());
        let tier_bytes = group.tier_bytes() - group.level_bytes[1];
        Compaction::of(Reason::Base { tier_bytes }, files.filter(|file| file.level > 1), BASE)
    }

    /// Merges the oldest files of level 0. Their size is limited, because streaming can add a hundred large files.
    fn flushed_merge(&self, files: &[SortedFile], now_s: u64) -> Option<Compaction> {
        let flushed = Vec::from_iter(files.iter().filter(|file| file.level == 0).rev());
        let is_due = flushed.len() >= self.flushed_files || flushed.iter().any(|file| is_too_old(file, now_s));
        if !is_due || files.iter().any(|file| file.level <= 1 && file.is_busy) {
            return None;
        }
        let taken = &flushed[..flushed.len().min(3 * self.flushed_files)];
        let written_bytes = taken.iter().filter(|file| !file.is_ingested).map(|file| file.size_bytes).sum();
        Some(Compaction::of(Reason::Flushed { written_bytes }, taken.iter().copied(), 1))
    }
}

fn is_too_old(file: &SortedFile, now_s: u64) -> bool {
    file.oldest_data_s > 0 && now_s.saturating_sub(file.oldest_data_s) > AGE_MAX_S
}

/// The size of a group's tiers as a share of its base. A deletion counts as much as the row that it hides.
fn fullness(group: &Group<'_>) -> f64 {
    let counted = group.files.iter().filter(|file| file.level == BASE && file.entries > 0);
    let (bytes, entries) =
        counted.fold((0, 0), |(bytes, entries), file| (bytes + file.size_bytes, entries + file.entries));
    let deletions: u64 = group.files.iter().filter(|file| file.level < BASE).map(|file| file.deletions).sum();
    // A merge is due once half of the base is deleted.
    let hidden_bytes = 2.0 * deletions as f64 * bytes as f64 / entries.max(1) as f64;
    (group.tier_bytes() as f64 + hidden_bytes) / group.base_bytes().max(1) as f64
}

/// The groups whose tiers should be merged into the base, fullest first: the indexes of each group's slice, and of the group in it.
fn due_groups(slices: &[Slice<'_>], excess_bytes: u64, now_s: u64) -> Vec<(usize, usize)> {
    let (mut groups, mut left_bytes) = (Vec::new(), excess_bytes);
    for (slice_index, slice) in slices.iter().enumerate().filter(|(_, slice)| slice.cuts.is_empty()) {
        for (index, group) in slice.groups.iter().enumerate() {
            if group.files.iter().any(|file| file.level == BASE && file.is_busy) {
                left_bytes = left_bytes.saturating_sub(group.tier_bytes());
            } else if !group.is_busy() && group.tier_bytes() > group.level_bytes[1] {
                groups.push((fullness(group), group, (slice_index, index)));
            }
        }
    }
    groups.sort_by(|a, b| b.0.total_cmp(&a.0));
    groups.retain(|(fullness, group, _)| {
        let mut tiers = group.files.iter().filter(|file| file.level < BASE);
        let is_settled = tiers.clone().all(|file| now_s.saturating_sub(file.created_s) > SETTLED_AFTER_S);
        let is_due = *fullness >= 1.0
            || left_bytes > 0 && *fullness >= TIER_SHARE
            || is_settled && *fullness >= SETTLED_SHARE
            || tiers.any(|file| is_too_old(file, now_s));
        left_bytes = left_bytes.saturating_sub(if is_due { group.tier_bytes() } else { 0 });
        is_due
    });
    groups.into_iter().map(|(.., place)| place).collect()
}

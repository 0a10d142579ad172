//! Draws the habits of people who write time series. With windows, no habit may cost more than 1.5 times as much as without, with two
//! exceptions: reads without a time range, and the files of windows.
//!
//! The store is scaled down 64 times, so a window pays for its files from 4 KiB on.

use starling_ring::Token;
use starling_storage::engine::{Durability, Space};
use starling_storage::model::{CellContent, Mutation, ReadCommand, ReadTarget, Slice};
use starling_storage::store::Store;
use starling_storage::store::stream::StreamPosition;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::files::rocks;
use super::{START_S, clustering, open, options, purge, row};
use crate::common::{TABLE, read_all};

const WINDOW_BYTES_MIN: u32 = 4 << 10;
/// The usual TTL has 48 windows, and the run lasts for a third longer.
const WINDOW_S: u32 = 10;
const TTL_S: i64 = 480;
const STEP_S: i64 = 10;
const STEPS: i64 = 64;
/// What a request costs besides its lookups of blocks, in such lookups: it takes 19 µs, and the two lookups of a window take 1.6 µs.
const READ_LOOKUPS: f64 = 24.0;
/// A read without a time range still has to ask five to nine windows.
const UNBOUNDED_READ_RATIO_MAX: f64 = 2.0;

#[derive(Clone, Copy, Debug)]
enum Ttls {
    Constant,
    Jittered,
    Halved,
    TwoKinds,
}

#[derive(Clone, Copy, Debug)]
enum Times {
    Now,
    SomeLate,
    SomeAbsurd,
    Snowflakes,
    RandomIds,
}

#[derive(Clone, Copy, Debug)]
struct Habits {
    seed: u64,
    ttls: Ttls,
    times: Times,
    rows_per_step: i64,
    value_bytes: usize,
    /// Whether each partition gets five rows and no more, as a trace does.
    has_short_partitions: bool,
    reads_have_range: bool,
}

impl Habits {
    fn draw(seed: u64) -> Self {
        let pick = |salt: u8, count: u64| (xxh3_64_with_seed(&[salt], seed) % count) as usize;
        Habits {
            seed,
            ttls: [Ttls::Constant, Ttls::Jittered, Ttls::Halved, Ttls::TwoKinds][seed as usize % 4],
            times: [Times::Now, Times::SomeLate, Times::SomeAbsurd, Times::Snowflakes, Times::RandomIds]
                [seed as usize % 5],
            rows_per_step: [100, 1, 100, 20][pick(0, 4)],
            value_bytes: [8, 8, 600][pick(1, 3)],
            has_short_partitions: pick(2, 2) == 0,
            reads_have_range: pick(3, 2) == 0,
        }
    }

    fn partition_of(&self, number: i64) -> (Token, bytes::Bytes) {
        let key = if self.has_short_partitions { number / 5 } else { number % 5 }.to_be_bytes();
        (Token::from_key(&key), key.to_vec().into())
    }

    fn write(&self, number: i64, now_s: i64) -> Mutation {
        let random = (xxh3_64_with_seed(&number.to_be_bytes(), self.seed) >> 1).cast_signed();
        let (now_ms, is_rare) = (now_s * 1_000 + number % 1_000, random % 20 == 0);
        let at = match self.times {
            Times::SomeLate if is_rare => now_ms - random / 20 % (TTL_S * 1_000),
            Times::SomeAbsurd if is_rare => [0, now_s, now_ms * 1_000, now_ms + 3_600_000][random as usize / 20 % 4],
            Times::Snowflakes => (now_ms - 1_288_834_974_657) << 22 | (random % 4_096),
            Times::RandomIds => random,
            _ => now_ms,
        };
        let ttl_s = match self.ttls {
            Ttls::Jittered => TTL_S + random / 7 % 10,
            Ttls::Halved if now_s > START_S + TTL_S / 2 => TTL_S / 2,
            Ttls::TwoKinds if random / 7 % 10 == 0 => 4 * TTL_S,
            _ => TTL_S,
        };
        let mut row = row(now_ms * 1_000, ttl_s.try_into().unwrap(), 1);
        if let CellContent::Live { value, .. } = &mut row.columns[0].cells[0].content {
            let word = |index| xxh3_64_with_seed(&random.to_be_bytes(), index).to_be_bytes();
            *value = (0..).flat_map(word).take(self.value_bytes).collect();
        }
        let mut mutation = super::mutation(0, vec![(clustering(at, false), row)]);
        (mutation.partition.token, mutation.partition.key) = self.partition_of(number);
        mutation
    }

    /// Reads the partitions of 20 recent rows. Returns the number of rows.
    fn read(&self, store: &Store, written: i64, now_s: i64) -> usize {
        let range = Slice { start: clustering((now_s - 30) * 1_000, false), end: clustering(i64::MAX, false) };
        let read = |number: i64| {
            let (token, key) = self.partition_of((written - 1 - number).max(0));
            let slices = Vec::from_iter(self.reads_have_range.then(|| range.clone()));
            let command = ReadCommand { target: ReadTarget::Partition { token, key }, slices, now_s, ..read_all() };
            let found = store.read(&command).unwrap().partitions;
            found.iter().map(|partition| starling_storage::live::live_rows(partition, now_s).count()).sum::<usize>()
        };
        (0..20).map(read).sum()
    }
}

#[derive(Debug)]
struct Costs {
    rows_read: usize,
    /// The lookups of blocks for one read. Sixteen rows count as one lookup.
    read: f64,
    written_bytes: f64,
    files: f64,
    /// The requests that a new replica sends.
    join: f64,
}

fn costs(habits: &Habits, window_s: Option<u32>) -> Costs {
    let (directory, mut options) = (tempfile::tempdir().unwrap(), options(window_s));
    options.window_bytes_min = WINDOW_BYTES_MIN;
    let (store, end_s) = (open(rocks(directory.path()), options), START_S + STEPS * STEP_S);
    for step in 0..STEPS {
        let (now_s, first) = (START_S + step * STEP_S, step * habits.rows_per_step);
        purge(&store, now_s);
        for number in first..first + habits.rows_per_step {
            store.commit(&[habits.write(number, now_s)], Durability::NoSync).unwrap();
        }
        habits.read(&store, first + habits.rows_per_step, now_s);
        if step % 16 == 15 {
            store.flush().unwrap();
            store.reclaim_queued(false, &|| false).unwrap();
        }
    }
    store.engine().compact().unwrap();
    let stats = || store.engine().stats().unwrap();
    let (before, rows_read, after) = (stats(), habits.read(&store, STEPS * habits.rows_per_step, end_s), stats());
    let lookups =
        after.block_cache_hits + after.block_cache_misses - before.block_cache_hits - before.block_cache_misses;
    let copy = |at: &StreamPosition| {
        let block = || store.range_transfers().copy_block(TABLE, (Token::MIN, Token::MAX), at, 32 << 10).unwrap();
        (!at.is_end()).then(|| block().next)
    };
    Costs {
        rows_read,
        read: READ_LOOKUPS + (lookups as f64 + rows_read as f64 / 16.0) / 20.0,
        written_bytes: (after.wal_written_bytes + after.flush_written_bytes + after.compaction_written_bytes) as f64,
        files: store.engine().sorted_files().unwrap().iter().filter(|file| file.space == Space::Rows).count() as f64,
        join: std::iter::successors(Some(StreamPosition::default()), copy).count() as f64,
    }
}

#[test]
fn windows_make_no_habit_much_dearer() {
    let seeds = if std::env::var_os("STARLING_FULL_TESTS").is_some() { 400 } else { 20 };
    let mut dearer = Vec::new();
    for habits in (0..seeds).map(Habits::draw) {
        let [with, without] = [Some(WINDOW_S), None].map(|window_s| costs(&habits, window_s));
        assert_eq!(with.rows_read, without.rows_read, "{habits:?}");
        // No window can share its file. So a table may have one more file, and one more request, for each window that it fills.
        let filled = (habits.rows_per_step * TTL_S / STEP_S) as f64 * (60 + habits.value_bytes) as f64
            / f64::from(WINDOW_BYTES_MIN);
        let is_cheap = with.read <= if habits.reads_have_range { 1.5 } else { UNBOUNDED_READ_RATIO_MAX } * without.read
            && with.written_bytes <= 1.5 * without.written_bytes
            && with.files <= 1.5 * without.files + filled
            && with.join <= 1.5 * without.join + filled;
        eprintln!("{habits:?}\n  with {with:.0?}\n  without {without:.0?}");
        dearer.extend((!is_cheap).then_some(habits.seed));
    }
    assert!(dearer.is_empty(), "seeds {dearer:?}");
}

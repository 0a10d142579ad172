//! Hashing what was written, before it is compared.

use std::sync::atomic::Ordering;

use starling_planted::{Bug, is_planted};
use starling_repair::sync::SyncStats;
use starling_storage::store::StoreError;

use super::super::View;
use super::{AntiEntropy, Effort, FAILED_PAUSE_US, State, shared_ranges};

/// Ranges count as being copied for this long after the pause that follows each part, in microseconds.
const STREAMING_US: u64 = 300_000;
/// Number of parts that are copied between two steps of hashing, each of which takes as long as some parts. 16 to 256.
const PARTS_PER_STEP: u32 = 64;

impl AntiEntropy {
    /// Goes on hashing. Whether there was something to hash.
    pub(super) fn hash_some(&self, view: &View, state: &mut State, now_us: u64) -> bool {
        if state.hashing.is_none() {
            let Some(table) = state.wanted.pop_front() else { return false };
            if is_planted(Bug::HashByTheClock) {
                let _ = self
                    .context
                    .store
                    .trees()
                    .raise_purge_horizon(table, self.context.platform.wall_us().div_euclid(1_000_000));
            }
            let ranges = view.table(table.id).and_then(|known| view.written_placement(&known.keyspace));
            let ranges = ranges.map(|placement| shared_ranges(view, placement, view.local_index)).unwrap_or_default();
            match self.context.store.trees().begin_rehash(table, &ranges) {
                Ok(Some(pass)) => state.hashing = Some((pass, now_us)),
                Ok(None) => {
                    state.hashed_us.insert(table, now_us);
                    return true;
                }
                Err(error) => return state.hashing_failed(now_us, &error),
            }
        }
        let Some((pass, began_us)) = &mut state.hashing else { return false };
        let began = Effort::now(&self.context);
        match self.context.store.trees().rehash_some(pass, self.context.config.anti_entropy_rows_per_step) {
            Ok(progress) => {
                let range = (pass.table(), pass.range_start());
                let effort = Effort::now(&self.context).since(began);
                self.known.lock().ranges.entry(range).or_default().add(&SyncStats::default(), effort);
                self.metrics.rows_hashed.fetch_add(progress.rows as u64, Ordering::Relaxed);
                self.metrics.leaves_hashed.fetch_add(progress.leaves as u64, Ordering::Relaxed);
                if progress.damaged > 0 {
                    tracing::error!(table = ?pass.table(), places = progress.damaged, "stored data cannot be read; not hashed");
                }
                if progress.is_done {
                    state.hashed_us.insert(pass.table(), *began_us);
                    state.hashing = None;
                }
                true
            }
            Err(error) => state.hashing_failed(now_us, &error),
        }
    }
}

impl State {
    /// Whether something may be hashed now: seldom while ranges are copied, as a new replica waits for them.
    pub(super) fn is_hashing_turn(&mut self, now_us: u64) -> bool {
        let is_turn = !self.is_streaming(now_us) || self.parts_since_hashed >= PARTS_PER_STEP;
        if is_turn {
            self.parts_since_hashed = 0;
        }
        is_turn
    }

    /// Whether ranges are being copied, from or to this node.
    pub(super) fn is_streaming(&self, now_us: u64) -> bool {
        self.streamed_bytes > 0 || now_us < self.streaming_until_us
    }

    /// A part was copied, and is followed by a pause until that time.
    pub(super) fn note_streamed(&mut self, rest_until_us: u64) {
        self.streaming_until_us = rest_until_us + STREAMING_US;
        self.parts_since_hashed += 1;
    }

    fn hashing_failed(&mut self, now_us: u64, error: &StoreError) -> bool {
        // What was marked stays marked: the next pass takes it up.
        self.hashing = None;
        if !matches!(error, StoreError::Refused(_)) {
            tracing::error!("a table cannot be hashed: {error}");
            self.rest_until_us = now_us + FAILED_PAUSE_US;
        }
        false
    }
}

//! Hashes everything again, written to or not: when somebody asks for it, and by itself now and then, slowly.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;

use bytes::Bytes;
use starling_message::SyncAsk;
use starling_storage::engine::Durability;
use starling_storage::model::{TableId, TableRef};
use starling_storage::store::StoreError;
use starling_storage::trees::Interval;

use super::super::View;
use super::super::context::Context;
use super::{AntiEntropy, FAILED_PAUSE_US, State};

/// When the last scrub began, in milliseconds since 1970.
const SCRUBBED_KEY: &[u8] = b"sync/scrubbed";
/// A scrub pauses for so many times as long as it works: it takes 2 % of a core.
const SCRUB_RESTS: u64 = 49;

/// Where a scrub is: table, incarnation and position. A restart takes it up there.
const SCRUB_AT_KEY: &[u8] = b"sync/scrub";
/// Time between two writes of that place, in microseconds.
const KEEP_PLACE_US: u64 = 60_000_000;
/// While there is other work, one step of verifying follows after so many steps of it.
const PASSED_OVER_MAX: u32 = 16;

/// How far verifying and scrubbing are.
#[derive(Debug, Default)]
pub(super) struct Verifying {
    /// Tables that this scrub comes to after `scrubbing`.
    scrubbed: VecDeque<TableRef>,
    scrubbing: Option<Place>,
    /// Where the first table of `Known::to_verify` is, which somebody waits for.
    asked: Option<Place>,
    /// Monotonic time until which the scrub pauses.
    rest_until_us: u64,
    /// When the last scrub began, once that is known.
    began_ms: Option<u64>,
    /// When its place was stored last.
    kept_us: u64,
    /// Steps since the last turn.
    passed_over: u32,
}

/// Up to where a table is verified.
#[derive(Clone, Debug)]
struct Place {
    table: TableRef,
    at: Bytes,
}

impl Place {
    fn start_of(table: TableRef) -> Self {
        Place { table, at: Bytes::new() }
    }

    fn encode(&self) -> Vec<u8> {
        [&self.table.id.0.to_be_bytes(), &self.table.incarnation.to_be_bytes(), self.at.as_ref()].concat()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (id, rest) = bytes.split_first_chunk()?;
        let (incarnation, at) = rest.split_first_chunk()?;
        let table = TableRef { id: TableId(u32::from_be_bytes(*id)), incarnation: u32::from_be_bytes(*incarnation) };
        Some(Place { table, at: Bytes::copy_from_slice(at) })
    }
}

impl AntiEntropy {
    /// Has everything of these tables hashed again on this node.
    pub fn verify_now(&self, which: impl Fn(TableRef) -> bool) {
        let Some(view) = self.context.view() else { return };
        let mut known = self.known.lock();
        for table in view.user_tables().map(|table| table.table).filter(|table| which(*table)) {
            // Of the one that is under way a part is done: it has another turn.
            if !known.to_verify.iter().skip(1).any(|asked| *asked == table) {
                known.to_verify.push_back(table);
            }
        }
    }

    /// Goes on with what was asked for, else with the scrub. Whether there was something to do.
    pub(super) fn verify_some(&self, view: &View, state: &mut State, now_us: u64) -> bool {
        let State { verifying, rest_until_us, .. } = state;
        let asked = self.known.lock().to_verify.front().copied();
        if let Some(table) = asked {
            let place = verifying.asked.take().unwrap_or_else(|| Place::start_of(table));
            let next = self.verify_at(view, rest_until_us, place, now_us);
            if next.is_none() {
                self.known.lock().to_verify.pop_front();
            }
            verifying.asked = next;
            return true;
        }
        verifying.begin_scrub(&self.context, view);
        let Some(place) = verifying.next_of_scrub(now_us) else { return false };
        let next = self.verify_at(view, rest_until_us, place, now_us);
        verifying.scrubbed_to(&self.context, next, now_us);
        true
    }

    /// Verifies the next leaves of a table. Where to go on; `None`: it has ended.
    fn verify_at(
        &self,
        view: &View,
        rest_until_us: &mut u64,
        Place { table, at }: Place,
        now_us: u64,
    ) -> Option<Place> {
        let metrics = &self.metrics;
        match self.context.store.trees().verify_some(table, &at, self.context.config.anti_entropy_rows_per_step) {
            Ok(progress) => {
                metrics.rows_verified.fetch_add(progress.rows as u64, Ordering::Relaxed);
                metrics.leaves_altered.fetch_add(progress.changed.len() as u64, Ordering::Relaxed);
                progress.changed.iter().for_each(|leaf| report_altered(view, table, leaf));
                if progress.damaged > 0 {
                    metrics.leaves_unreadable.fetch_add(progress.damaged as u64, Ordering::Relaxed);
                    tracing::error!(?table, places = progress.damaged, "stored data cannot be read; not verified");
                }
                if !progress.changed.is_empty() {
                    self.known.lock().rounds.request(now_us, now_us, |pair| pair.table == table);
                    self.tell_others(view, table, &SyncAsk::Hurry { age_ms: 0 });
                }
                progress.resume.map(|at| Place { table, at })
            }
            Err(StoreError::Refused(_)) => None,
            Err(error) => {
                tracing::error!(?table, "not verified to its end: {error}");
                metrics.tables_unverified.fetch_add(1, Ordering::Relaxed);
                *rest_until_us = now_us + FAILED_PAUSE_US;
                None
            }
        }
    }
}

impl Verifying {
    /// Whether verifying has its turn: when there is nothing else to do, and now and then if there always is.
    pub fn is_its_turn(&mut self, has_worked: bool) -> bool {
        self.passed_over = if has_worked { self.passed_over + 1 } else { 0 };
        !has_worked || self.passed_over.is_multiple_of(PASSED_OVER_MAX)
    }

    /// Begins the next scrub, if it is time, or takes up the one that a restart has interrupted.
    fn begin_scrub(&mut self, context: &Context, view: &View) {
        let interval_ms = context.config.settings.scrub_interval.ms;
        if interval_ms == 0 || self.scrubbing.is_some() {
            return;
        }
        let tables = || view.user_tables().map(|table| table.table).collect::<BTreeSet<TableRef>>();
        let now_ms = context.wall_ms();
        // If that is not stored, the next one comes at another time.
        let keep =
            || _ = context.store.put_meta_all(&[(SCRUBBED_KEY, Some(&now_ms.to_be_bytes()))], Durability::NoSync);
        let began_ms = *self.began_ms.get_or_insert_with(|| {
            let place = context.store.get_meta(SCRUB_AT_KEY).ok().flatten().and_then(|place| Place::decode(&place));
            if let Some(place) = place {
                self.scrubbed = tables().into_iter().filter(|table| *table > place.table).collect();
                self.scrubbing = Some(place);
            }
            let stored = context.store.get_meta(SCRUBBED_KEY).ok().flatten();
            let stored = stored.and_then(|stored| Some(u64::from_be_bytes(stored[..].try_into().ok()?)));
            // The first one is due after an interval.
            stored.unwrap_or_else(|| {
                keep();
                now_ms
            })
        });
        if self.scrubbing.is_some() || now_ms < began_ms.saturating_add(interval_ms) {
            return;
        }
        self.began_ms = Some(now_ms);
        self.scrubbed = tables().into_iter().collect();
        self.scrubbing = self.scrubbed.pop_front().map(Place::start_of);
        keep();
    }

    /// Where the scrub goes on; `None` while it rests, or if there is none.
    fn next_of_scrub(&mut self, now_us: u64) -> Option<Place> {
        if now_us < self.rest_until_us {
            return None;
        }
        self.scrubbing.take().or_else(|| self.scrubbed.pop_front().map(Place::start_of))
    }

    /// The scrub has done a step, which began at `now_us`, and goes on at `next`, or with the next table. It rests first.
    fn scrubbed_to(&mut self, context: &Context, next: Option<Place>, now_us: u64) {
        let ended_us = context.now().us;
        self.scrubbing = next.or_else(|| self.scrubbed.pop_front().map(Place::start_of));
        self.rest_until_us = ended_us + SCRUB_RESTS * ended_us.saturating_sub(now_us);
        if self.scrubbing.is_none() || ended_us >= self.kept_us + KEEP_PLACE_US {
            self.kept_us = ended_us;
            let place = self.scrubbing.as_ref().map(Place::encode);
            // If that is not stored, the next start takes it up earlier.
            let _ = context.store.put_meta_all(&[(SCRUB_AT_KEY, place.as_deref())], Durability::NoSync);
        }
    }
}

fn report_altered(view: &View, table: TableRef, leaf: &Interval) {
    let name = view.table(table.id).map_or_else(String::new, |table| format!("{}.{}", table.keyspace, table.name));
    let (first, last) = leaf.tokens();
    tracing::error!(
        table = name,
        "what is stored between the tokens {} and {} is not what was written there; it is compared with the other replicas",
        first.0,
        last.0
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_a_turn_however_much_else_there_is() {
        let mut verifying = Verifying::default();
        assert!(verifying.is_its_turn(false));
        assert_eq!((0..160).filter(|_| verifying.is_its_turn(true)).count(), 10);
    }

    #[test]
    fn a_place_comes_back() {
        let place = Place { table: TableRef { id: TableId(7), incarnation: 3 }, at: Bytes::from_static(b"somewhere") };
        let back = Place::decode(&place.encode()).map(|back| (back.table, back.at));
        assert_eq!(back, Some((place.table, place.at)));
        assert!(Place::decode(b"short").is_none());
    }
}

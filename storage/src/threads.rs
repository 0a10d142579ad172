//! The committer threads, one per shard. Each commits one batch at a time, and syncs it before the acknowledgement or
//! periodically.
//!
//! The only threads, and the only clock, of this crate.

mod periodic_sync;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use periodic_sync::PeriodicSync;

use crate::commit_delay::CommitDelay;
use crate::committer::{Committer, CommitterLimits, Pending, Write};
use crate::engine::Durability;
use crate::shared::StoreError;
use crate::store::{Committed, Store, WriteRef};

/// Maximum number of keys that are folded after a batch, so that writes do not wait for long.
const FOLDS_PER_TURN: usize = 16;
/// How often an idle committer looks whether its deferred writes may go on. They wait only during an ingestion.
const DEFERRED_POLL: Duration = Duration::from_millis(1);

/// When a write is acknowledged (`commitlog_sync`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncMode {
    /// After the sync of its batch.
    Batch,
    /// After it is written to the log. A power failure may lose what was written since the last sync.
    Periodic {
        /// The writes of so many milliseconds at most are acknowledged and not synced.
        interval_ms: u64,
    },
}

/// Receives the outcome of a write.
pub trait Completion: Send + 'static {
    /// Called once, on the committer's thread, which it must not block.
    fn complete(self, outcome: Result<(), StoreError>);

    /// Called for the first write of each batch, on the committer's thread, before the batch is written. It may wait for the disk.
    #[doc(hidden)]
    fn before_batch(&self) {}

    /// Runs `complete_all`, which completes the writes of one batch: for what is to be done once before or after them.
    fn around_batch(complete_all: impl FnOnce())
    where
        Self: Sized,
    {
        complete_all();
    }
}

impl<F: FnOnce(Result<(), StoreError>) + Send + 'static> Completion for F {
    fn complete(self, outcome: Result<(), StoreError>) {
        self(outcome);
    }
}

/// Statistics of all committers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CommitStats {
    /// Mutations that are queued or being written.
    pub queued: usize,
    /// Their maximum number. Each shard has an equal part.
    pub queued_limit: usize,
    /// Size of the mutations that are queued or being written, in bytes.
    pub queued_bytes: usize,
    /// Their maximum size.
    pub queued_limit_bytes: usize,
    /// Batches written.
    pub batches: u64,
    /// Mutations written.
    pub mutations: u64,
    /// Mutations refused because the queue was full.
    pub refused: u64,
}

struct Shard<C> {
    state: Mutex<State<C>>,
    batches: AtomicU64,
    mutations: AtomicU64,
    refused: AtomicU64,
    wake: Condvar,
    origin: Instant,
}

impl<C> Shard<C> {
    fn now_us(&self) -> u64 {
        u64::try_from(self.origin.elapsed().as_micros()).unwrap_or(u64::MAX)
    }
}

struct State<C> {
    committer: Committer<C>,
    /// Counts from the `origin` of its shard.
    delay: CommitDelay,
    /// There may be keys to fold.
    is_nudged: bool,
    is_closing: bool,
}

/// The committers of a store. Dropping it commits the queued writes and ends the threads.
pub struct CommitterThreads<C: Completion> {
    store: Arc<Store>,
    limits: CommitterLimits,
    shards: Vec<Arc<Shard<C>>>,
    threads: Vec<JoinHandle<()>>,
}

impl<C: Completion> CommitterThreads<C> {
    /// Starts a committer for each shard of the store.
    pub fn start(store: Arc<Store>, limits: CommitterLimits, mode: SyncMode) -> std::io::Result<Self> {
        Self::start_with(store, limits, mode, || {})
    }

    /// The same; each committer's thread calls `on_start` first.
    pub fn start_with(
        store: Arc<Store>,
        limits: CommitterLimits,
        mode: SyncMode,
        on_start: fn(),
    ) -> std::io::Result<Self> {
        let mut committers = CommitterThreads { store, limits, shards: Vec::new(), threads: Vec::new() };
        for number in 0..committers.store.shards() {
            let state = State {
                committer: Committer::new(limits),
                delay: CommitDelay::default(),
                is_nudged: false,
                is_closing: false,
            };
            let (batches, mutations, refused, wake) = Default::default();
            let (state, origin) = (Mutex::new(state), Instant::now());
            let shard = Arc::new(Shard { state, batches, mutations, refused, wake, origin });
            let (store, ours) = (committers.store.clone(), shard.clone());
            let thread = std::thread::Builder::new().name(format!("committer-{number}"));
            let periodic = match mode {
                SyncMode::Batch => None,
                SyncMode::Periodic { interval_ms } => {
                    Some(PeriodicSync::start(store.clone(), Duration::from_millis(interval_ms))?)
                }
            };
            committers.shards.push(shard);
            committers.threads.push(thread.spawn(move || {
                on_start();
                run(&store, number, &ours, periodic);
            })?);
        }
        Ok(committers)
    }

    /// Queues a write with its shard's committer. If that fails, the ticket is returned without being completed.
    pub fn submit(&self, write: impl Into<Write>, ticket: C) -> Result<(), (C, StoreError)> {
        let write = write.into();
        let Some(shard) = self.shards.get(self.store.shard_of(write.token())) else {
            return Err((ticket, StoreError::Closed));
        };
        let mut state = shard.state.lock();
        if state.is_closing {
            return Err((ticket, StoreError::Closed));
        }
        let taken = state.committer.enqueue(write, ticket);
        let waiting = state.committer.waiting();
        if waiting == 1 || waiting == state.delay.expected() {
            shard.wake.notify_one();
        }
        drop(state);
        taken.map_err(|ticket| {
            shard.refused.fetch_add(1, Ordering::Relaxed);
            (ticket, StoreError::Overloaded)
        })
    }

    /// Whether all committer threads are running. One that has ended accepts no writes.
    pub fn is_running(&self) -> bool {
        !self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Wakes idle committers, to fold the keys that reads have found. Cheap enough for a timer of a second.
    pub fn wake_all(&self) {
        for shard in &self.shards {
            shard.state.lock().is_nudged = true;
            shard.wake.notify_one();
        }
    }

    /// The statistics.
    pub fn stats(&self) -> CommitStats {
        let shards = self.shards.len();
        let mut stats = CommitStats {
            queued_limit: shards * self.limits.count_max,
            queued_limit_bytes: shards * self.limits.bytes_max,
            ..CommitStats::default()
        };
        for shard in &self.shards {
            let state = shard.state.lock();
            stats.queued += state.committer.count();
            stats.queued_bytes += state.committer.bytes();
            drop(state);
            stats.batches += shard.batches.load(Ordering::Relaxed);
            stats.mutations += shard.mutations.load(Ordering::Relaxed);
            stats.refused += shard.refused.load(Ordering::Relaxed);
        }
        stats
    }
}

impl<C: Completion> Drop for CommitterThreads<C> {
    fn drop(&mut self) {
        for shard in &self.shards {
            shard.state.lock().is_closing = true;
            shard.wake.notify_one();
        }
        let own = std::thread::current().id();
        // A completion may hold the last reference. Its own thread cannot be joined, and ends by itself.
        for thread in self.threads.drain(..).filter(|thread| thread.thread().id() != own) {
            // A panic was reported by the panic hook.
            let _ = thread.join();
        }
    }
}

/// Closes the shard when its committer ends, also by a panic: queued writes fail, and no more are accepted.
struct Ending<'a, C: Completion>(&'a Shard<C>);

impl<C: Completion> Drop for Ending<'_, C> {
    fn drop(&mut self) {
        let mut waiting = Vec::new();
        loop {
            {
                let mut state = self.0.state.lock();
                state.is_closing = true;
                state.committer.resume_deferred();
                state.committer.take_batch(&mut waiting);
                state.committer.complete(&waiting);
            }
            if waiting.is_empty() {
                return;
            }
            waiting.drain(..).for_each(|pending| complete_ticket(pending.ticket, Err(StoreError::Closed)));
        }
    }
}

/// Reports an outcome. A panic of the completion must not end the committer, as others wait for their outcomes.
fn complete_ticket<C: Completion>(ticket: C, outcome: Result<(), StoreError>) {
    let _ = catch_unwind(AssertUnwindSafe(|| ticket.complete(outcome)));
}

fn run<C: Completion>(store: &Store, number: usize, shard: &Shard<C>, mut periodic: Option<PeriodicSync>) {
    let _ending = Ending(shard);
    let mut batch: Vec<Pending<C>> = Vec::new();
    let durability = if periodic.is_none() { Durability::Sync } else { Durability::NoSync };
    let mut ended_deferrals = 0;
    loop {
        wait(shard, periodic.as_ref().and_then(PeriodicSync::due));
        let (turn, mut state) = (store.deferrals().turn(number), shard.state.lock());
        let (deferred, is_closing) = (&turn.deferred, state.is_closing);
        if std::mem::replace(&mut ended_deferrals, deferred.ended) != deferred.ended || is_closing {
            state.committer.resume_deferred();
        }
        let must_wait =
            |write: &Write| !is_closing && WriteRef::from(write).mutations().iter().any(|one| deferred.cover(one));
        state.committer.take_batch_or_defer(&mut batch, must_wait);
        drop(state);
        let outcome = (!batch.is_empty()).then(|| {
            periodic.iter_mut().for_each(PeriodicSync::note_write);
            commit(store, shard, &batch, durability)
        });
        drop(turn);
        if let Some(outcome) = outcome {
            complete_batch(&mut batch, outcome);
        }
        periodic.iter_mut().for_each(PeriodicSync::begin_if_due);
        fold(store, number);
        if is_closing && batch.is_empty() && shard.state.lock().committer.waiting() == 0 {
            return;
        }
    }
}

/// Folds wait for the end of each deferral, because they could write to its ranges.
fn fold(store: &Store, shard: usize) {
    let turn = store.deferrals().turn(shard);
    if turn.deferred.is_empty() {
        // A failed fold changes nothing. A failed engine is reported by the next write.
        let _ = store.folds().fold_pending(shard, FOLDS_PER_TURN);
    }
}

/// Waits for work until the log has to be synced, and then for more of it where the last batch was synced.
fn wait<C>(shard: &Shard<C>, sync_at: Option<Instant>) {
    let mut state = shard.state.lock();
    let poll_at = (state.committer.deferred() > 0).then(|| Instant::now() + DEFERRED_POLL);
    let wake_at = sync_at.into_iter().chain(poll_at).min();
    while state.committer.waiting() == 0 && !state.is_closing && !state.is_nudged {
        match wake_at {
            Some(at) if shard.wake.wait_until(&mut state, at).timed_out() => break,
            Some(_) => {}
            None => shard.wake.wait(&mut state),
        }
    }
    let next = shard.origin + Duration::from_micros(state.delay.next_us());
    while (1..state.delay.expected()).contains(&state.committer.waiting()) && !state.is_closing {
        if shard.wake.wait_until(&mut state, next).timed_out() {
            break;
        }
    }
    state.is_nudged = false;
}

fn commit<C: Completion>(
    store: &Store,
    shard: &Shard<C>,
    batch: &[Pending<C>],
    durability: Durability,
) -> Result<Committed, StoreError> {
    batch.first().inspect(|first| first.ticket.before_batch());
    let started_us = shard.now_us();
    let outcome = store.commit_each(batch.iter().map(|pending| &pending.write), durability);
    {
        let mut state = shard.state.lock();
        if durability == Durability::Sync {
            let under_way = state.committer.count() - state.committer.deferred();
            state.delay.record(started_us, shard.now_us(), under_way);
        }
        state.committer.complete(batch);
    }
    shard.batches.fetch_add(1, Ordering::Relaxed);
    shard.mutations.fetch_add(batch.len() as u64, Ordering::Relaxed);
    outcome
}

fn complete_batch<C: Completion>(batch: &mut Vec<Pending<C>>, outcome: Result<Committed, StoreError>) {
    let mut refused = outcome.map(|committed| committed.refused.into_iter().peekable());
    C::around_batch(|| {
        for (index, pending) in batch.drain(..).enumerate() {
            let refusal = refused.as_mut().map(|refused| refused.next_if(|(refused, _)| *refused == index));
            let outcome = match refusal {
                Ok(refusal) => refusal.map_or(Ok(()), |(_, refusal)| Err(refusal.into())),
                Err(error) => Err(error.clone()),
            };
            complete_ticket(pending.ticket, outcome);
        }
    });
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use starling_model::model::{Mutation, Partition, TableId, TableRef};
    use starling_ring::Token;

    use super::*;
    use crate::committer::{Group, Record};
    use crate::engine::memory::{MemoryEngine, MemorySettings};
    use crate::shared::deferral::Deferral;
    use crate::store::StoreSettings;

    type Ticket = Box<dyn FnOnce(Result<(), StoreError>) + Send>;
    const INGESTED: TableRef = TableRef { id: TableId(1024), incarnation: 0 };
    const OTHER: TableRef = TableRef { id: TableId(1025), incarnation: 0 };

    /// Submits writes to one committer while the tokens 11 to 20 of one table are deferred. `check` gets the numbers of the
    /// acknowledged writes.
    fn submit_deferred(check: impl FnOnce(Deferral<'_>, CommitterThreads<Ticket>, &Receiver<usize>)) {
        let engine = Arc::new(MemoryEngine::new(MemorySettings::default()));
        let store = Arc::new(Store::open(engine, StoreSettings { shards: 1, ..StoreSettings::default() }).unwrap());
        let threads = CommitterThreads::start(store.clone(), CommitterLimits::default(), SyncMode::Batch).unwrap();
        let deferral = store.deferrals().begin(vec![(INGESTED, (Token(10), Token(20)))]);
        let mutation =
            |table, token| Mutation { table, issue_stamp: 0, partition: Partition::empty(Token(token), "key".into()) };
        let group = Group { token: Token(12), mutations: vec![mutation(OTHER, 12), mutation(INGESTED, 12)], epoch: 0 };
        let plain = [(INGESTED, 20), (OTHER, 20), (OTHER, 15), (INGESTED, 10), (INGESTED, 21)];
        let writes = [Write::Group(group)].into_iter().chain(plain.map(|(table, token)| mutation(table, token).into()));
        // The removal is a barrier for all earlier writes, whatever its token.
        let records = [None, Some("value".into())].into_iter().zip(30..);
        let records =
            records.map(|(value, token)| Write::Record(Record { token: Token(token), key: "key".into(), value }));
        let (sender, acknowledged) = channel();
        for (number, write) in writes.chain(records).enumerate() {
            let sender = sender.clone();
            let ticket: Ticket = Box::new(move |outcome| sender.send(outcome.map(|()| number).unwrap()).unwrap());
            assert!(threads.submit(write, ticket).is_ok());
        }
        assert_eq!(Vec::from_iter(acknowledged.iter().take(4)), [3, 4, 5, 7]);
        check(deferral, threads, &acknowledged);
    }

    #[test]
    fn other_writes_go_on_and_the_deferred_writes_follow_in_order() {
        submit_deferred(|deferral, _threads, acknowledged| {
            assert!(acknowledged.try_recv().is_err());
            drop(deferral);
            assert_eq!(Vec::from_iter(acknowledged.iter().take(4)), [0, 1, 2, 6]);
        });
    }

    #[test]
    fn a_committer_that_closes_commits_its_deferred_writes() {
        submit_deferred(|_deferral, threads, acknowledged| {
            drop(threads);
            assert_eq!(Vec::from_iter(acknowledged.try_iter()), [0, 1, 2, 6]);
        });
    }
}

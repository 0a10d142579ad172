//! The partition lock: a replica serves the Paxos steps and counter updates of one partition one at a time.
//!
//! The lock is held from a request's read until its write is synced. No thread waits for it: requests are queued, and the thread
//! that ends one request starts the next. Reads that need the disk move to the read pool, so the committer never waits for one.

mod contention;
mod failed_accepts;
mod steps;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;
use starling_coordinate::paxos::acceptor::Seen;
use starling_coordinate::paxos::{Claim, Turns};
use starling_message::{Ballot, Fence, PartitionRequest, PartitionStep, ReplicaAnswer, ReplicaFailure, ReplyTo};
use starling_planted::{Bug, Limit, is_planted, limit};
use starling_ring::{HostId, Token};
use starling_storage::committer::{Group, Write};
use starling_storage::model::{ReadCommand, ReadTarget, TableId, TableRef};

use super::anti_entropy::AntiEntropy;
use crate::shared::context::Context;
use crate::shared::depths::Depth;
use crate::shared::platform::{CommitTicket, PendingRead, WritePlace};
use crate::shared::reply::{Reply, ReplyOwner};
pub(crate) use contention::Contention;
use failed_accepts::FailedAccepts;
use steps::{Effect, Stop};

/// Number of independent maps of locks, so that threads rarely meet.
pub(crate) const STRIPES: usize = 16;
/// Maximum number of requests in one stripe. Further rounds are refused as overloaded.
const STRIPE_REQUESTS_MAX: usize = 4_096;
/// Maximum number of counter updates that share one read and one write.
const COUNTS_MAX: usize = 256;

/// The key of a lock. Partitions with the same token share a lock.
pub(crate) type LockKey = (TableId, Token);

/// A coordinator's request.
pub(crate) struct Job {
    pub coordinator: HostId,
    pub reply_to: ReplyTo,
    pub fence: Fence,
    pub request: PartitionRequest,
    pub deferred: Option<Deferred>,
}

/// A coordinator's own replica stores no promise, but checks later that it would have made no difference. Other nodes never ask
/// for this. See docs/TRANSACTIONS.md, "The short round".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Deferred {
    /// The prepare stores nothing.
    Promise,
    /// The accept or release is rejected unless the replica still has the state with which it answered the prepare.
    Confirm(Seen),
}

/// The state of the request that holds a lock.
#[derive(Default)]
enum Holder {
    #[default]
    Nobody,
    Running,
    /// Waits for the read pool.
    Reading(Vec<Job>),
    /// Waits for the committer.
    Writing(PendingWrite),
}

struct PendingWrite {
    /// The replies for a success.
    replies: Vec<Reply>,
    /// The ballot that is being promised.
    promised: Option<Ballot>,
    /// The ballot that is being accepted after a deferred promise.
    deferred_accept: Option<Ballot>,
    /// The [count](FailedAccepts::count) of failed accepts when the write began.
    earlier_failures: u64,
}

#[derive(Default)]
struct Lock {
    holder: Holder,
    /// The origin of the proposal that the holder accepts or commits.
    origin: Option<Ballot>,
    /// The ballot that the last write under this lock has promised. An accept of that ballot need not read the state again.
    promised: Option<Ballot>,
    turns: Turns<Job>,
}

#[derive(Default)]
struct Stripe {
    locks: BTreeMap<LockKey, Lock>,
    /// Number of requests that wait for a lock.
    waiting: usize,
}

/// Serves the requests that need a partition's lock. All methods return the replies that are due.
pub(crate) struct PartitionLocks {
    context: Arc<Context>,
    anti_entropy: Arc<AntiEntropy>,
    stripes: [Mutex<Stripe>; STRIPES],
    contention: Contention,
    failed_accepts: FailedAccepts,
}

/// The stripe of a token.
pub(crate) fn stripe_of(token: Token) -> usize {
    (token.0.cast_unsigned() >> 8) as usize % STRIPES
}

impl Job {
    fn table(&self) -> TableRef {
        TableRef { id: TableId(self.request.table.0), incarnation: self.request.table.1 }
    }

    fn claim(&self) -> Claim {
        match &self.request.step {
            PartitionStep::Prepare(prepare) if prepare.promises => Claim::Promise(prepare.ballot),
            PartitionStep::Prepare(prepare) => Claim::Read(prepare.ballot),
            PartitionStep::Accept { ballot, decides: false, .. } => Claim::Continue(*ballot),
            PartitionStep::Accept { ballot, .. }
            | PartitionStep::Commit { ballot, .. }
            | PartitionStep::Release { ballot, .. } => Claim::End(*ballot),
            PartitionStep::Count { .. } => Claim::Other,
        }
    }

    fn origin(&self) -> Option<Ballot> {
        match &self.request.step {
            PartitionStep::Accept { proposal, .. } | PartitionStep::Commit { proposal, .. } => Some(proposal.origin),
            _ => None,
        }
    }

    fn deferred_accept(&self) -> Option<Ballot> {
        let PartitionStep::Accept { ballot, .. } = self.request.step else { return None };
        self.deferred.map(|_| ballot)
    }

    fn reply(&self, answer: ReplicaAnswer) -> Reply {
        Reply { coordinator: self.coordinator, reply_to: self.reply_to, answer }
    }
}

impl PartitionLocks {
    pub fn new(context: Arc<Context>, anti_entropy: Arc<AntiEntropy>) -> Self {
        PartitionLocks {
            context,
            anti_entropy,
            stripes: Default::default(),
            contention: Contention::new(),
            failed_accepts: FailedAccepts::default(),
        }
    }

    /// Whether the accept of a short round has failed, and no later write has succeeded.
    pub(crate) fn has_failed_accepts(&self) -> bool {
        !self.failed_accepts.is_empty()
    }

    /// Whether a request for a partition has recently arrived during another coordinator's turn.
    pub(crate) fn is_contended(&self, token: Token, now_ms: u64) -> bool {
        self.contention.is_recent(token, now_ms)
    }

    /// Number of requests that hold a lock or wait for one, and its limit.
    pub fn depth(&self) -> Depth {
        let requests = self.stripes.iter().map(|stripe| stripe.lock().requests());
        Depth::new(requests.sum(), STRIPES * STRIPE_REQUESTS_MAX)
    }

    /// The oldest origin of the proposals of a table that are being written.
    pub fn oldest_origin(&self, table: TableId) -> Option<Ballot> {
        let oldest = |stripe: &Mutex<Stripe>| {
            stripe
                .lock()
                .locks
                .range((table, Token::MIN)..=(table, Token::MAX))
                .filter_map(|(_, lock)| lock.origin)
                .min()
        };
        self.stripes.iter().filter_map(oldest).min()
    }

    /// Queues a request, and serves it if the partition is free.
    pub(crate) fn submit(&self, job: Job) -> Vec<Reply> {
        let key = (job.table().id, job.request.token);
        let mut stripe = self.stripes[stripe_of(key.1)].lock();
        // Rounds that have begun get extra room. The waiting requests cannot be served until those rounds end.
        let factor = if matches!(job.claim(), Claim::Continue(_) | Claim::End(_)) { 2 } else { 1 };
        if stripe.requests() >= factor * limit(Limit::PartitionRequests, STRIPE_REQUESTS_MAX) {
            return vec![job.reply(ReplicaFailure::Overloaded.into())];
        }
        stripe.change(key, |lock| {
            if lock.turns.is_turn_of_other(job.coordinator) {
                self.contention.note(key.1, self.context.now().us / 1_000);
            }
            lock.turns.push(job.coordinator, job.claim(), job);
        });
        drop(stripe);
        self.serve_waiting(key, Vec::new())
    }

    /// Takes the outcome of the holder's write.
    pub fn on_committed(&self, place: WritePlace, outcome: Result<(), ReplicaFailure>) -> Vec<Reply> {
        let key = (place.table, place.token);
        self.serve_waiting(key, self.end_write(key, outcome))
    }

    /// Continues with a holder whose read has to wait for the disk, on a thread of the read pool.
    pub fn on_pending_read(&self, read: &PendingRead) -> Vec<Reply> {
        let ReadTarget::Partition { token, .. } = read.command.target else { return Vec::new() };
        let key = (read.command.table.id, token);
        let Holder::Reading(jobs) = self.set_holder(key, Holder::Running) else { return Vec::new() };
        self.serve_waiting(key, self.serve(key, jobs, None, true))
    }

    /// Ends the turns that have lasted too long. To be called every 50 to 200 ms.
    pub fn tick(&self) -> Vec<Reply> {
        let mut replies = Vec::new();
        for stripe in &self.stripes {
            let is_free = |(_, lock): &(&LockKey, &Lock)| matches!(lock.holder, Holder::Nobody);
            let free: Vec<LockKey> = stripe.lock().locks.iter().filter(is_free).map(|(key, _)| *key).collect();
            replies = free.into_iter().fold(replies, |replies, key| self.serve_waiting(key, replies));
        }
        replies
    }

    /// Serves the waiting requests of a partition until one has to wait for the disk.
    fn serve_waiting(&self, key: LockKey, mut replies: Vec<Reply>) -> Vec<Reply> {
        loop {
            let now_ms = self.context.now().us / 1_000;
            let (jobs, promised) =
                self.stripes[stripe_of(key.1)].lock().change(key, |lock| (lock.acquire(now_ms), lock.promised));
            if jobs.is_empty() {
                return replies;
            }
            replies.extend(self.serve(key, jobs, promised, false));
        }
    }

    /// Serves the holder's requests. The lock is free afterwards, unless a read or write is in flight.
    fn serve(&self, key: LockKey, jobs: Vec<Job>, last_promise: Option<Ballot>, may_wait: bool) -> Vec<Reply> {
        let executed = self.context.cluster_state().ok_or(ReplicaFailure::Behind.into()).and_then(|cluster| {
            Ok((self.execute(&cluster, &jobs, last_promise, may_wait)?, cluster.metadata.position))
        });
        let (Effect { mutations, answers, promised }, position) = match executed {
            Ok(executed) => executed,
            Err(Stop::Refused(answer)) => return self.refuse(key, &jobs, &answer),
            Err(Stop::NeedsDisk) => return self.defer(key, jobs),
        };
        let replies = jobs.iter().zip(answers).map(|(job, answer)| job.reply(answer)).collect();
        if mutations.is_empty() {
            self.stripes[stripe_of(key.1)].lock().change(key, |lock| {
                lock.set_holder(Holder::Nobody);
                if let Some(ballot) = promised {
                    lock.turns.grant(jobs[0].coordinator, ballot, self.context.now().us / 1_000);
                }
            });
            return replies;
        }
        let (deferred_accept, earlier_failures) = (jobs[0].deferred_accept(), self.failed_accepts.count());
        self.set_holder(key, Holder::Writing(PendingWrite { replies, promised, deferred_accept, earlier_failures }));
        self.context.metrics.transactions.partition_commits.fetch_add(1, Ordering::Relaxed);
        let place = Some(WritePlace { table: key.0, token: key.1, position });
        let ticket = CommitTicket { coordinator: self.context.local, reply_to: own_reply(), hint_for: None, place };
        self.context.before_commit(key.0, mutations.iter().map(|mutation| mutation.issue_stamp).max().unwrap_or(0));
        let queued = self
            .context
            .platform
            .commit(Write::Group(Group { token: key.1, mutations, epoch: position.epoch }), ticket);
        match queued.inspect_err(|_| self.context.troubles.after_commit(&*self.context.platform, queued)) {
            Ok(()) => Vec::new(),
            // The coordinator of a counter update asks another leader only if it is sure that nothing was written.
            Err(_) if jobs[0].claim() == Claim::Other => self.end_write(key, Err(ReplicaFailure::Overloaded)),
            Err(failure) => self.end_write(key, Err(failure)),
        }
    }

    fn refuse(&self, key: LockKey, jobs: &[Job], answer: &ReplicaAnswer) -> Vec<Reply> {
        self.set_holder(key, Holder::Nobody);
        jobs.iter().map(|job| job.reply(answer.clone())).collect()
    }

    fn defer(&self, key: LockKey, jobs: Vec<Job>) -> Vec<Reply> {
        let target = ReadTarget::Partition { token: key.1, key: jobs[0].request.key.0.clone() };
        let read = PendingRead {
            coordinator: self.context.local,
            reply_to: own_reply(),
            command: Arc::new(ReadCommand::of_stored(jobs[0].table(), false, target)),
            digest_only: false,
            live_only: false,
            came_us: self.context.now().us,
            position: jobs[0].fence.position,
            ranges: None,
        };
        self.set_holder(key, Holder::Reading(jobs));
        let Err(failure) = self.context.platform.read_from_disk(read) else { return Vec::new() };
        let Holder::Reading(jobs) = self.set_holder(key, Holder::Running) else { return Vec::new() };
        self.refuse(key, &jobs, &failure.into())
    }

    /// Frees the lock after its holder's write.
    fn end_write(&self, key: LockKey, outcome: Result<(), ReplicaFailure>) -> Vec<Reply> {
        let now_ms = self.context.now().us / 1_000;
        self.stripes[stripe_of(key.1)].lock().change(key, |lock| {
            let Holder::Writing(write) = lock.set_holder(Holder::Nobody) else { return Vec::new() };
            let PendingWrite { mut replies, promised, deferred_accept, earlier_failures } = write;
            match (outcome, deferred_accept) {
                (Ok(()), _) => self.failed_accepts.on_later_success(earlier_failures),
                (Err(_), Some(ballot)) if !is_planted(Bug::ForgetFailedAccept) => self.failed_accepts.add(key, ballot),
                (Err(_), _) => {}
            }
            lock.promised = promised.filter(|_| outcome.is_ok());
            match (outcome, promised.zip(replies.first())) {
                (Ok(()), Some((ballot, reply))) => lock.turns.grant(reply.coordinator, ballot, now_ms),
                (Ok(()), None) => {}
                (Err(failure), _) => replies.iter_mut().for_each(|reply| reply.answer = failure.into()),
            }
            replies
        })
    }

    fn set_holder(&self, key: LockKey, holder: Holder) -> Holder {
        self.stripes[stripe_of(key.1)].lock().change(key, |lock| lock.set_holder(holder))
    }
}

impl Stripe {
    fn requests(&self) -> usize {
        self.locks.len() + self.waiting
    }

    /// Changes a lock, which exists only while it is in use.
    fn change<T>(&mut self, key: LockKey, change: impl FnOnce(&mut Lock) -> T) -> T {
        let lock = self.locks.entry(key).or_default();
        self.waiting -= lock.turns.waiting();
        let result = change(lock);
        self.waiting += lock.turns.waiting();
        if matches!(lock.holder, Holder::Nobody) && lock.turns.is_idle() {
            self.locks.remove(&key);
        }
        result
    }
}

impl Lock {
    fn set_holder(&mut self, holder: Holder) -> Holder {
        self.origin.take_if(|_| matches!(holder, Holder::Nobody));
        std::mem::replace(&mut self.holder, holder)
    }

    /// Takes the lock for the next request, or for several counter updates. Returns none if the lock is held or all must wait.
    fn acquire(&mut self, now_ms: u64) -> Vec<Job> {
        let next = if matches!(self.holder, Holder::Nobody) { self.turns.pop(now_ms) } else { None };
        let Some(first) = next else { return Vec::new() };
        (self.holder, self.origin) = (Holder::Running, first.origin());
        if let PartitionStep::Accept { proposal, decides: true, .. } | PartitionStep::Commit { proposal, .. } =
            &first.request.step
            && !proposal.mutations.is_empty()
        {
            let is_write = proposal.history.last() == Some(&proposal.origin);
            self.turns.on_decided(first.coordinator, (proposal.origin, is_write), now_ms);
        }
        let mut jobs = Vec::new();
        if first.claim() == Claim::Other && self.turns.waiting() > 0 {
            let mut room = 1..COUNTS_MAX;
            jobs = self.turns.take_others(|job| {
                let is_alike = job.fence == first.fence && job.table() == first.table();
                is_alike && job.request.key == first.request.key && room.next().is_some()
            });
        }
        jobs.insert(0, first);
        jobs
    }
}

/// Routes the outcomes of the locks' own commits and reads here.
fn own_reply() -> ReplyTo {
    ReplyTo { operation: ReplyOwner::PartitionLocks.operation(0), leg: 0 }
}

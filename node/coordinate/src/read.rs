//! Coordinates one read command at a consistency level. The nearest replica sends data, the others digests (digest
//! reads); a speculative read goes to another replica if one is slow. If the digests differ, all send their data, which
//! is reconciled, and the replicas acknowledge their read repair before the read ends.

mod mismatch;
mod repair;

use std::sync::Arc;

use starling_catalog::schema::SpeculativeRetry;
use starling_cql_lite::protocol::error::{CqlError, FailedReplica};
use starling_message::{Fence, ReplicaFailure};
use starling_model::model::{ReadCommand, ReadResult, ReadTarget, TableRef};
use starling_model::packed::PackedRead;
use starling_planted::{Bug, is_planted};
use starling_ring::requirement::Scope;
use starling_ring::{HostId, Requirement};

use self::repair::{Lagging, Repair};
use super::joint_tally::JointTally;
use super::latency::{BUSY_MS, Latencies};
use super::received::{Received, all_agree};
use super::replicas::{ReadPlan, Replica};
use super::{BehindRetries, Order, ReplicaResponse, Work, errors};

/// Leg numbers of a read: the first round, the round in which all replicas send data, and then one per repaired
/// partition.
const LEG_FIRST: u32 = 0;
const LEG_DATA: u32 = 1;
const LEG_REPAIR: u32 = 2;

/// The present monotonic time.
#[derive(Clone, Copy, Debug)]
pub struct Instant {
    /// Microseconds from an arbitrary start.
    pub us: u64,
}

impl Instant {
    fn ms(self) -> u64 {
        self.us / 1_000
    }
}

/// A read command under way.
pub struct ReadCoordination {
    command: Arc<ReadCommand>,
    fence: Fence,
    /// Whether read repair writes missing data to the replicas (the table's option `read_repair`).
    repairs: bool,
    /// Whether the first answers list only rows with something alive.
    live_only: bool,
    /// Whether the replicas that were asked for digests have been asked for such answers too.
    has_asked_for_live_rows: bool,
    requirement: Requirement,
    /// What the new replicas have to meet, if the range is moving and reads need both.
    new_requirement: Option<Requirement>,
    contacts: Vec<Contact>,
    spares: Vec<Replica>,
    tally: JointTally,
    /// The replicas that count as failed.
    failures: Vec<FailedReplica>,
    round: Round,
    speculate_ms: Option<u64>,
    /// Delay before each speculative read, in milliseconds.
    speculation_delay_ms: u64,
    /// Whether the table names no time by which a spare has to be asked.
    follows_latency: bool,
    deadline_ms: u64,
    behind: BehindRetries,
    /// Number of speculative reads and repairs that were sent.
    pub speculated: u32,
    /// Whether the replicas returned different data.
    pub mismatched: bool,
    /// Number of dead rows that the result does not list.
    pub unlisted_rows: u32,
}

/// State of a replica that was asked.
#[derive(Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly every replica replies, and a box would cost each read an allocation"
)]
enum ContactState {
    Asked { since_us: u64 },
    Behind { again_ms: u64 },
    Replied(Received),
    Failed,
}

/// A replica that was asked.
struct Contact {
    replica: Replica,
    state: ContactState,
    digest_only: bool,
}

impl Contact {
    fn is_open(&self) -> bool {
        matches!(self.state, ContactState::Asked { .. } | ContactState::Behind { .. })
    }

    fn has_sent_data(&self) -> bool {
        matches!(self.state, ContactState::Replied(Received::Data(_) | Received::LiveData(_)))
    }
}

/// The present round of requests.
enum Round {
    /// One replica sends data, the others digests.
    First,
    /// All replicas send data, because the digests differed.
    Data,
    /// Read repair: the replicas have to acknowledge the data that they lacked.
    Repair {
        merged: ReadResult,
        lagging: Vec<Lagging>,
        /// Indexed by leg number minus [`LEG_REPAIR`].
        repairs: Vec<Repair>,
    },
}

impl ReadCoordination {
    /// The table that is read.
    pub fn table(&self) -> TableRef {
        self.command.table
    }

    /// Begins a read, and returns the first requests in `orders`. After `speculation_delay_ms` without an answer, a spare
    /// replica is asked too.
    pub fn start(
        command: Arc<ReadCommand>,
        plan: ReadPlan,
        requirement: Requirement,
        now: Instant,
        deadline_ms: u64,
        speculation_delay_ms: u64,
        orders: &mut Vec<Order>,
    ) -> Self {
        let single = matches!(command.target, ReadTarget::Partition { .. });
        let mut read = ReadCoordination {
            tally: JointTally::new(requirement.clone(), plan.new_requirement.clone()),
            failures: Vec::new(),
            requirement,
            new_requirement: plan.new_requirement,
            contacts: Vec::with_capacity(plan.contacts.len()),
            speculate_ms: (!plan.spares.is_empty()).then(|| now.ms() + speculation_delay_ms),
            speculation_delay_ms,
            follows_latency: true,
            spares: plan.spares,
            fence: plan.fence,
            repairs: plan.repairs,
            live_only: plan.live_only,
            has_asked_for_live_rows: false,
            round: Round::First,
            deadline_ms,
            command,
            behind: BehindRetries::default(),
            speculated: 0,
            mismatched: false,
            unlisted_rows: 0,
        };
        for (place, replica) in plan.contacts.into_iter().enumerate() {
            // In a scan the replicas' answers nearly always differ somewhere at their ends, so all send data at once. While
            // the range moves there are no spares, and each answer may be the only data in time.
            let digest_only = single && place > 0 && read.new_requirement.is_none();
            read.ask(now, replica, digest_only, orders);
        }
        read
    }

    /// Has the first spare replica asked when the table says, instead of after the delay that the read has just begun with. That
    /// delay, the replicas' 99th percentile, stays for further spares and for repairs.
    pub fn follow(&mut self, policy: SpeculativeRetry, now: Instant, orders: &mut Vec<Order>) {
        self.follows_latency = matches!(policy, SpeculativeRetry::Percentile(_) | SpeculativeRetry::Max(..));
        match policy.delay_ms(self.speculation_delay_ms).filter(|_| !self.spares.is_empty()) {
            Some(0) => self.speculate(now, orders),
            delay_ms => self.speculate_ms = delay_ms.map(|delay_ms| now.ms().saturating_add(delay_ms)),
        }
    }

    fn ask(&mut self, now: Instant, replica: Replica, digest_only: bool, orders: &mut Vec<Order>) {
        self.tally.contacted(&replica);
        let state = ContactState::Asked { since_us: now.us };
        self.contacts.push(Contact { replica, state, digest_only });
        orders.push(self.order(replica.host, digest_only));
    }

    fn order(&self, to: HostId, digest_only: bool) -> Order {
        let is_first = matches!(self.round, Round::First);
        let leg = if is_first { LEG_FIRST } else { LEG_DATA };
        let work = Work::Read { command: self.command.clone(), digest_only, live_only: self.live_only && is_first };
        Order { to, leg, fence: self.fence, work }
    }

    /// Takes a replica's answer. `Some`: the read has ended.
    pub fn on_answer(
        &mut self,
        now: Instant,
        leg: u32,
        from: HostId,
        answer: ReplicaResponse,
        latencies: &mut Latencies,
        orders: &mut Vec<Order>,
    ) -> Option<Result<ReadResult, CqlError>> {
        Some(self.on_answer_packed(now, leg, from, answer, latencies, orders)?.map(PackedRead::into_result))
    }

    /// Like [`ReadCoordination::on_answer`], but leaves the rows of the result encoded if the replicas agree.
    pub fn on_answer_packed(
        &mut self,
        now: Instant,
        leg: u32,
        from: HostId,
        answer: ReplicaResponse,
        latencies: &mut Latencies,
        orders: &mut Vec<Order>,
    ) -> Option<Result<PackedRead, CqlError>> {
        match (&self.round, leg) {
            (Round::First, LEG_FIRST) | (Round::Data, LEG_DATA) => {
                self.on_reply(now, from, answer, latencies, orders)?;
                self.advance(now, orders)
            }
            (Round::Repair { .. }, leg) => Some(self.on_repaired(leg, from, &answer, orders)?.map(PackedRead::from)),
            _ => None,
        }
    }

    /// Records an answer to a read request; `None` if it is not one that is waited for.
    fn on_reply(
        &mut self,
        now: Instant,
        from: HostId,
        answer: ReplicaResponse,
        latencies: &mut Latencies,
        orders: &mut Vec<Order>,
    ) -> Option<()> {
        let contact = self.contacts.iter_mut().find(|c| c.replica.host == from)?;
        let ContactState::Asked { since_us } = contact.state else {
            return None;
        };
        if self.has_asked_for_live_rows && matches!(answer, ReplicaResponse::Digest(_)) {
            // A late or repeated answer to the earlier request.
            return None;
        }
        let replica = contact.replica;
        let reason = if let ReplicaResponse::Failed(reason) = &answer { Some(*reason) } else { None };
        let is_first = matches!(self.round, Round::First);
        let with_data = |read: PackedRead| match read.dead_rows.count {
            _ if contact.digest_only => ContactState::Failed,
            0 => ContactState::Replied(Received::Data(read)),
            _ if is_first => ContactState::Replied(Received::LiveData(read)),
            _ => ContactState::Failed,
        };
        contact.state = match answer {
            ReplicaResponse::Packed(read) => with_data(read),
            ReplicaResponse::Data(result) => with_data(result.into()),
            ReplicaResponse::LiveData(live) => with_data(live.into()),
            ReplicaResponse::Digest(digest) if contact.digest_only => ContactState::Replied(Received::Digest(digest)),
            ReplicaResponse::Failed(ReplicaFailure::Behind) => {
                ContactState::Behind { again_ms: now.ms() + self.behind.next_ms() }
            }
            _ => ContactState::Failed,
        };
        match contact.state {
            ContactState::Replied(_) => {
                latencies.record_at(from, now.us.saturating_sub(since_us), now.us);
                if self.contacts.iter().any(|c| matches!(c.state, ContactState::Asked { since_us: s } if s < since_us))
                {
                    latencies.speculation_helped();
                }
                self.tally.succeeded(&replica);
            }
            ContactState::Failed => {
                self.note_failure(&replica, reason);
                self.turn_to_spare(now, |spare| spare == replica.datacenter, orders);
            }
            ContactState::Asked { .. } | ContactState::Behind { .. } => {}
        }
        Some(())
    }

    /// Asks a spare replica in place of one that is slow or has failed. If each datacenter needs answers of its own,
    /// `helps` says in which ones a spare is of use.
    fn turn_to_spare(&mut self, now: Instant, helps: impl Fn(u16) -> bool, orders: &mut Vec<Order>) -> bool {
        let anywhere = !matches!(self.requirement.scope(), Scope::Each(_));
        let Some(place) = self.spares.iter().position(|spare| anywhere || helps(spare.datacenter)) else {
            return false;
        };
        let replica = self.spares.remove(place);
        self.ask(now, replica, false, orders);
        true
    }

    /// Speculative read: asks a spare replica because another one is slow, and sets the time for the next one.
    fn speculate(&mut self, now: Instant, orders: &mut Vec<Order>) {
        if matches!(self.round, Round::Repair { .. }) {
            self.speculated += u32::from(self.repair_a_spare(orders));
            self.speculate_ms = self.speculate_next_ms(now);
            return;
        }
        let slow: Vec<u16> = self.contacts.iter().filter(|c| c.is_open()).map(|c| c.replica.datacenter).collect();
        if self.turn_to_spare(now, |spare| slow.contains(&spare), orders) {
            self.speculated += 1;
        }
        self.speculate_ms = self.speculate_next_ms(now);
    }

    /// Whether a spare could answer in place of a replica that has not answered yet.
    fn has_useful_spare(&self) -> bool {
        let helps =
            |spare: &Replica| self.contacts.iter().any(|c| c.is_open() && c.replica.datacenter == spare.datacenter);
        !matches!(self.requirement.scope(), Scope::Each(_)) || self.spares.iter().any(helps)
    }

    /// Whether a replica hangs. The read then goes round it even if the budget for speculative reads is used up.
    fn waits_for_silent(&self, now: Instant, latencies: &Latencies) -> bool {
        self.contacts.iter().any(|c| matches!(c.state, ContactState::Asked { since_us } if latencies.is_silent(c.replica.host, since_us, now.us)))
    }

    /// Whether the replicas that have not answered yet are only busy, like the next spare.
    fn are_all_busy(&self, now: Instant, latencies: &Latencies) -> bool {
        let Some(spare) = self.spares.first() else { return false };
        let mut open = self.contacts.iter().filter_map(|Contact { replica, state, .. }| match *state {
            ContactState::Asked { since_us } => {
                Some(latencies.are_both_busy(replica.host, spare.host, since_us, now.us))
            }
            ContactState::Behind { .. } => Some(false),
            ContactState::Replied(_) | ContactState::Failed => None,
        });
        open.next() == Some(true) && open.all(|is_busy| is_busy)
    }

    fn speculate_next_ms(&self, now: Instant) -> Option<u64> {
        (!self.spares.is_empty()).then(|| now.ms() + self.speculation_delay_ms)
    }

    fn advance(&mut self, now: Instant, orders: &mut Vec<Order>) -> Option<Result<PackedRead, CqlError>> {
        let has_data = self.contacts.iter().any(Contact::has_sent_data);
        if !self.tally.is_met() || !has_data {
            let hopeless = !self.tally.can_still_be_met() || !self.may_get_data();
            return hopeless.then(|| Err(errors::read_failure(self.tally.unmet(), &self.failures, has_data)));
        }
        debug_assert!(
            self.contacts.iter().filter(|c| matches!(c.state, ContactState::Replied(_))).count()
                >= self.requirement.required() as usize
                || is_planted(Bug::QuorumOfNewOnly),
            "a read goes on only after as many replicas have answered as its consistency level requires"
        );
        if matches!(self.round, Round::First) {
            if let Some(result) = self.agreed() {
                return Some(Ok(result));
            }
            if self.ask_for_more(now, orders) {
                return None;
            }
        }
        Some(self.reconcile(now, orders)?.map(PackedRead::from))
    }

    /// Counts anew, for the next round.
    fn begin_tally(&mut self) {
        self.tally = JointTally::new(self.requirement.clone(), self.new_requirement.clone());
        self.failures.clear();
    }

    fn note_failure(&mut self, replica: &Replica, reason: Option<ReplicaFailure>) {
        if self.tally.failed(replica) {
            self.failures.push(errors::failed_replica(replica, reason));
        }
    }

    fn may_get_data(&self) -> bool {
        let open = |c: &Contact| match &c.state {
            ContactState::Asked { .. } | ContactState::Behind { .. } => !c.digest_only,
            ContactState::Replied(_) => c.has_sent_data(),
            ContactState::Failed => false,
        };
        !self.spares.is_empty() || self.contacts.iter().any(open)
    }

    /// The answer, if the data and digests of all replicas are equal.
    fn agreed(&mut self) -> Option<PackedRead> {
        let place = self.contacts.iter().position(Contact::has_sent_data)?;
        let received = self.contacts.iter().filter_map(|contact| match &contact.state {
            ContactState::Replied(received) => Some(received),
            _ => None,
        });
        if !all_agree(received) && !is_planted(Bug::IgnoreDigests) {
            return None;
        }
        match std::mem::replace(&mut self.contacts[place].state, ContactState::Failed) {
            ContactState::Replied(Received::Data(read) | Received::LiveData(read)) => {
                self.unlisted_rows = read.dead_rows.count;
                Some(read)
            }
            _ => unreachable!("the replica at this place has sent data"),
        }
    }

    /// Time at which the read ends with a timeout, in monotonic milliseconds.
    pub fn deadline_ms(&self) -> u64 {
        self.deadline_ms
    }

    /// The error for a read that has timed out.
    pub fn timed_out(&self) -> CqlError {
        let has_data = matches!(self.round, Round::Repair { .. }) || self.contacts.iter().any(Contact::has_sent_data);
        errors::read_timeout(self.tally.unmet(), has_data)
    }

    /// When [`ReadCoordination::on_time`] must be called next, in monotonic milliseconds.
    pub fn next_deadline_ms(&self) -> u64 {
        let behind = self.contacts.iter().filter_map(|c| match c.state {
            ContactState::Behind { again_ms } => Some(again_ms),
            _ => None,
        });
        behind.chain(self.speculate_ms).fold(self.deadline_ms, u64::min)
    }

    /// Handles timeouts and due retries. `Some`: the read has timed out.
    pub fn on_time(
        &mut self,
        now: Instant,
        latencies: &mut Latencies,
        orders: &mut Vec<Order>,
    ) -> Option<Result<ReadResult, CqlError>> {
        if now.ms() >= self.deadline_ms {
            return Some(Err(self.timed_out()));
        }
        if self.speculate_ms.is_some_and(|at| now.ms() >= at) {
            // A repair always goes on: the data is there, and the client waits for a copy more.
            let is_repair = matches!(self.round, Round::Repair { .. });
            if !is_repair && self.follows_latency && self.are_all_busy(now, latencies) {
                self.speculate_ms = Some(now.ms() + BUSY_MS);
            } else if is_repair
                || self.has_useful_spare() && (self.waits_for_silent(now, latencies) || latencies.may_speculate())
            {
                self.speculate(now, orders);
            } else {
                self.speculate_ms = self.speculate_next_ms(now);
            }
        }
        let mut again = Vec::new();
        for contact in &mut self.contacts {
            if matches!(contact.state, ContactState::Behind { again_ms } if now.ms() >= again_ms) {
                contact.state = ContactState::Asked { since_us: now.us };
                again.push((contact.replica.host, contact.digest_only));
            }
        }
        orders.extend(again.into_iter().map(|(host, digest_only)| self.order(host, digest_only)));
        None
    }
}

//! Control over single messages: the scenario loses and delays the messages of requests and kills nodes at them, and a script
//! decides about each message itself.

use std::collections::HashMap;

use starling_message::{BatchLogRequest, PartitionStep, PeerMessage, ReplicaRequest, ReplyTo, SyncAsk, SyncMessage};

use super::profile::Profile;
use crate::cost::Topic;
use crate::world::{Event, Phase, World};

/// The step of a protocol that a message belongs to. An answer belongs to the step of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The first phase of Paxos, with the read.
    Prepare,
    /// The second phase of Paxos.
    Accept,
    /// A decided proposal is applied.
    Commit,
    /// A round of Paxos ends without a proposal.
    Release,
    /// A counter update goes to its leader.
    Count,
    /// A batch is stored in a batch log.
    StoreBatch,
    /// A batch is removed from a batch log.
    RemoveBatch,
    /// A plain write, a part of a batch, a counter's total or a read repair.
    Write,
    /// A plain read.
    Read,
    /// Hinted handoff.
    Hint,
    /// Anti-entropy repair and streaming.
    Repair,
    /// A publisher of a change stream asks for the entries of an outbox.
    Pull,
    /// The epoch log.
    Log,
    /// Gossip and clocks.
    Gossip,
}

impl Step {
    /// Whether a coordinator takes this step for a client's write or serial read.
    pub fn is_of_transaction(self) -> bool {
        !matches!(self, Step::Read | Step::Hint | Step::Repair | Step::Pull | Step::Log | Step::Gossip)
    }

    /// Whether it is a step of Paxos.
    pub fn is_of_paxos(self) -> bool {
        matches!(self, Step::Prepare | Step::Accept | Step::Commit | Step::Release)
    }

    fn of(request: &ReplicaRequest) -> Step {
        match request {
            ReplicaRequest::Partition(request) => match request.step {
                PartitionStep::Prepare(_) => Step::Prepare,
                PartitionStep::Accept { .. } => Step::Accept,
                PartitionStep::Commit { .. } => Step::Commit,
                PartitionStep::Release { .. } => Step::Release,
                PartitionStep::Count { .. } => Step::Count,
            },
            ReplicaRequest::BatchLog(request)
                if matches!(**request, BatchLogRequest::Store(_) | BatchLogRequest::Copy(_)) =>
            {
                Step::StoreBatch
            }
            ReplicaRequest::BatchLog(_) => Step::RemoveBatch,
            ReplicaRequest::Mutate { .. } => Step::Write,
            ReplicaRequest::Read { .. } | ReplicaRequest::ReadLive(_) | ReplicaRequest::ReadRanges(_) => Step::Read,
            ReplicaRequest::Hint { .. } => Step::Hint,
            ReplicaRequest::Outbox(_) => Step::Pull,
        }
    }
}

/// A message that a node is about to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Envelope {
    /// The sending node.
    pub from: usize,
    /// The receiving node.
    pub to: usize,
    /// The step that the message belongs to.
    pub step: Step,
    /// Whether it goes from a replica to a coordinator.
    pub is_answer: bool,
    /// Whether it is a request of a repair session, and not of streaming.
    pub is_comparison: bool,
    /// The size of the encoded message.
    pub size_bytes: usize,
    /// The simulated time, in microseconds.
    #[doc(hidden)]
    pub sent_us: u64,
}

/// What happens to a message, in addition to the network's faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Treatment {
    /// Nothing.
    Deliver,
    /// It is lost.
    Drop,
    /// It is delayed by so many microseconds.
    Delay(u64),
    /// It is kept until [`Script::release`](super::Script::release).
    Hold,
    /// The sender loses power just before it sends the message.
    KillBeforeSending,
    /// The sender loses power right after it has sent the message.
    KillAfterSending,
    /// The receiver loses power after it has read the message, before it sends or writes anything.
    KillReceiver,
}

/// Decides about each message.
pub(super) type Rule = Box<dyn FnMut(&Envelope) -> Treatment>;

/// The state of the control over messages.
#[derive(Default)]
pub struct Wiretap {
    /// The step of each request, by its coordinator and the place that its answers go to.
    steps: HashMap<(usize, ReplyTo), Step>,
    pub(super) rule: Option<Rule>,
    pub(super) held: Vec<Event>,
}

impl World {
    /// Sends a message between two nodes, or does something else with it. `deliver` makes the event of its arrival, given
    /// whether that kills the receiver.
    pub(crate) fn send_tapped(
        &mut self,
        (from, to): (usize, usize),
        message: &PeerMessage,
        size_bytes: usize,
        deliver: impl Fn(bool) -> Event,
    ) {
        let Some(envelope) = self.envelope(from, to, message, size_bytes) else { return };
        let treatment = match self.wiretap.as_mut().and_then(|wiretap| wiretap.rule.as_mut()) {
            Some(rule) => rule(&envelope),
            None => match self.shape.focus.filter(|_| self.phase == Phase::Faults && !self.shape.is_short()) {
                Some(focus) => focus.treat(&mut self.random, &envelope),
                None => self.treat_for_snapshots(&envelope).unwrap_or_else(|| self.treat_for_workloads(&envelope)),
            },
        };
        let treatment = self.confine(&envelope, treatment);
        if treatment != Treatment::Deliver {
            let now = self.now();
            self.trace.add_line(now, format_args!("{treatment:?}: {envelope:?}"));
        }
        let mut delays_us = self.network.fate(&mut self.random, from, to);
        // Real links never repeat a message. A counter update is the only request that relies on that.
        if envelope.step == Step::Count && !envelope.is_answer {
            delays_us.truncate(1);
        }
        for delay_us in delays_us {
            match (treatment, &mut self.wiretap) {
                (Treatment::Drop | Treatment::KillBeforeSending, _) => {}
                (Treatment::Hold, Some(wiretap)) => wiretap.held.push(deliver(false)),
                (Treatment::Delay(by_us), _) => {
                    if envelope.step == Step::Write && !envelope.is_answer {
                        self.last_write_due_us = self.last_write_due_us.max(self.now() + delay_us + by_us);
                    }
                    self.after(delay_us + by_us, deliver(false));
                }
                _ => self.after(delay_us, deliver(treatment == Treatment::KillReceiver)),
            }
        }
        if matches!(treatment, Treatment::KillBeforeSending | Treatment::KillAfterSending) {
            self.kill(from);
        }
    }

    fn envelope(&mut self, from: usize, to: usize, message: &PeerMessage, size_bytes: usize) -> Option<Envelope> {
        let steps = &mut self.wiretap.as_mut()?.steps;
        let step = match message {
            PeerMessage::Request { coordinator, reply_to, request, .. } => {
                let coordinator = self.by_host.get(coordinator).copied().unwrap_or(from);
                steps.insert((coordinator, *reply_to), Step::of(request));
                Step::of(request)
            }
            PeerMessage::Answer { reply_to, .. } => steps.get(&(to, *reply_to)).copied().unwrap_or(Step::Write),
            PeerMessage::AfterSnapshot(marked) => return self.envelope(from, to, &marked.open()?, size_bytes),
            PeerMessage::Sync(_) => Step::Repair,
            PeerMessage::Admin(_) if Topic::of(message) == Topic::Repair => Step::Repair,
            PeerMessage::Cluster(..) => Step::Log,
            PeerMessage::Gossip { .. } | PeerMessage::Clock(_) | PeerMessage::Admin(_) | PeerMessage::Trace(_) => {
                Step::Gossip
            }
        };
        let is_comparison = matches!(message, PeerMessage::Sync(SyncMessage::Ask { ask: SyncAsk::Compare(_), .. }));
        let is_answer = matches!(message, PeerMessage::Answer { .. });
        Some(Envelope { from, to, step, is_answer, is_comparison, size_bytes, sent_us: self.now() })
    }

    /// Loses and delays the messages of writes and serial reads, and kills nodes at them.
    pub(crate) fn treat_for_transactions(&mut self, envelope: &Envelope) -> Treatment {
        let Profile { loss, straggling, kill_one_in, timeout_ms, .. } = self.transactions.profile;
        if self.phase != Phase::Faults || !envelope.step.is_of_transaction() {
            return Treatment::Deliver;
        }
        if kill_one_in > 0 && self.random.one_in(kill_one_in) {
            self.faults += 1;
            // Mostly the coordinator dies. A replica that dies right after its answer must remember what it has answered.
            let treatment = match envelope.is_answer {
                true => self.random.pick(&[Treatment::KillReceiver, Treatment::KillAfterSending]),
                false => self.random.pick(&[Treatment::KillBeforeSending, Treatment::KillAfterSending]),
            };
            if !self.options.skipped_faults.contains(&self.faults) {
                return treatment;
            }
        }
        if self.random.per_mille(loss) {
            Treatment::Drop
        } else if self.random.per_mille(straggling) {
            // From overtaking within a round to arriving after the request has timed out.
            let most_us = self.random.pick(&[10_000, 10_000, 100_000, 1_500 * timeout_ms]);
            Treatment::Delay(self.random.below(most_us))
        } else {
            Treatment::Deliver
        }
    }

    /// Cuts a node's power at a message. Under load the node comes back soon, while its last messages may still be in flight.
    pub(crate) fn kill(&mut self, node: usize) {
        // Writes that were not synced are missed only if a whole quorum loses them.
        if self.transactions.profile.is_all_periodic && self.transactions.profile.has_load && self.random.one_in(2) {
            return self.power_cycle(&Vec::from_iter(0..self.machines.len()), 50_000);
        }
        self.crash(node);
        if self.transactions.profile.has_load {
            let back_after_us = self.random.pick(&[2_000, 50_000, 1_500_000]);
            self.after(back_after_us, Event::Start { node });
        }
    }
}

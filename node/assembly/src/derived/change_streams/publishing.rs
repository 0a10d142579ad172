//! Publishes the shards of one stream that this node leads. The shards that are due share one pull.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use starling_catalog::schema::{ChangeStream, Table};
use starling_coordinate::ReplicaResponse;
use starling_message::{Destination, Fence, OperationId, Payload, PeerMessage, ReplicaRequest, ReplyTo};
use starling_ring::HostId;
use starling_storage::changes::block::Head;
use starling_storage::changes::pull::{Pull, PullAnswer, ShardPull};
use starling_storage::model::TableId;

use super::event::PULLS_MAX;
use super::shard::{Outcome, Pulled, Shard};
use super::{Event, Tick};
use crate::shared::cluster_state::ClusterState;
use crate::shared::reply::ReplyOwner;

/// How long a pull waits for a live node, in milliseconds.
pub(super) const PULL_TIMEOUT_MS: u64 = 1_500;
/// How long it waits for a node that has not answered the last pull. That node is probably down, and gossip does not know it yet.
const SILENT_TIMEOUT_MS: u64 = 250;
/// The slowest rate at which a pull expects an entry that is larger than a block. The pull's timeout grows accordingly.
const OVERSIZE_BYTES_PER_MS: u64 = 512;
/// The most bytes of large entries in one answer: a node adds entries up to 12 MiB, and the last entry may have 16 MiB.
const OVERSIZE_BYTES_MAX: usize = 28 << 20;
/// Maximum number of shards in one pull. It bounds the size of an answer.
const PULL_SHARDS_MAX: usize = 16;
/// Number of ended pulls whose late answers still show that a node is alive.
const ENDED_PULLS_MAX: usize = 64;

/// A pull in flight.
struct PullInFlight {
    cluster: Arc<ClusterState>,
    shards: Vec<u16>,
    /// When it began: by the monotonic clock in milliseconds, and as a stamp.
    began: (u64, u64),
    /// The nodes that have not answered, each with its additional time for a large entry, in milliseconds.
    awaited: BTreeMap<HostId, u64>,
    answers: Vec<(HostId, PullAnswer)>,
}

/// This node's part in publishing one stream.
pub(super) struct StreamPublisher {
    table: TableId,
    stream: TableId,
    shards: Vec<Shard>,
    pulls: BTreeMap<OperationId, PullInFlight>,
    /// The latest pulls that have ended without some answers.
    ended: BTreeSet<OperationId>,
    /// The nodes that have not answered since a pull ended without them.
    silent: BTreeSet<HostId>,
}

impl StreamPublisher {
    pub fn new(table: &Table, stream: &ChangeStream) -> Self {
        let shards = (0..stream.shards).map(|number| Shard::new(table.table.id, stream.id(), number)).collect();
        let (pulls, ended, silent) = Default::default();
        StreamPublisher { table: table.table.id, stream: stream.id(), shards, pulls, ended, silent }
    }

    /// Whether this node publishes any shard.
    pub fn publishes(&self) -> bool {
        self.shards.iter().any(Shard::publishes)
    }

    /// The shards that this node publishes, and whose heads lack nothing but a later mark.
    pub fn settled_shards(&self, tick: &Tick, table: &Table) -> impl Iterator<Item = u16> {
        let changed_epoch =
            tick.cluster.table_ranges(self.table).map_or(u64::MAX, |ranges| ranges.history.last_change().epoch);
        let (latest, altered_at) =
            (tick.context.clock.reachable(), table.stream.as_ref().map_or(0, ChangeStream::altered_at));
        let is_settled = move |head: &Head| {
            (1..=latest).contains(&head.mark)
                && head.incarnation >= table.table.incarnation
                && head.altered_at >= altered_at
                && head.drained.is_some_and(|drained| drained.epoch >= changed_epoch)
        };
        (0..)
            .zip(&self.shards)
            .filter(move |(_, shard)| shard.head_at_rest().is_some_and(is_settled))
            .map(|(number, _)| number)
    }

    /// Takes a node's answer, if it belongs to a pull of this stream.
    pub fn on_answer(&mut self, operation: OperationId, from: HostId, response: &ReplicaResponse) {
        if self.pulls.contains_key(&operation) || self.ended.contains(&operation) {
            self.silent.remove(&from);
        }
        let Some(pull) = self.pulls.get_mut(&operation) else { return };
        if let (true, ReplicaResponse::Outbox(encoded)) = (pull.awaited.remove(&from).is_some(), response) {
            let is_whole = |answer: &PullAnswer| {
                answer.listings.iter().map(|listing| listing.shard).eq(pull.shards.iter().copied())
            };
            pull.answers.extend(PullAnswer::decode(encoded).ok().filter(is_whole).map(|answer| (from, answer)));
        }
    }

    pub fn on_outcome(&mut self, tick: &Tick, shard: u16, outcome: Outcome) {
        self.shards[usize::from(shard)].on_outcome(tick, outcome);
    }

    /// Ends the pulls that have their answers, and begins the rounds that are due. Returns the monotonic time at which the next step
    /// is due, in milliseconds.
    pub fn step(&mut self, tick: &Tick, sleeping: &[bool], next_pull: &mut u64) -> u64 {
        self.pulls.values_mut().for_each(|pull| pull.give_up_on_dead_nodes(tick.cluster));
        let ended: Vec<_> =
            self.pulls.extract_if(.., |_, pull| pull.deadline_ms(&self.silent) <= tick.now_ms).collect();
        ended.into_iter().for_each(|(operation, pull)| self.end_pull(tick, operation, pull));
        let (mut due, mut due_ms) = (Vec::new(), u64::MAX);
        for (number, shard) in (0..).zip(&mut self.shards) {
            if sleeping.get(usize::from(number)) == Some(&true) {
                shard.sleep();
                continue;
            }
            due.extend(shard.begin_round(tick).then_some(number));
            due_ms = due_ms.min(shard.due_ms().unwrap_or(u64::MAX));
        }
        for shards in due.chunks(PULL_SHARDS_MAX) {
            *next_pull += 1;
            self.begin_pull(tick, ReplyOwner::ChangeStreams.operation(*next_pull), shards);
        }
        let deadlines = self.pulls.values().map(|pull| pull.deadline_ms(&self.silent));
        deadlines.fold(due_ms, u64::min)
    }

    fn begin_pull(&mut self, tick: &Tick, operation: OperationId, shards: &[u16]) {
        let Tick { context, cluster, .. } = *tick;
        let began = (tick.now_ms, context.clock.stamp_now());
        let mut awaited: BTreeMap<HostId, u64> = live_nodes(cluster).map(|host| (host, 0)).collect();
        let mut pulls: Vec<_> =
            shards.iter().map(|shard| self.shards[usize::from(*shard)].pulls(context.local)).collect();
        let changed_at =
            cluster.table_ranges(self.table).map(|ranges| ranges.history.last_change()).unwrap_or_default();
        let (fence, reply_to) =
            (Fence { position: cluster.metadata.position, changed_at }, ReplyTo { operation, leg: 0 });
        for (host, extra_ms) in &mut awaited {
            let of_shard = |(shard, pulls): (&u16, &mut BTreeMap<HostId, ShardPull>)| {
                pulls.remove(host).unwrap_or(ShardPull { shard: *shard, ..ShardPull::default() })
            };
            let pull = Pull { stream: self.stream, shards: shards.iter().zip(&mut pulls).map(of_shard).collect() };
            let fetching = pull.shards.iter().filter(|pull| !pull.wanted.is_empty());
            let oversize_bytes: usize =
                fetching.map(|pull| self.shards[usize::from(pull.shard)].oversize_bytes()).sum();
            *extra_ms = oversize_bytes.min(OVERSIZE_BYTES_MAX) as u64 / OVERSIZE_BYTES_PER_MS;
            let (coordinator, pull) = (context.local, pull.encode());
            if *host == coordinator {
                tick.mailbox.offer(Event::Pull { coordinator, reply_to, fence, pull }, PULLS_MAX);
            } else {
                let request = ReplicaRequest::Outbox(Payload(pull));
                context.send(Destination::Host(*host), PeerMessage::Request { coordinator, reply_to, fence, request });
            }
        }
        let pull =
            PullInFlight { cluster: cluster.clone(), shards: shards.to_vec(), began, awaited, answers: Vec::new() };
        self.pulls.insert(operation, pull);
    }

    fn end_pull(&mut self, tick: &Tick, operation: OperationId, pull: PullInFlight) {
        if !pull.awaited.is_empty() {
            self.silent.retain(|host| tick.cluster.metadata.node(*host).is_some());
            self.silent.extend(pull.awaited.keys());
            self.ended.insert(operation);
            if self.ended.len() > ENDED_PULLS_MAX {
                self.ended.pop_first();
            }
        }
        let unfinished = pull.answers.iter().map(|(_, answer)| answer.unfinished).min().unwrap_or(u64::MAX);
        let mut answers: Vec<_> =
            pull.answers.into_iter().map(|(host, answer)| (host, answer.listings.into_iter())).collect();
        for shard in pull.shards {
            let listings = answers.iter_mut().filter_map(|(host, listings)| Some((*host, listings.next()?))).collect();
            let pulled = Pulled { cluster: pull.cluster.clone(), began_at: pull.began.1, unfinished, listings };
            self.shards[usize::from(shard)].on_pulled(tick, pulled);
        }
    }
}

impl PullInFlight {
    /// Takes the additional time from the nodes that are down. Another replica may have their entries.
    fn give_up_on_dead_nodes(&mut self, cluster: &ClusterState) {
        for (host, extra_ms) in self.awaited.iter_mut().filter(|(_, extra_ms)| **extra_ms > 0) {
            if !cluster
                .topology()
                .index_of(*host)
                .is_some_and(|index| index == cluster.local_index || cluster.is_alive(index))
            {
                *extra_ms = 0;
            }
        }
    }

    /// The monotonic time at which the pull ends, in milliseconds.
    fn deadline_ms(&self, silent: &BTreeSet<HostId>) -> u64 {
        let timeout_ms = |host: &HostId| if silent.contains(host) { SILENT_TIMEOUT_MS } else { PULL_TIMEOUT_MS };
        self.began.0 + self.awaited.iter().map(|(host, extra_ms)| timeout_ms(host) + extra_ms).max().unwrap_or(0)
    }
}

/// The nodes to ask. Those are not only the replicas: a former replica may have entries, and any node may have a logged batch.
pub(super) fn live_nodes(cluster: &ClusterState) -> impl Iterator<Item = HostId> {
    let live = (0..)
        .zip(cluster.topology().members())
        .filter(|(index, _)| cluster.is_alive(*index) || *index == cluster.local_index);
    live.map(|(_, node)| node.host_id).filter(|host| !cluster.metadata.is_gone(*host))
}

//! The question of an idle check, and a node's answer. Both travel in the payload of a pull.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starling_catalog::schema::{ChangeStream, Table};
use starling_format::record;
use starling_planted::Flaw;
use starling_storage::model::TableId;

use crate::derived::change_streams::publishing::StreamPublisher;
use crate::derived::change_streams::{Tick, serving};
use crate::shared::idle_marks::IDLE_CHECKS_SINCE;

/// A set of shards.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ShardSet(Vec<u8>);

impl ShardSet {
    fn of(shards: impl Iterator<Item = u16>) -> Self {
        let mut bytes = Vec::new();
        for shard in shards.map(usize::from) {
            bytes.resize(bytes.len().max(shard / 8 + 1), 0);
            bytes[shard / 8] |= 1 << (shard % 8);
        }
        ShardSet(bytes)
    }

    pub fn contains(&self, shard: u16) -> bool {
        self.0.get(usize::from(shard / 8)).is_some_and(|byte| byte & (1 << (shard % 8)) != 0)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The state of all streams at one node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub epoch: u64,
    /// A hash of the nodes that this node's own checks reach; `None` while its checks fail.
    pub reached: Option<u64>,
    /// The streams of that epoch, in the order of the cluster state.
    pub streams: Vec<StreamReport>,
    /// The logs and the tables of cursors that were written lately.
    pub written: Vec<u32>,
}

/// The state of one stream at one node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StreamReport {
    pub stream: u32,
    /// The lowest stamp of the work that may still add entries.
    pub unfinished: Option<u64>,
    /// The shards that may have an entry or a barrier in the outbox.
    pub busy: ShardSet,
    /// The shards that this node publishes, and whose heads need no append.
    pub settled: ShardSet,
}

impl StreamReport {
    pub fn new(
        tick: &Tick,
        (table, stream): (&Table, &ChangeStream),
        publishers: &BTreeMap<TableId, StreamPublisher>,
    ) -> Self {
        let outbox = serving::loaded_outbox(tick, table, stream);
        // Before the entries: work that ends in between has added its entries.
        let unfinished = outbox.as_ref().map(|outbox| serving::unfinished(tick, table, outbox));
        let is_busy = |shard: &u16| outbox.as_ref().is_none_or(|outbox| outbox.has_entries(*shard));
        let settled = publishers.get(&stream.id()).map(|publisher| publisher.settled_shards(tick, table));
        StreamReport {
            stream: stream.id().0,
            unfinished: unfinished.filter(|stamp| *stamp != u64::MAX && !Flaw::IdleMarkIgnoresUnfinished.is_planted()),
            busy: ShardSet::of((0..stream.shards).filter(is_busy)),
            settled: ShardSet::of(settled.into_iter().flatten()),
        }
    }
}

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    record::encode(IDLE_CHECKS_SINCE, value).expect("a report has a few bytes for each stream").into()
}

/// Whether the payload of a pull is the question of an idle check.
pub(crate) fn is_question(pull: &[u8]) -> bool {
    record::version(pull) >= IDLE_CHECKS_SINCE
}

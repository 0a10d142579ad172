//! Reads and writes that the node makes for itself, on stored rows. They are not counted as clients' requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use starling_coordinate::{Gather, Voters, WriteLeg};
use starling_cql_lite::protocol::error::{CqlError, WriteType};
use starling_query::plan::TableMutation;
use starling_ring::{ConsistencyLevel, HostId, ReplicationStrategy, Requirement, Token};
use starling_storage::model::{Mutation, ReadCommand, ReadResult, ReadTarget, TableId};
use starling_storage::store::Refusal;

use crate::coordinator::Coordinator;
use crate::coordinator::dispatcher::step::Replication;
use crate::coordinator::write::AfterWrite;
use crate::coordinator::write::entries::EntryLevel;
use crate::coordinator::write::legs::{limited_write_leg, requirements, written_replicas};
use crate::shared::cluster_state::ClusterState;

/// Takes the result of a read.
pub type AfterRead = Box<dyn FnOnce(Result<ReadResult, CqlError>) + Send>;

/// A read of one command, until the command's target ends or one of its limits is reached.
pub(super) struct StoredRead {
    /// The rest of the read; `None` at its end.
    command: Option<ReadCommand>,
    found: ReadResult,
    then: AfterRead,
}

impl StoredRead {
    pub fn new(command: ReadCommand, then: AfterRead) -> Self {
        StoredRead { command: Some(command), found: ReadResult::default(), then }
    }

    pub fn next_command(&self) -> Option<ReadCommand> {
        self.command.clone()
    }

    /// Takes an answer. `covered_to` is the last token that it covers, if the command is a scan.
    pub fn feed(&mut self, answer: ReadResult, covered_to: Option<Token>) {
        self.found.partitions.extend(answer.partitions);
        self.found.truncated_at = answer.truncated_at;
        let is_cut = self.found.truncated_at.is_some();
        match (self.command.as_mut().map(|command| &mut command.target), covered_to) {
            (Some(ReadTarget::TokenRange { start, end }), Some(covered_to)) if covered_to < *end && !is_cut => {
                *start = covered_to
            }
            _ => self.command = None,
        }
    }

    pub fn finish(self, outcome: Result<(), CqlError>) {
        (self.then)(outcome.map(|()| self.found));
    }
}

/// Level ALL among the replicas that exist, which are fewer than the replication factor in a small cluster. `None` while ranges move.
pub(crate) fn all_placed(cluster: &ClusterState, keyspace: &str) -> Option<Requirement> {
    let replicas = cluster.ranges(keyspace).filter(|ranges| !ranges.is_moving())?.read().replicas(Token::MAX).len();
    let placed = ReplicationStrategy::Simple { replication_factor: u32::try_from(replicas.max(1)).ok()? };
    Requirement::for_read(ConsistencyLevel::All, &placed, cluster.topology(), &cluster.local_datacenter).ok()
}

impl Coordinator {
    /// A function that tells whether some nodes are a quorum of the replicas of a token in a table.
    pub(crate) fn quorum_check<'a>(
        &self,
        cluster: &'a ClusterState,
        table: TableId,
    ) -> impl FnMut(Token, &[HostId]) -> bool + use<'a> {
        let keyspace = cluster.table(table).and_then(|table| cluster.schema().keyspace(&table.keyspace));
        let place = keyspace.zip(cluster.table_ranges(table));
        // Most entries have the same replicas and the same holders as an earlier entry.
        let mut known: BTreeMap<&[u16], Vec<HostId>> = BTreeMap::new();
        move |token, holders| {
            let Some((keyspace, ranges)) = place else { return false };
            let (replicas, movement) = (ranges.written().replicas(token), ranges.movement(token));
            if movement.is_none() && known.get(replicas).is_some_and(|quorum| quorum == holders) {
                return true;
            }
            let Ok((old, new)) = requirements(cluster, keyspace, movement, ConsistencyLevel::Quorum) else {
                return false;
            };
            let is_met =
                Gather::quorum(&Voters::new(written_replicas(cluster, ranges, token), old, new), holders, 0).is_met();
            known.extend((is_met && movement.is_none()).then(|| (replicas, holders.to_vec())));
            is_met
        }
    }

    /// Writes an encoded mutation again, at QUORUM. `then` learns whether a quorum has it now, or it must not be written any more.
    pub(crate) fn rewrite(&self, cluster: &ClusterState, encoded: &Bytes, then: Box<dyn FnOnce(bool) + Send>) {
        let Ok(mutation) = Mutation::decode(encoded) else { return then(true) };
        let table = match self.context.store.check_table(mutation.table).map(|()| cluster.table(mutation.table.id)) {
            Ok(Some(table)) => table.clone(),
            refused => return then(matches!(refused, Err(Refusal::Gone))),
        };
        // The tombstones that delete such an old write may be purged. Repair spreads it if they are not.
        let horizon_s =
            self.context.watermark.of_table_s(table.table.id).saturating_sub(table.options.gc_grace_s.into());
        if self.context.clock.stamp_time.issued_s(mutation.issue_stamp) < horizon_s {
            return then(true);
        }
        // Another node may have accepted the write with a higher `max_mutation_size`.
        let mutation = TableMutation { table, mutation };
        let Ok(leg) = limited_write_leg(&self.context, cluster, mutation, ConsistencyLevel::Quorum, usize::MAX) else {
            return then(false);
        };
        // The entry stays in its outbox until this write has succeeded, so a hint would only repeat it.
        let leg = WriteLeg { is_hinted: false, ..leg };
        let replication =
            Replication { leg, kind: WriteType::Simple, applied_by: Vec::new(), request: None, trace: None };
        let Ok(entries) = cluster.late_entries(&self.context, std::iter::once(encoded)) else { return then(false) };
        let write: AfterWrite = Box::new(|this, outcome, turn| match outcome.ok().and(this.context.cluster_state()) {
            Some(cluster) => {
                this.dispatcher.replicate(&cluster, replication, turn, |_, result, _| then(result.is_ok()))
            }
            None => then(false),
        });
        self.in_turn(|turn| {
            self.dispatcher.write_entries(self.dispatcher.own_entry_write(entries, EntryLevel::Available), turn, write)
        });
    }
}

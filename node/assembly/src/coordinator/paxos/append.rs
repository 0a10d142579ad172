//! Appends to the log of a change stream. An append is a conditional write: it succeeds only if the shard's head has the version
//! that its publisher knows.

use starling_coordinate::paxos::outcome::Outcome;
use starling_coordinate::paxos::timestamp_us;
use starling_cql_lite::protocol::error::CqlError;
use starling_ring::ConsistencyLevel;
use starling_storage::changes::block::Head;
use starling_storage::changes::log::{self, Append};
use starling_storage::model::{Expiry, Mutation, ReadCommand, ReadResult, TableId, TableRef};

use super::Transaction;
use super::purpose::Purpose;
use crate::coordinator::Coordinator;
use crate::shared::cluster_state::ClusterState;

/// How an append has ended.
pub(crate) enum Appended {
    /// A quorum has applied it.
    Done,
    /// The shard has this other head.
    Rejected(Head),
    /// It may or may not take effect.
    Failed,
}

/// An append in flight.
pub(super) struct PendingAppend {
    shard: u16,
    append: Append,
    ttl_s: u32,
    then: Box<dyn FnOnce(Appended) + Send>,
}

fn head_in(data: &ReadResult) -> Result<Option<Head>, CqlError> {
    let head = data.partitions.first().map(log::head).transpose().map(Option::flatten);
    head.map_err(|error| CqlError::Server(format!("the head of a change stream is damaged: {error}")))
}

impl PendingAppend {
    pub fn read_command(&self, table: TableRef, now_s: i64) -> ReadCommand {
        log::read_command(table, self.shard, vec![log::no_blocks()], now_s)
    }

    /// The mutation to propose with this ballot; `None` if the stored head is not the expected one.
    pub fn mutation(
        &self,
        table: TableRef,
        data: &ReadResult,
        ballot: u64,
        now_s: i64,
    ) -> Result<Option<Mutation>, CqlError> {
        let is_expected = head_in(data)?.map_or(0, |head| head.version) + 1 == self.append.head.version;
        // The present second has begun already, and the block must last for its whole ttl.
        let expiry = Expiry { ttl_s: self.ttl_s, expires_at_s: now_s + 1 + i64::from(self.ttl_s) };
        let partition = || self.append.partition(self.shard, timestamp_us(ballot), expiry);
        Ok(is_expected.then(|| Mutation { table, issue_stamp: ballot, partition: partition() }))
    }

    pub fn end(self, result: Result<Outcome, CqlError>) {
        (self.then)(match result {
            Ok(Outcome::Applied(_)) => Appended::Done,
            Ok(Outcome::Rejected(data, _)) => {
                head_in(&data).ok().flatten().map_or(Appended::Failed, Appended::Rejected)
            }
            Err(_) => Appended::Failed,
        });
    }
}

impl Coordinator {
    /// Appends to a shard of a captured table's log, at SERIAL and QUORUM. `deadline_ms` is a monotonic time.
    pub(crate) fn append_changes(
        &self,
        cluster: &ClusterState,
        (table, shard): (TableId, u16),
        append: Append,
        deadline_ms: u64,
        then: Box<dyn FnOnce(Appended) + Send>,
    ) {
        let stream = cluster.table(table).and_then(|table| table.stream.as_ref());
        let Some((stream, epoch_log)) = stream.and_then(|stream| Some((stream, cluster.table(stream.id())?))) else {
            return then(Appended::Failed);
        };
        let (token, key) = log::partition_of(shard);
        let purpose = Purpose::Append(Box::new(PendingAppend { shard, append, ttl_s: stream.ttl_s, then }));
        let mut transaction = Transaction::new(epoch_log.clone(), token, key, purpose, deadline_ms);
        transaction.level = ConsistencyLevel::Quorum;
        self.in_turn(|turn| self.proposer.enqueue(transaction, turn));
    }
}

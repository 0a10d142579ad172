//! Charges a read to the role that has sent it.

use starling_coordinate::Order;
use starling_cql_lite::protocol::error::CqlError;
use starling_storage::packed::PackedRead;

use super::ReadRun;
use crate::replica::serving::BRIEF_ROWS_MAX;
use crate::shared::workloads::work;

impl ReadRun {
    /// Names the role in the orders of a command.
    #[inline]
    pub(in crate::coordinator) fn tag(&self, orders: &mut [Order]) {
        if let Some(account) = &self.call.account {
            orders.iter_mut().for_each(|order| account.tag().add_to(&mut order.leg));
        }
    }

    #[inline]
    pub(super) fn charge(&self, outcome: &Result<PackedRead, CqlError>) {
        if let (Some(account), Ok(read)) = (&self.call.account, outcome) {
            let decoded: usize = read.result.partitions.iter().map(|partition| partition.rows.len()).sum();
            let rows = (read.rows.len() + decoded) as u64 + u64::from(read.dead_rows.count);
            let (replicas, paxos_ns) =
                (self.requirement.required(), if self.serial.is_some() { work::PAXOS_NS } else { 0 });
            account.charge(
                work::of_read(replicas, rows, read.size_bytes() as u64, BRIEF_ROWS_MAX)
                    + u64::from(replicas) * paxos_ns,
            );
        }
    }
}

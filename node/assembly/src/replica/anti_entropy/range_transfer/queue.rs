//! The ranges whose transfers are unfinished. A join has a transfer for each range of each table, so a step must not walk all transfers.

use std::collections::{BTreeMap, BTreeSet};

use super::range::{RangeTransfer, TransferredRange};

/// An index of the receiver's transfers. Call [`RangeQueue::update`] whenever a transfer has advanced or begins again.
#[derive(Debug, Default)]
pub(super) struct RangeQueue {
    /// The ranges whose changes are being streamed.
    pub changes: BTreeSet<TransferredRange>,
    /// The ranges whose full copy is unfinished.
    pub copies: BTreeSet<TransferredRange>,
}

impl RangeQueue {
    pub fn of(transfers: &BTreeMap<TransferredRange, RangeTransfer>) -> Self {
        let mut queue = RangeQueue::default();
        for (range, transfer) in transfers {
            queue.update(*range, transfer);
        }
        queue
    }

    pub fn update(&mut self, range: TransferredRange, transfer: &RangeTransfer) {
        self.changes.remove(&range);
        self.copies.remove(&range);
        if transfer.needs_full_copy() {
            self.copies.insert(range);
        } else if !transfer.is_done() {
            self.changes.insert(range);
        }
    }
}

#[cfg(test)]
mod tests {
    use starling_cluster::LogPosition;
    use starling_ring::{HostId, Token};
    use starling_storage::model::{TableId, TableRef};
    use starling_storage::store::stream::StreamPosition;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_range_is_queued_for_its_copy_then_for_its_changes_and_then_no_more() {
        let table = TableRef { id: TableId(1), incarnation: 0 };
        let range = TransferredRange { table, start: Token(0), end: Token(1), since: LogPosition::ZERO };
        let sources = [1, 2].map(|number| HostId(Uuid::from_u128(number))).to_vec();
        let (mut queue, mut transfer) =
            (RangeQueue::default(), RangeTransfer::new(sources, false, LogPosition::ZERO, None));
        for expected in [(1, 0), (0, 1), (0, 0)] {
            queue.update(range, &transfer);
            assert_eq!((queue.copies.len(), queue.changes.len()), expected);
            transfer.advance(StreamPosition::END);
        }
    }
}

//! Holds back the messages that were sent after a snapshot, until this node has taken its checkpoint of that snapshot.

use starling_cluster::LogPosition;
use starling_message::AfterSnapshot;
use starling_ring::HostId;

use crate::node::Node;
use crate::shared::depths::Depth;

impl Node {
    /// The size of the messages that wait until this node has taken its checkpoint, in bytes, and its limit.
    pub fn held_for_snapshot(&self) -> Depth {
        self.context.cut.depth()
    }

    fn position(&self) -> LogPosition {
        self.cluster_state().map_or(LogPosition::ZERO, |cluster| cluster.metadata.position)
    }

    /// Acts on a marked message, or holds it until this node has the snapshot's entry.
    pub(super) fn on_marked_message(&self, from: HostId, marked: AfterSnapshot) {
        let snapshot = marked.snapshot;
        if snapshot <= self.position() {
            return marked.open().into_iter().for_each(|message| self.take_message(from, message));
        }
        if self.context.cut.hold(from, self.context.now().us, marked) {
            self.epoch_log.fetch_if_newer(from, snapshot);
        }
        // The entry may have come meanwhile.
        self.release_marked_messages();
    }

    /// Acts on the held messages whose snapshot this node has taken by now.
    pub(super) fn release_marked_messages(&self) {
        let (position, now_us) = (self.position(), self.context.now().us);
        while let Some((from, marked)) = self.context.cut.take_due(position, now_us) {
            marked.open().into_iter().for_each(|message| self.take_message(from, message));
        }
    }
}

//! Keeps a page of a serial read from showing part of a conditional write. A page that needs several commands is read in several
//! rounds of Paxos. If a conditional write is decided between two rounds, the page is read again, in larger parts.

use bytes::Bytes;
use starling_message::Ballot;
use starling_planted::{Bug, is_planted};
use starling_query::plan::{ReadOperation, ReadProgress};
use starling_storage::model::{ReadCommand, TableRef};

/// Each restart multiplies the limits of a command by this factor.
const GROWTH: u32 = 16;
/// Maximum size of a part, in bytes. A page that needs more data succeeds only if no conditional write comes between its parts.
const PART_BYTES_MAX: u32 = 16 << 20;

/// The state of a partition that a round has read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Version {
    pub key: Bytes,
    /// TRUNCATE changes this.
    pub table: TableRef,
    /// The origin of the last conditional write.
    pub last_write: Ballot,
}

/// The parts of one page.
pub(super) struct SerialPage {
    operation: ReadOperation,
    /// The version of the last part that the page has taken.
    taken: Option<Version>,
    /// The version of the part in flight.
    pub found: Option<Version>,
    /// The factor for the limits of commands.
    scale: u32,
}

impl SerialPage {
    pub fn new(operation: ReadOperation) -> Self {
        SerialPage { operation, taken: None, found: None, scale: 1 }
    }

    /// Raises the limits of a command after a restart.
    pub fn enlarge(&self, command: &mut ReadCommand) {
        if command.narrowing.is_none() {
            command.row_limit = command.row_limit.saturating_mul(self.scale);
            command.per_partition_limit = command.per_partition_limit.saturating_mul(self.scale);
            command.size_limit_bytes = command.size_limit_bytes.saturating_mul(self.scale).min(PART_BYTES_MAX);
        }
    }

    /// Takes note that the page begins again for another reason.
    pub fn forget_parts(&mut self) {
        self.taken = None;
    }

    /// Takes note that the part in flight has ended. If its partition has changed since the previous part, returns the progress
    /// with which the page begins again.
    pub fn restart_if_changed(&mut self) -> Option<ReadProgress> {
        let before = std::mem::replace(&mut self.taken, self.found.take());
        let has_changed =
            before.zip(self.taken.as_ref()).is_some_and(|(before, now)| before.key == now.key && before != *now);
        if !has_changed || is_planted(Bug::SerialReadInParts) {
            return None;
        }
        (self.taken, self.scale) = (None, self.scale.saturating_mul(GROWTH));
        Some(ReadProgress::new(self.operation.clone()))
    }
}

//! Walks through a token range of a table in batches, and divides the ring among the nodes.

use starling_catalog::schema::Table;
use starling_query::plan::scan_command;
use starling_ring::Token;
use starling_storage::model::{Position, ReadCommand};

use crate::shared::cluster_state::ClusterState;

/// The number of rows in a batch.
pub(super) const BATCH_ROWS: u32 = 512;
/// All tokens.
pub(super) const RING: (Token, Token) = (Token::MIN, Token::MAX);

/// The rest of a token range.
#[derive(Clone, Debug)]
pub(super) struct Walk {
    /// The rows up to this token are done.
    pub reached: Token,
    pub end: Token,
    resume: Option<Position>,
}

impl Walk {
    pub fn new((reached, end): (Token, Token)) -> Self {
        Walk { reached, end, resume: None }
    }

    /// The command that reads the next batch.
    pub fn command(&self, table: &Table, now_s: i64) -> ReadCommand {
        ReadCommand { resume: self.resume.clone(), ..scan_command(table, (self.reached, self.end), BATCH_ROWS, now_s) }
    }

    /// Moves past a batch whose answer has ended at `truncated_at`. Returns whether the range is done.
    pub fn advance(&mut self, truncated_at: Option<Position>) -> bool {
        self.reached = truncated_at.as_ref().map_or(self.end, |position| Token(position.token.0.saturating_sub(1)));
        self.resume = truncated_at;
        self.resume.is_none()
    }
}

/// This node's part of the ring, if the members with data of a keyspace divide the ring evenly. `None` if it has no such data.
pub(super) fn own_share(cluster: &ClusterState, keyspace: &str) -> Option<(Token, Token)> {
    let is_member = |index: &&u16| {
        cluster.topology().member(**index).is_some_and(|node| cluster.metadata.member(node.host_id).is_some())
    };
    let holders: Vec<u16> = cluster.ranges(keyspace)?.holders().iter().filter(is_member).copied().collect();
    let place = holders.iter().position(|index| *index == cluster.local_index)?;
    let bound = |place: usize| {
        Token((i128::from(i64::MIN) + i128::from(u64::MAX) * place as i128 / holders.len() as i128) as i64)
    };
    Some((bound(place), bound(place + 1)))
}

//! Divides the ring among the nodes, and a node's share into batches.

use starling_catalog::schema::Table;
use starling_query::plan::scan_command;
use starling_ring::Token;
use starling_storage::model::ReadCommand;
use starling_storage::walk::TableWalk;

use crate::shared::cluster_state::ClusterState;

/// The number of rows in a batch.
pub(super) const BATCH_ROWS: u32 = 512;
/// All tokens.
pub(super) const RING: (Token, Token) = (Token::MIN, Token::MAX);

/// The command that reads the next batch of a walk.
pub(super) fn batch_command(walk: &TableWalk, table: &Table, now_s: i64) -> ReadCommand {
    ReadCommand { resume: walk.position().cloned(), ..scan_command(table, walk.rest(), BATCH_ROWS, now_s) }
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

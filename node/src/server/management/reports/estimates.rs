//! `system.size_estimates` and `system.table_estimates`, by which Spark and other tools size their scans.
//!
//! Tokens spread partitions evenly. So a range gets the share of the table's partitions that its width has of this node's ranges.

use starling_assembly::ClusterState;
use starling_query::system::ReportRow;
use starling_ring::Token;

use super::Survey;

/// The share of the ring, up to `end`, of which this node is a replica in a keyspace.
pub(super) fn share_up_to(cluster: &ClusterState, keyspace: &str, end: Token) -> f64 {
    let ranges = cluster.placement(keyspace).into_iter().flat_map(|placement| placement.ranges());
    let own = ranges.filter(|(start, _, replicas)| *start < end && replicas.contains(&cluster.local_index));
    own.map(|(start, last, _)| share(start, last.min(end))).sum()
}

fn share(start: Token, end: Token) -> f64 {
    start.distance_to(end) as f64 / u64::MAX as f64
}

/// The ranges that end with a token of this node, in the ring of all nodes or in that of its datacenter. As in
/// Cassandra, the range that wraps around is split in two at the lowest token.
fn primary_ranges(cluster: &ClusterState, is_local: bool) -> Vec<(Token, Token)> {
    let topology = cluster.topology();
    let is_in_ring =
        |owner: u16| !is_local || topology.datacenter_of(owner) == topology.datacenter_of(cluster.local_index);
    let ring: Vec<(Token, u16)> = topology.ring().iter().copied().filter(|(_, owner)| is_in_ring(*owner)).collect();
    let starts = [Token::MIN].into_iter().chain(ring.iter().map(|(token, _)| *token));
    let ends = ring.iter().copied().chain(ring.first().map(|(_, owner)| (Token::MIN, *owner)));
    let own = starts.zip(ends).filter(|(start, (end, owner))| *owner == cluster.local_index && start != end);
    own.map(|(start, (end, _))| (start, end)).collect()
}

fn rows(survey: &Survey, cluster: &ClusterState, is_local: bool) -> Vec<ReportRow> {
    let (ranges, mut rows) = (primary_ranges(cluster, is_local), Vec::new());
    for table in cluster.tables_and_views() {
        let (total, stored) = (survey.of(table).total, share_up_to(cluster, &table.keyspace, Token::MAX));
        for (start, end) in ranges.iter().filter(|_| stored > 0.0) {
            rows.push(vec![
                ("keyspace_name", table.keyspace.as_str().into()),
                ("table_name", table.name.as_str().into()),
                ("range_start", start.to_string().into()),
                ("range_end", end.to_string().into()),
                ("mean_partition_size", total.bytes.checked_div(total.partitions).unwrap_or(0).into()),
                ("partitions_count", ((total.partitions as f64 * share(*start, *end) / stored).round() as u64).into()),
            ]);
        }
    }
    rows
}

pub(super) fn size_estimates(survey: &Survey, cluster: &ClusterState) -> Vec<ReportRow> {
    rows(survey, cluster, false)
}

pub(super) fn table_estimates(survey: &Survey, cluster: &ClusterState) -> Vec<ReportRow> {
    let mut all = Vec::new();
    for (range_type, is_local) in [("primary", false), ("local_primary", true)] {
        all.extend(
            rows(survey, cluster, is_local)
                .into_iter()
                .map(|row| [row, vec![("range_type", range_type.into())]].concat()),
        );
    }
    all
}

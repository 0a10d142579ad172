//! The reports on the requests that this node has coordinated.

use std::sync::atomic::{AtomicU64, Ordering};

use starling_assembly::statistics::{SlowRequest, StatementStats};
use starling_assembly::{ClusterState, Node};
use starling_catalog::schema::Table;
use starling_query::plan::partition_key_text;
use starling_query::system::{Fact, ReportRow};
use starling_ring::Token;

use crate::server::machine::process::clock;

/// A token as text, because JSON's numbers are not exact everywhere. The token of a masked key would help to guess that key.
pub(super) fn token_text(table: &Table, token: Token) -> Fact {
    table.partition_key().iter().all(|column| column.mask.is_none()).then(|| token.to_string()).into()
}

pub(super) fn hot_partitions(node: &Node, cluster: &ClusterState) -> Vec<ReportRow> {
    let (mut ranks, mut rows) = ([0_u64; 2], Vec::new());
    for hot in node.statistics().hot_partitions(clock::monotonic_us()) {
        let Some(table) = cluster.table(hot.table) else { continue };
        let rank = &mut ranks[usize::from(hot.is_written)];
        *rank += 1;
        rows.push(vec![
            ("kind", if hot.is_written { "write" } else { "read" }.into()),
            ("rank", (*rank).into()),
            ("keyspace_name", table.keyspace.as_str().into()),
            ("table_name", table.name.as_str().into()),
            ("partition_key", hot.key.map(|key| partition_key_text(table, &key)).into()),
            ("partition_token", token_text(table, hot.token)),
            ("per_second", hot.per_second.into()),
        ]);
    }
    rows
}

pub(super) fn contended_partitions(node: &Node, cluster: &ClusterState) -> Vec<ReportRow> {
    let mut rows = Vec::new();
    for partition in node.attempt_metrics().0.contended(clock::monotonic_us()) {
        let Some(table) = cluster.table(partition.table) else { continue };
        rows.push(vec![
            ("keyspace_name", table.keyspace.as_str().into()),
            ("table_name", table.name.as_str().into()),
            ("rank", (rows.len() as u64 + 1).into()),
            ("partition_key", partition.key.map(|key| partition_key_text(table, &key)).into()),
            ("partition_token", token_text(table, partition.token)),
            ("waits", partition.waits.into()),
            ("abandoned_locks", partition.abandoned_locks.into()),
        ]);
    }
    rows
}

fn names(statement: &StatementStats) -> ReportRow {
    vec![
        ("keyspace_name", statement.keyspace.as_str().into()),
        ("table_name", statement.table_name.as_str().into()),
        ("statement", statement.text.as_str().into()),
    ]
}

pub(super) fn slow_requests(node: &Node) -> Vec<ReportRow> {
    let row = |request: SlowRequest| {
        let facts = vec![
            ("number", request.number.into()),
            ("ended_at", Fact::Time(request.ended_at_ms.cast_signed())),
            ("duration_us", request.duration_us.into()),
            ("consistency", request.level.map(|level| level.name()).into()),
            ("outcome", request.outcome.into()),
            ("rows", request.rows.into()),
            ("address", request.client.address.map(|address| address.ip()).into()),
            ("port", request.client.address.map(|address| address.port()).into()),
            ("username", request.client.role.into()),
        ];
        [names(&request.statement), facts].concat()
    };
    node.statistics().slow_requests().into_iter().map(row).collect()
}

pub(super) fn statements(node: &Node) -> Vec<ReportRow> {
    let value = |counter: &AtomicU64| Fact::from(counter.load(Ordering::Relaxed));
    let row = |statement: &StatementStats| {
        let facts = vec![
            ("fingerprint", format!("{:016x}", statement.fingerprint).into()),
            ("executions", value(&statement.executions)),
            ("errors", value(&statement.errors)),
            ("rows", value(&statement.rows)),
            ("total_us", value(&statement.total_us)),
            ("max_us", value(&statement.max_us)),
        ];
        [names(statement), facts].concat()
    };
    let all = node.statistics().statements.all();
    all.iter()
        .filter(|statement| statement.executions.load(Ordering::Relaxed) > 0)
        .map(|statement| row(statement))
        .collect()
}

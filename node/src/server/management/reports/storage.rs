//! The report on how well each table is compressed, and on its expired data that is still stored.

use starling_assembly::ClusterState;
use starling_catalog::schema::Table;
use starling_query::system::{Fact, ReportRow};

use super::Reports;
use super::survey::Amount;

pub(super) fn rows(reports: &Reports, cluster: &ClusterState) -> Vec<ReportRow> {
    let of_table = |table: &Table| {
        let (found, (windows, windows_max)) = (reports.survey.of(table), reports.world.store.window_count(table.table));
        let measured = |count: u64| Fact::from(found.at_ms.map(|_| count));
        let ratio =
            (found.disk_bytes > 0 && found.total.bytes > 0).then(|| found.disk_bytes as f64 / found.total.bytes as f64);
        let facts = [
            ("data_bytes", measured(found.total.bytes)),
            ("disk_bytes", found.disk_bytes.into()),
            ("compression_ratio", ratio.map(|ratio| Fact::Number((ratio * 100.0).round() / 100.0)).into()),
            ("windows", (windows as u64).into()),
            ("windows_limit", (windows_max as u64).into()),
            ("expired_bytes", measured(found.total.expired_bytes)),
            ("expired_waits_for", obstacle(reports, cluster, table, &found.total).into()),
            ("measured_at", found.at_ms.map(Fact::Time).into()),
            ("no_windows_because", window_obstacle(reports, table).map(str::to_owned).into()),
        ];
        super::tables::row(table, facts)
    };
    cluster.tables_and_views().map(|table| of_table(table)).collect()
}

/// The reason why a table that asks for time windows gets none.
fn window_obstacle(reports: &Reports, table: &Table) -> Option<&'static str> {
    if table.asks_for_windows() && table.storage_options().window_s.is_none() {
        return Some("the table has no first clustering column whose type can be a time");
    }
    reports.world.store.window_obstacle(table.table)
}

/// The reason why the table's oldest expired data is still stored.
fn obstacle(
    Reports { node, world, .. }: &Reports,
    cluster: &ClusterState,
    table: &Table,
    found: &Amount,
) -> Option<String> {
    let is_early = world.store.purger().settled(table.table).is_some();
    let due_s =
        if is_early { found.expired_written_s? } else { found.expired_since_s? } + i64::from(table.tombstone_grace_s());
    let has_windows = world.store.window_count(table.table).0 > 0;
    let keyspace = cluster.placement(&table.keyspace)?;
    let is_replica = |index| keyspace.ranges().any(|(.., replicas)| replicas.contains(&index));
    let down = cluster.metadata.members.iter().filter(|member| {
        cluster.topology().index_of(member.host_id).is_some_and(|index| !cluster.is_alive(index) && is_replica(index))
    });
    let down = Vec::from_iter(down.map(|member| member.listen_address.to_string())).join(", ");
    let is_unrepaired = due_s >= node.table_watermark_s(table.table.id).cast_signed();
    Some(if cluster.metadata.movements.get(&table.keyspace).is_some_and(|movements| !movements.is_empty()) {
        "the end of streaming".into()
    } else if due_s >= node.clock().now_us() / 1_000_000 {
        "gc_grace_seconds".into()
    } else if !down.is_empty() && is_unrepaired {
        format!("repair with {down} (down)")
    } else if is_unrepaired {
        "the next repair".into()
    } else if !down.is_empty() && has_windows {
        format!("the rest of its time window, or repair with {down} (down)")
    } else if has_windows {
        "the rest of its time window".into()
    } else {
        "the next purge".into()
    })
}

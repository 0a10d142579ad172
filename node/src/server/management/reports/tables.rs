//! The reports with rows for each table.

use std::sync::atomic::Ordering;

use starling_assembly::ClusterState;
use starling_catalog::schema::Table;
use starling_query::plan::partition_key_text;
use starling_query::system::{Fact, ReportRow};

use super::Reports;

pub(super) fn row(table: &Table, facts: impl IntoIterator<Item = (&'static str, Fact)>) -> ReportRow {
    let names = [("keyspace_name", table.keyspace.as_str().into()), ("table_name", table.name.as_str().into())];
    names.into_iter().chain(facts).collect()
}

pub(super) fn table_stats(reports: &Reports, cluster: &ClusterState) -> Vec<ReportRow> {
    let of_table = |table: &Table| {
        let (found, counters) = (reports.survey.of(table), reports.node.statistics().statements.table(table.table.id));
        let (reads, writes) = (counters.reads.values(), counters.writes.values());
        let measured = |count: u64| Fact::from(found.at_ms.map(|_| count));
        let facts = [
            ("disk_bytes", found.disk_bytes.into()),
            ("hidden_bytes", hidden_bytes(reports, cluster, table).into()),
            ("data_bytes", measured(found.total.bytes)),
            ("partitions", measured(found.total.partitions)),
            ("rows", measured(found.total.rows)),
            ("tombstones", measured(found.total.tombstones)),
            ("deleted_cells", measured(found.total.deleted_cells)),
            ("largest_partition_bytes", measured(found.largest.first().map_or(0, |largest| largest.amount.bytes))),
            ("measured_at", found.at_ms.map(Fact::Time).into()),
            ("is_estimate", found.is_estimate.into()),
            ("reads", reads.count().into()),
            ("read_p50_us", reads.quantile_us(0.5).into()),
            ("read_p95_us", reads.quantile_us(0.95).into()),
            ("read_p99_us", reads.quantile_us(0.99).into()),
            ("read_max_us", reads.quantile_us(1.0).into()),
            ("writes", writes.count().into()),
            ("write_p50_us", writes.quantile_us(0.5).into()),
            ("write_p95_us", writes.quantile_us(0.95).into()),
            ("write_p99_us", writes.quantile_us(0.99).into()),
            ("write_max_us", writes.quantile_us(1.0).into()),
            ("errors", counters.errors.load(Ordering::Relaxed).into()),
            ("tombstones_read", counters.tombstones_read.load(Ordering::Relaxed).into()),
        ];
        row(table, facts)
    };
    cluster.tables_and_views().map(|table| of_table(table)).collect()
}

/// The size of the files with a table's Paxos state and request ids. The decisions of a keyspace count for its first transactional table.
fn hidden_bytes(reports: &Reports, cluster: &ClusterState, table: &Table) -> u64 {
    let is_first = || {
        let mut tables =
            cluster.schema().keyspaces.get(&table.keyspace).into_iter().flat_map(|all| all.tables.values());
        tables.find(|other| other.is_transactional()).is_some_and(|first| first.table == table.table)
    };
    let decisions = table.decisions_id().filter(|_| is_first()).and_then(|id| cluster.table(id));
    let hidden = table.with_companions().skip(1).chain(decisions.into_iter().flat_map(|one| one.with_companions()));
    hidden.map(|part| reports.world.store.reclaimer().table_file_bytes(part)).sum()
}

pub(super) fn disk_usage(reports: &Reports, cluster: &ClusterState) -> Vec<ReportRow> {
    let mebibytes = |table: &Table| reports.survey.of(table).disk_bytes.div_ceil(1 << 20);
    cluster.tables_and_views().map(|table| row(table, [("mebibytes", mebibytes(table).into())])).collect()
}

pub(super) fn large_partitions(reports: &Reports, cluster: &ClusterState) -> Vec<ReportRow> {
    let mut rows = Vec::new();
    for table in cluster.tables_and_views() {
        let found = reports.survey.of(table);
        for (rank, partition) in (1_u64..).zip(&found.largest) {
            let facts = [
                ("rank", rank.into()),
                ("partition_key", partition_key_text(table, &partition.key).into()),
                ("partition_token", super::requests::token_text(table, partition.token)),
                ("data_bytes", partition.amount.bytes.into()),
                ("rows", partition.amount.rows.into()),
                ("tombstones", partition.amount.tombstones.into()),
                ("measured_at", found.at_ms.map(Fact::Time).into()),
            ];
            rows.push(row(table, facts));
        }
    }
    rows
}

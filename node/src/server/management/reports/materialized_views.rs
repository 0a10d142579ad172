//! The report on materialized views.

use starling_assembly::materialized_views::ViewStatus;
use starling_query::system::ReportRow;

use super::Reports;

pub(super) fn rows(reports: &Reports) -> Vec<ReportRow> {
    let row = |ViewStatus { table, is_built, build_percent, counts, last_error }: ViewStatus| {
        let is_check_pending = reports.node.views.is_check_pending(table.table.id);
        let waiting_for = (is_check_pending || !is_built).then(|| reports.node.describe_awaited()).flatten();
        vec![
            ("keyspace_name", table.keyspace.as_str().into()),
            ("table_name", table.owner_name().into()),
            ("view_name", table.name.as_str().into()),
            ("is_built", is_built.into()),
            ("build_percent", build_percent.into()),
            ("disk_bytes", reports.world.store.reclaimer().table_file_bytes(table.table).into()),
            ("entries_removed", counts.entries_removed.into()),
            ("entries_missing", counts.entries_missing.into()),
            ("last_error", last_error.as_deref().into()),
            ("is_check_pending", is_check_pending.into()),
            ("waiting_for", waiting_for.as_deref().into()),
        ]
    };
    reports.node.views.status().into_iter().map(|status| row(status).into_iter().collect()).collect()
}

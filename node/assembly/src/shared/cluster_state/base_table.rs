//! The plans of a table's materialized views.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use starling_catalog::schema::{Schema, Table};
use starling_cql_lite::protocol::error::CqlError;
use starling_query::plan::ViewPlan;
use starling_storage::model::TableId;

/// A table with materialized views, as of one epoch.
pub(crate) struct BaseTable {
    /// If a view cannot be prepared, writes to the table fail: they would have no entries.
    pub plans: Result<Vec<Arc<ViewPlan>>, CqlError>,
    /// The epoch in which the latest build of a view began.
    pub since_epoch: u64,
    /// The rows that this node has written since the job's last step.
    pub writes: AtomicU64,
}

impl BaseTable {
    pub fn all(schema: &Schema) -> BTreeMap<TableId, BaseTable> {
        let of_table = |table: &Arc<Table>| {
            let since_epoch = table.views.iter().map(|view| view.build.since_epoch).max()?;
            let types = &schema.keyspace(&table.keyspace)?.types;
            let plans = table.views.iter().map(|view| ViewPlan::new(table, view, types).map(Arc::new)).collect();
            Some((table.table.id, BaseTable { plans, since_epoch, writes: AtomicU64::new(0) }))
        };
        schema.tables().filter_map(of_table).collect()
    }
}

//! Materialized views (docs/MATERIALIZED-VIEWS.md). A view stores one *entry* for each row, which has only the row's key in the view.
//!
//! - [`ViewPlan`] translates between the keys of the base table and those of the view.
//! - [`entries`] makes the entries of a write, and judges stored entries.
//! - [`fetch`] reads rows by their keys, and [`read`] turns entries and base rows into the rows of a SELECT.
//!
//! # Format
//!
//! The entries of a view are the rows of an ordinary table with the view's id and the incarnation of its base table. An entry has a row
//! marker, or empty cells in column 0. The path of such a cell is its time of expiry in seconds (i64 big-endian; the highest value
//! means never). The base row's partition key follows, if the entry's key cannot tell its bytes.

mod entries;
mod fetch;
pub(super) mod read;
mod row_filter;

use std::sync::Arc;

use bytes::Bytes;
use starling_catalog::schema::{ColumnKind, MaterializedView, Schema, Table, UserTypes};
use starling_cql_lite::protocol::error::CqlError;
use starling_model::live::{LiveRow, is_live};
use starling_model::model::{ColumnId, Position, Row};
use starling_planted::{Bug, is_planted};
use starling_ring::Token;

pub(crate) use entries::group;
pub use entries::{NewEntries, Standing, StoredEntry};
pub use fetch::{RowFetch, scan_command};

use super::errors::invalid;
use super::keys::{self, ClusteringLayout};
use super::names::TableInfo;
use row_filter::RowFilter;

/// The token of the view's partition for the empty value, which no table can have as a key. As in Cassandra, a scan returns it first.
pub(super) const EMPTY_KEY_TOKEN: Token = Token(i64::MIN + 1);

/// The encoding of a table's primary key.
#[derive(Debug)]
struct KeyLayout {
    partition_columns: usize,
    clustering: ClusteringLayout,
}

impl KeyLayout {
    fn of(table: &Arc<Table>) -> Self {
        let info = TableInfo::new(Arc::clone(table), false);
        KeyLayout { partition_columns: info.partition_key.len(), clustering: ClusteringLayout::new(&info) }
    }

    /// The values of a row's key columns. `None` if the row lacks some, as a row of a compact table may.
    fn values(&self, row: &Position) -> Result<Option<Vec<Bytes>>, CqlError> {
        let damaged = || CqlError::Server("damaged partition key".into());
        let mut values = keys::split_partition_key(&row.key, self.partition_columns).ok_or_else(damaged)?.into_owned();
        values.extend(self.clustering.decode(row.clustering.as_deref().unwrap_or_default())?);
        Ok((values.len() == self.partition_columns + self.clustering.len()).then_some(values))
    }

    /// The position of the row with these values in its key columns.
    fn position(&self, values: &[&Bytes]) -> Result<Position, CqlError> {
        let (partition, components) = values.split_at(self.partition_columns);
        let (token, key) = match partition {
            [only] if only.is_empty() => (EMPTY_KEY_TOKEN, Bytes::new()),
            _ => keys::partition_key(partition).map(|key| (Token::from_key(&key), key))?,
        };
        let mut clustering = Vec::new();
        for (place, value) in components.iter().enumerate() {
            clustering.extend(self.clustering.component(place, value)?);
        }
        Ok(Position { token, key, clustering: Some(clustering.into()) })
    }
}

/// A view, prepared for reads and writes.
#[derive(Debug)]
pub struct ViewPlan {
    /// The view's table.
    pub table: Arc<Table>,
    /// The base table.
    pub base: Arc<Table>,
    /// The view's definition.
    pub definition: Arc<MaterializedView>,
    own_key: KeyLayout,
    base_key: KeyLayout,
    /// For each column of the view's key: its place in the base table's key; `None` for `key_column`.
    sources: Vec<Option<usize>>,
    /// The regular column of the base table that is part of the view's key.
    key_column: Option<ColumnId>,
    filter: Option<RowFilter>,
}

impl ViewPlan {
    /// Prepares one of the views of `base`. `types` are those of its keyspace.
    ///
    /// # Errors
    /// `Invalid` if the values of the WHERE clause do not fit the columns.
    pub fn new(base: &Arc<Table>, definition: &Arc<MaterializedView>, types: &UserTypes) -> Result<Self, CqlError> {
        let table = Arc::new(base.view_table(definition));
        let base_key = || base.columns.iter().take_while(|column| column.kind.is_primary_key());
        let sources: Vec<Option<usize>> =
            definition.key.iter().map(|(id, _)| base_key().position(|column| column.id == *id)).collect();
        Ok(ViewPlan {
            own_key: KeyLayout::of(&table),
            base_key: KeyLayout::of(base),
            key_column: sources.iter().position(Option::is_none).map(|place| definition.key[place].0),
            sources,
            filter: RowFilter::of(base, definition, types)?,
            table,
            base: Arc::clone(base),
            definition: Arc::clone(definition),
        })
    }

    /// The position in the view of a base row whose key column has this value. `None` if the view does not select the row.
    ///
    /// # Errors
    /// `Invalid` if the view's key would be too long.
    fn position_of(&self, row: &Position, value: Option<&Bytes>) -> Result<Option<Position>, CqlError> {
        let Some(values) = self.base_key.values(row)? else { return Ok(None) };
        if !self.filter.as_ref().map_or(Ok(true), |filter| filter.selects(row, &values))? {
            return Ok(None);
        }
        let own: Option<Vec<&Bytes>> =
            self.sources.iter().map(|source| source.map_or(value, |place| values.get(place))).collect();
        own.map(|own| self.own_key.position(&own)).transpose()
    }

    /// The partition of the view that has the rows for a queried key. The base table does not keep the spelling of a value in a
    /// clustering key, so a query for the decimal 2.50 has to read the partition 2.5.
    pub(super) fn stored_partition_key(&self, key: &Bytes) -> Result<Bytes, CqlError> {
        let Some(values) = keys::split_partition_key(key, self.own_key.partition_columns) else {
            return Ok(key.clone());
        };
        let stored = |(value, source): (&Bytes, &Option<usize>)| match source
            .and_then(|place| place.checked_sub(self.base_key.partition_columns))
        {
            Some(position) => self.base_key.clustering.as_stored(position, value),
            None => Ok(value.clone()),
        };
        keys::partition_key(&values.iter().zip(&self.sources).map(stored).collect::<Result<Vec<_>, _>>()?)
    }

    /// The base row that a position in the view stands for.
    fn base_position(&self, position: &Position) -> Result<Position, CqlError> {
        let values =
            self.own_key.values(position)?.ok_or_else(|| CqlError::Server("a view has a damaged entry".into()))?;
        let mut placed: Vec<(usize, &Bytes)> =
            self.sources.iter().zip(&values).filter_map(|(source, value)| Some(((*source)?, value))).collect();
        placed.sort_unstable_by_key(|(place, _)| *place);
        self.base_key.position(&placed.into_iter().map(|(_, value)| value).collect::<Vec<_>>())
    }

    /// Where the view shows a stored base row at a time; `None` if it does not show the row.
    fn shown_at(&self, position: &Position, row: &Row, now_s: i64) -> Option<Position> {
        let live = LiveRow::new(&[], row, if is_planted(Bug::KeyNeverExpires) { 0 } else { now_s });
        let value = match self.key_column {
            Some(column) => Some(live.cell(column)?.value),
            None if self.is_alive(row, now_s) => None,
            None => return None,
        };
        // Only a row from before the view can have a key that is too long. The build has reported it.
        self.position_of(position, value).ok().flatten()
    }

    /// Whether a row is alive without the values of dropped columns.
    fn is_alive(&self, row: &Row, now_s: i64) -> bool {
        let is_dropped = |id: ColumnId| id.0 < self.base.next_column_id && self.base.column_by_id(id).is_none();
        let has_marker = is_live(&Row { marker: row.marker, ..Row::default() }, now_s);
        has_marker || LiveRow::new(&[], row, now_s).cells().any(|cell| !is_dropped(cell.column))
    }

    fn shows_cells_of(&self, id: ColumnId) -> bool {
        self.table.column_by_id(id).is_some_and(|column| column.kind == ColumnKind::Regular)
    }
}

/// Checks the WHERE clauses of the views that a schema change may have affected. A renamed field of a type can break a clause.
pub(crate) fn check_views(before: &Schema, after: &Schema) -> Result<(), CqlError> {
    for keyspace in after.keyspaces.values() {
        for base in keyspace.tables.values().filter(|table| !table.views.is_empty()) {
            let old = before.table(&base.keyspace, &base.name);
            for view in base.views.iter().filter(|_| old.is_none_or(|old| !Arc::ptr_eq(old, base))) {
                let is_new = old.is_none_or(|old| old.views.iter().all(|other| other.id != view.id));
                ViewPlan::new(base, view, &keyspace.types).map_err(|error| match is_new {
                    true => error,
                    false => invalid(format!(
                        "The WHERE clause of materialized view '{}' would become invalid: {error}",
                        view.name
                    )),
                })?;
            }
        }
    }
    Ok(())
}

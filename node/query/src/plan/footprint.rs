//! Measures the properties of a request that guardrails restrict, before the request is executed.

use starling_catalog::schema::{ClientTimestamps, TableRole};
use starling_cql_lite::collection::{all_elements, tuple_fields};
use starling_cql_lite::protocol::error::CqlError;
use starling_cql_lite::types::CqlType;
use starling_cql_lite::value::ValueError;

use super::errors::invalid;
use super::keys::ClusteringLayout;
use super::modification::assignment::Change;
use super::modification::attributes::Attributes;
use super::modification::statement::Modification;
use super::names::TableInfo;
use super::restrictions::restriction::{PartitionRestriction, Restrictions};
use super::restrictions::{clustering, locate};
use super::selection::read;
use super::selection::select::SelectPlan;
use super::values::{Environment, TermValue};

/// The highest measures among the statements of a request.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Footprint {
    /// Whether a SELECT has ALLOW FILTERING.
    pub allows_filtering: bool,
    /// The number of partitions that a SELECT names.
    pub selected_partitions: usize,
    /// The number of partition keys, or of clustering keys, that a statement names.
    pub combinations: usize,
    /// The page size; 0 if the result needs no paging.
    pub page_rows: usize,
    /// The size of a written value. In a collection that is not frozen, each key and each element is a value.
    pub value_bytes: usize,
    /// The size of the keys and elements that a statement writes to a collection.
    pub collection_bytes: usize,
    /// The number of items that a statement writes to a collection.
    pub collection_items: usize,
    /// The earliest and the latest USING TIMESTAMP, in microseconds since 1970.
    pub timestamps_us: Option<(i64, i64)>,
    /// Whether a write takes the timestamp that the driver has sent, unless the request is conditional.
    pub takes_driver_timestamp: bool,
}

impl Footprint {
    pub(super) fn add_select(
        &mut self,
        plan: &SelectPlan,
        environment: &Environment<'_>,
        page_size: Option<u32>,
    ) -> Result<(), CqlError> {
        if plan.info.captured.is_some() || plan.info.table.role() == TableRole::Cursors {
            // The driver's consumer writes these statements, so its user could not change them.
            return Ok(());
        }
        self.allows_filtering |= plan.allows_filtering;
        let partitions = self.add_keys(&plan.info, &plan.layout, &plan.restrictions, environment);
        self.selected_partitions = self.selected_partitions.max(partitions);
        let limit = read::limit(plan.limit.as_ref(), environment, "LIMIT")?.filter(|_| !plan.aggregates());
        let is_paged = |rows: &u32| i32::try_from(*rows).is_ok() && limit.is_none_or(|limit| limit > *rows);
        self.page_rows = self.page_rows.max(page_size.filter(is_paged).unwrap_or(0) as usize);
        Ok(())
    }

    /// Returns the number of named partitions. Invalid keys count as none: binding refuses them, unless the statement selects nothing.
    fn add_keys(
        &mut self,
        info: &TableInfo,
        layout: &ClusteringLayout,
        restrictions: &Restrictions,
        environment: &Environment<'_>,
    ) -> usize {
        let partitions = match &restrictions.partition {
            PartitionRestriction::Keys(choices) => {
                locate::partition_keys(info, choices, environment).map_or(0, |keys| keys.len())
            }
            PartitionRestriction::Token(_) | PartitionRestriction::All => 0,
        };
        let rows =
            clustering::clustering_prefixes(info, layout, restrictions, environment).map_or(0, |keys| keys.len());
        self.combinations = self.combinations.max(partitions).max(rows);
        partitions
    }

    pub(super) fn add_attributes(
        &mut self,
        attributes: &Attributes,
        environment: &Environment<'_>,
    ) -> Result<(), CqlError> {
        if let Some(at_us) = attributes.timestamp_us(environment)? {
            let (earliest_us, latest_us) = self.timestamps_us.unwrap_or((at_us, at_us));
            self.timestamps_us = Some((earliest_us.min(at_us), latest_us.max(at_us)));
        }
        Ok(())
    }

    pub(super) fn add_modification(
        &mut self,
        plan: &Modification,
        environment: &Environment<'_>,
        has_batch_timestamp: bool,
    ) -> Result<(), CqlError> {
        let table = &plan.info.table;
        self.takes_driver_timestamp |= !has_batch_timestamp
            && table.options.client_timestamps() == ClientTimestamps::Honour
            && !table.is_counter()
            && plan.attributes.timestamp_us(environment)?.is_none();
        self.add_write(plan, environment, false)
    }

    /// The references of a transaction are still null. A value that is invalid with those nulls is left out.
    pub(super) fn add_write(
        &mut self,
        plan: &Modification,
        environment: &Environment<'_>,
        has_references: bool,
    ) -> Result<(), CqlError> {
        self.add_keys(&plan.info, &plan.layout, &plan.restrictions, environment);
        self.add_attributes(&plan.attributes, environment)?;
        for assignments in
            [&plan.statics, &plan.regular].into_iter().flat_map(|all| all.chunk_by(|a, b| a.column == b.column))
        {
            let mut column = WrittenColumn::default();
            for assignment in assignments {
                let added = column.add(&assignment.change, &plan.info.column(assignment.column).cql_type, environment);
                added.or_else(|error| if has_references { Ok(()) } else { Err(error) })?;
            }
            self.value_bytes = self.value_bytes.max(column.value_bytes);
            self.collection_items = self.collection_items.max(column.items);
            self.collection_bytes = self.collection_bytes.max(column.item_bytes);
        }
        Ok(())
    }
}

/// The values that one statement writes to one column.
#[derive(Default)]
struct WrittenColumn {
    /// The size of the largest value.
    value_bytes: usize,
    items: usize,
    item_bytes: usize,
}

impl WrittenColumn {
    fn add(&mut self, change: &Change, cql_type: &CqlType, environment: &Environment<'_>) -> Result<(), CqlError> {
        let (term, key) = match change {
            Change::Set(term)
            | Change::Add(term)
            | Change::Prepend(term)
            | Change::Increase(term, _)
            | Change::SetField(_, term) => (term, None),
            Change::SetElement { key, value } => (value, matches!(cql_type, CqlType::Map(..)).then_some(key)),
            Change::Clear | Change::Remove(_) | Change::DeleteElement(_) | Change::Count { .. } => return Ok(()),
        };
        let TermValue::Value(wire) = term.evaluate(environment)? else { return Ok(()) };
        let largest = match change {
            Change::SetField(..) => wire.len(),
            Change::SetElement { .. } => {
                let key = key.map(|key| key.evaluate(environment)).transpose()?;
                let key_bytes = if let Some(TermValue::Value(key)) = key { key.len() } else { 0 };
                self.items += 1;
                self.item_bytes += key_bytes + wire.len();
                key_bytes.max(wire.len())
            }
            _ => self.add_whole(&wire, cql_type).map_err(|error| invalid(error.to_string()))?,
        };
        self.value_bytes = self.value_bytes.max(largest);
        Ok(())
    }

    /// Adds a value of the column's own type. Returns the size of its largest cell.
    fn add_whole(&mut self, wire: &[u8], cql_type: &CqlType) -> Result<usize, ValueError> {
        let mut parts = Vec::new();
        if cql_type.is_collection() && !wire.is_empty() {
            let per_item = if matches!(cql_type.unfrozen(), CqlType::Map(..)) { 2 } else { 1 };
            parts = all_elements(wire, per_item)?;
            self.items += parts.len() / per_item;
            self.item_bytes += parts.iter().map(|part| part.len()).sum::<usize>();
        } else if let CqlType::Udt { fields, .. } = cql_type {
            parts.extend(tuple_fields(wire, fields.len())?.into_iter().flatten());
        }
        Ok(if cql_type.is_multi_cell() { parts.iter().map(|part| part.len()).max().unwrap_or(0) } else { wire.len() })
    }
}

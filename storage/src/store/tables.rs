//! The current tables and incarnations, according to the schema.

use std::collections::HashMap;

use crate::model::{ColumnId, TableId, TableRef};

use super::Refusal;

/// The current incarnation of each table. Until the schema is known, all tables are accepted.
#[derive(Debug, Default)]
pub(crate) struct Tables {
    known: Option<Known>,
    /// The dropped columns of the tables that have any, in ascending order.
    pub(crate) dropped_columns: HashMap<TableId, Vec<ColumnId>>,
}

#[derive(Debug)]
struct Known {
    incarnations: HashMap<TableId, u32>,
    /// Tables with lower ids that are not current were dropped.
    next_table_id: u32,
}

impl Tables {
    pub(crate) fn set(&mut self, tables: &[TableRef], next_table_id: u32) {
        let incarnations = tables.iter().map(|table| (table.id, table.incarnation)).collect();
        self.known = Some(Known { incarnations, next_table_id });
    }

    /// The dropped columns of a table, in ascending order.
    pub(crate) fn dropped_columns(&self, id: TableId) -> &[ColumnId] {
        self.dropped_columns.get(&id).map_or(&[], Vec::as_slice)
    }

    /// The current incarnation of a table.
    pub(crate) fn current(&self, id: TableId) -> Option<TableRef> {
        let incarnation = *self.known.as_ref()?.incarnations.get(&id)?;
        Some(TableRef { id, incarnation })
    }

    pub(crate) fn check(&self, table: TableRef) -> Result<(), Refusal> {
        let Some(known) = &self.known else {
            return Ok(());
        };
        match known.incarnations.get(&table.id) {
            Some(&current) if table.incarnation == current => Ok(()),
            Some(&current) if table.incarnation > current => Err(Refusal::Behind),
            Some(_) => Err(Refusal::Gone),
            None if table.id.0 < known.next_table_id => Err(Refusal::Gone),
            None => Err(Refusal::Behind),
        }
    }
}

//! The table option `transactional_mode`, and the hidden table in which a keyspace keeps the decisions of its transactions.
//!
//! Each transactional table has the id of that hidden table among its [text options](super::TableOptions::texts), under a name that no
//! option can have. So the decisions outlive TRUNCATE and DROP, for as long as any table may have a lock.
//!
//! # Format
//!
//! A transactional table has the id of its keyspace's table of decisions in its text option `transactions decided in`, and after ALTER
//! TABLE the epoch in `transactions wait since`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use starling_cql_lite::protocol::error::CqlError;
use starling_model::model::{TableId, TableRef};
use uuid::Uuid;

use super::error::{config, invalid};
use super::property::PropertyValue;
use super::{Companion, Keyspace, Schema, Table, TableOptions, TableRole};

pub const OPTION: &str = "transactional_mode";
pub(super) const OFF: &str = "off";
const FULL: &str = "full";
/// The id of the table of decisions. The ids of its companions follow it.
const DECISIONS: &str = "transactions decided in";
/// The epoch in which ALTER TABLE has set the mode. The entry is removed once all replicas have the earlier writes.
const MIGRATING: &str = "transactions wait since";
const COMPANIONS: u32 = Companion::ALL.len() as u32;

pub(super) fn canonical(value: &PropertyValue) -> Result<PropertyValue, CqlError> {
    let text = value.as_text(OPTION)?.to_ascii_lowercase();
    if ![OFF, "mixed_reads", FULL].contains(&text.as_str()) {
        return Err(config(format!("{OPTION} must be off, mixed_reads or full (got {text})")));
    }
    Ok(PropertyValue::string(text))
}

/// Checks and completes a schema in which a statement has created or altered a table.
pub(super) fn follow_option(before: &Schema, next: &mut Schema, keyspace: &str, name: &str) -> Result<(), CqlError> {
    let Some(table) = next.table(keyspace, name) else { return Ok(()) };
    if !table.is_transactional() && before.table(keyspace, name).is_some_and(|old| old.is_transactional()) {
        return Err(invalid(format!(
            "{OPTION} cannot be switched off again. Copy the rows of {keyspace}.{name} to a table without it"
        )));
    }
    if table.is_transactional() && table.is_counter() {
        return Err(invalid(format!("A table with counters cannot have {OPTION}. Use a column of the type bigint")));
    }
    next.add_transaction_tables(keyspace)
}

impl Table {
    /// Whether all writes to the table use Paxos, and transactions may use the table.
    #[doc(hidden)]
    #[inline]
    pub fn is_transactional(&self) -> bool {
        self.options.texts.contains_key(OPTION) && self.role() == TableRole::User
    }

    /// Whether all reads of partitions are serial.
    #[doc(hidden)]
    #[inline]
    pub fn has_serial_reads(&self) -> bool {
        self.is_transactional() && self.options.texts[OPTION].trim_matches('\'') == FULL
    }

    /// The table that has the decisions of this table's transactions.
    #[doc(hidden)]
    pub fn decisions_id(&self) -> Option<TableId> {
        self.options.texts.get(DECISIONS)?.parse().ok().map(TableId)
    }

    /// The epoch in which the table became transactional, while replicas may still lack earlier writes.
    #[doc(hidden)]
    pub fn migrating_since_epoch(&self) -> Option<u64> {
        self.options.texts.get(MIGRATING)?.parse().ok()
    }

    /// The Paxos state of this table and of its decisions, which a restore needs to make transactions whole.
    #[doc(hidden)]
    pub fn transaction_state(&self) -> Option<[TableRef; 2]> {
        let decisions = TableRef { id: TableId(self.decisions_id()?.0 + 1), incarnation: 0 };
        Some([self.companion(Companion::Paxos)?, decisions])
    }

    /// Prepares a copy of this table's definition for [`Schema::add_transaction_tables`].
    #[doc(hidden)]
    pub fn forget_transactions(&mut self) {
        self.options.texts.retain(|name, _| name != DECISIONS && name != MIGRATING);
    }

    /// This table with the options of the table that it is a copy of. It keeps its own mode, its own table of decisions, and the mark of its restore.
    #[doc(hidden)]
    #[must_use]
    pub fn with_options_of_copy(&self, options: &TableOptions) -> Table {
        let (mut table, is_own) = (Table { options: options.clone(), ..self.clone() }, |name: &str| {
            [OPTION, DECISIONS, MIGRATING, super::incomplete::MARK].contains(&name)
        });
        table.options.texts.retain(|name, _| !is_own(name));
        table.options.texts.extend(self.options.texts.clone().into_iter().filter(|(name, _)| is_own(name)));
        table
    }
}

impl Keyspace {
    fn decisions_id(&self) -> Option<TableId> {
        self.tables.values().find_map(|table| table.decisions_id())
    }

    /// The ids of the table of decisions and of its companions.
    pub(super) fn stored_decisions(&self) -> impl Iterator<Item = TableRef> + use<> {
        let ids = self.decisions_id().into_iter().flat_map(|first| first.0..=first.0 + COMPANIONS);
        ids.map(|id| TableRef { id: TableId(id), incarnation: 0 })
    }

    /// The table of decisions has no rows. Each decision is in the Paxos state of one of its partitions.
    pub(super) fn decisions_table(&self) -> Option<Arc<Table>> {
        let id = self.decisions_id()?;
        Some(Arc::new(Table {
            keyspace: self.name.clone(),
            name: "transactions/decisions".into(),
            uuid: Uuid::nil(),
            table: TableRef { id, incarnation: 0 },
            next_column_id: 0,
            columns: Vec::new(),
            options: TableOptions { comment: String::new(), gc_grace_s: 0, default_ttl_s: 0, texts: BTreeMap::new() },
            is_compact: false,
            first_companion: Some(TableId(id.0 + 1)),
            dropped_counters: BTreeSet::new(),
            indexes: Vec::new(),
            stream: None,
            cursors_id: None,
            stream_part: None,
            views: Vec::new(),
            base: None,
        }))
    }
}

impl Schema {
    /// Gives each transactional table of a keyspace its companions and the table of decisions, unless it has them.
    #[doc(hidden)]
    pub fn add_transaction_tables(&mut self, keyspace: &str) -> Result<(), CqlError> {
        let Some(keyspace) = self.keyspace(keyspace).cloned() else { return Ok(()) };
        let mut known = keyspace.decisions_id();
        for table in keyspace.tables.values().filter(|table| table.is_transactional() && table.decisions_id().is_none())
        {
            let decisions = known.map_or_else(|| self.take_ids(1 + COMPANIONS), Ok)?;
            known = Some(decisions);
            let first_companion = Some(table.first_companion.map_or_else(|| self.take_ids(COMPANIONS), Ok)?);
            let mut table = Table { first_companion, ..Table::clone(table) };
            table.options.texts.insert(DECISIONS.into(), decisions.0.to_string());
            self.replace(table);
        }
        Ok(())
    }

    fn take_ids(&mut self, count: u32) -> Result<TableId, CqlError> {
        let next =
            self.next_table_id.checked_add(count).ok_or_else(|| invalid("The cluster has run out of table ids"))?;
        Ok(TableId(std::mem::replace(&mut self.next_table_id, next)))
    }

    /// Marks the tables that a change of `before` makes transactional. `epoch` is that of the change. Returns warnings for the client.
    #[doc(hidden)]
    pub fn begin_migrations(&mut self, before: &Schema, epoch: u64) -> Vec<String> {
        let was_plain =
            |table: &Table| before.table(&table.keyspace, &table.name).is_some_and(|old| !old.is_transactional());
        let altered =
            Vec::from_iter(self.tables().filter(|table| table.is_transactional() && was_plain(table)).cloned());
        let mark = |table: Arc<Table>| {
            let mut marked = Table::clone(&table);
            marked.options.texts.insert(MIGRATING.into(), epoch.to_string());
            self.replace(marked);
            format!(
                "Transactions can use {}.{} once repair has brought its earlier writes to all replicas. That takes about \
                 half a minute for a small table, and needs all nodes",
                table.keyspace, table.name
            )
        };
        altered.into_iter().map(mark).collect()
    }

    /// This schema with a table ready for transactions; `None` if that changes nothing.
    #[doc(hidden)]
    pub fn end_migration(&self, id: TableId) -> Option<Schema> {
        let (mut table, mut next) = (Table::clone(self.table_by_id(id)?), self.clone());
        table.options.texts.remove(MIGRATING)?;
        next.replace(table);
        Some(next)
    }
}

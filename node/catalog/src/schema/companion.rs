//! Companion tables: hidden tables that belong to a user table.
//!
//! A companion has the tokens, the replicas and the incarnation of its owner, so TRUNCATE and DROP apply to it too. It is
//! streamed, repaired and purged like any table, but clients do not see it and backups do not restore it. A table gets its
//! companions when it first needs them, so other tables pay nothing for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use starling_model::model::{TableId, TableRef};

use super::{Schema, Table, TableOptions, TableRole};

/// `gc_grace_seconds` of companions. They need none, because it counts from the repair watermark and they get no hints.
const GC_GRACE_S: u32 = 0;

/// The kinds of companions. Their table ids are consecutive, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Companion {
    /// The Paxos state of each partition.
    Paxos,
    /// The outcomes of requests that have a request id.
    Requests,
}

impl Companion {
    /// All kinds.
    pub const ALL: [Companion; 2] = [Companion::Paxos, Companion::Requests];

    fn name(self) -> &'static str {
        match self {
            Companion::Paxos => "paxos",
            Companion::Requests => "requests",
        }
    }
}

impl Table {
    /// A companion of this table; `None` if the table has not needed companions yet.
    pub fn companion(&self, kind: Companion) -> Option<TableRef> {
        self.first_companion.map(|first| TableRef { id: TableId(first.0 + kind as u32), ..self.table })
    }

    /// Whether this is the companion of another table.
    pub fn is_companion(&self) -> bool {
        self.role() == TableRole::Companion
    }

    /// Whether this is the companion that has the outcomes of requests.
    #[doc(hidden)]
    pub fn has_request_ids(&self) -> bool {
        self.is_companion() && self.name.rsplit('/').next() == Some(Companion::Requests.name())
    }

    /// This table and its companions.
    pub fn with_companions(&self) -> impl Iterator<Item = TableRef> + use<'_> {
        std::iter::once(self.table).chain(Companion::ALL.into_iter().filter_map(|kind| self.companion(kind)))
    }

    /// The definitions of this table's companions, for the background jobs. They have no columns that CQL could name.
    pub fn companion_tables(&self) -> impl Iterator<Item = Table> + use<'_> {
        Companion::ALL.into_iter().filter_map(|kind| {
            Some(Table {
                table: self.companion(kind)?,
                name: format!("{}/{}", self.name, kind.name()),
                next_column_id: 0,
                columns: Vec::new(),
                options: TableOptions {
                    comment: String::new(),
                    gc_grace_s: GC_GRACE_S,
                    default_ttl_s: 0,
                    texts: BTreeMap::new(),
                },
                first_companion: None,
                indexes: Vec::new(),
                stream: None,
                cursors_id: None,
                stream_part: None,
                views: Vec::new(),
                ..self.clone()
            })
        })
    }
}

impl Schema {
    /// This schema with companions for a table; `None` if the table has them already, is gone, or table ids have run out.
    pub fn add_companions(&self, id: TableId) -> Option<Schema> {
        let table = self.table_by_id(id).filter(|table| table.first_companion.is_none())?;
        let changed = Table { first_companion: Some(TableId(self.next_table_id)), ..Table::clone(table) };
        let mut next = self.clone();
        next.next_table_id = self.next_table_id.checked_add(Companion::ALL.len() as u32)?;
        let keyspace = Arc::make_mut(next.keyspaces.get_mut(&table.keyspace)?);
        keyspace.tables.insert(table.name.clone(), Arc::new(changed));
        Some(next)
    }
}

//! Records how far each restore has come, so that the same request can continue it after a failure or a restart.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use starling_assembly::Node;
use starling_assembly::restore::{UnfinishedRestore, is_created_by};
use starling_catalog::schema::{Schema, Table};
use starling_ring::{HostId, Token};
use starling_storage::model::{Position, TableId, TableRef};
use starling_storage::store::Store;
use uuid::Uuid;

/// Metadata key of the unfinished restores, as JSON, oldest first.
const UNFINISHED_KEY: &[u8] = b"restore/unfinished";
/// Number of unfinished restores that a node remembers. The tables of a forgotten restore have to be dropped.
const UNFINISHED_MAX: usize = 16;
/// Interval at which the progress is recorded. A resumed restore repeats the work since then.
pub(super) const RECORD_INTERVAL: Duration = Duration::from_secs(2);

/// A restore that has begun on this node, and has not succeeded yet.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Unfinished {
    /// The source and the tables that the operator has asked for.
    pub request: String,
    /// Identifies the snapshot, because another snapshot may be put into the same source.
    pub snapshot: String,
    /// The UUIDs of the tables that this restore creates are derived from it.
    pub uuid: Uuid,
    /// The start of the first attempt, in seconds since 1970.
    #[serde(default)]
    pub began_s: u64,
    /// Whether changes are replayed into the table after the snapshot's rows.
    #[serde(default)]
    pub is_timed: bool,
    /// By the id of the created table.
    pub tables: BTreeMap<u32, TableProgress>,
    /// The damage that surveys have found, by the checkpoint's fingerprint. A resumed survey does not read the restored ranges again.
    #[serde(default)]
    pub damage: BTreeMap<String, String>,
    /// Set once the restore only waits for indexes and views. A resumed restore then writes no rows, because the tables may be in use.
    #[serde(default)]
    pub filled: Option<Filled>,
}

/// The result of a restore that has written all its rows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Filled {
    /// The incarnation of each created table, by its id.
    pub tables: BTreeMap<u32, u32>,
    pub partitions: u64,
    pub bytes: u64,
}

impl Filled {
    /// The created tables; `None` if one of them has been dropped or truncated.
    pub fn tables_in(&self, schema: &Schema) -> Option<Vec<Arc<Table>>> {
        let find = |(id, incarnation): (&u32, &u32)| {
            schema.table_by_id(TableId(*id)).filter(|table| table.table.incarnation == *incarnation).cloned()
        };
        self.tables.iter().map(find).collect()
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct TableProgress {
    /// The progress is void if the table was truncated since.
    incarnation: u32,
    pub is_done: bool,
    pub partitions: u64,
    pub bytes: u64,
    /// Whether the written data includes the parts of logged batches. Release 3 wrote those parts after the table.
    #[serde(default)]
    has_logged_parts: bool,
    /// The tokens that a quorum has ingested. A table that is restored by writes has a position instead.
    #[serde(default)]
    pub ranges: Vec<(Token, Token)>,
    /// The replicas that may lack some of those tokens.
    #[serde(default)]
    pub lagging: BTreeSet<HostId>,
    /// Token, partition key and clustering key up to which all writes are acknowledged.
    position: Option<(Token, Vec<u8>, Option<Vec<u8>>)>,
}

impl TableProgress {
    pub fn new(incarnation: u32) -> Self {
        TableProgress { incarnation, has_logged_parts: true, ..TableProgress::default() }
    }

    /// Whether a restore can continue from here. Otherwise it writes the table again.
    pub fn is_valid_for(&self, incarnation: u32) -> bool {
        self.incarnation == incarnation && self.has_logged_parts
    }

    /// The end of the ingested range that begins at the lowest token.
    pub fn restored_up_to(&self) -> Token {
        self.ranges.first().filter(|(start, _)| *start == Token::MIN).map_or(Token::MIN, |(_, end)| *end)
    }

    pub fn position(&self) -> Option<Position> {
        let (token, key, clustering) = self.position.clone()?;
        Some(Position { token, key: key.into(), clustering: clustering.map(Bytes::from) })
    }

    /// `None` means the end of the table.
    pub fn advance_to(&mut self, position: Option<&Position>) {
        self.is_done = position.is_none();
        self.position = position.map(|at| (at.token, at.key.to_vec(), at.clustering.as_ref().map(|key| key.to_vec())));
    }
}

/// Tells the node of the recorded restores. Call this at the start, and when a restore begins or ends.
pub fn announce_unfinished(node: &Node, store: &Store) -> Result<(), String> {
    node.set_unfinished_restores(Unfinished::all(store)?.iter().filter_map(Unfinished::announcement).collect());
    Ok(())
}

impl Unfinished {
    /// `None` if all rows are written. Also `None` for a record of release 4, which lacks its start, and would stop all purging of its tables.
    fn announcement(&self) -> Option<UnfinishedRestore> {
        let done = self.tables.iter().filter(|(_, table)| table.is_done && table.has_logged_parts && !self.is_timed);
        let filled = done.map(|(id, table)| TableRef { id: TableId(*id), incarnation: table.incarnation }).collect();
        (self.began_s > 0 && self.filled.is_none()).then_some(UnfinishedRestore {
            uuid: self.uuid,
            began_s: self.began_s,
            filled,
        })
    }

    pub fn all(store: &Store) -> Result<Vec<Unfinished>, String> {
        let Some(json) = store.meta().get(UNFINISHED_KEY).map_err(|error| error.to_string())? else {
            return Ok(Vec::new());
        };
        serde_json::from_slice(&json).map_err(|error| format!("the record of unfinished restores is damaged: {error}"))
    }

    pub fn progress_of(&self, target: &Table) -> TableProgress {
        let recorded = self.tables.get(&target.table.id.0).filter(|table| table.is_valid_for(target.table.incarnation));
        recorded.cloned().unwrap_or_else(|| TableProgress::new(target.table.incarnation))
    }

    /// Whether any table that this restore has created still exists.
    pub fn has_tables_in(&self, schema: &Schema) -> bool {
        schema.tables().any(|table| is_created_by(table, self.uuid))
    }

    pub fn save(&self, store: &Store) -> Result<(), String> {
        self.replace_with(Some(self.clone()), store)
    }

    pub fn forget(&self, store: &Store) -> Result<(), String> {
        self.replace_with(None, store)
    }

    fn replace_with(&self, next: Option<Unfinished>, store: &Store) -> Result<(), String> {
        let mut all = Unfinished::all(store)?;
        all.retain(|other| other.uuid != self.uuid);
        all.extend(next);
        all.drain(..all.len().saturating_sub(UNFINISHED_MAX));
        let json = serde_json::to_vec(&all).map_err(|error| error.to_string())?;
        store
            .meta()
            .put(UNFINISHED_KEY, &json)
            .map_err(|error| format!("cannot record the restore's progress: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_tables_that_may_get_more_rows_keep_their_tombstones() {
        let done = TableProgress { is_done: true, ..TableProgress::new(3) };
        let tables = BTreeMap::from([(7, done), (8, TableProgress::new(0))]);
        let filled = |began_s, is_timed| {
            let record = Unfinished { began_s, is_timed, tables: tables.clone(), ..Unfinished::default() };
            record.announcement().map(|restore| restore.filled)
        };
        assert_eq!(filled(1, false), Some(vec![TableRef { id: TableId(7), incarnation: 3 }]));
        assert_eq!([filled(1, true), filled(0, false)], [Some(Vec::new()), None]);
    }

    #[test]
    fn a_restore_that_only_waits_for_builds_keeps_no_tombstones() {
        let running = Unfinished { began_s: 1, is_timed: true, ..Unfinished::default() };
        assert!(running.announcement().is_some());
        let filled = Some(Filled { tables: BTreeMap::from([(7, 0)]), partitions: 1, bytes: 9 });
        assert!(Unfinished { filled, ..running }.announcement().is_none());
    }

    #[test]
    fn a_table_that_release_3_has_begun_is_written_again() {
        let valid = |json: &str| serde_json::from_str::<TableProgress>(json).expect("a record").is_valid_for(0);
        assert!(!valid(r#"{"incarnation": 0, "is_done": true, "partitions": 1, "bytes": 9, "position": null}"#));
        assert!(valid(&serde_json::to_string(&TableProgress::new(0)).expect("a record")));
    }
}

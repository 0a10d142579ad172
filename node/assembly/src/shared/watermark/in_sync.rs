//! The stored times at which this node was last in sync with each other replica of a table.

use starling_cluster::LogPosition;
use starling_format::record;
use starling_ring::HostId;
use starling_storage::model::TableRef;
use starling_storage::store::Store;

/// Prefix of the keys. Table, incarnation and peer follow it.
/// The value has when that replica was last equal (milliseconds since 1970), and the log position of the last change of the table's
/// owners by then; encoded as messages are.
pub(crate) const PREFIX: &[u8] = b"sync/level/";

pub(crate) fn key(table: TableRef, peer: HostId) -> Vec<u8> {
    [PREFIX, &table.id.0.to_be_bytes(), &table.incarnation.to_be_bytes(), peer.0.as_bytes()].concat()
}

/// The time in milliseconds since 1970, and the last change of the replicas by then.
pub(crate) fn load(store: &Store, table: TableRef, peer: HostId) -> Option<(u64, LogPosition)> {
    record::decode(&store.meta().get(&key(table, peer)).ok()??).ok()
}

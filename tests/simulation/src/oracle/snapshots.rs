//! Reads the nodes' checkpoints of a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use starling_storage::engine::Engine;
use starling_storage::store::{Store, StoreSettings};

use super::levels::newest_of;
use super::whole_partition;
use crate::machine::Machine;

/// The newest timestamp of the register `key` in a snapshot's checkpoints. `holders` are the indices of the machines to
/// read.
pub fn newest_us(machines: &[Machine], holders: &[usize], name: &str, key: i32) -> Option<i64> {
    let log = machines.iter().find_map(|machine| machine.life.as_ref()?.node.log.status())?;
    let table = log.metadata.schema.keyspaces.get("sim")?.tables.get("registers")?.table;
    let command = whole_partition(table, false, Bytes::copy_from_slice(&key.to_be_bytes()));
    let read = |machine: &Machine| {
        let engine: Arc<dyn Engine> = Arc::new(machine.engine.open_checkpoint(name)?);
        let store = Store::open(engine, StoreSettings::default()).ok()?;
        store.set_tables(&[table], log.metadata.schema.next_table_id);
        Some(newest_of(&store.read(&command).ok()?))
    };
    holders.iter().filter_map(|holder| read(&machines[*holder])).max().flatten()
}

//! Reads the nodes' checkpoints of a snapshot.

use std::sync::Arc;

use bytes::Bytes;
use starling_cluster::{StoredLog, journal};
use starling_ring::Token;
use starling_storage::engine::Engine;
use starling_storage::model::ReadResult;
use starling_storage::store::{Store, StoreError, StoreSettings};

use super::levels::newest_of;
use super::whole_partition;
use crate::machine::Machine;

/// What the checkpoints of a snapshot hold of a register.
#[derive(Clone, Copy, Debug, Default)]
pub struct Held {
    /// The newest timestamp.
    pub newest_us: Option<i64>,
    /// Whether a disk fault had damaged the value in some checkpoint.
    pub is_damaged: bool,
}

/// Opens the checkpoints `name` of the machines with the indices `holders`. The result reads a register from all of them.
pub fn held(machines: &[Machine], holders: &[usize], name: &str) -> impl Fn(i32) -> Held + use<> {
    let readers: Vec<_> = holders.iter().filter_map(|holder| reader(&machines[*holder], name)).collect();
    move |key| {
        let mut held = Held::default();
        for result in readers.iter().filter_map(|read| read(key)) {
            match result {
                Ok(result) => held.newest_us = held.newest_us.max(newest_of(&result)),
                Err(_) => held.is_damaged = true,
            }
        }
        held
    }
}

/// Opens a machine's checkpoint, if it has one.
pub fn open(machine: &Machine, name: &str) -> Option<Store> {
    let engine: Arc<dyn Engine> = Arc::new(machine.engine.open_checkpoint(name)?);
    Store::open(engine, StoreSettings::default()).ok()
}

/// Reads registers from a machine's checkpoint, if it has one. A read gives `None` if the machine is no replica of the key according
/// to the checkpoint's own metadata. A former replica deletes a range at some later time, so a snapshot must not depend on its copy.
fn reader(machine: &Machine, name: &str) -> Option<impl Fn(i32) -> Option<Result<ReadResult, StoreError>> + use<>> {
    let store = open(machine, name)?;
    let metadata = StoredLog::load(store.scan_meta(journal::PREFIX, None, usize::MAX).ok()?).ok()?.metadata?;
    let (keyspace, topology) = (metadata.schema.keyspaces.get("sim")?, metadata.topology().ok()?);
    let placement = metadata.range_replicas(&topology, "sim", &keyspace.replication).read;
    let (own, table) = (topology.index_of(machine.host_id)?, keyspace.tables.get("registers")?.table);
    store.set_tables(&[table], metadata.schema.next_table_id);
    Some(move |key: i32| {
        let key = Bytes::copy_from_slice(&key.to_be_bytes());
        placement
            .replicas(Token::from_key(&key))
            .contains(&own)
            .then(|| store.read(&whole_partition(table, false, key)))
    })
}

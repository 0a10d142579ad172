//! An acknowledged write is on as many replicas as its consistency level requires. Their disks are checked, not their responses.

use bytes::Bytes;
use starling_cluster::LogPosition;
use starling_cluster::movements::RangeMovement;
use starling_ring::{ConsistencyLevel, HostId, Token};
use starling_storage::model::{Deletion, Partition, ReadResult};

use super::whole_partition;
use crate::machine::Machine;
use crate::shape::Shape;

/// What is wrong if too few replicas have a write. `holds` tells whether a running machine has it; one that is off may have it.
pub fn problem(
    shape: &Shape,
    machines: &[Machine],
    replicas: &[usize],
    level: ConsistencyLevel,
    holds: impl Fn(&Machine) -> bool,
) -> Option<String> {
    let may_hold = |node: usize| machines[node].life.is_none() || holds(&machines[node]);
    let count = |datacenter: Option<usize>| {
        let of = |node: &&usize| datacenter.is_none_or(|wanted| **node % shape.datacenters == wanted);
        let total = replicas.iter().filter(of).count();
        (replicas.iter().filter(of).filter(|node| may_hold(**node)).count(), total)
    };
    let quorum = |total: usize| total / 2 + 1;
    let lacks = |(held, total): (usize, usize), required: usize| {
        (held < required).then(|| format!("{held} of {total} replicas hold what was acknowledged at {level:?}"))
    };
    match level {
        ConsistencyLevel::All => lacks(count(None), replicas.len()),
        ConsistencyLevel::Quorum => lacks(count(None), quorum(replicas.len())),
        ConsistencyLevel::One => lacks(count(None), 1),
        ConsistencyLevel::EachQuorum => (0..shape.datacenters).find_map(|datacenter| {
            let (held, total) = count(Some(datacenter));
            lacks((held, total), quorum(total).min(total))
        }),
        _ => None,
    }
}

/// The sets of machines among which a write of a key must have its level. The write began at the log position `began_at`.
pub fn replica_sets(
    machines: &[Machine],
    keyspace: &str,
    key: &[u8],
    began_at: LogPosition,
) -> Option<Vec<Vec<usize>>> {
    let views = machines.iter().filter_map(|machine| machine.life.as_ref()?.node.cluster_state());
    let view = views.max_by_key(|view| view.metadata.position)?;
    let (token, movements) = (Token::from_key(key), view.metadata.movements.get(keyspace));
    let is_here = |movement: &&RangeMovement| movement.start < token && token <= movement.end && movement.is_joint;
    let sets = match movements.into_iter().flatten().find(is_here) {
        Some(movement) if movement.since <= began_at => vec![movement.from.hosts.clone(), movement.to.hosts.clone()],
        // The new replicas get a write of the first step before the second step ends.
        Some(movement) => vec![movement.from.hosts.clone()],
        None => {
            let replicas = view.placement(keyspace)?.replicas(token);
            vec![replicas.iter().filter_map(|index| Some(view.topology().member(*index)?.host_id)).collect()]
        }
    };
    let machines_of = |hosts: Vec<HostId>| -> Option<Vec<usize>> {
        let members = hosts.into_iter().filter_map(|host| view.topology().member_by_host(host));
        members
            .map(|member| machines.iter().position(|machine| machine.address.ip() == member.listen_address))
            .collect()
    };
    sets.into_iter().map(machines_of).collect()
}

/// Whether a running machine has data with this timestamp or a higher one under a key. If the read fails, the answer is yes.
pub fn holds(machine: &Machine, keyspace: &str, table: &str, key: &[u8], timestamp_us: i64) -> bool {
    let Some(log) = machine.life.as_ref().and_then(|life| life.node.epoch_log.status()) else { return true };
    let table = log.metadata.schema.keyspaces.get(keyspace).and_then(|keyspace| keyspace.tables.get(table));
    let Some(table) = table.map(|table| table.table) else { return true };
    let command = whole_partition(table, false, Bytes::copy_from_slice(key));
    match machine.read(&command) {
        Some(Ok(result)) => newest_of(&result) >= Some(timestamp_us),
        _ => true,
    }
}

/// The newest timestamp in a result.
pub fn newest_of(result: &ReadResult) -> Option<i64> {
    result.partitions.iter().map(newest_us).max()
}

fn newest_us(partition: &Partition) -> i64 {
    let deletion = |deletion: &Option<Deletion>| deletion.map(|deletion| deletion.timestamp_us);
    let rows = partition.rows.iter().map(|(_, row)| {
        let cells = row.columns.iter().flat_map(|column| &column.cells).map(|cell| cell.timestamp_us).max();
        let marker = row.marker.map(|marker| marker.timestamp_us);
        cells.max(marker).max(deletion(&row.deletion))
    });
    rows.max().flatten().max(deletion(&partition.deletion)).unwrap_or(i64::MIN)
}

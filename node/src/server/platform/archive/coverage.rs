//! Decides whether some checkpoints together contain every write that was acknowledged by a quorum.

use std::collections::{BTreeMap, BTreeSet};

use starling_catalog::schema::Keyspace;
use starling_cluster::Metadata;
use starling_ring::{HostId, ReplicationStrategy, Token, Topology};

/// For each keyspace, ascending token ranges `(start exclusive, end inclusive)` that do not touch each other.
pub type Ranges = BTreeMap<String, Vec<(Token, Token)>>;

/// The ranges for which `host` answers reads. While a range moves, that can be a node that is still joining.
pub fn ranges_of(metadata: &Metadata, host: HostId) -> Result<Ranges, String> {
    let topology = metadata.topology().map_err(|error| error.to_string())?;
    let mut all = Ranges::new();
    let Some(index) = topology.index_of(host) else { return Ok(all) };
    for keyspace in metadata.schema.keyspaces.values().filter(|keyspace| !keyspace.is_virtual) {
        let replicas = metadata.range_replicas(&topology, &keyspace.name, &keyspace.replication);
        let own = all.entry(keyspace.name.clone()).or_default();
        for (start, end, _) in replicas.read.ranges().filter(|(.., replicas)| replicas.contains(&index)) {
            match own.last_mut() {
                Some(last) if last.1 == start => last.1 = end,
                _ => own.push((start, end)),
            }
        }
    }
    Ok(all)
}

/// Checks that `held` has a majority of the replicas of each range of these keyspaces. With NetworkTopologyStrategy it
/// needs a majority in each datacenter, because a write at LOCAL_QUORUM may have reached no other datacenter.
///
/// # Errors
/// Names the nodes whose checkpoints would close the gaps.
pub fn check<'a>(
    metadata: &Metadata,
    keyspaces: impl Iterator<Item = &'a Keyspace>,
    held: &BTreeMap<HostId, Ranges>,
) -> Result<(), String> {
    let topology = metadata.topology().map_err(|error| error.to_string())?;
    let (mut short, mut absent) = (Vec::new(), BTreeSet::new());
    for keyspace in keyspaces {
        let hosts = absent_replicas(metadata, &topology, keyspace, held);
        if !hosts.is_empty() {
            short.push(keyspace.name.as_str());
            absent.extend(hosts);
        }
    }
    if short.is_empty() {
        return Ok(());
    }
    let absent: Vec<String> = absent.into_iter().map(|host| describe(metadata, host)).collect();
    Err(format!(
        "the checkpoints of nodes {} are missing, damaged or incomplete, so writes to {} that were acknowledged by a \
         quorum could be lost",
        absent.join(", "),
        short.join(", ")
    ))
}

/// A node's address and host id, for messages.
pub fn describe(metadata: &Metadata, host: HostId) -> String {
    metadata.node(host).map_or_else(|| host.to_string(), |member| format!("{} ({host})", member.listen_address))
}

/// The replicas that `held` lacks, of those ranges for which it has no majority.
fn absent_replicas(
    metadata: &Metadata,
    topology: &Topology,
    keyspace: &Keyspace,
    held: &BTreeMap<HostId, Ranges>,
) -> BTreeSet<HostId> {
    let movements = metadata.movements.get(&keyspace.name).map_or(&[][..], Vec::as_slice);
    let replicas = metadata.range_replicas(topology, &keyspace.name, &keyspace.replication);
    let mut absent = BTreeSet::new();
    for (start, end, indices) in replicas.read.ranges() {
        let holds = |host: &HostId| {
            let ranges = held.get(host).and_then(|ranges| ranges.get(&keyspace.name)).map_or(&[][..], Vec::as_slice);
            ranges.get(ranges.partition_point(|range| range.1 < end)).is_some_and(|range| range.0 <= start)
        };
        let hosts: Vec<HostId> = indices.iter().filter_map(|index| Some(topology.member(*index)?.host_id)).collect();
        let movement = movements.get(movements.partition_point(|movement| movement.end < end));
        let is_covered = match movement.filter(|movement| movement.start < end) {
            None => has_majority(metadata, &hosts, &keyspace.replication, holds),
            // During a movement each write needs a quorum of the old replicas and a quorum of the new replicas. The new
            // replicas have the earlier writes too once the movement is joint.
            Some(movement) => {
                has_majority(metadata, &movement.from.hosts, &movement.from.replication, holds)
                    || movement.is_joint && has_majority(metadata, &movement.to.hosts, &movement.to.replication, holds)
            }
        };
        if !is_covered {
            absent.extend(hosts.iter().filter(|host| !holds(host)));
        }
    }
    absent
}

fn has_majority(
    metadata: &Metadata,
    replicas: &[HostId],
    replication: &ReplicationStrategy,
    holds: impl Fn(&HostId) -> bool,
) -> bool {
    let is_by_datacenter = matches!(replication, ReplicationStrategy::NetworkTopology { .. });
    let mut counts = BTreeMap::<Option<&str>, (usize, usize)>::new();
    for host in replicas {
        let datacenter = metadata.node(*host).filter(|_| is_by_datacenter).map(|member| member.datacenter.as_str());
        let (present, all) = counts.entry(datacenter).or_default();
        *present += usize::from(holds(host));
        *all += 1;
    }
    counts.values().all(|(present, all)| 2 * present > *all)
}

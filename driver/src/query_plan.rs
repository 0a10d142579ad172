//! Load balancing: the query plan, which is the order in which nodes are tried for a request.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use starling_ring::Token;

use crate::DriverError;
use crate::cluster::{ClusterMap, client_address};
use crate::host::{ConnectionSettings, Host};

/// Cluster metadata together with the nodes' connections. Immutable: a request uses the same one from start to end.
pub(crate) struct ClusterState {
    pub cluster: Arc<ClusterMap>,
    /// The hosts in the order of [`ClusterMap::members`], each with its location.
    hosts: Vec<(Arc<Host>, Location)>,
}

/// Where a node is, as seen from the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Location {
    /// In the preferred rack of the local datacenter, or anywhere in that datacenter if no rack is preferred.
    LocalRack,
    /// In another rack of the local datacenter.
    OtherRack,
    /// In another datacenter.
    Remote,
}

/// A group of nodes in a query plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlanGroup {
    /// The partition's replicas at these locations that are not suspect.
    Replicas(&'static [Location]),
    /// All nodes at these locations that are not suspect.
    Nodes(&'static [Location]),
    /// Suspect nodes, see [`Host::is_suspect`].
    Suspects,
}

/// The groups of a plan that balances load. A replica in another rack comes before a non-replica in the local rack,
/// because the non-replica would have to forward the request to another rack anyway. Remote replicas get no preference:
/// any local node forwards the request to a replica just as well.
const BALANCED_GROUPS: &[PlanGroup] = &[
    PlanGroup::Replicas(&[Location::LocalRack]),
    PlanGroup::Replicas(&[Location::OtherRack]),
    PlanGroup::Nodes(&[Location::LocalRack]),
    PlanGroup::Nodes(&[Location::OtherRack]),
    PlanGroup::Nodes(&[Location::Remote]),
    PlanGroup::Suspects,
];

/// The groups of a plan in ring order. They ignore racks, so that the clients of all racks choose the same coordinator.
const RING_ORDER_GROUPS: &[PlanGroup] = &[
    PlanGroup::Replicas(&[Location::LocalRack, Location::OtherRack]),
    PlanGroup::Nodes(&[Location::LocalRack, Location::OtherRack]),
    PlanGroup::Nodes(&[Location::Remote]),
    PlanGroup::Suspects,
];

/// Fails if the settings prefer a rack that has no node in the local datacenter.
pub(crate) fn check_rack(
    cluster: &ClusterMap,
    local_datacenter: &str,
    settings: &ConnectionSettings,
) -> Result<(), DriverError> {
    let Some(rack) = settings.tuning.local_rack.as_deref() else { return Ok(()) };
    let local = cluster.members().iter().filter(|member| member.datacenter == local_datacenter);
    let racks: BTreeSet<&str> = local.map(|member| member.rack.as_str()).collect();
    if racks.contains(rack) {
        return Ok(());
    }
    let known_racks = racks.into_iter().map(str::to_owned).collect();
    Err(DriverError::UnknownRack { datacenter: local_datacenter.to_owned(), rack: rack.to_owned(), known_racks })
}

impl ClusterState {
    /// Takes over the hosts of `before` that are still members, with their connections.
    pub fn new(
        cluster: ClusterMap,
        before: Option<&ClusterState>,
        local_datacenter: &str,
        settings: &ConnectionSettings,
    ) -> ClusterState {
        let known: BTreeMap<SocketAddr, &Arc<Host>> =
            before.into_iter().flat_map(|before| &before.hosts).map(|(host, _)| (host.address, host)).collect();
        let hosts = cluster.members().iter().map(|member| {
            let address = client_address(member);
            let host = known
                .get(&address)
                .map_or_else(|| Arc::new(Host::new(address, settings.clone())), |host| (*host).clone());
            let location = match settings.tuning.local_rack.as_deref() {
                _ if member.datacenter != local_datacenter => Location::Remote,
                Some(rack) if member.rack != rack => Location::OtherRack,
                _ => Location::LocalRack,
            };
            (host, location)
        });
        let hosts = hosts.collect();
        ClusterState { cluster: Arc::new(cluster), hosts }
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts.iter().map(|(host, _)| host)
    }

    /// The query plan for a request on this partition. Without a `rotation`, the replicas come in the order of the
    /// ring, whatever their racks. With a `rotation`, the preferred rack comes first, the least busy node of each group
    /// leads the group, and `rotation` decides between equally busy nodes.
    pub fn plan<'p>(&'p self, partition: Option<(&str, Token)>, rotation: Option<usize>) -> Plan<'p> {
        let replicas = partition.map_or(&[][..], |(keyspace, token)| self.cluster.replicas(keyspace, token));
        Plan {
            state: self,
            replicas,
            rotation,
            groups: if rotation.is_some() { BALANCED_GROUPS } else { RING_ORDER_GROUPS }.iter(),
            group: Vec::new().into_iter(),
            tried: Vec::new(),
        }
    }
}

/// The nodes to try for a request, each once. Whether a node is suspect is checked only when its group is reached.
pub(crate) struct Plan<'p> {
    state: &'p ClusterState,
    replicas: &'p [u16],
    rotation: Option<usize>,
    groups: std::slice::Iter<'static, PlanGroup>,
    /// The remaining nodes of the current group, each with its number of requests in flight.
    group: std::vec::IntoIter<(usize, &'p Arc<Host>)>,
    tried: Vec<SocketAddr>,
}

impl<'p> Plan<'p> {
    /// Puts a node before all others.
    pub fn starting_with(self, first: Option<&'p Arc<Host>>) -> Plan<'p> {
        Plan { group: Vec::from_iter(first.map(|host| (0, host))).into_iter(), ..self }
    }

    fn members(&self, group: PlanGroup) -> Vec<(usize, &'p Arc<Host>)> {
        let hosts = &self.state.hosts;
        let healthy = |(host, location): &'p (Arc<Host>, Location), wanted: &[Location]| {
            (wanted.contains(location) && !host.is_suspect()).then(|| (host.in_flight(), host))
        };
        let mut members: Vec<_> = match group {
            PlanGroup::Replicas(wanted) => {
                self.replicas.iter().filter_map(|index| healthy(hosts.get(usize::from(*index))?, wanted)).collect()
            }
            PlanGroup::Nodes(wanted) => hosts.iter().filter_map(|host| healthy(host, wanted)).collect(),
            PlanGroup::Suspects => hosts.iter().map(|(host, _)| (0, host)).collect(),
        };
        if let Some(rotation) = self.rotation {
            let count = members.len().max(1);
            members.rotate_left(rotation % count);
            members.sort_by_key(|(in_flight, _)| *in_flight);
        }
        members
    }
}

impl<'p> Iterator for Plan<'p> {
    type Item = &'p Arc<Host>;

    fn next(&mut self) -> Option<&'p Arc<Host>> {
        loop {
            if let Some((_, host)) = self.group.find(|(_, host)| !self.tried.contains(&host.address)) {
                self.tried.push(host.address);
                return Some(host);
            }
            let group = *self.groups.next()?;
            self.group = self.members(group).into_iter();
        }
    }
}

#[cfg(test)]
mod tests {
    use starling_ring::{HostId, Member, ReplicationStrategy};
    use uuid::Uuid;

    use super::*;
    use crate::SessionOptions;
    use crate::builder::Tuning;

    /// The datacenter and the rack of the nodes 0 to 6. Node n has the token 100 n.
    const NODES: [(&str, &str); 7] =
        [("eu", "a"), ("eu", "b"), ("eu", "c"), ("eu", "a"), ("eu", "b"), ("eu", "d"), ("us", "b")];

    /// A partition whose replicas are the nodes 0, 1 and 2.
    const PARTITION: Option<(&str, Token)> = Some(("ks", Token(0)));

    fn settings(rack: Option<&str>) -> ConnectionSettings {
        let tuning = Tuning { local_rack: rack.map(Arc::from), ..Tuning::default() };
        ConnectionSettings::new(&SessionOptions::default(), Vec::new(), tuning)
    }

    fn state(rack: Option<&str>) -> ClusterState {
        let members = NODES.iter().zip(0_u8..).map(|((datacenter, rack), number)| Member {
            datacenter: (*datacenter).to_owned(),
            rack: (*rack).to_owned(),
            tokens: vec![Token(i64::from(number) * 100)],
            ..Member::at(HostId(Uuid::from_u128(u128::from(number) + 1)), [127, 0, 0, number + 1].into())
        });
        let keyspaces = BTreeMap::from([("ks".to_owned(), ReplicationStrategy::Simple { replication_factor: 3 })]);
        let cluster = ClusterMap::new(String::new(), members.collect(), keyspaces).unwrap();
        ClusterState::new(cluster, None, "eu", &settings(rack))
    }

    fn numbers(plan: Plan<'_>) -> Vec<usize> {
        let state = plan.state;
        plan.map(|host| state.hosts().position(|each| each.address == host.address).unwrap()).collect()
    }

    #[test]
    fn without_a_rack_all_local_replicas_take_turns() {
        let state = state(None);
        assert_eq!(numbers(state.plan(PARTITION, Some(0))), [0, 1, 2, 3, 4, 5, 6]);
        assert_eq!([0, 1, 2].map(|rotation| numbers(state.plan(PARTITION, Some(rotation)))[0]), [0, 1, 2]);
    }

    #[test]
    fn the_replica_in_the_rack_comes_first_and_the_other_replicas_share_retries() {
        let state = state(Some("b"));
        assert_eq!(numbers(state.plan(PARTITION, Some(0))), [1, 0, 2, 4, 3, 5, 6]);
        let first_two = [0, 1, 2, 3].map(|rotation| numbers(state.plan(PARTITION, Some(rotation)))[..2].to_vec());
        assert_eq!(first_two, [[1, 0], [1, 2], [1, 0], [1, 2]]);
    }

    #[test]
    fn replicas_in_other_racks_come_before_a_non_replica_in_the_rack() {
        assert_eq!(numbers(state(Some("d")).plan(PARTITION, Some(0))), [0, 1, 2, 5, 3, 4, 6]);
    }

    #[test]
    fn a_replica_in_the_rack_comes_last_while_it_is_down() {
        let state = state(Some("b"));
        let down = &state.hosts[1].0;
        (0..10).for_each(|_| down.note(false));
        assert_eq!(numbers(state.plan(PARTITION, Some(0))), [0, 2, 4, 3, 5, 6, 1]);
        down.reset_backoff();
        assert_eq!(numbers(state.plan(PARTITION, Some(0)))[0], 1);
    }

    #[test]
    fn the_nodes_of_the_rack_take_turns_if_the_replicas_are_unknown() {
        let state = state(Some("b"));
        for partition in [None, Some(("unknown", Token(0)))] {
            assert_eq!(numbers(state.plan(partition, Some(0))), [1, 4, 0, 2, 3, 5, 6]);
            assert_eq!([0, 1, 2, 3].map(|rotation| numbers(state.plan(partition, Some(rotation)))[0]), [1, 4, 1, 4]);
        }
    }

    #[test]
    fn conditional_writes_have_the_same_plan_in_every_rack() {
        for rack in [None, Some("a"), Some("b"), Some("d")] {
            assert_eq!(numbers(state(rack).plan(Some(("ks", Token(200))), None)), [2, 3, 4, 0, 1, 5, 6], "{rack:?}");
        }
    }

    #[test]
    fn a_statement_that_was_prepared_again_stays_on_its_node_outside_the_rack() {
        let state = state(Some("b"));
        let plan = state.plan(PARTITION, Some(0)).starting_with(Some(&state.hosts[2].0));
        assert_eq!(numbers(plan), [2, 1, 0, 4, 3, 5, 6]);
    }

    #[test]
    fn a_rack_must_have_a_node_in_the_local_datacenter() {
        let cluster = state(None).cluster;
        assert!(check_rack(&cluster, "us", &settings(None)).is_ok());
        assert!(check_rack(&cluster, "us", &settings(Some("b"))).is_ok());
        let error = check_rack(&cluster, "us", &settings(Some("a"))).unwrap_err();
        assert_eq!(error.to_string(), r#"no node of the datacenter "us" is in the rack "a"; its racks are ["b"]"#);
    }
}

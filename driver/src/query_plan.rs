//! Load balancing: the query plan, which is the order in which nodes are tried for a request.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use starling_ring::Token;

use crate::cluster::{ClusterMap, client_address};
use crate::host::{ConnectionSettings, Host};

/// Cluster metadata together with the nodes' connections. Immutable: a request uses the same one from start to end.
pub(crate) struct ClusterState {
    pub cluster: Arc<ClusterMap>,
    /// The hosts in the order of [`ClusterMap::members`], each with whether it is in the local datacenter.
    hosts: Vec<(Arc<Host>, bool)>,
}

/// The groups of nodes in a query plan, in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PlanGroup {
    /// Replicas of the partition in the local datacenter that are not suspect.
    Replicas,
    /// The other nodes of the local datacenter that are not suspect.
    Local,
    /// The nodes of other datacenters that are not suspect.
    Remote,
    /// Suspect nodes, see [`Host::is_suspect`].
    Suspects,
}

const GROUPS: &[PlanGroup] = &[PlanGroup::Replicas, PlanGroup::Local, PlanGroup::Remote, PlanGroup::Suspects];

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
            (host, member.datacenter == local_datacenter)
        });
        let hosts = hosts.collect();
        ClusterState { cluster: Arc::new(cluster), hosts }
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Host>> {
        self.hosts.iter().map(|(host, _)| host)
    }

    /// The query plan for a request on this partition. Without a `rotation`, the replicas come in the order of the ring.
    /// With one, the least busy node of each group comes first, and `rotation` decides between equally busy nodes.
    pub fn plan<'p>(&'p self, partition: Option<(&str, Token)>, rotation: Option<usize>) -> Plan<'p> {
        let replicas = partition.map_or(&[][..], |(keyspace, token)| self.cluster.replicas(keyspace, token));
        Plan {
            state: self,
            replicas,
            rotation,
            groups: GROUPS.iter(),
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
        let healthy = |(host, is_local): &'p (Arc<Host>, bool), wants_local: bool| {
            (*is_local == wants_local && !host.is_suspect()).then(|| (host.in_flight(), host))
        };
        let mut members: Vec<_> = match group {
            // Remote replicas get no preference: any local node forwards the request to a replica just as well.
            PlanGroup::Replicas => {
                self.replicas.iter().filter_map(|index| healthy(hosts.get(usize::from(*index))?, true)).collect()
            }
            PlanGroup::Local => hosts.iter().filter_map(|host| healthy(host, true)).collect(),
            PlanGroup::Remote => hosts.iter().filter_map(|host| healthy(host, false)).collect(),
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

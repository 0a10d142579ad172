//! Looks up the seeds that are given by host name, again and again: their addresses may change.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use starling_assembly::Node;
use starling_settings::Settings;
use tokio::task::JoinHandle;

use crate::server::platform::world::World;

/// Time between two look-ups while this node is in no cluster, and afterwards.
const WHILE_JOINING: Duration = Duration::from_secs(1);
const WHILE_MEMBER: Duration = Duration::from_secs(15);
/// Time within which a name must be looked up.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The state of the lookups of the seeds' names.
#[derive(Default)]
pub struct Lookups {
    /// The lookups that have not ended in time. Each holds a thread, so its name gets no second lookup meanwhile.
    late: BTreeMap<String, JoinHandle<Vec<SocketAddr>>>,
    /// The seeds without an address.
    unresolved: Vec<String>,
}

impl Lookups {
    async fn addresses(&mut self, seed: &str, name: (String, u16)) -> Vec<SocketAddr> {
        let start = || tokio::spawn(async { tokio::net::lookup_host(name).await.into_iter().flatten().collect() });
        let mut lookup = self.late.remove(seed).filter(|late| !late.is_finished()).unwrap_or_else(start);
        let found = match tokio::time::timeout(TIMEOUT, &mut lookup).await {
            Ok(found) => found.unwrap_or_default(),
            Err(_) => {
                self.late.insert(seed.to_owned(), lookup);
                Vec::new()
            }
        };
        self.unresolved.extend(found.is_empty().then(|| seed.to_owned()));
        found
    }
}

/// The seeds in their order. One that cannot be looked up has the address 0.0.0.0, which nobody contacts. One whose name begins with
/// this node's own is this node, whatever address it has: a service of Kubernetes has another one than its pod.
pub async fn look_up(settings: &Settings, lookups: &mut Lookups) -> Vec<SocketAddr> {
    let port = settings.storage_port;
    let mut seeds: Vec<SocketAddr> = settings.seeds.iter().map(|address| SocketAddr::new(*address, port)).collect();
    for seed in &settings.seed_hosts {
        let (host, own_port) = starling_settings::seed_with_port(seed);
        let port = own_port.unwrap_or(port);
        if settings.node_name.as_deref() == host.split('.').next() {
            seeds.push(SocketAddr::new(settings.told_address(), port));
            continue;
        }
        let mut found = lookups.addresses(seed, (host.to_owned(), port)).await;
        // In a dual-stack network one node has an address of each family, and the cluster uses only one family.
        let is_own_family = |address: &SocketAddr| address.is_ipv4() == settings.told_address().is_ipv4();
        if found.iter().any(is_own_family) {
            found.retain(is_own_family);
        }
        // A name of several nodes says nothing about who is first.
        if found.len() != 1 {
            seeds.push(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
        }
        found.sort_unstable();
        seeds.extend(found.into_iter().map(|address| SocketAddr::new(address.ip().to_canonical(), port)));
    }
    // A list of private addresses also names this node.
    let own = SocketAddr::new(settings.listen_address, port);
    let is_own = |seed: &&mut SocketAddr| **seed == own && !own.ip().is_unspecified();
    seeds.iter_mut().filter(is_own).for_each(|seed| seed.set_ip(settings.told_address()));
    seeds
}

/// Keeps the node's seeds up to date.
pub async fn keep_looking_up(node: Arc<Node>, world: Arc<World>, settings: Settings) {
    let (mut known, mut lookups) = (Vec::new(), Lookups::default());
    loop {
        let is_member = node.cluster_state().is_some();
        tokio::time::sleep(if is_member { WHILE_MEMBER } else { WHILE_JOINING }).await;
        let seeds = look_up(&settings, &mut lookups).await;
        *world.unresolved_seeds.lock() = std::mem::take(&mut lookups.unresolved);
        if seeds != known {
            tracing::info!(?seeds, "seeds looked up; 0.0.0.0 stands for a name that has no address, or several");
            node.epoch_log.set_seeds(seeds.clone());
            known = seeds;
        }
    }
}

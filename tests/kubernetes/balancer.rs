//! Does the job of kube-proxy for TCP: each connection to a service's cluster IP goes to the next ready pod.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};

use serde_json::Value;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

use super::pod::{items, shell, text};

type Backends = Arc<Mutex<Vec<SocketAddr>>>;

/// Listens on the services' addresses until it is dropped.
pub struct Balancer {
    runtime: Runtime,
    /// The ready pods behind each address and port.
    ports: Mutex<BTreeMap<SocketAddr, Backends>>,
}

/// The address of a service that is balanced: one with a cluster IP and only TCP ports, other than the API server's own.
pub fn cluster_ip(service: &Value) -> Option<IpAddr> {
    let spec = &service["spec"];
    let is_balanced =
        spec["selector"].is_object() && items(&spec["ports"]).iter().all(|port| port["protocol"] == "TCP");
    text(&spec["clusterIP"]).parse().ok().filter(|_| is_balanced)
}

/// Whether an EndpointSlice belongs to a service.
pub fn belongs_to(slice: &Value, service: &Value) -> bool {
    slice["metadata"]["labels"]["kubernetes.io/service-name"] == service["metadata"]["name"]
        && slice["metadata"]["namespace"] == service["metadata"]["namespace"]
}

/// The endpoints of an EndpointSlice that get traffic.
pub fn ready_endpoints(slice: &Value) -> impl Iterator<Item = &Value> {
    items(&slice["endpoints"]).iter().filter(|endpoint| endpoint["conditions"]["ready"] != false)
}

fn number(port: &Value) -> u16 {
    port["port"].as_u64().unwrap().try_into().unwrap()
}

impl Balancer {
    pub fn new() -> Balancer {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        Balancer { runtime, ports: Mutex::default() }
    }

    /// Follows the cluster's services and EndpointSlices.
    pub fn update(&self, services: &[Value], slices: &[Value]) {
        for service in services {
            let Some(ip) = cluster_ip(service) else { continue };
            for port in items(&service["spec"]["ports"]) {
                let mut ready = Vec::new();
                for slice in slices.iter().filter(|slice| belongs_to(slice, service)) {
                    for target in items(&slice["ports"]).iter().filter(|target| target["name"] == port["name"]) {
                        let ips = ready_endpoints(slice).map(|endpoint| text(&endpoint["addresses"][0]));
                        ready.extend(ips.map(|ip| SocketAddr::new(ip.parse().unwrap(), number(target))));
                    }
                }
                ready.sort_unstable();
                let address = SocketAddr::new(ip, number(port));
                let mut ports = self.ports.lock().unwrap();
                *ports.entry(address).or_insert_with(|| self.listen(address)).lock().unwrap() = ready;
            }
        }
    }

    /// Whether every balanced port has this many ready pods.
    pub fn has_backends(&self, count: usize) -> bool {
        let ports = self.ports.lock().unwrap();
        !ports.is_empty() && ports.values().all(|backends| backends.lock().unwrap().len() == count)
    }

    fn listen(&self, address: SocketAddr) -> Backends {
        let options = if address.is_ipv6() { "nodad" } else { "" };
        shell(&format!("ip address replace {} dev hub {options}", address.ip()));
        let listener = self.runtime.block_on(TcpListener::bind(address)).unwrap();
        let backends = Backends::default();
        self.runtime.spawn(accept(listener, backends.clone()));
        backends
    }
}

async fn accept(listener: TcpListener, backends: Backends) {
    for turn in 0..usize::MAX {
        let (client, _) = listener.accept().await.unwrap();
        let ready = backends.lock().unwrap().clone();
        if !ready.is_empty() {
            tokio::spawn(forward(client, ready[turn % ready.len()]));
        }
    }
}

/// An error closes the client's connection, which is how the client learns of it.
async fn forward(mut client: TcpStream, backend: SocketAddr) -> std::io::Result<()> {
    let mut pod = TcpStream::connect(backend).await?;
    client.set_nodelay(true)?;
    pod.set_nodelay(true)?;
    tokio::io::copy_bidirectional(&mut client, &mut pod).await.map(drop)
}

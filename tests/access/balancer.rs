//! A TCP load balancer that sends each new connection to the next node.

use std::net::{Ipv4Addr, SocketAddr};

use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

/// Dropping it closes its port and its connections.
pub struct Balancer {
    pub address: SocketAddr,
    _runtime: Runtime,
}

impl Balancer {
    /// Listens on a free port of `address`, in front of the nodes' CQL ports. Skips nodes that are down.
    pub fn start(address: Ipv4Addr, nodes: Vec<Ipv4Addr>) -> Balancer {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind((address, 0))).unwrap();
        let address = listener.local_addr().unwrap();
        runtime.spawn(async move {
            let mut turns = nodes.iter().cycle();
            while let Ok((mut client, _)) = listener.accept().await {
                for node in turns.by_ref().take(nodes.len()) {
                    if let Ok(mut node) = TcpStream::connect((*node, 9042)).await {
                        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut node).await });
                        break;
                    }
                }
            }
        });
        Balancer { address, _runtime: runtime }
    }
}

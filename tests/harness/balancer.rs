//! A TCP load balancer that gives each new connection to the next node. It has no health checks: a connection for a dead
//! node is closed.

use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

use super::Cluster;

/// Index of the balancer's address in the cluster's network; far above those of the nodes.
const ADDRESS_INDEX: usize = 240;

/// Balances one port until it is dropped.
pub struct Balancer {
    /// The address that clients connect to.
    pub address: Ipv4Addr,
    /// The port that clients connect to.
    pub port: u16,
    is_stopping: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Balancer {
    /// Balances `port` over the nodes that the cluster has now.
    pub fn start(cluster: &Cluster, port: u16) -> Balancer {
        let nodes = cluster.nodes().iter().map(|node| (node.address, port)).collect();
        Balancer::at((cluster.address(ADDRESS_INDEX), port), nodes)
    }

    /// Listens on an address and a port, which may be 0 for any free port, in front of these nodes.
    pub fn at((address, port): (Ipv4Addr, u16), nodes: Vec<(Ipv4Addr, u16)>) -> Balancer {
        let listener = TcpListener::bind((address, port)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let is_stopping = Arc::new(AtomicBool::new(false));
        let stop = is_stopping.clone();
        let thread = std::thread::spawn(move || {
            let clients = listener.incoming().take_while(|_| !stop.load(Ordering::SeqCst)).flatten();
            for (client, node) in clients.zip(nodes.iter().cycle()) {
                if let Ok(server) = TcpStream::connect(node) {
                    forward(client.try_clone().unwrap(), server.try_clone().unwrap());
                    forward(server, client);
                }
            }
        });
        Balancer { address, port, is_stopping, thread: Some(thread) }
    }
}

fn forward(mut from: TcpStream, mut to: TcpStream) {
    std::thread::spawn(move || {
        // An error means that one side has gone, which ends the connection like a regular close.
        let _ = std::io::copy(&mut from, &mut to);
        let _ = to.shutdown(Shutdown::Write);
    });
}

impl Drop for Balancer {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::SeqCst);
        // Wakes the thread that waits for a connection.
        let _ = TcpStream::connect((self.address, self.port));
        self.thread.take().unwrap().join().unwrap();
    }
}

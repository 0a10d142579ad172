//! A port 0 in the settings stands for a free port. The kernel chooses it before the node tells anybody its addresses.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use starling_settings::{Settings, seed_with_port};
use tokio::net::TcpSocket;

/// Keeps the chosen TCP ports from other programs, also while the node does not listen on them.
///
/// These sockets are bound, but never listen. Linux gives their ports to nobody who asks for a free port, and `SO_REUSEADDR` lets
/// the node's own listeners bind beside them.
pub struct ReservedPorts {
    _sockets: Vec<TcpSocket>,
}

/// Replaces each TCP port 0 by a free port.
pub fn reserve(settings: &mut Settings) -> Result<ReservedPorts> {
    let clients = settings.socket_address(settings.rpc_address, 0);
    let admin = settings.socket_address(settings.admin_address(), 0);
    let tls_port = settings.native_transport_port_ssl.as_mut().map(|port| (clients, port));
    let ports = [(clients, &mut settings.native_transport_port), (admin, &mut settings.admin_port)];
    let mut sockets = Vec::new();
    for (address, port) in ports.into_iter().chain(tls_port).filter(|(_, port)| **port == 0) {
        let socket = bind(address).with_context(|| format!("choosing a free TCP port on {}", address.ip()))?;
        *port = socket.local_addr()?.port();
        sockets.push(socket);
    }
    Ok(ReservedPorts { _sockets: sockets })
}

fn bind(address: SocketAddr) -> std::io::Result<TcpSocket> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

/// A seed without a port is expected at this node's `storage_port`. No other node is at a port that was free.
pub fn check_seeds(settings: &Settings) -> Result<()> {
    let has_others = settings.seeds.iter().any(|seed| *seed != settings.told_address());
    let lacks_port = has_others || settings.seed_hosts.iter().any(|seed| seed_with_port(seed).1.is_none());
    ensure!(
        settings.storage_port != 0 || !lacks_port,
        "storage_port is 0, so each seed needs its port, as in 127.0.0.1:7000. The seed's ready line has it after internode="
    );
    Ok(())
}

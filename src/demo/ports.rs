//! Finds a busy port before a node is started, so that the message can name the remedy.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener, UdpSocket};

use anyhow::{Context, Result};
use starling_node::settings::Settings;

/// The first port of a node at this address that another program uses.
///
/// # Errors
/// If no program can listen at the address.
pub fn check(address: Ipv4Addr) -> Result<Option<SocketAddrV4>> {
    let Settings { native_transport_port, admin_port, storage_port, .. } = Settings::default();
    for (port, is_udp) in [(native_transport_port, false), (admin_port, false), (storage_port, true)] {
        let socket = SocketAddrV4::new(address, port);
        match if is_udp { UdpSocket::bind(socket).map(drop) } else { TcpListener::bind(socket).map(drop) } {
            Err(error) if error.kind() == ErrorKind::AddrInUse => return Ok(Some(socket)),
            bound => bound.with_context(|| {
                format!(
                    "cannot listen on {socket}; the demo needs addresses of this machine, such as --listen 127.0.1.1"
                )
            })?,
        }
    }
    Ok(None)
}

/// What to do if a port is busy when the demo starts. `first` is the address of the demo's first node.
pub fn advice_at_start(busy: &SocketAddrV4, first: Ipv4Addr) -> String {
    let [_, second, third, _] = first.octets();
    format!(
        "{busy} is in use, perhaps by another demo or a node.\nEnd that program, or give this demo other addresses: \
         starling demo --listen {}",
        Ipv4Addr::new(127, second, third.wrapping_add(1), 1)
    )
}

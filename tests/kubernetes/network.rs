//! The addresses of a rehearsal's cluster, which has either IPv4 or IPv6 alone.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::pod::shell;

#[derive(Clone, Copy)]
pub enum Network {
    Ipv4,
    Ipv6,
}

impl Network {
    /// Creates the bridge `hub`, which pods are plugged into.
    pub fn create(self) {
        // Without a MAC address of its own, a bridge borrows a port's, and pods lose their gateway when that port is removed.
        shell("ip link add hub address 02:00:00:00:00:01 type bridge");
        shell(&format!("{}; ip link set hub up", add_address(self.gateway(), "hub")));
    }

    /// The bridge's own address.
    pub fn gateway(self) -> IpAddr {
        self.address(1)
    }

    pub fn address(self, number: u16) -> IpAddr {
        let [high, low] = number.to_be_bytes();
        match self {
            Network::Ipv4 => Ipv4Addr::new(10, 244, high, low).into(),
            Network::Ipv6 => Ipv6Addr::new(0xfd00, 0x244, 0, 0, 0, 0, 0, number).into(),
        }
    }

    pub fn service_range(self) -> &'static str {
        match self {
            Network::Ipv4 => "10.96.0.0/16",
            Network::Ipv6 => "fd00:96::/112",
        }
    }
}

/// The command that gives a device an address that is usable at once.
pub fn add_address(address: IpAddr, device: &str) -> String {
    match address {
        IpAddr::V4(_) => format!("ip address add {address}/16 dev {device}"),
        IpAddr::V6(_) => format!("ip address add {address}/64 dev {device} nodad"),
    }
}

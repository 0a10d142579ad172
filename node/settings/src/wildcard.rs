//! Lets one settings file with `rpc_address: 0.0.0.0` serve both IPv4 and IPv6 networks.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use crate::Settings;

const ANY_IPV4: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
const ANY_IPV6: IpAddr = IpAddr::V6(Ipv6Addr::UNSPECIFIED);

impl Settings {
    /// Replaces 0.0.0.0 with `::` if clients are sent to this node's IPv6 address, where they would find no listener otherwise.
    ///
    /// A shared file cannot simply say `::`, because binding that address fails on a kernel without IPv6.
    pub(crate) fn match_wildcards_to_address_family(&mut self) {
        if self.rpc_address == ANY_IPV4 && self.broadcast_rpc_address.is_none() && self.told_address().is_ipv6() {
            self.rpc_address = ANY_IPV6;
            if self.admin_address == Some(ANY_IPV4) {
                self.admin_address = Some(ANY_IPV6);
            }
        }
    }
}

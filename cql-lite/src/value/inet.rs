//! Formats IP addresses as Cassandra does in JSON and in casts to text.

use std::net::IpAddr;

/// An address in Java's notation: IPv6 has all eight groups, and an IPv4 address that is mapped to IPv6 is shown as IPv4.
pub fn inet_text(address: IpAddr) -> String {
    match address.to_canonical() {
        IpAddr::V4(address) => address.to_string(),
        IpAddr::V6(address) => address.segments().map(|group| format!("{group:x}")).join(":"),
    }
}

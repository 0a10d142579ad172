//! Members of the cluster: identity, place and tokens.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use uuid::{Builder, Uuid};
use xxhash_rust::xxh3::xxh3_64;

use crate::Token;

/// A node's identity: a UUID on its disk, never its address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostId(pub Uuid);

impl fmt::Display for HostId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for HostId {
    type Err = uuid::Error;

    fn from_str(text: &str) -> Result<HostId, uuid::Error> {
        Uuid::parse_str(text).map(HostId)
    }
}

impl From<Uuid> for HostId {
    fn from(uuid: Uuid) -> HostId {
        HostId(uuid)
    }
}

/// UUID version of identities that have a name.
const NAMED_VERSION: usize = 8;

impl HostId {
    /// The identity of a node with this name: its first half follows from the name, so that members recognise a node that has
    /// lost its disk, and with it its identity, but not its name. The second half is that of `random`.
    pub fn named(name: &str, random: Uuid) -> HostId {
        let halves = [xxh3_64(name.as_bytes()), random.as_u64_pair().1];
        let mut bytes = [0; 16];
        bytes.iter_mut().zip(halves.iter().flat_map(|half| half.to_be_bytes())).for_each(|(to, from)| *to = from);
        HostId(Builder::from_custom_bytes(bytes).into_uuid())
    }

    /// Whether the node has this name.
    pub fn has_name(self, name: &str) -> bool {
        self.is_namesake_of(HostId::named(name, Uuid::nil()))
    }

    /// Whether both nodes have the same name.
    pub fn is_namesake_of(self, other: HostId) -> bool {
        self.0.get_version_num() == NAMED_VERSION && self.0.as_u64_pair().0 == other.0.as_u64_pair().0
    }
}

/// A member as cluster metadata records it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Identity.
    pub host_id: HostId,
    /// Address of the QUIC endpoint between nodes.
    pub listen_address: IpAddr,
    /// UDP port between nodes (7000).
    pub storage_port: u16,
    /// Address that CQL clients use.
    pub rpc_address: IpAddr,
    /// TCP port for CQL clients (9042).
    pub native_transport_port: u16,
    /// Datacenter.
    pub datacenter: String,
    /// Rack.
    pub rack: String,
    /// Tokens owned, ascending.
    pub tokens: Vec<Token>,
}

impl Member {
    /// A member at this address, with the usual ports, in `datacenter1` and `rack1`, without tokens.
    pub fn at(host_id: HostId, listen_address: IpAddr) -> Self {
        Member {
            host_id,
            listen_address,
            storage_port: 7000,
            rpc_address: listen_address,
            native_transport_port: 9042,
            datacenter: "datacenter1".into(),
            rack: "rack1".into(),
            tokens: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identities_under_one_name_are_recognised() {
        let (random, other) = (Uuid::from_u128(1 << 70 | 7), Uuid::from_u128(8));
        let (before, after) = (HostId::named("db-1", random), HostId::named("db-1", other));
        assert_ne!(before, after);
        assert!(before.is_namesake_of(after) && before.has_name("db-1"));
        assert!(!before.is_namesake_of(HostId::named("db-11", random)) && !before.has_name("db-11"));
        // Those without a name are nobody's namesakes, not even if they begin alike.
        let (high, low) = before.0.as_u64_pair();
        let unnamed = HostId(Uuid::from_u64_pair(high & !0xf000 | 0x4000, low));
        assert!(!unnamed.is_namesake_of(unnamed) && !unnamed.is_namesake_of(before) && !before.is_namesake_of(unnamed));
    }

    #[test]
    fn a_name_is_the_same_in_every_release() {
        let id = HostId::named("starling-0", Uuid::from_u128(0x1234));
        assert_eq!(id.to_string(), "043b74fe-b30f-889d-8000-000000001234");
    }
}

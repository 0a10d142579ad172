//! Reserves loopback addresses for test clusters, so that tests can run in parallel on the standard ports. Each cluster
//! gets a /24 network in 127.0.0.0/8.
//!
//! The lock is the name of an abstract Unix socket. Like a loopback address, such a name is shared by all users of one network
//! namespace. It has no owner or file, and the kernel releases it when the process ends.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use super::{STREAMING_GUARD, wait_at_most};

/// A reserved network, 127.a.b.1 to 127.a.b.254, released when dropped.
pub struct AddressBlock {
    second: u8,
    third: u8,
    _lock: UnixDatagram,
}

impl AddressBlock {
    /// Reserves any free network. The search starts at a place that depends on the test's name and the process id.
    pub fn claim(name: &str) -> AddressBlock {
        let mut hasher = DefaultHasher::new();
        (name, std::process::id()).hash(&mut hasher);
        let first = hasher.finish();
        // 127.0.x.x is left free for manual use.
        (0..250 * 250)
            .map(|attempt| first.wrapping_add(attempt) % (250 * 250))
            .find_map(|number| AddressBlock::try_lock((number / 250 + 1) as u8, (number % 250 + 1) as u8))
            .expect("a free block of loopback addresses")
    }

    /// Reserves the network 127.253.`third`.0, for stored data that contains its nodes' addresses; waits until it is
    /// free. [`AddressBlock::claim`] never returns these networks.
    pub fn reserved(third: u8) -> AddressBlock {
        let mut block = None;
        wait_at_most(STREAMING_GUARD, &format!("127.253.{third}.0 is free"), || {
            block = AddressBlock::try_lock(253, third);
            block.is_some()
        });
        block.unwrap()
    }

    /// Returns `None` if another cluster has this network.
    fn try_lock(second: u8, third: u8) -> Option<AddressBlock> {
        let name = SocketAddr::from_abstract_name(format!("starling-test-127.{second}.{third}")).unwrap();
        match UnixDatagram::bind_addr(&name) {
            Ok(lock) => Some(AddressBlock { second, third, _lock: lock }),
            Err(error) if error.kind() == ErrorKind::AddrInUse => None,
            Err(error) => panic!("cannot bind {name:?}: {error}"),
        }
    }

    /// The address with this number, starting at 1.
    pub fn address(&self, number: usize) -> Ipv4Addr {
        assert!((1..255).contains(&number), "a block has 254 addresses");
        Ipv4Addr::new(127, self.second, self.third, number as u8)
    }
}

#[test]
fn clusters_with_the_same_name_get_different_addresses() {
    let (first, second) = (AddressBlock::claim("twice"), AddressBlock::claim("twice"));
    assert_ne!(first.address(1), second.address(1));
}

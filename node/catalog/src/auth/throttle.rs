//! Slows down whoever guesses passwords: after each failed login the next password from that address waits longer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv6Addr};

/// The wait after the first failure, in milliseconds. It doubles with each further one.
const FIRST_WAIT_MS: u64 = 100;
/// The longest wait, in milliseconds. Users who share an address with somebody who guesses wait as long.
const LONGEST_WAIT_MS: u64 = 10_000;
/// Time without a failure after which an address is forgotten, in milliseconds.
const FORGET_AFTER_MS: u64 = 300_000;
/// Maximum number of addresses that are remembered; beyond it the one that failed longest ago is forgotten.
const ADDRESSES_MAX: usize = 10_000;

#[derive(Clone, Copy, Debug)]
struct Failures {
    count: u32,
    last_ms: u64,
    /// When the next password from there may be checked.
    next_ms: u64,
}

/// Failed logins by address. Times are monotonic, in milliseconds.
#[derive(Debug, Default)]
pub struct LoginThrottle {
    by_address: BTreeMap<IpAddr, Failures>,
    by_time: BTreeSet<(u64, IpAddr)>,
}

impl LoginThrottle {
    /// How long the next password from this address has to wait, in milliseconds. The one after it waits for that one.
    /// `None` if too many wait already.
    pub fn wait_ms(&mut self, address: IpAddr, now_ms: u64) -> Option<u64> {
        let Some(failures) = self.by_address.get_mut(&network(address)) else { return Some(0) };
        if now_ms >= failures.last_ms + FORGET_AFTER_MS {
            return Some(0);
        }
        let at_ms = failures.next_ms.max(now_ms);
        if at_ms > now_ms + LONGEST_WAIT_MS {
            return None;
        }
        failures.next_ms = at_ms + pause_ms(failures.count);
        Some(at_ms - now_ms)
    }

    /// Notes a failed login.
    pub fn on_failure(&mut self, address: IpAddr, now_ms: u64) {
        let address = network(address);
        let before = self.by_address.get(&address).copied();
        let count = match before {
            Some(failures) if now_ms < failures.last_ms + FORGET_AFTER_MS => failures.count.saturating_add(1),
            _ => 1,
        };
        if let Some(failures) = before {
            self.by_time.remove(&(failures.last_ms, address));
        }
        let next_ms = before.map_or(0, |failures| failures.next_ms).max(now_ms + pause_ms(count));
        self.by_address.insert(address, Failures { count, last_ms: now_ms, next_ms });
        self.by_time.insert((now_ms, address));
        while self.by_address.len() > ADDRESSES_MAX {
            let Some((_, oldest)) = self.by_time.pop_first() else { return };
            self.by_address.remove(&oldest);
        }
    }

    /// Number of addresses that are remembered.
    pub fn len(&self) -> usize {
        self.by_address.len()
    }

    /// Whether no address is remembered.
    pub fn is_empty(&self) -> bool {
        self.by_address.is_empty()
    }
}

fn pause_ms(failures: u32) -> u64 {
    let doubled = FIRST_WAIT_MS.checked_shl(failures.saturating_sub(1).min(32)).unwrap_or(LONGEST_WAIT_MS);
    doubled.min(LONGEST_WAIT_MS)
}

/// One customer usually has a whole IPv6 network of 64 bits.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() >> 64 << 64)),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn guessing_becomes_slow_and_others_do_not_wait() {
        let mut throttle = LoginThrottle::default();
        let [guesser, other]: [IpAddr; 2] = ["10.0.0.1", "10.0.0.2"].map(|text| text.parse().unwrap());
        let (mut now_ms, mut guesses) = (0, 0);
        while now_ms < 3_600_000 {
            now_ms += throttle.wait_ms(guesser, now_ms).unwrap();
            throttle.on_failure(guesser, now_ms);
            guesses += 1;
            assert_eq!(throttle.wait_ms(other, now_ms), Some(0));
        }
        assert!((300..400).contains(&guesses), "{guesses} guesses in an hour");
        assert_eq!(throttle.wait_ms(guesser, now_ms + FORGET_AFTER_MS), Some(0));
    }

    #[test]
    fn passwords_that_come_at_once_wait_for_each_other() {
        let mut throttle = LoginThrottle::default();
        let address = "10.0.0.1".parse().unwrap();
        throttle.on_failure(address, 0);
        let waits: Vec<_> = (0..4).map(|_| throttle.wait_ms(address, 50)).collect();
        assert_eq!(waits, [50, 150, 250, 350].map(Some));
        let more = (0..1_000).filter_map(|_| throttle.wait_ms(address, 50)).count();
        assert!(more < 100, "{more} wait");
        assert!(throttle.wait_ms(address, 2 * LONGEST_WAIT_MS).is_some(), "it ends");
    }

    #[test]
    fn neither_many_addresses_nor_a_large_network_evade_it() {
        let mut throttle = LoginThrottle::default();
        for number in 0..2 * ADDRESSES_MAX as u32 {
            throttle.on_failure(IpAddr::V4(number.into()), u64::from(number));
        }
        assert_eq!((throttle.len(), throttle.by_time.len()), (ADDRESSES_MAX, ADDRESSES_MAX));
        throttle.on_failure("2001:db8::1".parse().unwrap(), 1 << 20);
        assert!(throttle.wait_ms("2001:db8::ffff:1".parse().unwrap(), 1 << 20) > Some(0));
        assert_eq!(throttle.wait_ms("2001:db8:0:1::1".parse().unwrap(), 1 << 20), Some(0));
    }
}

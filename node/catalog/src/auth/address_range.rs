//! Ranges of IP addresses, written as in `10.0.0.0/8` (CIDR).

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// All addresses that begin with the same bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AddressRange {
    /// The first address of the range.
    pub first: IpAddr,
    /// Number of bits that all have in common.
    pub prefix_bits: u8,
}

impl AddressRange {
    /// Whether the address is in the range. An IPv4 address that came over IPv6 is one of IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        match (self.first, address.to_canonical()) {
            (IpAddr::V4(first), IpAddr::V4(address)) => {
                masked(first.to_bits().into(), self.prefix_bits, 32)
                    == masked(address.to_bits().into(), self.prefix_bits, 32)
            }
            (IpAddr::V6(first), IpAddr::V6(address)) => {
                masked(first.to_bits(), self.prefix_bits, 128) == masked(address.to_bits(), self.prefix_bits, 128)
            }
            _ => false,
        }
    }
}

/// The first `kept` of `bits` bits.
fn masked(address: u128, kept: u8, bits: u8) -> u128 {
    address.checked_shr(u32::from(bits.saturating_sub(kept))).unwrap_or(0)
}

impl FromStr for AddressRange {
    type Err = String;

    /// Parses `10.0.0.0/8`, or a single address. Bits after the common ones are ignored.
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("'{text}' is no range of addresses such as 10.0.0.0/8 or 2001:db8::/32");
        let (address, prefix) = text.trim().split_once('/').map_or((text.trim(), None), |(a, b)| (a, Some(b)));
        let address: IpAddr = address.parse().map_err(|_| wrong())?;
        let bits: u8 = if address.is_ipv4() { 32 } else { 128 };
        let prefix_bits = match prefix {
            None => bits,
            Some(digits) => digits.parse().ok().filter(|prefix| *prefix <= bits).ok_or_else(wrong)?,
        };
        let rest = u32::from(bits - prefix_bits);
        let first = match address {
            IpAddr::V4(address) => {
                IpAddr::V4(address.to_bits().checked_shr(rest).map_or(0, |kept| kept << rest).into())
            }
            IpAddr::V6(address) => {
                IpAddr::V6(address.to_bits().checked_shr(rest).map_or(0, |kept| kept << rest).into())
            }
        };
        Ok(AddressRange { first, prefix_bits })
    }
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.prefix_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_hold_what_begins_like_them() {
        for (range, inside, outside) in [
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.0"),
            ("10.1.2.3/8", "10.0.0.0", "9.255.255.255"),
            ("192.168.1.7", "192.168.1.7", "192.168.1.8"),
            ("0.0.0.0/0", "255.255.255.255", "::1"),
            ("2001:db8::/32", "2001:db8:ffff::1", "2001:db9::"),
            ("::/0", "ffff::", "1.1.1.1"),
            ("127.0.0.0/8", "::ffff:127.0.0.1", "::ffff:128.0.0.1"),
        ] {
            let range: AddressRange = range.parse().unwrap();
            assert!(range.contains(inside.parse().unwrap()), "{range} {inside}");
            assert!(!range.contains(outside.parse().unwrap()), "{range} {outside}");
            assert_eq!(range.to_string().parse(), Ok(range));
        }
        for wrong in ["", "10", "10.0.0.0/33", "10.0.0.0/", "10.0.0.0/-1", "::/129", "region1", "10.0.0.0/8/8"] {
            assert!(wrong.parse::<AddressRange>().is_err(), "{wrong}");
        }
    }
}

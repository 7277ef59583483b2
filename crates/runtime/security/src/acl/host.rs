//! Matches client addresses against the host of an ACL.

use super::WILDCARD;
use std::net::IpAddr;

/// An IP address. IPv4 addresses are stored IPv4-mapped.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Address(u128);

/// Length in bits of the prefix of an IPv4-mapped IPv6 address.
const BEFORE_IPV4: u32 = 96;

impl From<IpAddr> for Address {
    fn from(address: IpAddr) -> Self {
        Self(match address {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits(),
        })
    }
}

/// A CIDR range, which may cover a single address or all of them.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct HostRange {
    network: u128,
    mask: u128,
}

impl HostRange {
    /// Parses `*`, an address or a range such as `10.0.0.0/8`. Returns `None` for anything else,
    /// including host names, which are not resolved.
    pub(super) fn parse(text: &str) -> Option<Self> {
        if text == WILDCARD {
            return Some(Self { network: 0, mask: 0 });
        }
        let (address, length) = match text.split_once('/') {
            Some((address, length)) => (address, Some(length)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let before = if address.is_ipv4() { BEFORE_IPV4 } else { 0 };
        let bits = match length {
            Some(length) => before + u32::from(length.parse::<u8>().ok()?),
            None => u128::BITS,
        };
        if bits > u128::BITS {
            return None;
        }
        let mask = u128::MAX.checked_shl(u128::BITS - bits).unwrap_or(0);
        Some(Self { network: Address::from(address).0 & mask, mask })
    }

    pub(super) const fn has(self, address: Address) -> bool {
        address.0 & self.mask == self.network
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_a_wildcard_an_address_or_a_cidr_range() {
        let has = |hosts: &str, address: &str| {
            HostRange::parse(hosts).unwrap().has(address.parse::<IpAddr>().unwrap().into())
        };
        for (hosts, within, without) in [
            ("10.1.2.3", "10.1.2.3", "10.1.2.4"),
            ("10.1.2.3", "::ffff:10.1.2.3", "::1"),
            ("10.0.0.0/8", "10.255.0.1", "11.0.0.1"),
            ("10.9.9.9/8", "10.255.0.1", "9.255.255.255"),
            ("0.0.0.0/0", "1.2.3.4", "::1"),
            ("192.168.7.128/25", "192.168.7.200", "192.168.7.127"),
            ("::1", "::1", "127.0.0.1"),
            ("0:0:0:0:0:0:0:1", "::1", "::2"),
            ("fd00::/8", "fdff::1", "fe00::1"),
        ] {
            assert!(has(hosts, within), "{within} is in {hosts}");
            assert!(!has(hosts, without), "{without} is not in {hosts}");
        }
        assert!(has("*", "1.2.3.4") && has("*", "::1") && has("::/0", "1.2.3.4"));
    }

    #[test]
    fn invalid_addresses_and_cidr_ranges_are_rejected() {
        for text in ["", "localhost", "10.0.0", "10.0.0.0/33", "::/129", "10.0.0.0/", "10.0.0.0/-1"]
        {
            assert_eq!(HostRange::parse(text), None, "{text}");
        }
    }
}

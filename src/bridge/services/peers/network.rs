//! Groups addresses for limits that apply to each peer.

use std::net::{IpAddr, Ipv6Addr};

/// Returns the key for rate limiting: the IPv4 address, or the /64 prefix of an IPv6 address, which one host may own
/// entirely.
pub(crate) fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

//! Tells addresses on the internet from all others, after IANA's registries of special-purpose addresses.

use ipnet::IpNet;
use std::{
    net::{IpAddr, Ipv4Addr},
    sync::LazyLock,
};

/// In IPv6, these are only the parts of global unicast (`2000::/3`).
const SPECIAL: [&str; 19] = [
    "0.0.0.0/8",       // this network
    "10.0.0.0/8",      // private
    "100.64.0.0/10",   // shared by carriers, and by the pods of many clusters
    "127.0.0.0/8",     // loopback
    "169.254.0.0/16",  // link-local, with the metadata services of clouds
    "172.16.0.0/12",   // private
    "192.0.0.0/24",    // protocol assignments
    "192.0.2.0/24",    // documentation
    "192.88.99.0/24",  // 6to4 relays
    "192.168.0.0/16",  // private
    "198.18.0.0/15",   // benchmarks
    "198.51.100.0/24", // documentation
    "203.0.113.0/24",  // documentation
    "224.0.0.0/4",     // multicast
    "240.0.0.0/4",     // reserved, and broadcast
    "2001::/23",       // protocol assignments, with Teredo
    "2001:db8::/32",   // documentation
    "2002::/16",       // 6to4
    "3fff::/20",       // documentation
];

/// The IPv4 address at which a mapped or translated (NAT64) one ends up, or else the address itself.
pub(super) fn unwrapped(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(address) if address.segments().starts_with(&[0x64, 0xff9b, 0, 0, 0, 0]) => {
            let [.., a, b, c, d] = address.octets();
            Ipv4Addr::new(a, b, c, d).into()
        }
        other => other.to_canonical(),
    }
}

pub(super) fn is_public(address: IpAddr) -> bool {
    static RANGES: LazyLock<[IpNet; SPECIAL.len()]> =
        LazyLock::new(|| SPECIAL.map(|range| range.parse().expect("it is a range")));
    let address = unwrapped(address);
    let is_unicast = match address {
        IpAddr::V4(_) => true,
        IpAddr::V6(address) => address.segments()[0] >> 13 == 1,
    };
    is_unicast && !RANGES.iter().any(|range| range.contains(&address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_of_a_private_address_is_public() {
        let is = |address: &str| is_public(address.parse().expect(address));
        for four in
            ["0.0.0.0", "10.1.2.3", "100.100.0.1", "127.9.9.9", "169.254.1.1", "172.31.0.1", "192.168.0.1"]
        {
            for address in
                [four.to_owned(), format!("::ffff:{four}"), format!("64:ff9b::{four}"), format!("::{four}")]
            {
                assert!(!is(&address), "{address}");
            }
        }
        for six in ["::", "::1", "fd00::1", "fe80::1", "ff02::1", "2002:7f00:1::", "2001::1", "64:ff9b:1::1"]
        {
            assert!(!is(six), "{six}");
        }
        for public in ["11.0.0.1", "172.32.0.1", "::ffff:11.0.0.1", "64:ff9b::11.0.0.1", "2a00::1"] {
            assert!(is(public), "{public}");
        }
    }
}

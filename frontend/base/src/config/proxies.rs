//! The proxies whose `X-Forwarded-For` names the client in the audit log.

use std::net::{IpAddr, SocketAddr};
use std::str::FromStr;

use http::HeaderMap;

/// Networks in the setting, and entries of the header that are read.
const ENTRIES_MAX: usize = 100;

/// Addresses and networks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TrustedProxies(Vec<Network>);

/// IPv4 networks are mapped to IPv6.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Network {
    address: u128,
    mask: u128,
}

impl TrustedProxies {
    /// The client of a request that has passed a trusted proxy; `None` for other requests. The `peer` is absent only behind
    /// the load balancer of a Lambda function, which counts as trusted.
    ///
    /// Each proxy appends the address that it sees, so everything before the last untrusted entry may be forged.
    pub fn client(&self, peer: Option<IpAddr>, headers: &HeaderMap) -> Option<IpAddr> {
        if peer.is_some_and(|peer| !self.contains(peer)) {
            return None;
        }
        let lines = headers.get_all("x-forwarded-for").iter().rev();
        let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let mut client = None;
        for address in entries.take(ENTRIES_MAX).map_while(parse_entry) {
            client = Some(address);
            if !self.contains(address) {
                break;
            }
        }
        client
    }

    fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|network| (bits(address) ^ network.address) & network.mask == 0)
    }
}

impl FromStr for TrustedProxies {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let networks: Option<Vec<_>> = text.split(',').map(parse_network).collect();
        networks.filter(|networks| networks.len() <= ENTRIES_MAX).map(Self).ok_or_else(|| {
            format!("expected 1 to {ENTRIES_MAX} addresses or networks, such as 10.0.0.0/8,fd00::1")
        })
    }
}

fn parse_network(text: &str) -> Option<Network> {
    let mut parts = text.trim().splitn(2, '/');
    let address: IpAddr = parts.next()?.parse().ok()?;
    let width: u32 = if address.is_ipv4() { 32 } else { 128 };
    let length = parts.next().map_or(Some(width), |length| length.parse().ok())?;
    let mask = u128::MAX.checked_shl(width.checked_sub(length)?).unwrap_or(0);
    Some(Network { address: bits(address), mask })
}

/// Some proxies add the port.
fn parse_entry(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?.trim();
    let address = text.parse().or_else(|_| text.parse().map(|socket: SocketAddr| socket.ip()));
    address.ok().map(|address| address.to_canonical())
}

fn bits(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
        IpAddr::V6(address) => address.to_bits(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_entry_that_is_no_trusted_proxy() {
        let proxies: TrustedProxies = "10.0.0.0/8, fd00::1".parse().unwrap();
        let cases: [(Option<&str>, &[&str], Option<&str>); 10] = [
            (Some("10.1.2.3"), &["192.0.2.1"], Some("192.0.2.1")),
            (Some("11.1.2.3"), &["192.0.2.1"], None),
            (Some("fd00::2"), &["192.0.2.1"], None),
            (Some("10.1.2.3"), &[], None),
            (Some("::ffff:10.1.2.3"), &["192.0.2.9, 192.0.2.1:4711, 10.0.0.1"], Some("192.0.2.1")),
            (Some("fd00::1"), &["192.0.2.9", "[2001:db8::1]:80", "10.0.0.1"], Some("2001:db8::1")),
            (Some("10.1.2.3"), &["10.0.0.2,10.0.0.1"], Some("10.0.0.2")),
            (Some("10.1.2.3"), &["192.0.2.9, unknown"], None),
            (Some("10.1.2.3"), &["ä, 192.0.2.1"], Some("192.0.2.1")),
            (None, &["192.0.2.9, 192.0.2.1"], Some("192.0.2.1")),
        ];
        let parse = |text: Option<&str>| text.map(|text| text.parse().unwrap());
        for (peer, lines, expected) in cases {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append("x-forwarded-for", line.as_bytes().try_into().unwrap());
            }
            assert_eq!(proxies.client(parse(peer), &headers), parse(expected), "{peer:?} {lines:?}");
        }
    }

    #[test]
    fn invalid_networks_are_refused() {
        for text in ["", "proxy", "10.0.0.0/33", "::/129", "10.0.0.0/", "::1,", &["::1"; 101].join(",")] {
            assert!(text.parse::<TrustedProxies>().is_err(), "{text}");
        }
        assert!("::/0".parse::<TrustedProxies>().unwrap().contains([192, 0, 2, 1].into()));
    }
}

//! The servers that are reached without a proxy, by Go's rules for `NO_PROXY`.

use std::net::IpAddr;

use crate::url::{Url, split_host_port};

/// The entries of `NO_PROXY`.
#[derive(Debug)]
pub(super) struct NoProxy {
    /// Each with its port, which is empty if it applies to all.
    entries: Vec<(Hosts, String)>,
}

#[derive(Debug)]
enum Hosts {
    /// `*`.
    All,
    /// `10.0.0.0/8`, with the length of the prefix in bits.
    Network(IpAddr, u32),
    /// `10.0.0.1`.
    Address(IpAddr),
    /// `example.com`: this name and those below it.
    Domain(String),
    /// `.example.com` or `*.example.com`: only the names below it.
    Subdomains(String),
}

impl NoProxy {
    /// Parses a list that is separated by commas. An entry of an unknown form matches nothing.
    pub(super) fn parse(list: &str) -> NoProxy {
        let list = list.to_ascii_lowercase();
        let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
        NoProxy { entries: entries.map(parse_entry).collect() }
    }

    /// Returns whether a server is excluded from proxies, as this machine always is. Names are not
    /// resolved: an entry with an address does not cover a URL with a name.
    pub(super) fn covers(&self, url: &Url) -> bool {
        let (name, address) = (url.hostname().to_ascii_lowercase(), url.ip_address());
        let has_host = |hosts: &Hosts| match (hosts, address) {
            (Hosts::All, _) => true,
            (Hosts::Network(network, bits), Some(address)) => contains(*network, *bits, address),
            (Hosts::Address(listed), Some(address)) => *listed == address,
            (Hosts::Domain(domain), None) => name == *domain || is_below(&name, domain),
            (Hosts::Subdomains(domain), None) => is_below(&name, domain),
            _ => false,
        };
        let has_port = |port: &str| port.is_empty() || port == url.port();
        url.is_loopback()
            || self.entries.iter().any(|(hosts, port)| has_host(hosts) && has_port(port))
    }
}

fn parse_entry(entry: &str) -> (Hosts, String) {
    if entry == "*" {
        return (Hosts::All, String::new());
    }
    if let Some((network, bits)) = entry.split_once('/')
        && let (Ok(network), Ok(bits)) = (network.parse(), bits.parse())
    {
        return (Hosts::Network(network, bits), String::new());
    }
    let (host, port) = split_host_port(entry).unwrap_or((entry, ""));
    let parent = host.strip_prefix("*.").or(host.strip_prefix('.'));
    let hosts = match (host.parse::<IpAddr>(), parent) {
        (Ok(address), _) => Hosts::Address(address.to_canonical()),
        (Err(_), Some(parent)) => Hosts::Subdomains(parent.to_owned()),
        (Err(_), None) => Hosts::Domain(host.to_owned()),
    };
    (hosts, port.to_owned())
}

fn is_below(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.ends_with('.'))
}

/// Returns whether an address begins with the first `bits` bits of a network.
fn contains(network: IpAddr, bits: u32, address: IpAddr) -> bool {
    let equal_bits = match (network, address) {
        (IpAddr::V4(network), IpAddr::V4(address)) => {
            (network.to_bits() ^ address.to_bits()).leading_zeros()
        }
        (IpAddr::V6(network), IpAddr::V6(address)) => {
            (network.to_bits() ^ address.to_bits()).leading_zeros()
        }
        _ => return false,
    };
    equal_bits >= bits
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_cover_what_they_cover_in_go() {
        for (list, covered, not_covered) in [
            ("", "localhost:1 127.0.0.9:1 [::1]:1 [::ffff:127.0.0.1]:1", "0.0.0.0:1 a.localhost:1"),
            ("a.test, * ", "b.test:1 10.0.0.1:1", ""),
            ("A.test", "a.test:1 x.y.a.TEST:2", "xa.test:1 a.test.x:1 test:1"),
            (".a.test,*.b.test", "x.a.test:1 x.b.test:1", "a.test:1 b.test:1"),
            ("a.test:1,:2,,", "a.test:1 x.a.test:1", "a.test:2"),
            ("10.0.0.1,10.0.0.2:2", "10.0.0.1:1 10.0.0.2:2", "10.0.0.2:1 110.0.0.1:1"),
            ("10.1.2.3/15", "10.0.0.1:1 [::ffff:10.1.9.9]:1", "10.2.0.0:1 a.test:1"),
            ("0.0.0.0/0", "192.0.2.1:1", "[fd00::1]:1"),
            ("fd00::/8,fe80::1", "[fd12::1]:1 [fe80::1%25lo]:1", "[fe00::1]:1"),
            ("[fd00::1]:1", "[fd00:0::1]:1", "[fd00::1]:2"),
            ("10.0.0.1/33,10.*,.0.1,http://a.test,a*", "", "10.0.0.1:1 a.test:1"),
        ] {
            let no_proxy = NoProxy::parse(list);
            for (addresses, expected) in [(covered, true), (not_covered, false)] {
                for address in addresses.split_whitespace() {
                    let url = Url::parse(&format!("http://{address}")).expect(address);
                    assert_eq!(no_proxy.covers(&url), expected, "{address} with {list:?}");
                }
            }
        }
    }
}

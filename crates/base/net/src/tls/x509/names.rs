//! Subject alternative names, and whether they include a host.

use std::net::IpAddr;

use super::der::{Der, SEQUENCE, primitive};
use crate::url::host_of_uri;

// The tags of the kinds of names that Go knows.
pub(super) const EMAIL: u8 = primitive(1);
pub(super) const DNS_NAME: u8 = primitive(2);
pub(super) const URI: u8 = primitive(6);
pub(super) const IP_ADDRESS: u8 = primitive(7);

/// The subject alternative names of a certificate.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::tls) struct AlternativeNames {
    pub(in crate::tls) dns_names: Vec<String>,
    pub(in crate::tls) ip_addresses: Vec<IpAddr>,
    pub(super) emails: Vec<String>,
    /// The host of each URI, with its port. Empty for a URI without a host.
    pub(super) uri_hosts: Vec<String>,
    /// The extension, with names of all kinds.
    encoded: Vec<u8>,
}

impl AlternativeNames {
    pub(super) fn parse(mut extension: Der<'_>) -> Option<AlternativeNames> {
        let mut names = AlternativeNames { encoded: extension.0.to_vec(), ..Self::default() };
        for (tag, Der(name)) in extension.read(SEQUENCE)?.all(Der::any)? {
            match tag {
                DNS_NAME => names.dns_names.push(ascii(name)?.to_owned()),
                IP_ADDRESS => names.ip_addresses.push(ip_address(name)?),
                EMAIL => names.emails.push(ascii(name)?.to_owned()),
                URI => names.uri_hosts.push(host_of_uri(ascii(name)?).filter(|it| is_domain(it))?),
                _ => {}
            }
        }
        Some(names)
    }

    /// Returns whether there is no name of a known kind.
    pub(super) fn is_empty(&self) -> bool {
        self.dns_names.is_empty()
            && self.ip_addresses.is_empty()
            && self.emails.is_empty()
            && self.uri_hosts.is_empty()
    }
}

pub(super) fn ascii(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| text.is_ascii())
}

pub(super) fn ip_address(bytes: &[u8]) -> Option<IpAddr> {
    let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Returns whether a text is empty, or consists of labels of visible ASCII characters.
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|it| it.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

/// Returns whether a certificate with these names is valid for a host: a name, or an address with
/// or without brackets. The common name never counts.
pub(in crate::tls) fn is_valid_for_host(
    names: &[String],
    addresses: &[IpAddr],
    host: &str,
) -> bool {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    match bare.parse::<IpAddr>() {
        Ok(address) => addresses.iter().any(|it| it.to_canonical() == address.to_canonical()),
        Err(_) => names.iter().any(|pattern| matches_host(pattern, host)),
    }
}

/// Compares without regard to case. If both are well-formed, the host may end with a dot, and `*.`
/// at the start of the pattern stands for one label.
fn matches_host(pattern: &str, host: &str) -> bool {
    let relative = host.trim_suffix('.');
    let parent = pattern.strip_prefix("*.");
    if !is_host_name(relative) || !is_host_name(parent.unwrap_or(pattern)) {
        return !relative.is_empty() && pattern.eq_ignore_ascii_case(host);
    }
    match parent {
        Some(parent) => {
            relative.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(parent))
        }
        None => pattern.eq_ignore_ascii_case(relative),
    }
}

fn is_host_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'_';
    let is_label =
        |label: &str| !label.is_empty() && !label.starts_with('-') && label.bytes().all(is_allowed);
    text.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_the_first_label_of_a_well_formed_name() {
        for (pattern, host, expected) in [
            ("a.example.com", "A.example.com.", true),
            ("*.store", "node_1.STORE", true),
            ("a.test.", "a.test.", true),
            ("a b", "A b", true),
            ("a.test.", "a.test", false),
            ("*.store", "store", false),
            ("*.store", ".store", false),
            ("*.store", "a.b.store", false),
            ("*.store", "-a.store", false),
            ("*.store.", "a.store.", false),
            ("n*.store", "node.store", false),
            ("a.*.store", "a.b.store", false),
            ("*", "localhost", false),
            ("", "", false),
            (".", ".", false),
        ] {
            assert_eq!(matches_host(pattern, host), expected, "{pattern} {host}");
        }
    }

    #[test]
    fn an_address_matches_only_addresses() {
        let (names, addresses) = (["127.0.0.2".to_owned()], [IpAddr::from([127, 0, 0, 1])]);
        for host in ["127.0.0.1", "[127.0.0.1]", "[::ffff:127.0.0.1]"] {
            assert!(is_valid_for_host(&names, &addresses, host), "{host}");
        }
        assert!(!is_valid_for_host(&names, &addresses, "127.0.0.2"));
    }
}

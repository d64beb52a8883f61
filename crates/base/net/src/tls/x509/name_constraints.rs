//! Name constraints: the names that an authority permits in all certificates below it.
//!
//! As in Go, they apply to subject alternative names only, and `corp.test` includes its subdomains
//! in all kinds of names. One rule is stricter than Go's: an excluded IPv4 network also excludes
//! its addresses in the form `::ffff:10.0.0.1`, since a certificate with it is valid for 10.0.0.1.

use std::net::IpAddr;

use super::Refusal;
use super::der::{Der, SEQUENCE, constructed};
use super::names::{
    AlternativeNames, DNS_NAME, EMAIL, IP_ADDRESS, URI, ascii, ip_address, is_domain,
};
use crate::url::split_host_port;

/// The extension with the name constraints.
#[derive(Debug)]
pub(super) struct NameConstraints {
    permitted: Subtrees,
    excluded: Subtrees,
}

/// Sets of names. Domains are in lower case.
#[derive(Debug, Default)]
struct Subtrees {
    dns_names: Vec<String>,
    networks: Vec<Network>,
    uri_hosts: Vec<String>,
    emails: Vec<Email>,
    /// There are also other kinds, such as directory names.
    has_unknown_kinds: bool,
}

#[derive(Debug)]
struct Network {
    address: IpAddr,
    prefix_len: u32,
}

/// An email address, or in a constraint all addresses of a domain.
#[derive(Debug, PartialEq, Eq)]
struct Email {
    /// The part before the `@`, without quotes and escapes.
    user: Option<String>,
    domain: String,
}

impl NameConstraints {
    pub(super) fn parse(mut extension: Der<'_>) -> Option<NameConstraints> {
        let mut fields = extension.read(SEQUENCE)?;
        let permitted = fields.optional(constructed(0), Der::read)?.unwrap_or_default();
        let excluded = fields.optional(constructed(1), Der::read)?.unwrap_or_default();
        let has_surplus = !extension.is_empty() || !fields.is_empty();
        if has_surplus || (permitted.is_empty() && excluded.is_empty()) {
            return None;
        }
        Some(Self { permitted: Subtrees::parse(permitted)?, excluded: Subtrees::parse(excluded)? })
    }

    pub(super) fn has_unknown_kinds(&self) -> bool {
        self.permitted.has_unknown_kinds || self.excluded.has_unknown_kinds
    }

    /// Returns an upper limit of the comparisons that [`NameConstraints::check`] makes.
    pub(super) fn comparisons(&self, names: &AlternativeNames) -> usize {
        let count = |subtrees: &Subtrees| {
            names.dns_names.len() * (subtrees.dns_names.len() + 1)
                + names.ip_addresses.len() * (subtrees.networks.len() + 1)
                + names.uri_hosts.len() * (subtrees.uri_hosts.len() + 1)
                + names.emails.len() * (subtrees.emails.len() + 1)
        };
        count(&self.permitted) + count(&self.excluded)
    }

    /// Checks the names of a certificate below the authority. A name that cannot be compared is
    /// refused, even if there is no constraint of its kind.
    pub(super) fn check(&self, names: &AlternativeNames) -> Result<(), Refusal> {
        let Self { permitted, excluded } = self;
        let refuse = |kind: &str, name: &str| {
            Err(Refusal::Invalid(format!(
                "a root or intermediate certificate is not authorized to sign for this name: \
                 {kind} {name:?}"
            )))
        };
        for name in &names.dns_names {
            if !allows_domain(&permitted.dns_names, &excluded.dns_names, name) {
                return refuse("DNS name", name);
            }
        }
        for address in &names.ip_addresses {
            let is_excluded = |address| excluded.networks.iter().any(|it| it.contains(address));
            if !is_permitted(&permitted.networks, |it| it.contains(*address))
                || is_excluded(*address)
            {
                return refuse("IP address", &address.to_string());
            }
            if is_excluded(address.to_canonical()) {
                return Err(Refusal::Unsupported(format!(
                    "the certificate has the address {address}, which its authority excludes in \
                     the form of IPv4; issue one without this address"
                )));
            }
        }
        for host in &names.uri_hosts {
            let is_allowed = |it| allows_domain(&permitted.uri_hosts, &excluded.uri_hosts, it);
            if !uri_domain(host).is_some_and(is_allowed) {
                return refuse("URI with the host", host);
            }
        }
        for text in &names.emails {
            let is_allowed = |email: Email| {
                is_permitted(&permitted.emails, |it| it.includes(&email, is_within))
                    && !excluded.emails.iter().any(|it| it.includes(&email, overlaps))
            };
            if !Email::parse(text).is_some_and(is_allowed) {
                return refuse("email address", text);
            }
        }
        Ok(())
    }
}

impl Subtrees {
    fn parse(list: Der<'_>) -> Option<Subtrees> {
        let mut subtrees = Subtrees::default();
        for (tag, Der(base)) in list.all(|list| list.read(SEQUENCE)?.any())? {
            match tag {
                DNS_NAME => subtrees.dns_names.push(domain_constraint(base)?),
                IP_ADDRESS => subtrees.networks.push(Network::parse(base)?),
                URI if ascii(base)?.parse::<IpAddr>().is_ok() => return None,
                URI => subtrees.uri_hosts.push(domain_constraint(base)?),
                EMAIL if base.contains(&b'@') => subtrees.emails.push(Email::parse(ascii(base)?)?),
                EMAIL => {
                    subtrees.emails.push(Email { user: None, domain: domain_constraint(base)? })
                }
                _ => subtrees.has_unknown_kinds = true,
            }
        }
        Some(subtrees)
    }
}

/// Parses `corp.test`, `.corp.test` for its subdomains only, or the empty text for all domains.
fn domain_constraint(base: &[u8]) -> Option<String> {
    let text = ascii(base)?;
    let is_valid = text != "." && is_domain(text.trim_prefix('.'));
    is_valid.then(|| text.to_ascii_lowercase())
}

/// Returns whether one of the permitted subtrees matches. Without any, all names are permitted.
fn is_permitted<T>(permitted: &[T], matches: impl Fn(&T) -> bool) -> bool {
    permitted.is_empty() || permitted.iter().any(matches)
}

fn allows_domain(permitted: &[String], excluded: &[String], name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    is_domain(&name)
        && is_permitted(permitted, |constraint| is_within(&name, constraint))
        && !excluded.iter().any(|constraint| overlaps(&name, constraint))
}

fn is_within(name: &str, constraint: &str) -> bool {
    let Some(before) = name.strip_suffix(constraint) else { return false };
    before.is_empty()
        || before.ends_with('.')
        || constraint.is_empty()
        || constraint.starts_with('.')
}

/// Returns whether a name is within a constraint, or is a wildcard for its domain: `*.corp.test`
/// overlaps with `secret.corp.test`.
fn overlaps(name: &str, constraint: &str) -> bool {
    let has_same_parent = || {
        let Some((_, parent)) = constraint.split_once('.') else { return false };
        let label = name.strip_suffix(parent).and_then(|rest| rest.strip_suffix('.'));
        label.is_some_and(|label| !label.contains('.'))
    };
    is_within(name, constraint) || (name.starts_with('*') && has_same_parent())
}

/// Returns the host of a URI without its port, unless it is missing or an address.
fn uri_domain(host: &str) -> Option<&str> {
    if host.is_empty() || host.starts_with('[') {
        return None;
    }
    let domain = if host.contains(':') { split_host_port(host)?.0 } else { host };
    domain.parse::<IpAddr>().is_err().then_some(domain)
}

impl Network {
    /// Parses an address that is followed by its mask.
    fn parse(bytes: &[u8]) -> Option<Network> {
        let (address, mask) = bytes.split_at(bytes.len() / 2);
        let (address, mask) = (ip_address(address)?, left_aligned(ip_address(mask)?));
        let prefix_len = mask.leading_ones();
        (mask.count_ones() == prefix_len).then_some(Network { address, prefix_len })
    }

    /// Returns whether an address is in the network. IPv4, IPv6 and IPv4 in the form of IPv6 are
    /// three separate families.
    fn contains(&self, address: IpAddr) -> bool {
        let family = |address: IpAddr| (address.is_ipv4(), address.to_canonical().is_ipv4());
        let difference = left_aligned(address) ^ left_aligned(self.address);
        family(address) == family(self.address) && difference.leading_zeros() >= self.prefix_len
    }
}

fn left_aligned(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

impl Email {
    /// Parses a mailbox of RFC 2821.
    fn parse(text: &str) -> Option<Email> {
        let (user, domain) = match text.strip_prefix('"') {
            Some(rest) => quoted_user(rest)?,
            None => plain_user(text)?,
        };
        is_domain(domain).then(|| Email { user: Some(user), domain: domain.to_ascii_lowercase() })
    }

    /// Returns whether this constraint includes an address. `matches` compares the domains.
    fn includes(&self, email: &Email, matches: fn(&str, &str) -> bool) -> bool {
        if self.user.is_some() { self == email } else { matches(&email.domain, &self.domain) }
    }
}

/// Splits `a b"@corp.test`, the text after the opening quote, into user and domain.
fn quoted_user(text: &str) -> Option<(String, &str)> {
    let (mut user, mut rest) = (String::new(), text.chars());
    loop {
        user.push(match rest.next()? {
            '"' => return Some((user, rest.as_str().strip_prefix('@')?)),
            '\\' => rest.next().filter(|escaped| !matches!(escaped, '\0' | '\n' | '\r'))?,
            '\0' | '\t' | '\n' | '\r' => return None,
            other => other,
        });
    }
}

/// Splits `a.b@corp.test` into user and domain.
fn plain_user(text: &str) -> Option<(String, &str)> {
    let (mut user, mut rest) = (String::new(), text.chars());
    loop {
        user.push(match rest.next()? {
            '@' => break,
            '\\' => rest.next()?,
            plain if plain.is_ascii_alphanumeric() || "!#$%&'*+-./=?^_`{|}~".contains(plain) => {
                plain
            }
            _ => return None,
        });
    }
    let has_empty_part = user.split('.').any(str::is_empty);
    (!has_empty_part).then_some((user, rest.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_match_at_label_boundaries() {
        for (name, constraint, within, overlapping) in [
            ("corp.test", "corp.test", true, true),
            ("a.corp.test", "corp.test", true, true),
            ("a.corp.test", ".corp.test", true, true),
            ("a.test", "", true, true),
            ("corp.test", ".corp.test", false, false),
            ("evilcorp.test", "corp.test", false, false),
            ("*.corp.test", "secret.corp.test", false, true),
            ("*.a.corp.test", "secret.corp.test", false, false),
            ("*.corp.test", "a.secret.corp.test", false, false),
        ] {
            let found = (is_within(name, constraint), overlaps(name, constraint));
            assert_eq!(found, (within, overlapping), "{name} {constraint}");
        }
    }

    #[test]
    fn networks_have_a_prefix_and_one_family() {
        let network = Network::parse(&[10, 0, 0, 0, 255, 128, 0, 0]).expect("the mask is a prefix");
        let contains = |address: &str| network.contains(address.parse().expect("an address"));
        assert!(contains("10.127.0.1"));
        assert!(!contains("10.128.0.1") && !contains("a00::") && !contains("::ffff:10.0.0.1"));
        assert!(Network::parse(&[10, 0, 0, 0, 255, 0, 255, 0]).is_none());
        assert!(Network::parse(&[10, 0, 0, 0]).is_none());
    }

    #[test]
    fn email_addresses_are_compared_without_quotes() {
        let plain = Email::parse("a.b@corp.test").expect("the address is valid");
        assert_eq!(Email::parse(r#""a.\b"@CORP.test"#), Some(plain));
        for bad in ["a", "@corp.test", "a..b@corp.test", "a b@corp.test", "a@corp.test.", "\"a@b"] {
            assert_eq!(Email::parse(bad), None, "{bad}");
        }
    }
}

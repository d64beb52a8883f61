//! Compares the advertised peer URLs of a member with those that `--initial-cluster` has for it.

use std::net::{IpAddr, SocketAddr};

use crate::{Scheme, Url};

/// Returns the difference between two lists with the same URLs in any order, as etcd describes it.
/// The lists are equal if the addresses are: the caller resolves host names if the lists differ as
/// written.
pub fn find_url_difference(one: &[Url], other: &[Url]) -> Option<String> {
    if one.len() != other.len() {
        return Some(format!("len({}) != len({})", quoted(one), quoted(other)));
    }
    let (one, other) = without_common_urls(one, other);
    let (one, other) = (one.iter().min()?, other.iter().min()?);
    Some(format!("resolved urls: {:?} != {:?}", one.as_str(), other.as_str()))
}

/// Returns both lists without the URLs that they share, in any spelling. Only the rest needs a
/// lookup to be compared.
pub fn without_common_urls(one: &[Url], other: &[Url]) -> (Vec<Url>, Vec<Url>) {
    let (mut only_in_one, mut only_in_other) = (Vec::new(), other.to_vec());
    for url in one {
        match only_in_other.iter().position(|it| address(it) == address(url)) {
            Some(at) => drop(only_in_other.remove(at)),
            None => only_in_one.push(url.clone()),
        }
    }
    (only_in_one, only_in_other)
}

/// Returns whether two lists share a valid URL, in any spelling. Names are not resolved.
pub fn have_common_url(one: &[String], other: &[String]) -> bool {
    let addresses = |urls: &[String]| -> Vec<_> {
        urls.iter().filter_map(|url| Url::parse(url).ok()).map(|url| address(&url)).collect()
    };
    let other = addresses(other);
    addresses(one).iter().any(|address| other.contains(address))
}

/// Returns etcd's error text for a member whose lists differ. `reason` is that of
/// [`find_url_difference`], or a failed lookup.
pub fn explain_url_difference(
    name: &str,
    advertised: &[Url],
    in_cluster: &[Url],
    reason: &str,
) -> String {
    let pairs = |urls: &[Url]| {
        let pairs: Vec<_> = urls.iter().map(|url| format!("{name}={url}")).collect();
        pairs.join(",")
    };
    let (all, all_pairs) = (joined(advertised), pairs(advertised));
    let missing = only_in_first(in_cluster, advertised);
    if !missing.is_empty() {
        return format!(
            "--initial-cluster has {} but missing from --initial-advertise-peer-urls={all} \
             ({reason})",
            pairs(&missing)
        );
    }
    let missing = only_in_first(advertised, in_cluster);
    if !missing.is_empty() {
        return format!(
            "--initial-advertise-peer-urls has {} but missing from --initial-cluster={all_pairs}",
            joined(&missing)
        );
    }
    format!("failed to resolve {all} to match --initial-cluster={all_pairs} ({reason})")
}

/// Returns the scheme and address, with hosts and ports in their canonical form.
fn address(url: &Url) -> (Scheme, String) {
    let address = match (url.hostname().parse::<IpAddr>(), url.port().parse::<u16>()) {
        // The name of a socket is that of a file, even if it looks like `host:port`.
        _ if url.scheme().is_unix() => url.address(),
        (Ok(ip), Ok(port)) => SocketAddr::new(ip.to_canonical(), port).to_string(),
        _ => url.address().to_ascii_lowercase(),
    };
    (url.scheme(), address)
}

fn only_in_first(of: &[Url], from: &[Url]) -> Vec<Url> {
    let mut missing: Vec<_> = of.iter().filter(|url| !from.contains(url)).cloned().collect();
    missing.dedup();
    missing
}

fn joined(urls: &[Url]) -> String {
    urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",")
}

/// Returns the URLs as Go quotes a list: `["http://a:1" "http://b:1"]`.
fn quoted(urls: &[Url]) -> String {
    let urls: Vec<_> = urls.iter().map(|url| format!("{:?}", url.as_str())).collect();
    format!("[{}]", urls.join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(text: &str) -> Vec<Url> {
        crate::parse_urls(text).expect("the URLs are valid")
    }

    #[test]
    fn addresses_are_equal_in_any_order_and_form() {
        let one = urls("http://127.0.0.1:1,http://b:2");
        assert_eq!(find_url_difference(&one, &urls("http://b:2,http://127.0.0.1:1")), None);
        let mapped = urls("http://[::ffff:127.0.0.1]:1,http://b:2");
        assert_eq!(find_url_difference(&one, &mapped), None);
        let difference = find_url_difference(&one, &urls("http://b:2"));
        let expected = "len([\"http://127.0.0.1:1\" \"http://b:2\"]) != len([\"http://b:2\"])";
        assert_eq!(difference.as_deref(), Some(expected));
        // The spelling changes the order of the texts.
        let one = urls("http://[fd00::1]:1,http://[fd00::2]:1,http://a:1,http://b:1");
        let other = urls("http://[fd00::1]:1,http://[fd00::0:2]:1,http://a:1,http://B:1");
        assert_eq!(find_url_difference(&one, &other), None);
    }

    #[test]
    fn sockets_and_invalid_ports_are_compared_as_written() {
        for (one, other) in [
            ("unix://127.0.0.1:2100200004", "unix://127.0.0.1:2100500004"),
            ("unix://127.0.0.1:1/a", "unix://127.0.0.1:1/b"),
            ("unix://a", "unix://A"),
            ("http://127.0.0.1:70000", "http://127.0.0.1:80000"),
        ] {
            assert_eq!(find_url_difference(&urls(one), &urls(one)), None);
            assert!(find_url_difference(&urls(one), &urls(other)).is_some(), "{one}");
        }
    }
}

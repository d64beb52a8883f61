//! The endpoints that the gateway forwards to: from flags or DNS.

use pintle_cli::Flags;
use pintle_net::DnsLookup;
use pintle_proxy::tcp_gateway::Endpoint;

use crate::command::{CommandError, srv_endpoints};

/// Returns the endpoints from SRV discovery or, if there are none, those of `--endpoints`.
pub(super) async fn resolve<L: DnsLookup>(
    flags: &Flags,
    lookup: &L,
) -> Result<Vec<Endpoint>, CommandError> {
    let discovered = srv_endpoints(flags, flags.path("trusted-ca-file"), lookup).await?;
    if !discovered.is_empty() {
        return Ok(discovered.into_iter().map(|one| Endpoint::from_srv(one.record)).collect());
    }
    let endpoints =
        pintle_client::split_endpoints(flags.list("endpoints")).into_iter().map(|text| {
            // The gateway ignores the scheme, so it also accepts URLs that clients refuse.
            let text = pintle_client::endpoint_url(&text).map_or(text, |url| url.address());
            let after_scheme =
                text.split_once("://").map_or(text.as_str(), |(_, after_scheme)| after_scheme);
            let address = after_scheme.split(['/', '?', '#']).next().unwrap_or_default();
            let bad = || CommandError::Stdout(format!("error parsing endpoint {address:?}"));
            let (host, port) = split_address(address).ok_or_else(bad)?;
            // An invalid port becomes 0, to which every connection fails.
            let digits = port.bytes().take_while(u8::is_ascii_digit).count();
            let port = port[..digits].parse().unwrap_or(0);
            Ok(Endpoint { host: host.to_owned(), port, priority: 0, weight: 0 })
        });
    endpoints.collect()
}

/// Splits `host:port` or `[v6]:port`.
pub(super) fn split_address(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    match host.strip_prefix('[') {
        Some(bracketed) => Some((bracketed.strip_suffix(']')?, port)),
        None if host.contains([':', ']']) => None,
        None => Some((host, port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_addresses_as_go_does() {
        assert_eq!(split_address("a:1"), Some(("a", "1")));
        assert_eq!(split_address("[::1]:1"), Some(("::1", "1")));
        assert_eq!(split_address(":1"), Some(("", "1")));
        for bad in ["a", "::1:1", "[::1:1", ""] {
            assert_eq!(split_address(bad), None, "{bad}");
        }
    }
}

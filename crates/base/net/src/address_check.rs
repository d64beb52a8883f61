//! Checks of URLs that are valid but cannot be listened on or advertised.

use std::net::IpAddr;

use crate::url::{Url, split_host_port};

/// A URL that cannot be used for its purpose; the texts are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// Listening requires an IP address, because a host name may have several.
    #[error("expected IP in URL for binding ({0})")]
    NotAnIp(Url),
    /// An advertised URL requires a host to connect to.
    #[error("unexpected empty host ({0})")]
    EmptyHost(Url),
}

/// Checks that each URL has an address to listen on.
pub fn check_bindable(urls: &[Url]) -> Result<(), AddressError> {
    let invalid = tcp(urls).find(|url| {
        // As in etcd: `localhost` or an IP address without a zone.
        url.hostname() != "localhost" && url.hostname().parse::<IpAddr>().is_err()
    });
    invalid.map_or(Ok(()), |url| Err(AddressError::NotAnIp(url.clone())))
}

/// Checks that each URL has a host to connect to.
pub fn check_advertised(urls: &[Url]) -> Result<(), AddressError> {
    let invalid = tcp(urls).find(|url| url.hostname().is_empty());
    invalid.map_or(Ok(()), |url| Err(AddressError::EmptyHost(url.clone())))
}

fn tcp(urls: &[Url]) -> impl Iterator<Item = &Url> {
    urls.iter().filter(|url| !url.scheme().is_unix()).inspect(|url| {
        debug_assert!(split_host_port(&url.address()).is_some(), "the parser asked for host:port");
    })
}

#[cfg(test)]
mod tests {
    use super::{check_advertised, check_bindable};
    use crate::url::parse_urls;

    #[test]
    fn listening_needs_an_ip_address_or_localhost() {
        for good in ["http://localhost:1", "http://0.0.0.0:1,https://[::]:2", "unix://any.name:1"] {
            assert_eq!(check_bindable(&parse_urls(good).expect(good)), Ok(()), "{good}");
        }
        for invalid in ["http://example.com:1", "http://:1", "http://[fe80::1%25eth0]:1"] {
            let error = check_bindable(&parse_urls(invalid).expect(invalid)).expect_err(invalid);
            assert!(error.to_string().starts_with("expected IP in URL for binding (http://"));
        }
    }

    #[test]
    fn advertising_needs_a_host() {
        for good in ["http://example.com:1", "unix:///run/x", "http://0.0.0.0:1"] {
            assert_eq!(check_advertised(&parse_urls(good).expect(good)), Ok(()), "{good}");
        }
        let error = check_advertised(&parse_urls("http://:1").expect("the text is valid"))
            .expect_err("the URL has no host");
        assert_eq!(error.to_string(), "unexpected empty host (http://:1)");
    }
}

//! The protection against pages of other sites, which run in the same browser.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderValue};

use crate::error::{Error, Kind};

/// A browser lets a page of another origin send this header only if the server agrees.
const SECRET_HEADER: &str = "x-console-token";

const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
         connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'",
    ),
    ("cache-control", "no-store"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

#[derive(Debug)]
pub(crate) struct Guard {
    pub(crate) host_names: Vec<String>,
    pub(crate) secret: Option<String>,
}

impl Guard {
    /// Refuses a name that another site may have pointed at this address (DNS rebinding).
    pub(crate) fn check_host(&self, request: &Parts) -> Result<(), Error> {
        let host = host_of(authority(request));
        if host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || host.eq_ignore_ascii_case("localhost")
            || self.is_listed(&host)
        {
            return Ok(());
        }
        let text = format!(
            "the console does not know the host name {host:?}: use an IP address, localhost or \
             TLS, or add the name to --host-whitelist of the member"
        );
        Err(Error::new(Kind::Host, text))
    }

    /// Refuses a call that does not come from a page of the console.
    pub(crate) fn check_call(&self, request: &Parts) -> Result<(), Error> {
        let header = |name: &str| request.headers.get(name).map(HeaderValue::as_bytes);
        let is_same_origin = match (header("sec-fetch-site"), request.headers.get(ORIGIN)) {
            (Some(site), _) => site == b"same-origin",
            (None, Some(origin)) => {
                self.check_origin(origin.to_str().unwrap_or_default(), authority(request))?;
                true
            }
            (None, None) => true,
        };
        match (header(SECRET_HEADER).filter(|_| is_same_origin), &self.secret) {
            (None, _) => Err(Error::new(Kind::Origin, "only pages of the console may make calls")),
            (Some(given), Some(secret)) if !is_equal(given, secret.as_bytes()) => Err(Error::new(
                Kind::Token,
                "this page lacks the token of the console: open the URL that `pintle console` \
                 has printed",
            )),
            _ => Ok(()),
        }
    }

    /// Accepts the origin that the `Host` header names, and listed ones: a proxy may have replaced
    /// that header. Other pages of a listed host still cannot send [`SECRET_HEADER`].
    fn check_origin(&self, origin: &str, own: &str) -> Result<(), Error> {
        let authority = origin.split_once("://").map(|(_, authority)| authority);
        if authority.is_some_and(|it| it == own || self.is_listed(&host_of(it))) {
            return Ok(());
        }
        let text = format!(
            "the page is from {origin:?}, but the header Host is {own:?}: add the name of the \
             proxy to `--host-whitelist` of the member, or let the proxy pass on that header"
        );
        Err(Error::new(Kind::Origin, text))
    }

    fn is_listed(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']']);
        let is_name = !host.is_empty() && host != "*";
        is_name && self.host_names.iter().any(|name| name.eq_ignore_ascii_case(host))
    }
}

/// Returns an authority without its port; an empty text if it is invalid.
fn host_of(authority: &str) -> String {
    authority.parse::<Authority>().map(|it| it.host().to_owned()).unwrap_or_default()
}

fn authority(request: &Parts) -> &str {
    let header = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    header.or(request.uri.authority().map(Authority::as_str)).unwrap_or_default()
}

/// Compares in a time that does not tell where the texts differ.
fn is_equal(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len() && one.iter().zip(other).fold(0, |bits, (a, b)| bits | (a ^ b)) == 0
}

/// Adds the headers of each response.
pub(crate) fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &[(&str, &str)]) -> Parts {
        let add = |request: http::request::Builder, (name, value): &(&str, &str)| {
            request.header(*name, *value)
        };
        headers.iter().fold(http::Request::builder(), add).body(()).unwrap().into_parts().0
    }

    #[test]
    fn only_addresses_and_known_names_are_served() {
        let guard = Guard { host_names: vec!["*".into(), "etcd-1".into()], secret: None };
        let is_served = |host| guard.check_host(&request(&[("host", host)])).is_ok();
        assert!(
            ["10.0.0.1:2379", "[::1]:1", "localhost", "ETCD-1:2379"].into_iter().all(is_served)
        );
        assert!(!["other:2379", "localhost.other", "*", ""].into_iter().any(is_served));
    }

    #[test]
    fn a_call_needs_the_same_origin_and_the_secret() {
        let guard =
            Guard { host_names: vec!["*".into(), "proxy".into()], secret: Some("s".into()) };
        let check = |secret: &[(&str, &str)], header| {
            let headers = [&[("host", "a:1"), header], secret].concat();
            guard.check_call(&request(&headers)).map_err(|error| error.kind)
        };
        let (own, right) = (("origin", "http://a:1"), [(SECRET_HEADER, "s")]);
        assert_eq!(check(&right, own), Ok(()));
        assert_eq!(check(&right, ("sec-fetch-site", "same-origin")), Ok(()));
        assert_eq!(check(&right, ("origin", "http://proxy:8080")), Ok(()));
        assert_eq!(check(&[], own), Err(Kind::Origin));
        assert_eq!(check(&[(SECRET_HEADER, "t")], own), Err(Kind::Token));
        for other in [("origin", "http://a:2"), ("origin", "null"), ("sec-fetch-site", "same-site")]
        {
            assert_eq!(check(&right, other), Err(Kind::Origin));
        }
    }
}

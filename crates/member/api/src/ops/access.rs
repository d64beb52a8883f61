//! Access to plain HTTP by host name (against DNS rebinding) and by origin (CORS).
//!
//! The guarantee: without `--cors`, a web page of another site can neither read nor change keys
//! through plain HTTP on a loopback address. Such an address keeps other machines out, but not the
//! browser on this one. Programs that send no `Origin` are not affected.

use std::net::IpAddr;

use bytes::Bytes;
use http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, HOST, ORIGIN,
};
use http::uri::Authority;
use http::{HeaderMap, HeaderValue, Response, StatusCode, request};

use crate::connection_info::ConnectionInfo;
use crate::http_response::text_response;

const METHODS: HeaderValue = HeaderValue::from_static("POST, GET, OPTIONS, PUT, DELETE");
const HEADERS: HeaderValue = HeaderValue::from_static("accept, content-type, authorization");

/// The options of plain HTTP. A list that is empty or contains `*` allows everything.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Access {
    /// `--host-whitelist`: accepted host names.
    pub hosts: Vec<String>,
    /// `--cors`: origins whose scripts may read responses.
    pub origins: Vec<String>,
    /// Whether pages of other sites are refused on plain loopback: `--cors` was not given.
    pub refuses_other_sites: bool,
    /// The host names whose pages are not those of other sites, beside localhost.
    pub own_names: Vec<String>,
    /// `--enable-grpc-gateway`: whether the API is also served as JSON.
    pub gateway: bool,
    /// The command line for the pages under `/debug`. They need no login, so it has no secrets.
    pub command_line: Vec<String>,
}

impl Access {
    /// Returns an error response if the host name of the request is not accepted.
    pub(super) fn check_host(&self, request: &request::Parts) -> Option<Response<Bytes>> {
        // A TLS client has checked the host name against the certificate.
        let is_tls = request.extensions.get::<ConnectionInfo>().is_some_and(|info| info.is_tls);
        if is_tls || is_open(&self.hosts) {
            return None;
        }
        let host = host(request);
        if self.hosts.iter().any(|served| served == host) {
            return None;
        }
        tracing::warn!(host, "rejecting HTTP request to prevent DNS rebinding attacks");
        Some(text_response(StatusCode::MISDIRECTED_REQUEST, misdirected(host)))
    }

    /// Returns an error response if the request comes from a web page of another site.
    pub(super) fn check_site(&self, request: &request::Parts) -> Option<Response<Bytes>> {
        if !self.is_guarded(request) {
            return None;
        }
        let site = match request.headers.get(ORIGIN) {
            Some(origin) => host_of_origin(origin),
            None if may_be_rebound_read(request) => Some(host(request).to_owned()),
            None => return None,
        };
        if site.as_deref().is_some_and(|site| self.is_own(site)) {
            return None;
        }
        let hosts = if self.hosts.is_empty() { "*".to_owned() } else { self.hosts.join(",") };
        let remedy = match &site {
            Some(site) => format!(
                "to allow this site, start the member with --host-whitelist='{hosts},{site}'; to \
                 allow all sites, with --cors='*'"
            ),
            None => "serve the page from localhost; to allow all sites, start the member with \
                     --cors='*'"
                .to_owned(),
        };
        // A browser does not let the page read the response, so the log has the remedy too.
        tracing::warn!(site, remedy, "refused a request from a web page of another site");
        let text = format!("this request comes from a web page of another site: {remedy}\n");
        Some(text_response(StatusCode::FORBIDDEN, text))
    }

    /// Returns whether the response must lack the CORS headers. A page can have the browser fetch
    /// a URL without `Origin`, and would then be allowed to read the response from the cache.
    pub(super) fn withholds_cors_headers(&self, request: &request::Parts) -> bool {
        let has = |name| request.headers.contains_key(name);
        self.is_guarded(request) && has(ACCEPT_LANGUAGE) && !has(ORIGIN)
    }

    fn is_guarded(&self, request: &request::Parts) -> bool {
        let is_plain_loopback = |info: &ConnectionInfo| {
            !info.is_tls && info.local.is_some_and(|local| local.ip().to_canonical().is_loopback())
        };
        self.refuses_other_sites && request.extensions.get().is_some_and(is_plain_loopback)
    }

    /// Returns whether a host is this machine, or one that the operator has named.
    fn is_own(&self, host: &str) -> bool {
        let is_local = |address: IpAddr| address.is_loopback() || address.is_unspecified();
        // All names below localhost are reserved for loopback (RFC 6761).
        let last_label = host.rsplit('.').next().unwrap_or_default();
        last_label.eq_ignore_ascii_case("localhost")
            || host.parse().is_ok_and(is_local)
            || self.own_names.iter().any(|name| name != "*" && name.eq_ignore_ascii_case(host))
    }

    /// Adds the CORS headers if scripts of the origin may read the response.
    pub(super) fn add_cors_headers(&self, origin: Option<&HeaderValue>, headers: &mut HeaderMap) {
        let any = is_open(&self.origins);
        let known = origin.filter(|origin| {
            self.origins.iter().any(|known| known.as_bytes() == origin.as_bytes())
        });
        let everybody = any.then_some(HeaderValue::from_static("*"));
        if let Some(origin) = everybody.or(known.cloned()) {
            headers.insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
            headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
        }
    }
}

fn is_open(names: &[String]) -> bool {
    names.is_empty() || names.iter().any(|name| name == "*")
}

/// Returns the host of an origin; `None` for `null`, which any site can have a browser send.
fn host_of_origin(origin: &HeaderValue) -> Option<String> {
    let (_, authority) = origin.to_str().ok()?.split_once("://")?;
    Some(authority.parse::<Authority>().ok()?.host().trim_matches(['[', ']']).to_owned())
}

/// Returns whether a request without `Origin` may come from a site that has pointed its own name at
/// this machine. Only its `GET` lacks that header, and only the v2 API answers a `GET` with keys.
///
/// Browsers always send `Accept-Language`. So does `fetch` of Node.js, but with `Sec-Fetch-Mode`,
/// which a page cannot set, and which a browser sends over plain HTTP only to localhost.
fn may_be_rebound_read(request: &request::Parts) -> bool {
    request.uri.path().starts_with("/v2/")
        && request.headers.contains_key(ACCEPT_LANGUAGE)
        && !request.headers.contains_key("sec-fetch-mode")
}

/// Returns the host name of the request, without its port.
fn host(request: &request::Parts) -> &str {
    let header = request.headers.get(HOST).and_then(|host| host.to_str().ok());
    let authority = request.uri.authority().map(Authority::as_str);
    let whole = header.or(authority).unwrap_or_default();
    match whole.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => match host.strip_prefix('[') {
            Some(bracketed) => bracketed.trim_end_matches(']'),
            // An IPv6 address without brackets has no port.
            None if host.contains(':') => whole,
            None => host,
        },
        _ => whole,
    }
}

/// Returns etcd's text for requests with an unknown host name.
fn misdirected(host: &str) -> String {
    format!(
        "\n\
         etcd received your request, but the Host header was unrecognized.\n\
         \n\
         To fix this, choose one of the following options:\n\
         - Enable TLS, then any HTTPS request will be allowed.\n\
         - Add the hostname you want to use to the whitelist in settings.\n  \
         - e.g. etcd --host-whitelist {host:?}\n\
         \n\
         This requirement has been added to help prevent \"DNS Rebinding\" attacks \
         (CVE-2018-5702).\n\n"
    )
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;
    use crate::connection_info::ListenerKind;

    fn request(host: &str, origin: &str) -> request::Parts {
        let request = Request::builder().header("host", host).header("origin", origin);
        request.body(()).expect("a valid request").into_parts().0
    }

    #[test]
    fn hosts_are_compared_without_their_port() {
        for (given, expected) in [
            ("localhost:2379", "localhost"),
            ("localhost", "localhost"),
            ("[::1]:2379", "::1"),
            ("[::1]", "[::1]"),
            ("::1", "::1"),
            ("", ""),
        ] {
            assert_eq!(host(&request(given, "x")), expected, "{given}");
        }
        let access = Access { hosts: vec!["localhost".to_owned()], ..Access::default() };
        assert!(access.check_host(&request("localhost:1", "x")).is_none());
        let refusal = access.check_host(&request("evil", "x")).expect("the host is refused");
        assert_eq!(refusal.status(), StatusCode::MISDIRECTED_REQUEST);
        assert_eq!(refusal.body().len(), 371 - "127.0.0.1".len() + "evil".len());
        let open = Access { hosts: vec!["a".to_owned(), "*".to_owned()], ..access };
        assert!(open.check_host(&request("evil", "x")).is_none());
    }

    fn is_refused(origin: &str, local: &str, is_tls: bool) -> bool {
        let mut request = request("localhost:2379", origin);
        request.extensions.insert(ConnectionInfo {
            peer: None,
            local: local.parse().ok(),
            is_tls,
            common_name: None,
            listener_kind: ListenerKind::Everything,
            account: None,
            counted: None,
        });
        let own_names = vec!["*".to_owned(), "Tool.example".to_owned()];
        let access = Access { refuses_other_sites: true, own_names, ..Access::default() };
        access.check_site(&request).is_some()
    }

    #[test]
    fn only_pages_of_this_machine_and_of_listed_names_are_served() {
        for own in ["localhost:3000", "a.localhost", "127.0.0.2", "[::1]:1", "tool.example:8443"] {
            assert!(!is_refused(&format!("https://{own}"), "127.0.0.1:1", false), "{own}");
        }
        for other in ["localhost.example", "notlocalhost", "127.0.0.1.example", "10.0.0.1", "*"] {
            assert!(is_refused(&format!("http://{other}"), "127.0.0.1:1", false), "{other}");
        }
        for no_site in ["null", "", "localhost", "file://"] {
            assert!(is_refused(no_site, "127.0.0.1:1", false), "{no_site}");
        }
    }

    #[test]
    fn other_sites_are_refused_only_on_plain_loopback() {
        for (local, is_tls, expected) in [
            ("[::1]:1", false, true),
            ("[::ffff:127.0.0.1]:1", false, true),
            ("127.0.0.1:1", true, false),
            ("10.0.0.1:1", false, false),
            ("a unix socket", false, false),
        ] {
            assert_eq!(is_refused("http://other.example", local, is_tls), expected, "{local}");
        }
    }

    #[test]
    fn only_known_origins_get_cors_headers() {
        let marked = |origins: &[&str], origin| {
            let origins = origins.iter().map(|&origin| origin.to_owned()).collect();
            let mut headers = HeaderMap::new();
            let origin = HeaderValue::from_static(origin);
            Access { origins, ..Access::default() }.add_cors_headers(Some(&origin), &mut headers);
            let header = headers.get(ACCESS_CONTROL_ALLOW_ORIGIN);
            header.map(|value| value.to_str().expect("the header is text").to_owned())
        };
        assert_eq!(marked(&[], "http://a:1"), Some("*".to_owned()));
        assert_eq!(marked(&["*"], "http://a:1"), Some("*".to_owned()));
        let known = &["http://a:1", "http://b:2"];
        assert_eq!(marked(known, "http://b:2"), Some("http://b:2".to_owned()));
        assert_eq!(marked(known, "http://c:3"), None);
    }
}

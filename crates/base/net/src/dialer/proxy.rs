//! The address and the credentials of one proxy.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::HeaderValue;

use crate::url::{Url, host_port, split_host_port};

/// The way in which a proxy is asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// It forwards plain requests, and opens a tunnel for TLS.
    Http {
        /// The connection to the proxy itself has TLS.
        uses_tls: bool,
    },
    /// It opens a tunnel for each connection, by HTTP's method CONNECT.
    Connect,
    /// It opens a tunnel for each connection, by SOCKS 5.
    Socks5,
}

/// A proxy. No text that is made from it has its credentials.
#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) protocol: Protocol,
    pub(super) host: String,
    pub(super) port: u16,
    /// User name and password.
    pub(super) credentials: Option<(Vec<u8>, Vec<u8>)>,
}

impl Proxy {
    /// Parses `[scheme://][user[:password]@]host[:port][/]`. The error does not quote the text,
    /// because any part of an invalid URL may be a password.
    pub(super) fn parse(text: &str) -> Result<Proxy, &'static str> {
        let text = text.trim();
        let (scheme, rest) = text.split_once("://").unwrap_or(("http", text));
        let (protocol, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (Protocol::Http { uses_tls: false }, 80),
            "https" => (Protocol::Http { uses_tls: true }, 443),
            "socks5" | "socks5h" => (Protocol::Socks5, 1080),
            _ => return Err("the scheme of a proxy must be http, https, socks5 or socks5h"),
        };
        let (user, rest) = rest.rsplit_once('@').map_or((None, rest), |it| (Some(it.0), it.1));
        let credentials = user.map(|user| {
            let (name, password) = user.split_once(':').unwrap_or((user, ""));
            (pintle_urltext::unescape_valid(name), pintle_urltext::unescape_valid(password))
        });
        let address = rest.split(['/', '?', '#']).next().unwrap_or_default();
        let (host, port) = split_host_port(address).unwrap_or((address, ""));
        let host = host.trim_matches(['[', ']']).replace("%25", "%");
        let port = if port.is_empty() { Some(default_port) } else { port.parse().ok() };
        let has_stray_colon = host.contains(':') && !address.starts_with('[');
        match port {
            Some(port) if !host.is_empty() && !has_stray_colon => {
                Ok(Proxy { protocol, host, port, credentials })
            }
            _ => Err("the URL of a proxy must look like http://[USER:PASSWORD@]HOST:PORT"),
        }
    }

    /// Returns `host:port`.
    pub(super) fn address(&self) -> String {
        host_port(&self.host, self.port)
    }

    /// Returns whether the proxy reads and forwards the requests to a URL. Otherwise it opens a
    /// tunnel.
    pub(super) fn forwards(&self, url: &Url) -> bool {
        matches!(self.protocol, Protocol::Http { .. }) && !url.scheme().is_secure()
    }

    /// Returns the value of the header `Proxy-Authorization`, if there are credentials.
    pub(super) fn authorization(&self) -> Option<HeaderValue> {
        let (name, password) = self.credentials.as_ref()?;
        let encoded = BASE64.encode([name.as_slice(), b":", password].concat());
        let value = HeaderValue::from_str(&format!("Basic {encoded}"));
        let mut value = value.expect("base64 is valid in a header");
        value.set_sensitive(true);
        Some(value)
    }
}

/// Returns the URL of a proxy without the text before its `@`, which has the credentials.
pub fn loggable_proxy_url(url: &str) -> &str {
    url.rsplit('@').next().unwrap_or_default()
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.protocol, self.address())
    }
}

//! The choice of a proxy for a URL.

use std::sync::Arc;

use super::no_proxy::NoProxy;
use super::proxy::{Protocol, Proxy};
use crate::url::{Scheme, Url};

/// The proxies of one kind of connections. The default has none.
#[derive(Debug, Clone, Default)]
pub struct Proxies {
    /// The proxy for http URLs.
    plain: Option<Arc<Proxy>>,
    /// The proxy for https URLs.
    secure: Option<Arc<Proxy>>,
    /// `None` if even this machine is reached through the proxy.
    exceptions: Option<Arc<NoProxy>>,
    /// Whether an exception for the first endpoint of a client applies to all of them.
    follows_first_endpoint: bool,
}

/// Returns the value of an environment variable.
type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

impl Proxies {
    /// Returns the proxies that Go's HTTP client takes from the environment: `HTTP_PROXY` for http
    /// URLs and `HTTPS_PROXY` for https URLs, except for `NO_PROXY` and this machine.
    pub fn for_http() -> Proxies {
        Proxies::read_for_http(&|name| std::env::var(name).ok())
    }

    /// Returns the proxies that etcd's gRPC client takes from the environment: a tunnel through
    /// `HTTPS_PROXY`, with and without TLS, except for `NO_PROXY` and this machine.
    pub fn for_grpc() -> Proxies {
        Proxies::read_for_grpc(&|name| std::env::var(name).ok())
    }

    /// Returns one proxy for all HTTP requests. The error does not quote the URL.
    pub fn only(url: &str) -> Result<Proxies, &'static str> {
        let proxy = Some(Arc::new(Proxy::parse(url)?));
        Ok(Proxies { plain: proxy.clone(), secure: proxy, ..Proxies::default() })
    }

    /// Returns the proxies of a client whose list of endpoints begins with this one. etcd's gRPC
    /// client uses no proxy at all if the first endpoint is an exception.
    pub fn with_first_endpoint(self, url: &Url) -> Proxies {
        let is_exception = !url.scheme().is_unix() && !self.apply_to(url);
        if self.follows_first_endpoint && is_exception { Proxies::default() } else { self }
    }

    /// Returns whether a URL is reached through a proxy.
    pub fn apply_to(&self, url: &Url) -> bool {
        self.find(url).is_some()
    }

    pub(super) fn find(&self, url: &Url) -> Option<&Proxy> {
        let proxy = match url.scheme() {
            Scheme::Http => self.plain.as_deref()?,
            Scheme::Https => self.secure.as_deref()?,
            Scheme::Unix | Scheme::Unixs => return None,
        };
        let is_exception = self.exceptions.as_ref().is_some_and(|it| it.covers(url));
        (!is_exception).then_some(proxy)
    }

    pub(super) fn read_for_http(variables: Variables<'_>) -> Proxies {
        // A web server that runs a CGI program sets HTTP_PROXY from a header of the request.
        let is_cgi = variables("REQUEST_METHOD").is_some_and(|method| !method.is_empty());
        Proxies {
            plain: read_proxy(variables, "HTTP_PROXY").filter(|_| !is_cgi).map(Arc::new),
            secure: read_proxy(variables, "HTTPS_PROXY").map(Arc::new),
            exceptions: Some(read_exceptions(variables)),
            follows_first_endpoint: false,
        }
    }

    pub(super) fn read_for_grpc(variables: Variables<'_>) -> Proxies {
        let proxy = read_proxy(variables, "HTTPS_PROXY").map(|proxy| match proxy.protocol {
            // grpc-go speaks plain text to a proxy, also if its URL begins with https.
            Protocol::Http { .. } => Arc::new(Proxy { protocol: Protocol::Connect, ..proxy }),
            Protocol::Connect | Protocol::Socks5 => Arc::new(proxy),
        });
        let exceptions = Some(read_exceptions(variables));
        Proxies { plain: proxy.clone(), secure: proxy, exceptions, follows_first_endpoint: true }
    }
}

/// Returns the value of a variable, or else of its name in lower case. An empty value is none.
fn read_variable(variables: Variables<'_>, name: &str) -> Option<String> {
    let value = |name: &str| variables(name).filter(|value| !value.is_empty());
    value(name).or_else(|| value(&name.to_ascii_lowercase()))
}

/// Returns the proxy in a variable. As in Go, an invalid one counts as none.
fn read_proxy(variables: Variables<'_>, name: &str) -> Option<Proxy> {
    let warn = |error: &&str| tracing::warn!(variable = name, error, "ignoring an invalid proxy");
    Proxy::parse(&read_variable(variables, name)?).inspect_err(warn).ok()
}

fn read_exceptions(variables: Variables<'_>) -> Arc<NoProxy> {
    Arc::new(NoProxy::parse(&read_variable(variables, "NO_PROXY").unwrap_or_default()))
}

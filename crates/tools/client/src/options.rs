use std::sync::Arc;
use std::time::Duration;

use pintle_net::{ClientTls, Dialer, Proxies};

use crate::endpoint::Endpoint;
use crate::{ChannelOptions, ConnectionProblems};

const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The options of [`ClusterClient::pick_first`](crate::ClusterClient::pick_first).
#[derive(Debug, Clone)]
pub struct Options {
    /// URLs or `host:port`; at least one.
    pub endpoints: Vec<String>,
    /// The time limit for connecting to one endpoint.
    pub dial_timeout: Duration,
    /// The time limit for a call, without connecting.
    pub request_timeout: Duration,
    /// The interval of keepalive pings during a watch: at least ten seconds, or 0 to disable them.
    pub keepalive_time: Duration,
    /// The time to wait for the response to a ping.
    pub keepalive_timeout: Duration,
    /// The user to authenticate as; `None` for no authentication.
    pub user: Option<User>,
    /// TLS options.
    pub tls: DialOptions,
}

impl Options {
    /// Returns the options of a channel to the same endpoints.
    pub fn for_channel(&self) -> ChannelOptions {
        ChannelOptions {
            endpoints: self.endpoints.clone(),
            dial_timeout: self.dial_timeout,
            keepalive_time: self.keepalive_time,
            keepalive_timeout: self.keepalive_timeout,
            permit_without_stream: false,
            tls: self.tls.clone(),
            max_send_bytes: usize::MAX,
            max_receive_bytes: MAX_RESPONSE_BYTES,
            problems: ConnectionProblems::default(),
        }
    }
}

/// TLS options of a client, and the proxies that its connections pass.
#[derive(Debug, Clone, Default)]
pub struct DialOptions {
    /// The TLS configuration. Without it, endpoints that require TLS cannot be reached.
    pub client: Option<Arc<ClientTls>>,
    /// Use TLS for endpoints without a URL scheme.
    pub by_default: bool,
    /// The proxies. Requests for HTTP/1.1 may take those of gRPC too, but not the reverse.
    pub proxies: Proxies,
    /// The one address to which the client connects, among those of an endpoint's name.
    pub remote_address: Option<std::net::IpAddr>,
}

impl DialOptions {
    /// Returns the options for a client whose list of endpoints begins with this one.
    pub(crate) fn with_first_endpoint(mut self, first: Option<&Endpoint>) -> DialOptions {
        if let Some(first) = first {
            self.proxies = self.proxies.with_first_endpoint(first.url());
        }
        self
    }

    /// Returns the options with which one of these endpoints is reached like all of them together.
    pub fn for_one_of(self, endpoints: &[String]) -> DialOptions {
        let all = Endpoint::parse_all(endpoints, Endpoint::parse).unwrap_or_default();
        self.with_first_endpoint(all.first())
    }

    /// Returns the options with which a member that still starts sends its metrics.
    pub fn for_probes(&self) -> DialOptions {
        DialOptions { client: self.client.as_ref().map(|tls| tls.for_probes()), ..self.clone() }
    }

    pub(crate) fn dialer(&self) -> Dialer {
        let Self { client: tls, proxies, remote_address, .. } = self.clone();
        Dialer { tls, local_address: None, proxies, remote_address }
    }
}

/// The credentials of an etcd user.
#[derive(Clone)]
pub struct User {
    /// The name.
    pub name: String,
    /// The password.
    pub password: String,
}

impl std::fmt::Debug for User {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

//! The member's listeners: bound before anything else starts, served when the member is ready.

use std::sync::Arc;

use pintle_api::{ListenerKind, Server};
use pintle_config::{Listen, MemberConfig};
use pintle_goformat::json_list;
use pintle_net::{
    BoundSocket, ConnectionLimit, Endpoint, LocalAddress, Security, ServerTls, SocketOptions,
    TlsInfo, Url, check_descriptor_limit,
};

use crate::certificates::{self, TlsSide};

/// Bound sockets. Connections wait in the backlog until they are served.
#[derive(Debug)]
pub(crate) struct MemberListeners {
    peer: Vec<(BoundSocket, Security)>,
    client: Vec<ClientListener>,
    opened: Vec<OpenListener>,
    metrics: Vec<(BoundSocket, Security)>,
    /// The URLs of the options, with the actual ports.
    pub(crate) urls: Listen,
    /// TLS settings of the peer listeners, also used to dial other members.
    pub(crate) peer_tls: TlsInfo,
    pub(crate) client_tls: TlsInfo,
}

#[derive(Debug)]
struct ClientListener {
    socket: BoundSocket,
    security: Security,
    kind: ListenerKind,
    traffic: &'static str,
}

/// A client listener that accepts connections, and is not logged yet.
#[derive(Debug)]
struct OpenListener {
    address: String,
    security: Security,
    traffic: &'static str,
}

/// The purpose of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SocketKind {
    Peer,
    Client,
    Metrics,
}

impl MemberListeners {
    /// Binds all addresses. It comes first, so that a second process with the same addresses
    /// fails before it touches any data.
    pub(crate) fn bind(config: &MemberConfig) -> Result<MemberListeners, anyhow::Error> {
        let mut listen = config.listen.clone();
        let urls = json_list(&listen.peer);
        tracing::info!("listen-peer-urls" = %urls, "configuring peer listeners");
        let peer_tls = certificates::listener_tls_info(config, TlsSide::Peer)?;
        let bound = bind_peers(&mut listen, &peer_tls);
        let peer = bound.inspect_err(|error| {
            tracing::error!(%error, "creating peer listener failed");
        })?;
        let urls = json_list(&listen.client);
        tracing::info!("listen-client-urls" = %urls, "configuring client listeners");
        let client_tls = certificates::listener_tls_info(config, TlsSide::Client)?;
        let client = bind_clients(&mut listen, &client_tls)?;
        let metrics = bind_metrics(&mut listen, &client_tls)?;
        let opened = Vec::new();
        Ok(MemberListeners { peer, client, opened, metrics, urls: listen, peer_tls, client_tls })
    }

    /// Returns the sockets that are not served yet.
    pub(crate) fn sockets(&self) -> impl Iterator<Item = (&BoundSocket, &Security, SocketKind)> {
        let peer = self.peer.iter().map(|(socket, security)| (socket, security, SocketKind::Peer));
        let metrics = self.metrics.iter().map(|it| (&it.0, &it.1, SocketKind::Metrics));
        let client = self.client.iter().map(|it| (&it.socket, &it.security, SocketKind::Client));
        peer.chain(metrics).chain(client)
    }

    /// Binds the same addresses again, after the servers that had them have stopped.
    pub(crate) fn bind_again(&mut self, config: &MemberConfig) -> anyhow::Result<()> {
        (self.peer, self.client, self.metrics) = Default::default();
        *self = Self::bind(&MemberConfig { listen: self.urls.clone(), ..config.clone() })?;
        Ok(())
    }

    /// Closes the sockets of the metrics URLs, instead of serving them.
    pub(crate) fn close_metrics(&mut self) {
        self.metrics.clear();
    }

    /// Serves members and metrics, which does not require a ready member. Returns the addresses of
    /// the peer listeners.
    pub(crate) fn serve_peers_and_metrics(
        &mut self,
        server: &Server,
        peers: &pintle_peer::Server,
    ) -> Result<Vec<LocalAddress>, anyhow::Error> {
        for ((socket, security), url) in self.metrics.drain(..).zip(&self.urls.metrics) {
            let address =
                server.open(socket, ConnectionLimit::Metrics, ListenerKind::Metrics, security)?;
            let scheme = url.scheme().as_str();
            tracing::info!(address = format!("{scheme}://{address}"), "serving metrics");
        }
        let mut addresses = Vec::new();
        for (socket, security) in self.peer.drain(..) {
            let address = peers.open(socket, ConnectionLimit::Peers, security)?;
            tracing::info!(%address, "serving peer traffic");
            addresses.push(address);
        }
        if !self.client_tls.is_empty() {
            certificates::log_tls_info("starting with client TLS", &self.client_tls);
        }
        Ok(addresses)
    }

    /// Accepts the connections of clients, unless that is done. They wait for the member.
    pub(crate) fn open_clients(&mut self, server: &Server) -> Result<(), anyhow::Error> {
        check_descriptor_limit()?;
        for ClientListener { socket, security, kind, traffic } in self.client.drain(..) {
            let address = server.open(socket, ConnectionLimit::Clients, kind, security.clone())?;
            self.opened.push(OpenListener { address: address.to_string(), security, traffic });
        }
        Ok(())
    }

    /// Serves clients, and logs that as etcd does.
    pub(crate) fn serve_clients(&mut self, server: &Server) -> Result<(), anyhow::Error> {
        self.open_clients(server)?;
        for OpenListener { address, security, traffic } in self.opened.drain(..) {
            tracing::info!("ready to serve client requests");
            let serving = |message: &str| {
                tracing::info!(traffic, address, "{message}");
            };
            if !matches!(security, Security::Tls(_)) {
                serving("serving client traffic insecurely; this is strongly discouraged!");
            }
            if !matches!(security, Security::Plain) {
                serving("serving client traffic securely");
            }
        }
        Ok(())
    }
}

/// Binds a URL, and puts the actual port into it.
fn bind(url: &mut Url, options: SocketOptions) -> Result<BoundSocket, anyhow::Error> {
    let socket = BoundSocket::bind(url, options)?;
    *url = socket.bound_url(url)?;
    Ok(socket)
}

fn bind_metrics(
    listen: &mut Listen,
    info: &TlsInfo,
) -> Result<Vec<(BoundSocket, Security)>, anyhow::Error> {
    let tls = server_tls(&listen.metrics, info, Endpoint::Metrics)?;
    let urls = listen.metrics.iter_mut();
    urls.map(|url| Ok((bind(url, listen.socket)?, security(url, tls.as_ref())))).collect()
}

fn bind_peers(
    listen: &mut Listen,
    info: &TlsInfo,
) -> Result<Vec<(BoundSocket, Security)>, anyhow::Error> {
    let tls = server_tls(&listen.peer, info, Endpoint::Peer)?;
    let mut listeners = Vec::new();
    for url in &mut listen.peer {
        certificates::warn_of_unused_tls_options(url, info, TlsSide::Peer);
        let socket = bind(url, listen.socket)?;
        listeners.push((socket, security(url, tls.as_ref())));
    }
    Ok(listeners)
}

/// Binds the client URLs. An http and an https URL with the same address share one listener.
fn bind_clients(listen: &mut Listen, info: &TlsInfo) -> Result<Vec<ClientListener>, anyhow::Error> {
    let separate_http = !listen.client_http.is_empty();
    let (kind, traffic) = if separate_http {
        (ListenerKind::Grpc, "grpc")
    } else {
        (ListenerKind::Everything, "grpc+http")
    };
    let clients = listen.client.iter_mut().map(|url| (url, kind, traffic));
    let http = listen.client_http.iter_mut().map(|url| (url, ListenerKind::Http, "http"));
    let all: Vec<_> = clients.chain(http).collect();
    let urls: Vec<Url> = all.iter().map(|(url, ..)| (*url).clone()).collect();
    let tls = server_tls(&urls, info, Endpoint::Client)?;
    let mut listeners: Vec<(String, ClientListener)> = Vec::new();
    for (url, kind, traffic) in all {
        let (address, security) = (url.address(), security(url, tls.as_ref()));
        // Port 0 gives a different port each time.
        let existing =
            listeners.iter_mut().find(|(existing, _)| *existing == address && url.port() != "0");
        if let Some((_, listener)) = existing {
            listener.security = combine_security(&listener.security, security);
            continue;
        }
        let socket = bind(url, listen.socket)?;
        listeners.push((address, ClientListener { socket, security, kind, traffic }));
    }
    Ok(listeners.into_iter().map(|(_, listener)| listener).collect())
}

fn server_tls(
    urls: &[Url],
    info: &TlsInfo,
    endpoint: Endpoint,
) -> Result<Option<Arc<ServerTls>>, pintle_net::TlsError> {
    let wanted = urls.iter().any(|url| url.scheme().is_secure());
    wanted.then(|| ServerTls::new(info, endpoint)).transpose()
}

/// Loads the TLS files of one side, as far as a listener uses them.
pub(crate) fn load_certificates(
    listen: &Listen,
    info: &TlsInfo,
    side: TlsSide,
) -> Result<(), pintle_net::TlsError> {
    if side == TlsSide::Peer {
        return server_tls(&listen.peer, info, Endpoint::Peer).map(drop);
    }
    server_tls(&listen.client, info, Endpoint::Client)?;
    server_tls(&listen.client_http, info, Endpoint::Client)?;
    server_tls(&listen.metrics, info, Endpoint::Metrics).map(drop)
}

fn security(url: &Url, tls: Option<&Arc<ServerTls>>) -> Security {
    match tls {
        Some(tls) if url.scheme().is_secure() => Security::Tls(Arc::clone(tls)),
        _ => Security::Plain,
    }
}

fn combine_security(one: &Security, other: Security) -> Security {
    match (one, other) {
        (Security::Plain, Security::Tls(tls)) => Security::Either(tls),
        (Security::Tls(tls), Security::Plain) => Security::Either(Arc::clone(tls)),
        (one, _) => one.clone(),
    }
}

pub(crate) fn url_strings(urls: &[Url]) -> Vec<&str> {
    urls.iter().map(Url::as_str).collect()
}

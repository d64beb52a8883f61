//! The proxy's listeners and their TLS settings.

use std::path::Path;

use pintle_api::{ListenerKind, Server};
use pintle_cli::Flags;
use pintle_config::check::cipher_suite_warning;
use pintle_net::{
    BoundSocket, ConnectionLimit, Endpoint, Security, ServerTls, SocketOptions, TlsError, TlsInfo,
    Url,
};
use pintle_proxy::Proxy;
use pintle_server::program::log_generated;

use crate::command::CommandError;

/// Bound sockets. Connections wait in the backlog until the listeners are opened.
pub(super) struct ProxyListeners {
    clients: (BoundSocket, Security),
    metrics: Option<(BoundSocket, Security)>,
}

impl ProxyListeners {
    pub(super) fn bind(flags: &Flags) -> Result<Self, CommandError> {
        let info = tls(flags)?;
        let address = flags.text("listen-addr");
        let clients = bind(&listen_url(address)?)?;
        let security = security(info.as_ref(), Endpoint::Client).map_err(|error| {
            tracing::error!(fatal = true, %error, "failed to create TLS listener");
            CommandError::Stdout(String::new())
        })?;
        tracing::info!(address, "listening for gRPC proxy client requests");
        let metrics = match flags.text("metrics-addr") {
            "" => None,
            address => Some(metrics(address, info.as_ref())?),
        };
        Ok(Self { clients: (clients, security), metrics })
    }

    pub(super) fn open(self, flags: &Flags, server: &Server<Proxy>) -> Result<(), CommandError> {
        if flags.bool("enable-pprof") {
            tracing::info!(path = "/debug/pprof", "gRPC proxy enabled pprof");
        }
        if let Some((socket, security)) = self.metrics {
            let opened =
                server.open(socket, ConnectionLimit::Metrics, ListenerKind::Metrics, security);
            opened.map_err(CommandError::stderr)?;
            tracing::info!("gRPC proxy server metrics URL serving");
        }
        let (socket, security) = self.clients;
        let opened =
            server.open(socket, ConnectionLimit::Clients, ListenerKind::Everything, security);
        opened.map(drop).map_err(CommandError::stderr)
    }
}

/// Parses `host:port` as Go does.
fn listen_url(address: &str) -> Result<Url, CommandError> {
    let no_port = || format!("listen tcp: address {address}: missing port in address");
    Url::parse(&format!("http://{address}")).map_err(|_| CommandError::stderr(no_port()))
}

fn bind(url: &Url) -> Result<BoundSocket, CommandError> {
    BoundSocket::bind(url, SocketOptions::default()).map_err(CommandError::stderr)
}

fn security(info: Option<&TlsInfo>, endpoint: Endpoint) -> Result<Security, TlsError> {
    match info {
        None => Ok(Security::Plain),
        Some(info) => Ok(Security::Tls(ServerTls::new(info, endpoint)?)),
    }
}

fn metrics(address: &str, info: Option<&TlsInfo>) -> Result<(BoundSocket, Security), CommandError> {
    let unread = |_| CommandError::Stderr(format!("cannot parse {address:?}"));
    let url = Url::parse(address).map_err(unread)?;
    let info = info.filter(|_| url.scheme().is_secure());
    if info.is_none() && url.scheme().is_secure() {
        let address = url.address();
        let reason = "KeyFile and CertFile are not presented";
        return Err(CommandError::stderr(format!("cannot listen on TLS for {address}: {reason}")));
    }
    let security = security(info, Endpoint::Metrics).map_err(CommandError::stderr)?;
    let socket = bind(&url)?;
    tracing::info!(address = url.as_str(), "gRPC proxy listening for metrics");
    Ok((socket, security))
}

/// Returns the TLS settings for clients, or `None` if TLS is not configured.
fn tls(flags: &Flags) -> Result<Option<TlsInfo>, CommandError> {
    let mut info = TlsInfo {
        cert_file: flags.path("cert-file").to_owned(),
        key_file: flags.path("key-file").to_owned(),
        trusted_ca_file: flags.path("trusted-ca-file").to_owned(),
        ..TlsInfo::default()
    };
    if info.is_empty() && info.trusted_ca_file.is_empty() {
        if !flags.bool("auto-tls") {
            return Ok(None);
        }
        info = generate_certificate(flags)?;
    }
    info.crl_file = flags.path("client-crl-file").to_owned();
    info.cipher_suites = flags.list("listen-cipher-suites").to_vec();
    if let Some(warning) = cipher_suite_warning(&info.cipher_suites) {
        warning.log();
    }
    info.without_tls12 = flags.text("tls-min-version") == "TLS1.3";
    info.without_tls13 = flags.text("tls-max-version") == "TLS1.2";
    tracing::info!("tls-info" = %info, "gRPC proxy server TLS");
    Ok(Some(info))
}

fn generate_certificate(flags: &Flags) -> Result<TlsInfo, CommandError> {
    let directory = pintle_datadir::certificate_dir(Path::new(flags.path("data-dir")), "proxy");
    let url = listen_url(flags.text("listen-addr"))?;
    let (hosts, years) = ([url.hostname().to_owned()], flags.uint("self-signed-cert-validity"));
    let generated = pintle_net::self_signed_certificate(&directory, &hosts, years)
        .map_err(CommandError::stderr)?;
    log_generated(&generated).map_err(CommandError::stderr)?;
    Ok(generated.info)
}

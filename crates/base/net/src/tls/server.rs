//! The server side of TLS connections.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pintle_env::Unpoisoned as _;
use pintle_goformat::json_list;
use rustls::ServerConfig;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::sign::SingleCertAndKey;
use tokio::time::timeout;
use tokio_rustls::TlsStream;

use super::admission::Admission;
use super::certificate_info::CertificateInfo;
use super::client_check::{check_client_certificate, check_remote_address};
use super::credentials::{Credentials, InUse};
use super::files::{Authorities, CertificateAndKey};
use super::handshake_error;
use super::handshake_limit::HandshakeLimit;
use super::key_exchange::{prefers_p384, without_p384};
use super::odd_server_name::{self, Configs, RestoringVerifier, restoring_provider};
use super::tls_info::{TlsError, TlsInfo, ticketer};
use super::verifier::Verifier;
use super::x509::Usage;
use crate::connection_limit::{RESERVED_DESCRIPTORS, descriptor_limit};
use crate::stream::Stream;

/// Timeout of a handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Upper limit of concurrent handshakes of a listener, if descriptors allow more.
const MAX_HANDSHAKES: usize = 4096;
/// The divisor for the descriptors that handshakes of a listener may use: a quarter each for
/// clients, members and metrics, so that a quarter is left for established connections.
const DESCRIPTOR_DIVISOR: u64 = 4;
/// First byte of a TLS connection: the content type of a handshake record.
const TLS_HANDSHAKE_RECORD: u8 = 0x16;

/// The clients that a listener serves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Endpoint {
    /// etcd clients, by HTTP/2 and HTTP/1.
    Client,
    /// etcd clients, by HTTP/1 only.
    Http1Client,
    /// Monitoring, by HTTP/1. Client certificates must match the client's address.
    Metrics,
    /// Other members, by HTTP/1. Client certificates must match the client's address.
    Peer,
}

impl Endpoint {
    fn checks_address(self) -> bool {
        matches!(self, Self::Metrics | Self::Peer)
    }

    /// A listener that turns gRPC clients away on purpose does not warn of each one.
    fn reason_to_log(self, error: &io::Error) -> Option<String> {
        match (self, handshake_error::rustls_error(error)) {
            (Self::Http1Client, Some(rustls::Error::NoApplicationProtocol)) => None,
            _ => handshake_error::describe(error),
        }
    }

    fn protocols(self) -> Vec<Vec<u8>> {
        match self {
            Self::Client => vec![b"h2".to_vec(), b"http/1.1".to_vec()],
            Self::Http1Client | Self::Metrics | Self::Peer => vec![b"http/1.1".to_vec()],
        }
    }
}

/// Whether a listener uses TLS.
#[derive(Debug, Clone, Default)]
pub enum Security {
    /// Plain text only.
    #[default]
    Plain,
    /// TLS only.
    Tls(Arc<ServerTls>),
    /// TLS or plain text, depending on the first byte of a connection.
    Either(Arc<ServerTls>),
}

impl Security {
    /// Returns the settings of a client listener, without the offer of HTTP/2.
    pub fn without_http2(&self) -> Result<Self, TlsError> {
        let http1 = |tls: &ServerTls| ServerTls::new(&tls.info, Endpoint::Http1Client);
        Ok(match self {
            Self::Plain => Self::Plain,
            Self::Tls(tls) => Self::Tls(http1(tls)?),
            Self::Either(tls) => Self::Either(http1(tls)?),
        })
    }
}

/// A connection that has been accepted, after its TLS handshake if it uses TLS.
#[derive(Debug)]
pub struct AcceptedStream {
    /// The decrypted data.
    pub stream: Stream,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
    /// The client's certificate, if it has presented one.
    pub certificate: Option<Box<CertificateInfo>>,
}

impl Security {
    /// Performs the TLS handshake if the connection uses TLS. Returns `None` for rejected
    /// connections, which are logged.
    pub async fn secure(
        &self,
        stream: Stream,
        remote: Option<SocketAddr>,
    ) -> Option<AcceptedStream> {
        let plain = |stream| Some(AcceptedStream { stream, is_tls: false, certificate: None });
        match self {
            Self::Plain => plain(stream),
            Self::Tls(tls) => tls.accept(stream, remote).await,
            Self::Either(tls) => {
                let first = async { stream.first_byte().await.map_err(|_| None) };
                match tls.limit_handshake(first).await.ok()? {
                    TLS_HANDSHAKE_RECORD => tls.accept(stream, remote).await,
                    _ => plain(stream),
                }
            }
        }
    }
}

/// TLS settings of a server, with the current contents of its files.
pub struct ServerTls {
    info: TlsInfo,
    endpoint: Endpoint,
    credentials: Arc<Credentials>,
    current: Mutex<CurrentConfig>,
    handshake_limit: Arc<HandshakeLimit>,
}

struct CurrentConfig {
    pair: Arc<CertificateAndKey>,
    authorities: Option<Arc<Authorities>>,
    acceptor: Acceptor,
}

#[derive(Clone)]
struct Acceptor {
    with_p384: Configs,
    without_p384: Configs,
    /// The verifier that all use, if they ask for client certificates.
    verifier: Option<Arc<Verifier>>,
}

impl Acceptor {
    fn configs_for(&self, hello: &[u8]) -> &Configs {
        if prefers_p384(hello) { &self.with_p384 } else { &self.without_p384 }
    }
}

impl fmt::Debug for ServerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServerTls").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

impl ServerTls {
    /// Loads all files.
    pub fn new(info: &TlsInfo, endpoint: Endpoint) -> Result<Arc<ServerTls>, TlsError> {
        info.check()?;
        let credentials = info.files.load(info)?;
        credentials.load_for_server(info)?;
        let (pair, authorities) = current_files(info, &credentials);
        let acceptor = acceptor(info, endpoint, &pair, authorities.as_ref())?;
        let current = Mutex::new(CurrentConfig { pair, authorities, acceptor });
        let max_handshakes = descriptor_limit().map_or(MAX_HANDSHAKES, |limit| {
            let connections = limit.saturating_sub(RESERVED_DESCRIPTORS);
            let share = usize::try_from(connections / DESCRIPTOR_DIVISOR);
            share.unwrap_or(MAX_HANDSHAKES).min(MAX_HANDSHAKES)
        });
        let handshake_limit = HandshakeLimit::new(max_handshakes);
        let info = info.clone();
        Ok(Arc::new(Self { info, endpoint, credentials, current, handshake_limit }))
    }

    /// Returns an acceptor with the current contents of the files.
    fn acceptor(&self) -> Acceptor {
        let (pair, authorities) = current_files(&self.info, &self.credentials);
        let mut current = self.current.lock().unpoisoned();
        let is_unchanged = Arc::ptr_eq(&current.pair, &pair)
            && match (&current.authorities, &authorities) {
                (Some(current), Some(now)) => Arc::ptr_eq(current, now),
                (None, None) => true,
                _ => false,
            };
        if !is_unchanged {
            match acceptor(&self.info, self.endpoint, &pair, authorities.as_ref()) {
                Ok(acceptor) => *current = CurrentConfig { pair, authorities, acceptor },
                Err(error) => tracing::warn!(%error, "changed TLS files cannot be used"),
            }
        }
        current.acceptor.clone()
    }

    /// Performs the TLS handshake, subject to a timeout and to the limit of concurrent handshakes.
    /// Returns `None` for rejected connections, which are logged.
    pub async fn accept(
        &self,
        stream: Stream,
        remote: Option<SocketAddr>,
    ) -> Option<AcceptedStream> {
        let mut handshake_info = HandshakeInfo::default();
        let handshake = self.handshake(stream, remote, &mut handshake_info);
        match self.limit_handshake(handshake).await {
            Ok(accepted) => Some(accepted),
            Err(reason) => {
                self.log_rejection(remote, &handshake_info, reason);
                None
            }
        }
    }

    /// Waits for a step of a handshake, subject to a timeout and to the limit of concurrent
    /// handshakes. An error has the reason, if there is one to log.
    async fn limit_handshake<T>(
        &self,
        step: impl Future<Output = Result<T, Option<String>>>,
    ) -> Result<T, Option<String>> {
        let mut slot = self.handshake_limit.acquire();
        tokio::select! {
            biased;
            _ = &mut slot.evicted => Err(Some("too many TLS handshakes at a time".to_owned())),
            done = timeout(HANDSHAKE_TIMEOUT, step) => {
                done.unwrap_or_else(|_| Err(Some("i/o timeout".to_owned())))
            }
        }
    }

    async fn handshake(
        &self,
        stream: Stream,
        remote: Option<SocketAddr>,
        handshake_info: &mut HandshakeInfo,
    ) -> Result<AcceptedStream, Option<String>> {
        // No TLS state is allocated until the client has sent a byte.
        let first = stream.first_byte().await.map_err(|error| handshake_error::describe(&error))?;
        if first != TLS_HANDSHAKE_RECORD {
            // As in Go, no TLS alert is sent: some clients would take it for a response.
            return Err(Some("tls: first record does not look like a TLS handshake".to_owned()));
        }
        let acceptor = self.acceptor();
        let result = odd_server_name::accept(|hello| acceptor.configs_for(hello), stream).await;
        let stream = result.map_err(|error| self.endpoint.reason_to_log(&error))?;
        let (_, session) = stream.get_ref();
        handshake_info.server_name = session.server_name().unwrap_or_default().to_owned();
        if let Some(certs) = session.peer_certificates()
            && let Some(first) = certs.first()
        {
            let cert_info = CertificateInfo::parse(first);
            let cert_info =
                cert_info.ok_or("tls: failed to parse certificate from client".to_owned())?;
            let cert_info = handshake_info.cert_info.insert(cert_info);
            if let Some(verifier) = &acceptor.verifier {
                let verified = verifier.verify_if_resumed(session, None);
                verified.map_err(|error| handshake_error::describe(&error))?;
            }
            let revoked = self.credentials.revoked()?;
            check_client_certificate(&self.info, certs, cert_info, revoked.as_deref())?;
            if self.endpoint.checks_address()
                && !self.info.skip_client_san_verify
                && let Some(remote) = remote
            {
                check_remote_address(cert_info, remote).await?;
            }
        }
        let admit =
            |it: Arc<Verifier>| Admission::new(&self.credentials, &it.authorities, Usage::Client);
        let stream = Stream::Tls(Box::new(TlsStream::Server(stream)), acceptor.verifier.map(admit));
        let certificate = handshake_info.cert_info.take().map(Box::new);
        Ok(AcceptedStream { stream, is_tls: true, certificate })
    }

    /// Logs a rejected connection as etcd does. A client that has just closed it is logged at debug
    /// level.
    fn log_rejection(
        &self,
        remote: Option<SocketAddr>,
        handshake_info: &HandshakeInfo,
        reason: Option<String>,
    ) {
        let remote = remote.map_or_else(|| "@".to_owned(), |remote| remote.to_string());
        let name = &handshake_info.server_name;
        let Some(error) = reason else {
            tracing::debug!(
                "remote-addr" = %remote,
                "server-name" = %name,
                error = "EOF",
                "rejected connection"
            );
            return;
        };
        let CertificateInfo { ip_addresses, dns_names, .. } =
            handshake_info.cert_info.clone().unwrap_or_default();
        let addresses: Vec<String> = ip_addresses.iter().map(ToString::to_string).collect();
        match (self.endpoint, handshake_info.cert_info.is_some()) {
            (Endpoint::Peer, true) => tracing::warn!(
                "remote-addr" = %remote,
                "server-name" = %name,
                "ip-addresses" = %json_list(&addresses),
                "dns-names" = %json_list(&dns_names),
                error = %error,
                "rejected connection on peer endpoint"
            ),
            (Endpoint::Peer, false) => tracing::warn!(
                "remote-addr" = %remote,
                "server-name" = %name,
                error = %error,
                "rejected connection on peer endpoint"
            ),
            (_, true) => tracing::warn!(
                "remote-addr" = %remote,
                "server-name" = %name,
                "ip-addresses" = %json_list(&addresses),
                "dns-names" = %json_list(&dns_names),
                error = %error,
                "rejected connection on client endpoint"
            ),
            (_, false) => tracing::warn!(
                "remote-addr" = %remote,
                "server-name" = %name,
                error = %error,
                "rejected connection on client endpoint"
            ),
        }
    }
}

/// The client's data that is known when a handshake fails, for the log.
#[derive(Debug, Default)]
struct HandshakeInfo {
    server_name: String,
    cert_info: Option<CertificateInfo>,
}

fn current_files(
    info: &TlsInfo,
    credentials: &Credentials,
) -> (Arc<CertificateAndKey>, Option<Arc<Authorities>>) {
    let InUse { server_pair, authorities, .. } = info.files.current(credentials);
    let pair = server_pair.expect("the settings of a server have a certificate");
    pair.warn_before_expiry();
    (pair, authorities)
}

fn acceptor(
    info: &TlsInfo,
    endpoint: Endpoint,
    pair: &CertificateAndKey,
    authorities: Option<&Arc<Authorities>>,
) -> Result<Acceptor, TlsError> {
    let verifies_clients = authorities.is_some() || info.client_cert_auth;
    let verifier = verifies_clients.then(|| Arc::new(Verifier::new(info, authorities)));
    let of_clients: Arc<dyn ClientCertVerifier> = match verifier.clone() {
        None => Arc::new(NoClientAuth),
        Some(verifier) => verifier,
    };
    let config = |provider, of_clients: Arc<dyn ClientCertVerifier>| -> Result<_, TlsError> {
        let builder = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&info.versions())?
            .with_client_cert_verifier(of_clients);
        let mut config =
            builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&pair.key))));
        config.alpn_protocols = endpoint.protocols();
        // Clients keep the session tickets, so the server needs no session storage.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.ticketer = ticketer()?;
        config.send_tls13_tickets = 1;
        Ok(Arc::new(config))
    };
    let configs = |provider: Arc<_>| -> Result<_, TlsError> {
        let restoring_verifier = Arc::new(RestoringVerifier(Arc::clone(&of_clients)));
        Ok(Configs {
            for_odd_names: config(restoring_provider(&provider), restoring_verifier)?,
            usual: config(provider, Arc::clone(&of_clients))?,
        })
    };
    let without_p384 = configs(without_p384(&info.provider()))?;
    Ok(Acceptor { with_p384: configs(info.provider())?, without_p384, verifier })
}

impl From<TlsError> for io::Error {
    fn from(error: TlsError) -> Self {
        io::Error::other(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_intended_refusal_of_a_grpc_client_is_silent() {
        let reason = |endpoint: Endpoint, error| endpoint.reason_to_log(&io::Error::other(error));
        assert_eq!(reason(Endpoint::Http1Client, rustls::Error::NoApplicationProtocol), None);
        assert!(reason(Endpoint::Http1Client, rustls::Error::NoCertificatesPresented).is_some());
        assert!(reason(Endpoint::Peer, rustls::Error::NoApplicationProtocol).is_some());
    }
}

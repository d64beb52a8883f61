//! The client side of TLS connections.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use pintle_env::Unpoisoned as _;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::ServerName;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, SignatureScheme};
use tokio_rustls::{TlsConnector, TlsStream};

use super::admission::Admission;
use super::certificate_info::CertificateInfo;
use super::credentials::{Credentials, InUse};
use super::files::{Authorities, CertificateAndKey};
use super::handshake_error;
use super::tls_info::{TlsError, TlsInfo};
use super::verifier::{AcceptAnyServer, Verifier};
use super::x509::Usage;
use crate::stream::Stream;
use crate::url::Url;

/// The name that a client offers beside HTTP/1.1 to get a handshake from a starting member.
pub const PROBE_PROTOCOL: &str = "pintle-probe";

pub(super) fn probe_protocols() -> Vec<Vec<u8>> {
    vec![b"http/1.1".to_vec(), PROBE_PROTOCOL.into()]
}

/// TLS settings of a client, with the current contents of its files.
pub struct ClientTls {
    info: TlsInfo,
    protocols: Vec<Vec<u8>>,
    credentials: Arc<Credentials>,
    /// Created at the first connection if no files are configured: most members never need it.
    current: Mutex<Option<CurrentConfig>>,
}

struct CurrentConfig {
    pair: Option<Arc<CertificateAndKey>>,
    authorities: Option<Arc<Authorities>>,
    connector: Connector,
}

#[derive(Clone)]
struct Connector {
    tls: TlsConnector,
    /// The verifier that `tls` uses, unless it accepts any server.
    verifier: Option<Arc<Verifier>>,
}

impl fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientTls").finish_non_exhaustive()
    }
}

impl ClientTls {
    /// Loads all files. Without a certificate, the client presents none.
    pub fn new(info: &TlsInfo, protocols: &[&str]) -> Result<Arc<ClientTls>, TlsError> {
        if !info.is_empty() {
            info.check()?;
        }
        let credentials = info.files.load(info)?;
        let protocols: Vec<Vec<u8>> = protocols.iter().map(|it| it.as_bytes().to_vec()).collect();
        let current = Mutex::new(None);
        let client = Self { info: info.clone(), protocols, credentials, current };
        if !info.is_empty() || !info.trusted_ca_file.is_empty() {
            client.connector()?;
        }
        Ok(Arc::new(client))
    }

    /// Returns the same settings for HTTP/1.1, with the offer of [`PROBE_PROTOCOL`].
    pub fn for_probes(&self) -> Arc<ClientTls> {
        let (info, credentials) = (self.info.clone(), Arc::clone(&self.credentials));
        Arc::new(Self {
            info,
            protocols: probe_protocols(),
            credentials,
            current: Mutex::new(None),
        })
    }

    /// Returns the client certificate.
    pub fn certificate(&self) -> Option<CertificateInfo> {
        let pair = self.info.files.current(&self.credentials).client_pair?;
        CertificateInfo::parse(pair.key.cert.first()?)
    }

    /// Returns the common name of the client certificate; empty if there is none.
    pub fn common_name(&self) -> String {
        self.certificate().map(|cert_info| cert_info.common_name).unwrap_or_default()
    }

    fn connector(&self) -> Result<Connector, TlsError> {
        let InUse { client_pair: pair, authorities, .. } =
            self.info.files.current(&self.credentials);
        if let Some(pair) = &pair {
            pair.warn_before_expiry();
        }
        let mut current = self.current.lock().unpoisoned();
        let loaded_pair = pair.as_ref().map(Arc::as_ptr);
        let loaded_authorities = authorities.as_ref().map(Arc::as_ptr);
        if let Some(current) = &*current
            && current.pair.as_ref().map(Arc::as_ptr) == loaded_pair
            && current.authorities.as_ref().map(Arc::as_ptr) == loaded_authorities
        {
            return Ok(current.connector.clone());
        }
        let new_connector =
            connector(&self.info, &self.protocols, pair.as_deref(), authorities.as_ref());
        match (new_connector, &*current) {
            (Ok(connector), _) => {
                *current = Some(CurrentConfig { pair, authorities, connector: connector.clone() });
                Ok(connector)
            }
            (Err(error), Some(current)) => {
                tracing::warn!(%error, "changed TLS files cannot be used");
                Ok(current.connector.clone())
            }
            (Err(error), None) => Err(error),
        }
    }

    /// Connects to a URL with TLS, without a proxy.
    pub async fn connect(&self, url: &Url) -> io::Result<Stream> {
        self.secure(Stream::connect(url).await?, url.hostname()).await
    }

    /// Returns the name by which this client knows the server at a host.
    pub(crate) fn name_of<'a>(&'a self, host: &'a str) -> &'a str {
        if self.info.server_name.is_empty() { host } else { &self.info.server_name }
    }

    /// Performs the TLS handshake with a host on an existing connection.
    pub async fn secure(&self, stream: Stream, host: &str) -> io::Result<Stream> {
        let (connector, name) = (self.connector()?, server_name(self.name_of(host))?);
        let with_text = |error: io::Error| {
            let text = handshake_error::describe(&error).unwrap_or_else(|| "EOF".to_owned());
            io::Error::new(error.kind(), text)
        };
        let stream = connector.tls.connect(name.clone(), stream).await.map_err(with_text)?;
        if let Some(verifier) = &connector.verifier
            && let Err(error) = verifier.verify_if_resumed(stream.get_ref().1, Some(&name))
        {
            // Forgets all sessions, since the server may have a new certificate by now.
            *self.current.lock().unpoisoned() = None;
            return Err(with_text(error));
        }
        // A member also receives messages of raft over the connections that it has opened.
        let verifier = connector.verifier.filter(|_| self.info.is_for_peers);
        let admission =
            verifier.map(|it| Admission::new(&self.credentials, &it.authorities, Usage::Server));
        Ok(Stream::Tls(Box::new(TlsStream::Client(stream)), admission))
    }
}

/// Returns the name that the server's certificate must have. A unix socket has no host name;
/// `localhost` stands for it.
pub(super) fn server_name(host: &str) -> io::Result<ServerName<'static>> {
    let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    if let Ok(address) = bare.parse::<IpAddr>() {
        return Ok(ServerName::IpAddress(address.into()));
    }
    let host = if bare.is_empty() { "localhost" } else { bare };
    ServerName::try_from(host.to_owned()).map_err(|_| {
        io::Error::other(format!(
            "the host name {host:?} cannot be used with TLS; use an address, or a name whose \
             labels do not end with a hyphen and whose last label is not a number"
        ))
    })
}

fn connector(
    info: &TlsInfo,
    protocols: &[Vec<u8>],
    pair: Option<&CertificateAndKey>,
    authorities: Option<&Arc<Authorities>>,
) -> Result<Connector, TlsError> {
    let builder = ClientConfig::builder_with_provider(info.provider())
        .with_protocol_versions(&info.versions())?
        .dangerous();
    let accepts_any_server = info.insecure_skip_verify || info.self_signed;
    let verifier = (!accepts_any_server).then(|| Arc::new(Verifier::new(info, authorities)));
    let builder = match verifier.clone() {
        None => builder.with_custom_certificate_verifier(Arc::new(AcceptAnyServer)),
        Some(verifier) => builder.with_custom_certificate_verifier(verifier),
    };
    let mut config = match pair {
        None => builder.with_no_client_auth(),
        Some(pair) => {
            builder.with_client_cert_resolver(Arc::new(FixedClientCert(Arc::clone(&pair.key))))
        }
    };
    config.alpn_protocols = protocols.to_vec();
    Ok(Connector { tls: TlsConnector::from(Arc::new(config)), verifier })
}

/// Presents the certificate even if the server does not list its CA, so that the server's log shows
/// what is wrong with it.
#[derive(Debug)]
struct FixedClientCert(Arc<CertifiedKey>);

impl ResolvesClientCert for FixedClientCert {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

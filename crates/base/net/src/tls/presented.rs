//! Reads the certificates that a server presents, whether they are valid or not.
//!
//! The connection is closed in the middle of the handshake, without an alert. A server logs that
//! only at debug level, while it warns of an alert and of a client that it does not trust.

use std::io;
use std::sync::{Arc, OnceLock};

use rustls::client::ResolvesClientCert;
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, ClientConnection, SignatureScheme};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::certificate_info::CertificateInfo;
use super::client::server_name;
use super::tls_info::TlsInfo;
use super::verifier::RecordCertificates;
use crate::stream::Stream;
use crate::url::Url;

/// Room for the whole answer of a server. Closing a socket with unread data would reset it.
const BUFFER_BYTES: usize = 64 << 10;

/// The part of a server's TLS settings that it shows to any client.
#[derive(Debug, Clone)]
pub struct Offer {
    /// Its certificate.
    pub certificate: CertificateInfo,
    /// The encoded names of the authorities whose client certificates it accepts.
    pub authorities: Vec<Vec<u8>>,
}

/// Keeps the authorities that a server names when it asks for a certificate.
#[derive(Debug, Default)]
struct RecordAuthorities(OnceLock<Vec<Vec<u8>>>);

impl ResolvesClientCert for RecordAuthorities {
    fn resolve(&self, names: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.0.get_or_init(|| names.iter().map(|name| name.to_vec()).collect());
        None
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Returns the offer of the server at a URL. This needs no key.
pub async fn offer(url: &Url) -> io::Result<Offer> {
    let (stream, names) = (Stream::connect(url).await?, Arc::default());
    let chain = begin_handshake(stream, url.hostname(), Arc::clone(&names)).await;
    let certificate = chain.and_then(|chain| CertificateInfo::parse(chain.first()?));
    let certificate = certificate.ok_or_else(|| io::Error::other("it shows no certificate"))?;
    Ok(Offer { certificate, authorities: names.0.get().cloned().unwrap_or_default() })
}

/// Returns the chain of a host, beginning with its own certificate.
pub(crate) async fn presented_chain(
    stream: Stream,
    host: &str,
) -> Option<Vec<CertificateDer<'static>>> {
    begin_handshake(stream, host, Arc::default()).await
}

async fn begin_handshake(
    stream: Stream,
    host: &str,
    names: Arc<RecordAuthorities>,
) -> Option<Vec<CertificateDer<'static>>> {
    let recorder = Arc::new(RecordCertificates::default());
    let mut config = ClientConfig::builder_with_provider(TlsInfo::default().provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&recorder) as _)
        .with_client_cert_resolver(names);
    config.alpn_protocols = super::client::probe_protocols();
    let mut session = ClientConnection::new(Arc::new(config), server_name(host).ok()?).ok()?;
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, stream);
    // The recorder makes the handshake fail.
    while session.process_new_packets().is_ok() {
        let mut output = Vec::new();
        session.write_tls(&mut output).ok()?;
        stream.write_all(&output).await.ok()?;
        stream.flush().await.ok()?;
        let mut input = stream.fill_buf().await.ok()?;
        let count = session.read_tls(&mut input).ok().filter(|count| *count > 0)?;
        stream.consume(count);
    }
    recorder.0.get().cloned()
}

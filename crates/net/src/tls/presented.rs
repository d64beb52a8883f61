//! Reads the certificates that a server presents, whether they are valid or not.
//!
//! The connection is closed in the middle of the handshake, without an alert. A server logs that
//! only at debug level, while it warns of an alert and of a client that it does not trust.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{ClientConfig, ClientConnection};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

use super::client::server_name;
use super::tls_info::TlsInfo;
use super::verifier::RecordCertificates;
use crate::stream::Stream;

/// Room for the whole answer of a server. Closing a socket with unread data would reset it.
const BUFFER_BYTES: usize = 64 << 10;

/// Returns the chain of a host, beginning with its own certificate.
pub(crate) async fn presented_chain(
    stream: Stream,
    host: &str,
) -> Option<Vec<CertificateDer<'static>>> {
    let recorder = Arc::new(RecordCertificates::default());
    let config = ClientConfig::builder_with_provider(TlsInfo::default().provider())
        .with_safe_default_protocol_versions()
        .expect("the provider supports the default versions")
        .dangerous()
        .with_custom_certificate_verifier(Arc::clone(&recorder) as _)
        .with_no_client_auth();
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

//! TLS settings, certificate verification and handshakes.
//!
//! ```text
//!   TlsInfo --ServerTls::new--> [ServerTls] --accept(stream)--> AcceptedStream
//!      |                            |
//!      |                            '-- Reloading: certificate, CAs and revocation list,
//!      |                                checked for changes at every handshake
//!      '------ClientTls::new--> [ClientTls] --connect(url)--> Stream
//! ```
//!
//! Changed files are reloaded without a restart. If a file is missing or incomplete, the error is
//! logged once and the previous contents stay in use.
//!
//! A client that resumes a TLS session does not present its certificate again. So everything that
//! may have changed since (revocation, expiry, allowed names) is checked after every handshake, and
//! session tickets become invalid when the CAs change.
//!
//! Only `tls_info` names the cryptography provider.
//!
//! Files in reading order: `tls_info`, `reloading`, `files`, `certificate_info`, `verifier`,
//! `x509_v1`, `client_check`, `handshake_error`, `server`, `handshake_limit`, `client`,
//! `self_signed`, `validity`.

mod certificate_info;
mod client;
mod client_check;
mod files;
mod handshake_error;
mod handshake_limit;
mod reloading;
mod self_signed;
mod server;
#[cfg(test)]
mod tests;
mod tls_info;
mod validity;
mod verifier;
mod x509_v1;

pub use certificate_info::CertificateInfo;
pub use client::ClientTls;
pub(crate) use handshake_error::with_tls_error_text;
pub use self_signed::{SelfSignedCertificate, self_signed_certificate};
pub use server::{AcceptedStream, Endpoint, Security, ServerTls};
pub use tls_info::{TlsError, TlsInfo, unsupported_cipher_suites};
pub use validity::{CertificateFiles, Validity};

/// Returns the current time, which certificates are checked against.
#[expect(clippy::disallowed_methods, reason = "dates are the machine's, as for rustls itself")]
fn now() -> std::time::SystemTime {
    std::time::SystemTime::now()
}

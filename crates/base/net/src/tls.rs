//! TLS settings, certificate verification and handshakes.
//!
//! ```text
//!   TlsInfo --ServerTls::new--> [ServerTls] --accept(stream)--> AcceptedStream
//!      |                            |
//!      |                            '-- Credentials: certificate, CAs and revocation list,
//!      |                                checked for changes at every handshake
//!      '------ClientTls::new--> [ClientTls] --connect(url)--> Stream
//! ```
//!
//! Changed files are reloaded without a restart. If a file is missing or incomplete, the error is
//! logged once and the previous contents stay in use. `credentials` has the rules for files that
//! are replaced one after the other.
//!
//! No certificates are presented when a TLS session is resumed. So everything that may have changed
//! since (revocation, expiry, allowed names) is checked again with those of the first handshake,
//! and session tickets become invalid when the CAs change.
//!
//! Only `tls_info` and `x509` name the cryptography provider.
//!
//! Files in reading order: `tls_info`, `reloading`, `x509`, `files`, `certificate_info`,
//! `credentials`, `certificate_files`, `verifier`, `client_check`, `handshake_error`, `server`,
//! `odd_server_name`, `key_exchange`, `handshake_limit`, `client`, `self_signed`, `admission`,
//! `presented`, `problems`.

mod admission;
mod certificate_files;
mod certificate_info;
mod client;
mod client_check;
mod credentials;
mod files;
mod handshake_error;
mod handshake_limit;
mod key_exchange;
mod odd_server_name;
mod presented;
mod problems;
mod reloading;
mod revocation_list;
mod self_signed;
mod server;
#[cfg(test)]
mod tests;
mod tls_info;
mod verifier;
mod x509;

pub(crate) use admission::Admission;
pub use certificate_files::CertificateFiles;
pub use certificate_info::{CertificateInfo, needs_renewal};
pub use client::{ClientTls, PROBE_PROTOCOL};
pub use credentials::{OutdatedReason, Validity};
pub(crate) use handshake_error::with_tls_error_text;
pub(crate) use presented::presented_chain;
pub use presented::{Offer, offer};
pub use problems::{CertificateProblem, certificate_problems, presented_certificate_problems};
pub use self_signed::{SelfSignedCertificate, self_signed_certificate};
pub use server::{AcceptedStream, Endpoint, Security, ServerTls};
pub use tls_info::{CipherSuiteError, TlsError, TlsInfo, unsupported_cipher_suites};
pub use x509::{KeyError, read_private_key, read_public_key};

/// Returns the current time, which certificates are checked against.
#[expect(clippy::disallowed_methods, reason = "dates are the machine's, as for rustls itself")]
fn now() -> std::time::SystemTime {
    let now = std::time::SystemTime::now();
    #[cfg(test)]
    let now = now + tests::CLOCK_OFFSET.get();
    now
}

/// Returns [`now`] in seconds since 1970.
fn now_seconds() -> i64 {
    let since_1970 = now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_1970.as_secs()).unwrap_or(i64::MAX)
}

//! Certificates and keys by the rules of Go 1.26's `crypto/x509`, which etcd 3.7 uses.
//!
//! Guarantee: a chain is accepted only if Go accepts it. A chain that Go accepts is refused only
//! with [`Refusal::Unsupported`], whose text has the remedy. The test `tls::kinds` of the crate
//! `e2e` compares the verdicts with etcd's.
//!
//! `webpki`, the verifier of `rustls`, has the rules of public web sites. It refuses much of what
//! the authorities of companies issue, and does not check the dates and usages of trusted
//! certificates.
//!
//! All arithmetic on keys and signatures is done by `aws-lc-rs`. The work for one chain is limited
//! by the constants in `chain`. Nothing here reads a file or a clock.
//!
//! Signatures may be Ed25519, or RSA, RSA-PSS and ECDSA with SHA-256, SHA-384 or SHA-512. Path
//! lengths, policy constraints, and name constraints for DNS names, addresses, URIs and email
//! addresses are enforced. Other critical constraints and unknown critical extensions are refused.
//! A list of extended key usages anywhere in the chain must have the needed usage or
//! `anyExtendedKeyUsage`. A wildcard stands for one label.
//!
//! Files in reading order: `pem`, `der`, `certificate`, `extensions`, `public_key`, `signature`,
//! `chain`, `names`, `name_constraints`, `policies`, `private_key`.

mod certificate;
mod chain;
mod der;
mod extensions;
mod key_error;
mod name_constraints;
mod names;
mod pem;
mod policies;
mod private_key;
mod public_key;
mod signature;
#[cfg(test)]
mod tests;

pub(super) use certificate::{Certificate, common_name_in};
pub(super) use chain::{Chain, Usage};
pub use key_error::KeyError;
pub(super) use names::is_valid_for_host;
pub(super) use pem::{PemFile, ends_within_block};
pub use private_key::read_private_key;
pub(super) use public_key::PublicKey;
pub use public_key::read_public_key;
pub(super) use signature::{HANDSHAKE_SCHEMES, verify_handshake};

/// The reason why a certificate is refused. The texts begin as Go's do, so that searches of logs
/// keep working.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    /// This part of a certificate cannot be parsed.
    #[error("x509: malformed {0}")]
    Malformed(&'static str),
    /// A certificate was valid until this time, in seconds since 1970.
    #[error("x509: certificate has expired")]
    Expired(i64),
    /// A certificate is valid from this time on, in seconds since 1970.
    #[error("x509: certificate is not yet valid")]
    NotYetValid(i64),
    #[error("x509: certificate signed by unknown authority")]
    UnknownAuthority,
    /// The chain breaks another rule.
    #[error("x509: {0}")]
    Invalid(String),
    /// Go may accept the chain, but pintle cannot verify it. The text has the remedy.
    #[error("{0}")]
    Unsupported(String),
}

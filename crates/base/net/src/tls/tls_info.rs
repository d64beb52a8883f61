//! TLS settings, named as in etcd, and the cryptography provider.

use std::ffi::OsString;
use std::fmt;
use std::io;
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::server::ProducesTickets;
use rustls::{CipherSuite, SupportedProtocolVersion};

use super::certificate_files::CertificateFiles;

/// Files, names and limits of TLS connections. An empty text means that the setting is not used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TlsInfo {
    /// The certificate, followed by intermediate certificates.
    pub cert_file: OsString,
    /// Its private key.
    pub key_file: OsString,
    /// The certificate to present as a client; `cert_file` if empty.
    pub client_cert_file: OsString,
    /// Its private key.
    pub client_key_file: OsString,
    /// Trusted CAs; those of the system if empty.
    pub trusted_ca_file: OsString,
    /// Trust the CAs of the system in addition to `trusted_ca_file`.
    pub adds_system_cas: bool,
    /// Require client certificates. They are also required if `trusted_ca_file` is set.
    pub client_cert_auth: bool,
    /// Revoked certificates.
    pub crl_file: OsString,
    /// Allowed common names of the other side; empty allows all.
    pub allowed_cns: Vec<String>,
    /// Allowed host names of the other side; empty allows all.
    pub allowed_hostnames: Vec<String>,
    /// Do not compare the address of a client with its certificate.
    pub skip_client_san_verify: bool,
    /// As a client, accept any server certificate.
    pub insecure_skip_verify: bool,
    /// As a client, the name expected in the server's certificate, instead of the dialled host.
    pub server_name: String,
    /// The certificate is self-signed, so clients cannot verify the other members' certificates
    /// either.
    pub self_signed: bool,
    /// Go's names of the allowed cipher suites; empty allows all that are supported.
    pub cipher_suites: Vec<String>,
    /// Disable TLS 1.2.
    pub without_tls12: bool,
    /// Disable TLS 1.3.
    pub without_tls13: bool,
    /// The other side is a member, which probably trusts the same authorities.
    pub is_for_peers: bool,
    /// The loaded files, which all clones of these settings share.
    pub files: CertificateFiles,
}

impl TlsInfo {
    /// Returns whether no certificate is configured.
    pub fn is_empty(&self) -> bool {
        self.cert_file.is_empty() && self.key_file.is_empty()
    }

    pub(super) fn versions(&self) -> Vec<&'static SupportedProtocolVersion> {
        let mut versions = Vec::new();
        if !self.without_tls13 {
            versions.push(&rustls::version::TLS13);
        }
        if !self.without_tls12 {
            versions.push(&rustls::version::TLS12);
        }
        versions
    }

    /// Returns the cryptography provider with the allowed cipher suites. As in Go, those of TLS 1.3
    /// are not configurable.
    pub(super) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = aws_lc_rs::default_provider();
        provider.kx_groups = super::key_exchange::GROUPS.into();
        if !self.cipher_suites.is_empty() {
            let wanted: Vec<CipherSuite> =
                self.cipher_suites.iter().filter_map(|name| find_suite(name)).collect();
            provider.cipher_suites.retain(|suite| {
                suite.version() == &rustls::version::TLS13 || wanted.contains(&suite.suite())
            });
        }
        Arc::new(provider)
    }

    /// Checks that the settings are consistent; the error texts are etcd's.
    pub(super) fn check(&self) -> Result<(), TlsError> {
        let refuse = |text: String| Err(TlsError::Settings(text));
        if self.cert_file.is_empty() || self.key_file.is_empty() {
            return refuse(format!(
                "KeyFile and CertFile must both be present[key: {}, cert: {}]",
                self.key_file.display(),
                self.cert_file.display()
            ));
        }
        if self.client_cert_file.is_empty() != self.client_key_file.is_empty() {
            return refuse(format!(
                "ClientKeyFile and ClientCertFile must both be present or both absent: key: {}, \
                 cert: {}]",
                self.client_key_file.display(),
                self.client_cert_file.display()
            ));
        }
        if !self.allowed_cns.is_empty() && !self.allowed_hostnames.is_empty() {
            return refuse(format!(
                "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[{}], hostnames=[{}])",
                quoted(&self.allowed_cns),
                quoted(&self.allowed_hostnames)
            ));
        }
        Ok(())
    }
}

pub(super) fn quoted(texts: &[String]) -> String {
    texts.iter().map(|text| format!("{text:?}")).collect::<Vec<_>>().join(" ")
}

/// Formats the settings as etcd's log does.
impl fmt::Display for TlsInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "cert = {}, key = {}, client-cert={}, client-key={}, trusted-ca = {}, \
             client-cert-auth = {}, crl-file = {}",
            self.cert_file.display(),
            self.key_file.display(),
            self.client_cert_file.display(),
            self.client_key_file.display(),
            self.trusted_ca_file.display(),
            self.client_cert_auth,
            self.crl_file.display()
        )
    }
}

/// The reason why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The settings are inconsistent.
    #[error("{0}")]
    Settings(String),
    /// A file is missing or invalid.
    #[error("{0}")]
    File(String),
    /// `rustls` does not accept the settings.
    #[error("cannot set up TLS: {0}")]
    Setup(#[from] rustls::Error),
    /// A self-signed certificate could not be generated.
    #[error("cannot make a certificate: {0}")]
    SelfSigned(String),
    /// A file of a generated certificate could not be written.
    #[error("cannot write {path}: {error}")]
    Write {
        /// The file.
        path: String,
        /// The error.
        error: io::Error,
    },
}

pub(super) fn ticketer() -> Result<Arc<dyn ProducesTickets>, rustls::Error> {
    aws_lc_rs::Ticketer::new()
}

/// Supported cipher suites by their names in Go.
const SUPPORTED_SUITES: &[(&str, CipherSuite)] = &[
    ("TLS_AES_128_GCM_SHA256", CipherSuite::TLS13_AES_128_GCM_SHA256),
    ("TLS_AES_256_GCM_SHA384", CipherSuite::TLS13_AES_256_GCM_SHA384),
    ("TLS_CHACHA20_POLY1305_SHA256", CipherSuite::TLS13_CHACHA20_POLY1305_SHA256),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    ("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", CipherSuite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384", CipherSuite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
    (
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305",
        CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ),
];

/// Go's other cipher suites, which have no forward secrecy or a weak cipher.
const UNSUPPORTED_SUITES: &[&str] = &[
    "TLS_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
];

fn find_suite(name: &str) -> Option<CipherSuite> {
    SUPPORTED_SUITES.iter().find(|(known, _)| *known == name).map(|(_, suite)| *suite)
}

/// The reason why a list of cipher suites cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CipherSuiteError {
    #[error("unexpected TLS cipher suite {0:?}")]
    Unknown(String),
    #[error(
        "no TLS cipher suite is left: pintle does not support {}, which have no forward secrecy or \
         a weak cipher; add TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        .0.join(", ")
    )]
    NoneSupported(Vec<String>),
}

/// Returns the given cipher suites that Go supports and pintle does not. Fails if no other suite is
/// left, or if Go does not know a name.
pub fn unsupported_cipher_suites(names: &[String]) -> Result<Vec<&str>, CipherSuiteError> {
    let is_unsupported = |name: &&str| find_suite(name).is_none();
    let unsupported: Vec<&str> = names.iter().map(String::as_str).filter(is_unsupported).collect();
    if let Some(unknown) = unsupported.iter().find(|name| !UNSUPPORTED_SUITES.contains(name)) {
        return Err(CipherSuiteError::Unknown((*unknown).to_owned()));
    }
    if !unsupported.is_empty() && unsupported.len() == names.len() {
        return Err(CipherSuiteError::NoneSupported(names.to_vec()));
    }
    Ok(unsupported)
}

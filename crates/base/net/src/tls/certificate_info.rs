//! Fields of a certificate that identify its owner.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::x509::{Certificate, is_valid_for_host};

/// Returns whether a client's certificate has less than 30 days and less than a fifth of its
/// lifetime left. One that lasts under a week is renewed by a program, and connections outlive it.
pub fn needs_renewal(not_before: i64, not_after: i64, unix_seconds: i64) -> bool {
    const DAY: i64 = 24 * 3600;
    let lifetime = not_after.saturating_sub(not_before);
    lifetime >= 7 * DAY && not_after.saturating_sub(unix_seconds) < (lifetime / 5).min(30 * DAY)
}

/// Names, addresses and validity of a certificate.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The common name of the owner.
    pub common_name: String,
    /// The common name of the issuer.
    pub issuer_name: String,
    /// The host names.
    pub dns_names: Vec<String>,
    /// The IP addresses.
    pub ip_addresses: Vec<IpAddr>,
    /// The serial number.
    pub serial: Vec<u8>,
    /// The whole name of the owner, as it is encoded.
    pub subject: Vec<u8>,
    /// The start of the validity, in seconds since 1970.
    pub not_before: i64,
    /// The end of the validity, in seconds since 1970.
    pub not_after: i64,
}

impl CertificateInfo {
    /// Parses a certificate. Returns `None` if it is malformed.
    pub(crate) fn parse(cert: &CertificateDer<'_>) -> Option<CertificateInfo> {
        Certificate::parse(cert).ok().as_ref().map(CertificateInfo::of)
    }

    /// Parses the first certificate of a PEM file.
    pub fn from_pem(text: &[u8]) -> Option<CertificateInfo> {
        Self::parse(&CertificateDer::from_pem_slice(text).ok()?)
    }

    pub(super) fn of(cert: &Certificate) -> CertificateInfo {
        let names = &cert.extensions.names;
        CertificateInfo {
            common_name: cert.common_name.clone(),
            issuer_name: cert.issuer_name.clone(),
            dns_names: names.dns_names.clone(),
            ip_addresses: names.ip_addresses.iter().map(IpAddr::to_canonical).collect(),
            serial: cert.serial.clone(),
            subject: cert.subject.clone(),
            not_before: cert.not_before,
            not_after: cert.not_after,
        }
    }

    /// Returns whether the certificate is valid for a host: a name, or an address with or without
    /// brackets.
    pub fn is_valid_for(&self, host: &str) -> bool {
        is_valid_for_host(&self.dns_names, &self.ip_addresses, host)
    }
}

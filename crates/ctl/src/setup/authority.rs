//! A certificate authority. Each certificate is a file `NAME.crt`, with its key in `NAME.key`.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use pintle_env::{Clock as _, RealClock};
use pintle_net::CertificateInfo;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::folder::{read, write};
use super::random_hex;
use crate::Error;

const DAY: Duration = Duration::from_secs(24 * 3600);
const AUTHORITY_DAYS: u32 = 3650;
const CERTIFICATE_DAYS: u32 = 365;

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate.
    pub(super) pem: String,
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Self {
        Error::failed(format!("cannot make a certificate: {error}"))
    }
}

impl Authority {
    pub(super) fn create(path: &Path, purpose: &str) -> Result<(), Error> {
        let name = format!("pintle {purpose} {}", random_hex::<4>()?);
        let mut params = params(&name, Vec::new(), AUTHORITY_DAYS)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        write(path, &params.self_signed(&create_key(path)?)?.pem())
    }

    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let params = params(&read_certificate(path)?.common_name, Vec::new(), AUTHORITY_DAYS)?;
        Ok(Self { issuer: Issuer::new(params, read_key(path)?), pem: read(path)? })
    }

    /// Writes a new key and its certificate. Without addresses, no server can use it.
    pub(super) fn issue(
        &self,
        path: &Path,
        name: &str,
        addresses: Vec<String>,
    ) -> Result<(), Error> {
        write(path, &self.sign(&create_key(path)?, name, addresses)?)
    }

    /// Returns a new certificate for the same key, so that only one file has to be replaced.
    pub(super) fn renew(&self, path: &Path) -> Result<String, Error> {
        let old = read_certificate(path)?;
        self.sign(&read_key(path)?, &old.common_name, addresses(&old))
    }

    fn sign(&self, key: &KeyPair, name: &str, addresses: Vec<String>) -> Result<String, Error> {
        let purposes =
            if addresses.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        let mut params = params(name, addresses, CERTIFICATE_DAYS)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }
}

fn params(name: &str, addresses: Vec<String>, days: u32) -> Result<CertificateParams, Error> {
    let now = UNIX_EPOCH + RealClock::new().unix();
    let mut params = CertificateParams::new(addresses)?;
    params.distinguished_name.push(DnType::CommonName, name);
    params.serial_number = Some(random_hex::<10>()?.into_bytes().into());
    // The clock of a host may be behind.
    params.not_before = (now - DAY).into();
    params.not_after = (now + DAY * days).into();
    Ok(params)
}

/// Returns the host names of a certificate, and then its IP addresses.
pub(super) fn addresses(info: &CertificateInfo) -> Vec<String> {
    info.dns_names
        .iter()
        .cloned()
        .chain(info.ip_addresses.iter().map(ToString::to_string))
        .collect()
}

pub(super) fn read_certificate(path: &Path) -> Result<CertificateInfo, Error> {
    let info = CertificateInfo::from_pem(read(path)?.as_bytes());
    info.ok_or_else(|| Error::failed(format!("{} is no certificate", path.display())))
}

/// Returns the certificates in a file: at least one.
pub(super) fn read_bundle(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(read(path)?.as_bytes()).collect();
    all.ok()
        .filter(|all| !all.is_empty())
        .ok_or_else(|| Error::failed(format!("{} is no certificate", path.display())))
}

fn create_key(certificate: &Path) -> Result<KeyPair, Error> {
    let key = KeyPair::generate()?;
    write(&certificate.with_extension("key"), &key.serialize_pem()).map(|()| key)
}

fn read_key(certificate: &Path) -> Result<KeyPair, Error> {
    let path = certificate.with_extension("key");
    let key = KeyPair::from_pem(&read(&path)?);
    let key = key.map_err(|_| Error::failed(format!("{} is no private key", path.display())))?;
    let public = key.public_key_raw();
    if !read_bundle(certificate)?[0].windows(public.len()).any(|part| part == public) {
        return Err(Error::failed(format!(
            "{} is not the key of {}",
            path.display(),
            certificate.display()
        )));
    }
    Ok(key)
}

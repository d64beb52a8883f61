//! A certificate authority. Each certificate is a file `NAME.crt`, with its key in `NAME.key`.

use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use pintle_env::{Clock as _, RealClock};
use pintle_net::CertificateInfo;
use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DnType, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::files::{read, write};
use super::random_hex;
use crate::Error;

const DAY: Duration = Duration::from_secs(24 * 3600);
const AUTHORITY_DAYS: u32 = 3650;
const CERTIFICATE_DAYS: u32 = 365;

pub(super) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its own certificate.
    pub(super) pem: String,
    pub(super) info: CertificateInfo,
}

impl From<rcgen::Error> for Error {
    fn from(error: rcgen::Error) -> Self {
        Error::failed(format!("cannot make a certificate: {error}"))
    }
}

impl Authority {
    pub(super) fn create(path: &Path, purpose: &str) -> Result<(), Error> {
        let (name, key) =
            (format!("pintle {purpose} {}", random_hex::<4>()?), KeyPair::generate()?);
        write(&path.with_extension("key"), key.serialize_pem())?;
        write(path, authority_params(&name)?.self_signed(&key)?.pem())
    }

    pub(super) fn open(path: &Path) -> Result<Self, Error> {
        let info = read_certificate(path)?;
        let issuer = Issuer::new(authority_params(&info.common_name)?, read_key(path)?);
        Ok(Self { issuer, info, pem: read(path)? })
    }

    pub(super) fn has_expired(&self) -> bool {
        self.info.not_after < now_seconds()
    }

    /// Returns the time at which its own certificate was made.
    pub(super) fn signed_at(&self) -> jiff::Timestamp {
        let seconds = self.info.not_after - (DAY * AUTHORITY_DAYS).as_secs().cast_signed();
        jiff::Timestamp::from_second(seconds).unwrap_or_default()
    }

    pub(super) fn is_older_than_a_day(&self) -> bool {
        now_seconds() - self.signed_at().as_second() > DAY.as_secs().cast_signed()
    }

    /// Returns a new certificate of the authority, unless it outlasts what it issues today. Name
    /// and key stay the same, so all its certificates stay valid.
    pub(super) fn prolonged(&self) -> Result<Option<String>, Error> {
        let needed = now_seconds() + (DAY * CERTIFICATE_DAYS).as_secs().cast_signed();
        if self.info.not_after >= needed {
            return Ok(None);
        }
        Ok(Some(authority_params(&self.info.common_name)?.self_signed(self.issuer.key())?.pem()))
    }

    /// Returns a certificate for a key. Without addresses, no server can use it. With an empty
    /// name, it has no common name, which etcd's JSON gateway requires.
    pub(super) fn sign(
        &self,
        key: &KeyPair,
        name: &str,
        addresses: Vec<String>,
    ) -> Result<String, Error> {
        let purposes =
            if addresses.is_empty() { vec![ClientAuth] } else { vec![ServerAuth, ClientAuth] };
        let mut params = params(name, addresses, CERTIFICATE_DAYS)?;
        if name.is_empty() {
            params.distinguished_name.remove(DnType::CommonName);
            params.distinguished_name.push(DnType::OrganizationName, "client of the JSON gateway");
        }
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        Ok(params.signed_by(key, &self.issuer)?.pem())
    }

    /// Returns a revocation list of version 2 in DER, the only form that etcd 3.7 reads. Our long
    /// serial numbers count for any issuer, so it serves for the other authority too.
    pub(super) fn revocation_list(&self, serials: Vec<Vec<u8>>) -> Result<Vec<u8>, Error> {
        let now = UNIX_EPOCH + RealClock::new().unix();
        let revoke = |serial: Vec<u8>| RevokedCertParams {
            serial_number: serial.into(),
            revocation_time: now.into(),
            reason_code: None,
            invalidity_date: None,
        };
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + DAY * AUTHORITY_DAYS).into(),
            crl_number: (serials.len() as u64 + 1).into(),
            issuing_distribution_point: None,
            revoked_certs: serials.into_iter().map(revoke).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.der().to_vec())
    }
}

pub(super) fn now_seconds() -> i64 {
    RealClock::new().unix().as_secs().cast_signed()
}

fn authority_params(name: &str) -> Result<CertificateParams, Error> {
    let mut params = params(name, Vec::new(), AUTHORITY_DAYS)?;
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(params)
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
    let info = CertificateInfo::from_pem(&std::fs::read(path).map_err(super::at(path))?);
    info.ok_or_else(|| Error::failed(format!("{} is no certificate", path.display())))
}

/// Returns the text of each certificate in a file, with the name of its owner.
pub(super) fn read_bundle(path: &Path) -> Result<Vec<(String, Vec<u8>)>, Error> {
    let text = read(path)?;
    let blocks =
        text.split_inclusive("-----END CERTIFICATE-----").map(|it| format!("{}\n", it.trim()));
    let with_subject =
        |block: String| CertificateInfo::from_pem(block.as_bytes()).map(|it| (block, it.subject));
    Ok(blocks.filter_map(with_subject).collect())
}

/// Adds an authority to a file of trusted ones, in place of its earlier certificate.
pub(super) fn add_to_bundle(path: &Path, authority: &Authority) -> Result<(), Error> {
    let others = read_bundle(path)?.into_iter().filter(|(_, name)| *name != authority.info.subject);
    write(path, others.map(|(text, _)| text).collect::<String>() + &authority.pem)
}

pub(super) fn read_key(certificate: &Path) -> Result<KeyPair, Error> {
    let path = certificate.with_extension("key");
    let key = KeyPair::from_pem(&read(&path)?);
    let key = key.map_err(|_| Error::failed(format!("{} is no private key", path.display())))?;
    let public = key.public_key_raw();
    let encoded = CertificateDer::from_pem_slice(read(certificate)?.as_bytes());
    if !encoded.is_ok_and(|it| it.windows(public.len()).any(|part| part == public)) {
        return Err(Error::failed(format!(
            "{} is not the key of {}",
            path.display(),
            certificate.display()
        )));
    }
    Ok(key)
}

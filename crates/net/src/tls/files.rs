//! TLS files: certificate and key, certificate authorities, and revocation lists.

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use rustls::RootCertStore;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};

use super::x509_v1::short_rsa_key;

/// Time before expiry at which a warning is logged; for short-lived certificates, a third of their
/// lifetime.
const EXPIRY_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// Part of every PEM file with an encrypted private key.
const ENCRYPTED_MARK: &[u8] = b"ENCRYPTED";
/// Files in which Linux distributions keep the trusted CAs.
const SYSTEM_CA_FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// A certificate chain and its private key.
pub(super) struct CertificateAndKey {
    pub(super) key: Arc<CertifiedKey>,
    file: PathBuf,
    not_after: SystemTime,
    warn_from: SystemTime,
    is_warned: AtomicBool,
}

impl CertificateAndKey {
    /// Parses the certificate and the key, which are in separate files.
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<CertificateAndKey, String> {
        let ([cert_path, key_path], [cert, key]) = (paths, files) else {
            return Err("a certificate and a key are needed".to_owned());
        };
        let certs = certificates(cert_path, cert)?;
        let (not_before, not_after) = certs.first().and_then(validity).ok_or_else(|| {
            format!("{}: the first certificate cannot be read", cert_path.display())
        })?;
        let key = certified_key(certs, private_key(key_path, key)?).map_err(|error| {
            let (cert, key) = (cert_path.display(), key_path.display());
            format!("certificate {cert} and key {key} do not go together: {error}")
        })?;
        let third = not_after.duration_since(not_before).unwrap_or_default() / 3;
        let warn_from = not_after.checked_sub(third.min(EXPIRY_WARNING)).unwrap_or(not_after);
        Ok(CertificateAndKey {
            key: Arc::new(key),
            file: cert_path.clone(),
            not_after,
            warn_from,
            is_warned: AtomicBool::new(false),
        })
    }

    /// Logs a warning, once, if the certificate has expired or soon will.
    pub(super) fn warn_before_expiry(&self) {
        let now = super::now();
        if now < self.warn_from || self.is_warned.swap(true, Ordering::Relaxed) {
            return;
        }
        let left = self.not_after.duration_since(now).unwrap_or_default();
        let days = left.as_secs() / (24 * 60 * 60);
        tracing::warn!(
            "cert-file" = %self.file.display(),
            "days-left" = days,
            "a TLS certificate has expired or soon will"
        );
    }
}

fn private_key(path: &Path, file: &[u8]) -> Result<PrivateKeyDer<'static>, String> {
    // Either "BEGIN ENCRYPTED PRIVATE KEY" or the header "Proc-Type: 4,ENCRYPTED".
    if file.windows(ENCRYPTED_MARK.len()).any(|part| part == ENCRYPTED_MARK) {
        let path = path.display();
        return Err(format!(
            "{path}: the private key is encrypted; write a plain one with: openssl pkey -in {path} \
             -out NEW_FILE"
        ));
    }
    PrivateKeyDer::from_pem_slice(file)
        .map_err(|error| format!("{}: no private key: {error}", path.display()))
}

/// Combines a certificate and its key. The function of `rustls` for this refuses certificates of
/// X.509 version 1.
fn certified_key(
    certs: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, String> {
    let first = certs.first().ok_or("there is no certificate")?;
    if let Some(short) = short_rsa_key(first) {
        return Err(short.to_string());
    }
    let (_, cert) = X509Certificate::from_der(first).map_err(|error| error.to_string())?;
    let provider = super::tls_info::TlsInfo::default().provider();
    let key = provider.key_provider.load_private_key(key).map_err(|error| error.to_string())?;
    if key.public_key().is_some_and(|key| key.as_ref() != cert.public_key().raw) {
        return Err("the certificate is for another key".to_owned());
    }
    Ok(CertifiedKey::new(certs, key))
}

/// Returns the first and the last moment at which a certificate is valid.
pub(super) fn validity(cert: &CertificateDer<'static>) -> Option<(SystemTime, SystemTime)> {
    let (_, cert) = X509Certificate::from_der(cert).ok()?;
    let time = |seconds: i64| {
        let seconds = Duration::from_secs(u64::try_from(seconds).unwrap_or_default());
        SystemTime::UNIX_EPOCH.checked_add(seconds)
    };
    let validity = cert.validity();
    Some((time(validity.not_before.timestamp())?, time(validity.not_after.timestamp())?))
}

/// Parses all certificates of a file. Fails if one is malformed or there is none.
fn certificates(path: &Path, file: &[u8]) -> Result<Vec<CertificateDer<'static>>, String> {
    let certs = CertificateDer::pem_slice_iter(file).collect::<Result<Vec<_>, _>>();
    let certs = certs.map_err(|error| format!("{}: {error}", path.display()))?;
    if certs.is_empty() {
        return Err(format!("{}: no certificate in it", path.display()));
    }
    Ok(certs)
}

/// Trusted certificate authorities.
pub(super) struct Authorities {
    pub(super) roots: Arc<RootCertStore>,
    pub(super) certs: Arc<HashSet<CertificateDer<'static>>>,
}

impl Authorities {
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<Authorities, String> {
        let (mut roots, mut certs) = (RootCertStore::empty(), HashSet::new());
        for (path, file) in paths.iter().zip(files) {
            for cert in certificates(path, file)? {
                certs.insert(cert.clone());
                roots.add(cert).map_err(|error| format!("{}: {error}", path.display()))?;
            }
        }
        Ok(Authorities { roots: Arc::new(roots), certs: Arc::new(certs) })
    }

    /// Returns the CAs that the system trusts. Malformed certificates are ignored.
    pub(super) fn system() -> Authorities {
        let mut roots = RootCertStore::empty();
        let named = std::env::var_os("SSL_CERT_FILE").map(PathBuf::from);
        let known = SYSTEM_CA_FILES.iter().map(PathBuf::from);
        let file = named.into_iter().chain(known).find_map(|path| std::fs::read(path).ok());
        let certs = file.iter().flat_map(|file| CertificateDer::pem_slice_iter(file));
        let certs: HashSet<_> = certs.filter_map(Result::ok).collect();
        roots.add_parsable_certificates(certs.iter().cloned());
        Authorities { roots: Arc::new(roots), certs: Arc::new(certs) }
    }
}

/// Serial numbers of revoked certificates. As in etcd, the issuer is not compared.
pub(super) struct RevocationList {
    serials: HashSet<Vec<u8>>,
}

impl RevocationList {
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<RevocationList, String> {
        let mut serials = HashSet::new();
        for (path, file) in paths.iter().zip(files) {
            let bad = |error: String| format!("{}: no revocation list: {error}", path.display());
            // A PEM file can have a list for each CA.
            let lists = match file.starts_with(b"-----BEGIN") {
                false => vec![CertificateRevocationListDer::from(file.clone())],
                true => CertificateRevocationListDer::pem_slice_iter(file)
                    .collect::<Result<_, _>>()
                    .map_err(|error| bad(error.to_string()))?,
            };
            if lists.is_empty() {
                return Err(bad("no items found".to_owned()));
            }
            for der in &lists {
                let (rest, list) = CertificateRevocationList::from_der(der)
                    .map_err(|error| bad(error.to_string()))?;
                if !rest.is_empty() {
                    return Err(bad("more behind it".to_owned()));
                }
                let revoked = list.iter_revoked_certificates();
                serials.extend(revoked.map(|it| without_leading_zeros(it.raw_serial())));
            }
        }
        Ok(RevocationList { serials })
    }

    /// Returns the serial number in hexadecimal if it is revoked.
    pub(super) fn find(&self, serial: &[u8]) -> Option<String> {
        let serial = without_leading_zeros(serial);
        self.serials
            .contains(&serial)
            .then(|| serial.iter().map(|it| format!("{it:02x}")).collect())
    }
}

/// Returns a serial number without leading zero bytes.
fn without_leading_zeros(serial: &[u8]) -> Vec<u8> {
    serial.iter().copied().skip_while(|byte| *byte == 0).collect()
}

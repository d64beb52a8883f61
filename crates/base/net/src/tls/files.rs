//! TLS files: certificate and key, and certificate authorities.

use std::collections::{BTreeSet, HashSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;

use super::tls_info::TlsInfo;
use super::x509::{Certificate, PemFile, PublicKey, read_private_key};

/// Time before expiry at which a warning is logged; for short-lived certificates, a third of their
/// lifetime.
const EXPIRY_WARNING: Duration = Duration::from_secs(30 * 24 * 60 * 60);
/// The label of PEM blocks with a certificate.
const CERTIFICATE: &str = "CERTIFICATE";
/// Files in which Linux distributions keep the trusted CAs.
const SYSTEM_CA_FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/tls/cacert.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
/// Directories with further trusted CAs, separated as in `SSL_CERT_DIR`.
const SYSTEM_CA_DIRECTORIES: &str = "/etc/ssl/certs:/etc/pki/tls/certs";

/// A certificate chain and its private key.
pub(super) struct CertificateAndKey {
    pub(super) key: Arc<CertifiedKey>,
    file: PathBuf,
    pub(super) not_before: SystemTime,
    pub(super) not_after: SystemTime,
    warn_from: SystemTime,
    is_warned: AtomicBool,
}

impl CertificateAndKey {
    /// Parses the certificate and the key, whose two files may be the same.
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<CertificateAndKey, String> {
        let ([cert_path, key_path], [cert, key]) = (paths, files) else {
            return Err("a certificate and a key are needed".to_owned());
        };
        let (leaf, certs) = read_chain(cert).map_err(|error| in_file(cert_path, error))?;
        let key = read_private_key(key).map_err(|error| in_file(key_path, error.to_string()))?;
        let key = TlsInfo::default().provider().key_provider.load_private_key(key);
        let key = key.map_err(|_| {
            in_file(key_path, format!("the private key is damaged, or it is not {}", leaf.key))
        })?;
        let public_key = key.public_key().and_then(|info| PublicKey::parse(&info).ok());
        if public_key.as_ref() != Some(&leaf.key) {
            let (cert, key) = (cert_path.display(), key_path.display());
            return Err(format!(
                "certificate {cert} and key {key} do not go together: the first certificate is \
                 for another key"
            ));
        }
        let (not_before, not_after) = validity(&leaf);
        let third = not_after.duration_since(not_before).unwrap_or_default() / 3;
        let warn_from = not_after.checked_sub(third.min(EXPIRY_WARNING)).unwrap_or(not_after);
        Ok(CertificateAndKey {
            key: Arc::new(CertifiedKey::new(certs, key)),
            file: cert_path.clone(),
            not_before,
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

fn in_file(path: &Path, error: impl std::fmt::Display) -> String {
    format!("{}: {error}", path.display())
}

/// Returns the first certificate of a file, and all of them encoded. Other blocks are skipped.
fn read_chain(file: &[u8]) -> Result<(Certificate, Vec<CertificateDer<'static>>), String> {
    let pem = PemFile::parse(file);
    let blocks = pem.blocks.iter().filter(|block| block.label == CERTIFICATE);
    let certs: Vec<_> = blocks.map(|block| CertificateDer::from(block.der.clone())).collect();
    let first = certs.first().ok_or_else(|| pem.lacks("certificate"))?;
    let leaf = Certificate::parse(first).map_err(|refusal| refusal.to_string())?;
    leaf.check_key().map_err(|refusal| refusal.to_string())?;
    Ok((leaf, certs))
}

/// Returns the first and the last moment at which a certificate is valid.
pub(super) fn validity(cert: &Certificate) -> (SystemTime, SystemTime) {
    // Years have four digits, so this cannot overflow.
    let time = |seconds: i64| {
        SystemTime::UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or_default())
    };
    (time(cert.not_before), time(cert.not_after))
}

/// Trusted certificates. They need not be self-signed, nor be authorities.
#[derive(Debug)]
pub(super) struct Authorities {
    pub(super) certs: Vec<Certificate>,
}

impl Authorities {
    /// Parses files. As in etcd, a certificate may have any label. Keys and revocation lists are
    /// skipped.
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<Authorities, String> {
        let (mut certs, mut seen) = (Vec::new(), HashSet::new());
        for (path, file) in paths.iter().zip(files) {
            let pem = PemFile::parse(file);
            let is_skipped = |label: &str| label.ends_with("PRIVATE KEY") || label == "X509 CRL";
            if pem.blocks.iter().all(|block| is_skipped(&block.label)) {
                return Err(in_file(path, pem.lacks("certificate")));
            }
            let blocks = pem.blocks.into_iter().zip(1..);
            for (block, number) in blocks.filter(|(block, _)| !is_skipped(&block.label)) {
                let cert = Certificate::parse(&block.der).map_err(|refusal| {
                    let label = &block.label;
                    in_file(path, format!("{refusal}; remove PEM block {number} ({label})"))
                })?;
                certs.extend(seen.insert(block.der).then_some(cert));
            }
        }
        Ok(Authorities { certs })
    }

    /// Returns whether an encoded certificate is one of these.
    pub(super) fn contains(&self, der: &[u8]) -> bool {
        self.certs.iter().any(|cert| cert.der == der)
    }

    /// Returns these CAs together with those of the system.
    pub(super) fn with_system(&self) -> Authorities {
        let own = self.certs.iter().flat_map(|cert| Certificate::parse(&cert.der));
        Authorities { certs: own.chain(Self::system().certs).collect() }
    }

    /// Returns the CAs that the system trusts, from the places where Go looks. Malformed
    /// certificates are ignored. Unlike in Go, `SSL_CERT_FILE` also replaces the directories.
    pub(super) fn system() -> Authorities {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let bundle = match variable("SSL_CERT_FILE") {
            Some(path) => fs::read(path).ok(),
            None => SYSTEM_CA_FILES.iter().find_map(|path| fs::read(path).ok()),
        };
        let default = variable("SSL_CERT_FILE").is_none().then(|| SYSTEM_CA_DIRECTORIES.into());
        let directories = variable("SSL_CERT_DIR").or(default);
        let directories = directories.iter().flat_map(std::env::split_paths);
        let entries = directories.flat_map(fs::read_dir).flatten();
        // Most entries are links to others.
        let paths = entries.flatten().flat_map(|entry| fs::canonicalize(entry.path()));
        let paths: BTreeSet<_> = paths.filter(|path| path.is_file()).collect();
        let files = bundle.into_iter().chain(paths.into_iter().flat_map(fs::read));
        let blocks = files.flat_map(|file| PemFile::parse(&file).blocks);
        let blocks = blocks.filter(|block| block.label == CERTIFICATE && !block.has_headers);
        let encoded: BTreeSet<_> = blocks.map(|block| block.der).collect();
        Authorities { certs: encoded.iter().flat_map(|der| Certificate::parse(der)).collect() }
    }
}

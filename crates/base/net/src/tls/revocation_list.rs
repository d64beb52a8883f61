//! The serial numbers of revoked certificates.
//!
//! The guarantee: a certificate that its issuer has revoked is refused. A short number revokes no
//! certificate of another issuer, since many authorities count from the same number. A long number
//! is random, and counts for all issuers as in etcd. So one list can serve several authorities.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use rustls::pki_types::CertificateRevocationListDer;
use rustls::pki_types::pem::PemObject as _;
use x509_parser::oid_registry::OID_X509_EXT_ISSUER;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _};

use super::certificate_info::CertificateInfo;
use super::x509::common_name_in;

/// The length from which a serial number counts for all issuers.
const MIN_RANDOM_BYTES: usize = 8;

/// The issuers for which each number counts, by [`issuer_key`]. `None` stands for all.
pub(super) struct RevocationList(BTreeMap<Vec<u8>, BTreeSet<Option<String>>>);

impl RevocationList {
    pub(super) fn read(paths: &[PathBuf], files: &[Vec<u8>]) -> Result<RevocationList, String> {
        let mut revoked = RevocationList(BTreeMap::new());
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
                revoked.add(&list);
            }
        }
        Ok(revoked)
    }

    fn add(&mut self, list: &CertificateRevocationList<'_>) {
        let mut extensions = list.iter_revoked_certificates().flat_map(|it| it.extensions());
        let names_other_issuers = extensions.any(|extension| extension.oid == OID_X509_EXT_ISSUER);
        let issuer = common_name_in(list.issuer().as_raw()).filter(|_| !names_other_issuers);
        for entry in list.iter_revoked_certificates() {
            let serial = without_leading_zeros(entry.raw_serial());
            let issuer = issuer.as_deref().filter(|_| serial.len() < MIN_RANDOM_BYTES);
            self.0.entry(serial.to_vec()).or_default().insert(issuer.map(issuer_key));
        }
    }

    /// Returns the serial number of a certificate in hexadecimal if it is revoked.
    pub(super) fn find(&self, certificate: &CertificateInfo) -> Option<String> {
        let serial = without_leading_zeros(&certificate.serial);
        let (issuers, own) = (self.0.get(serial)?, Some(issuer_key(&certificate.issuer_name)));
        (issuers.contains(&None) || issuers.contains(&own)).then(|| HEXLOWER.encode(serial))
    }

    /// Returns a text that is equal for lists with the same entries, whenever they were signed.
    pub(super) fn summary(&self) -> String {
        let mut entries = String::new();
        for (serial, issuers) in &self.0 {
            for issuer in issuers {
                let issuer = issuer.as_deref().unwrap_or_default();
                entries += &format!("{} {issuer}\n", HEXLOWER.encode(serial));
            }
        }
        match self.0.len() {
            0 => "an empty list".to_owned(),
            count => {
                let hash = HEXLOWER.encode(&digest(&SHA256, entries.as_bytes()).as_ref()[..4]);
                format!("a list of {count} with the hash {hash}")
            }
        }
    }
}

/// Returns the form in which issuers are compared. Only their common names count, because some
/// tools sign a list under a name in which they have reordered or dropped the other parts.
fn issuer_key(common_name: &str) -> String {
    common_name.to_lowercase().split_whitespace().collect()
}

fn without_leading_zeros(serial: &[u8]) -> &[u8] {
    &serial[serial.iter().take_while(|byte| **byte == 0).count()..]
}

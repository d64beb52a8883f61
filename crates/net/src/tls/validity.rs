//! The dates of the certificates that are in use, for monitoring.

use std::path::PathBuf;
use std::time::SystemTime;

use super::TlsInfo;
use super::files::{Authorities, CertificateAndKey, validity};
use super::reloading::Reloading;
use super::server::{load_optional, load_pair};

/// The time in which the certificate of a file is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validity {
    pub file: PathBuf,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

/// The certificate files of TLS settings. As for connections, a file that has become invalid keeps
/// its previous content.
pub struct CertificateFiles {
    pairs: Vec<(PathBuf, Reloading<CertificateAndKey>)>,
    authorities: Option<(PathBuf, Reloading<Authorities>)>,
}

impl std::fmt::Debug for CertificateFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CertificateFiles").finish_non_exhaustive()
    }
}

impl CertificateFiles {
    /// Loads the files. Those that cannot be loaded are left out: no listener uses them.
    pub fn new(info: &TlsInfo) -> Self {
        let pairs =
            [(&info.cert_file, &info.key_file), (&info.client_cert_file, &info.client_key_file)];
        let pairs = pairs.into_iter().filter_map(|(certificate, key)| {
            Some((certificate.into(), load_pair(certificate, key).ok()?))
        });
        let authorities = load_optional(&info.trusted_ca_file, Authorities::read).ok().flatten();
        let authorities = authorities.map(|it| (info.trusted_ca_file.clone().into(), it));
        Self { pairs: pairs.collect(), authorities }
    }

    /// Returns the dates of each file: those of its first certificate, or of the authority that is
    /// valid the longest. The other authorities may be left from a rotation.
    pub fn validities(&self) -> Vec<Validity> {
        let pairs = self.pairs.iter().map(|(file, pair)| {
            let pair = pair.current();
            Validity { file: file.clone(), not_before: pair.not_before, not_after: pair.not_after }
        });
        let authorities = self.authorities.iter().filter_map(|(file, authorities)| {
            let authorities = authorities.current();
            let longest = authorities.certs.iter().max_by_key(|cert| cert.not_after)?;
            let (not_before, not_after) = validity(longest);
            Some(Validity { file: file.clone(), not_before, not_after })
        });
        pairs.chain(authorities).collect()
    }
}

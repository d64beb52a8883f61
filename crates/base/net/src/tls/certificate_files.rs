//! The TLS files that a member or a tool has loaded, and their state for monitoring.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use pintle_env::Unpoisoned as _;

use super::credentials::{Credentials, InUse, OutdatedReason, Validity};
use super::tls_info::{TlsError, TlsInfo};

/// Loaded TLS files. The contents in use depend on the earlier contents of the files, so listeners,
/// dialers and metrics share them through clones of this value.
#[derive(Clone, Default)]
pub struct CertificateFiles(Arc<Mutex<Vec<Arc<Credentials>>>>);

impl fmt::Debug for CertificateFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateFiles").finish_non_exhaustive()
    }
}

/// Settings are equal whatever has been loaded with them.
impl PartialEq for CertificateFiles {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for CertificateFiles {}

impl CertificateFiles {
    /// Loads the files of these settings, unless they are loaded already.
    pub(super) fn load(&self, info: &TlsInfo) -> Result<Arc<Credentials>, TlsError> {
        let mut all = self.0.lock().unpoisoned();
        if let Some(loaded) = all.iter().find(|loaded| loaded.are_for(info)) {
            return Ok(Arc::clone(loaded));
        }
        let loaded = Arc::new(Credentials::load(info)?);
        if !info.is_empty() || !info.trusted_ca_file.is_empty() {
            all.push(Arc::clone(&loaded));
        }
        Ok(loaded)
    }

    fn all(&self) -> Vec<Arc<Credentials>> {
        self.0.lock().unpoisoned().clone()
    }

    /// Returns whether no file has been loaded.
    pub fn is_empty(&self) -> bool {
        self.all().is_empty()
    }

    /// Returns the contents for the next handshake.
    pub(super) fn current(&self, credentials: &Credentials) -> InUse {
        let (in_use, has_other_authorities) = credentials.reload();
        if has_other_authorities {
            // Others may use the same file, and should see the same changes of it.
            self.reload();
        }
        in_use
    }

    /// Reads all changed files, and logs the result.
    pub fn reload(&self) {
        for credentials in self.all() {
            credentials.reload();
            // The error has been logged.
            let _ = credentials.revoked();
        }
    }

    /// Returns the dates of each file, as of the last reload.
    pub fn validities(&self) -> Vec<Validity> {
        self.all().iter().flat_map(|credentials| credentials.validities()).collect()
    }

    /// Returns a short text about the revocation list of these settings, as of the last reload. It
    /// is equal for lists with the same entries. `None` if no listener has such a list.
    pub fn revocation_summary(&self, info: &TlsInfo) -> Option<String> {
        let (_, list) = self.all().iter().find(|loaded| loaded.are_for(info))?.last_valid();
        Some(list?.summary())
    }

    /// Returns the files whose content is not the one in use, as of the last reload.
    pub fn outdated(&self) -> Vec<(PathBuf, OutdatedReason)> {
        self.all().iter().flat_map(|credentials| credentials.outdated()).collect()
    }
}

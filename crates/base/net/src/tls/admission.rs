//! Ends open connections whose certificate has been withdrawn.
//!
//! Guarantee: once a member has read a file that revokes a certificate or withdraws its authority,
//! a connection with that certificate fails at its next read or write. Neither an unreadable file
//! nor the expiry of a certificate ends a connection.

use std::sync::Arc;
use std::{fmt, io};

use rustls::CommonState;
use rustls::pki_types::CertificateDer;

use super::client_check::check_not_revoked;
use super::credentials::Credentials;
use super::files::Authorities;
use super::x509::{Chain, Refusal, Usage};

/// The state of the files with which the other side of a connection was last accepted.
pub struct Admission {
    credentials: Arc<Credentials>,
    authorities: Arc<Authorities>,
    usage: Usage,
    /// `None` at first, since the files may have changed during the handshake.
    changes: Option<u64>,
}

impl fmt::Debug for Admission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Admission").finish_non_exhaustive()
    }
}

impl Admission {
    pub(super) fn new(
        credentials: &Arc<Credentials>,
        authorities: &Arc<Authorities>,
        usage: Usage,
    ) -> Box<Self> {
        let (credentials, authorities) = (Arc::clone(credentials), Arc::clone(authorities));
        Box::new(Self { credentials, authorities, usage, changes: None })
    }

    /// Fails if the other side's certificate is withdrawn. While no file changes, this only
    /// compares two numbers.
    pub(crate) fn check(&mut self, session: &CommonState) -> io::Result<()> {
        let changes = Some(self.credentials.changes());
        if changes != self.changes {
            let checked = self.check_certificates(session.peer_certificates().unwrap_or_default());
            checked.map_err(|reason| io::Error::new(io::ErrorKind::ConnectionAborted, reason))?;
            self.changes = changes;
        }
        Ok(())
    }

    fn check_certificates(&mut self, certs: &[CertificateDer<'_>]) -> Result<(), String> {
        let (authorities, revoked) = self.credentials.last_valid();
        check_not_revoked(certs, revoked.as_deref())?;
        let (Some(authorities), [leaf, others @ ..]) = (authorities, certs) else { return Ok(()) };
        let has_lost_one = !Arc::ptr_eq(&authorities, &self.authorities)
            && self.authorities.certs.iter().any(|cert| !authorities.contains(&cert.der));
        if has_lost_one && let Ok(chain) = Chain::parse(leaf, others) {
            let time = super::now_seconds().min(chain.leaf.not_after);
            if chain.verify(&authorities.certs, self.usage, time) == Err(Refusal::UnknownAuthority)
            {
                return Err("the authority of the certificate has been withdrawn".to_owned());
            }
        }
        self.authorities = authorities;
        Ok(())
    }
}

//! The certificates and authorities that are in use while their files are replaced.
//!
//! Guarantee: the files of the authorities, certificates and keys can be replaced in any order. A
//! member goes on accepting the certificates that it accepted at its start, until the operator
//! withdraws their authority or revokes them. Whenever a file is not used as it is on the disk, the
//! log and [`Credentials::outdated`] say why.
//!
//! | change | effect |
//! |---|---|
//! | an authority is added | It is trusted at once. |
//! | authorities are only removed | They are withdrawn, once no own peer certificate needs them. |
//! | an authority is replaced | Both are trusted: others may still have certificates of the old. |
//! | a certificate or its key | The pair is used once both match. |
//! | a peer certificate of an unknown authority | It waits while the previous one is valid. |
//!
//! A replaced authority stays until the process ends, or until it is added and withdrawn again. A
//! new own certificate does not end it, since it says nothing about those of others. Only
//! authorities of the start and of own certificates are kept, so one that was added by mistake goes
//! with the next change.
//!
//! While a cluster moves to another authority, each member thus trusts the issuer of its own peer
//! certificate. So the members with old certificates reach each other, as do those with new ones,
//! and with an odd number of voters one of these groups is a quorum.
//!
//! A certificate for clients never waits: a server cannot know which authorities its clients trust.

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::SystemTime;

use pintle_env::Unpoisoned as _;

use super::certificate_info::CertificateInfo;
use super::files::{Authorities, CertificateAndKey, validity};
use super::reloading::{ReadFiles, Reloading};
use super::revocation_list::RevocationList;
use super::tls_info::{TlsError, TlsInfo};
use super::x509::{Certificate, Chain, Refusal, Usage};

/// The time in which the certificate of a file is valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validity {
    pub file: PathBuf,
    pub not_before: SystemTime,
    pub not_after: SystemTime,
}

/// The reason why the content in use is not the one of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OutdatedReason {
    /// The certificate or its key is unreadable or invalid, or they do not match.
    InvalidPair,
    /// The file of authorities is unreadable or invalid.
    InvalidAuthorities,
    /// The revocation list is unreadable or invalid, so all certificates are refused.
    InvalidRevocationList,
    /// The certificate waits for its authority.
    UnknownAuthority,
    /// An authority that has left the file is still trusted.
    KeptAuthority,
}

impl OutdatedReason {
    pub const ALL: [Self; 5] = [
        Self::InvalidPair,
        Self::InvalidAuthorities,
        Self::InvalidRevocationList,
        Self::UnknownAuthority,
        Self::KeptAuthority,
    ];

    /// Returns the value of the label `reason` in metrics.
    pub fn label(self) -> &'static str {
        match self {
            Self::InvalidPair => "invalid_pair",
            Self::InvalidAuthorities => "invalid_authorities",
            Self::InvalidRevocationList => "invalid_revocation_list",
            Self::UnknownAuthority => "unknown_authority",
            Self::KeptAuthority => "kept_authority",
        }
    }
}

/// The contents for a handshake.
pub(super) struct InUse {
    pub(super) server_pair: Option<Arc<CertificateAndKey>>,
    pub(super) client_pair: Option<Arc<CertificateAndKey>>,
    pub(super) authorities: Option<Arc<Authorities>>,
}

/// The files of one [`TlsInfo`].
pub(super) struct Credentials {
    paths: [OsString; 6],
    is_for_peers: bool,
    /// Only servers load this file.
    revoked: OnceLock<Reloading<RevocationList>>,
    state: Mutex<State>,
    /// The number of changes of the authorities in use and of the revocation list.
    changes: AtomicU64,
}

struct State {
    /// The pair of `cert_file`, and that of `client_cert_file`, as far as they are loaded.
    pairs: Vec<Pair>,
    trust: Option<Trust>,
}

struct Pair {
    files: Reloading<CertificateAndKey>,
    in_use: Arc<CertificateAndKey>,
    /// Whether the files have another certificate, which waits for its authority.
    is_waiting: bool,
}

struct Trust {
    file: Reloading<Authorities>,
    /// The last valid content of the file.
    in_file: Arc<Authorities>,
    /// The authorities of `in_file`, followed by those that are kept.
    in_use: Arc<Authorities>,
    /// The encoded authorities in use that were there at the start, or have issued an own
    /// certificate.
    established: HashSet<Vec<u8>>,
    /// The encoded authorities that are withdrawn, but that an own peer certificate still needs.
    withdrawn: HashSet<Vec<u8>>,
}

fn paths(info: &TlsInfo) -> [OsString; 6] {
    let TlsInfo { cert_file, key_file, client_cert_file, client_key_file, .. } = info;
    [cert_file, key_file, client_cert_file, client_key_file, &info.trusted_ca_file, &info.crl_file]
        .map(Clone::clone)
}

impl Credentials {
    /// Loads the authorities, and the certificate and key of a dialer.
    pub(super) fn load(info: &TlsInfo) -> Result<Self, TlsError> {
        let mut pairs = Vec::new();
        if !info.is_empty() {
            pairs.push(Pair::new(match info.client_cert_file.is_empty() {
                true => load_pair(&info.cert_file, &info.key_file)?,
                false => load_pair(&info.client_cert_file, &info.client_key_file)?,
            }));
        }
        let trust = load_optional(&info.trusted_ca_file, Authorities::read)?.map(Trust::new);
        Ok(Self {
            paths: paths(info),
            is_for_peers: info.is_for_peers,
            revoked: OnceLock::new(),
            changes: AtomicU64::new(0),
            state: Mutex::new(State { pairs, trust }),
        })
    }

    /// Loads the files that only a server needs: a pair of its own, and the revocation list.
    pub(super) fn load_for_server(&self, info: &TlsInfo) -> Result<(), TlsError> {
        let pairs = &mut self.state().pairs;
        if !info.client_cert_file.is_empty() && pairs.len() == 1 {
            pairs.insert(0, Pair::new(load_pair(&info.cert_file, &info.key_file)?));
        }
        if let Some(list) = load_optional(&info.crl_file, RevocationList::read)? {
            self.revoked.get_or_init(|| list);
        }
        Ok(())
    }

    pub(super) fn are_for(&self, info: &TlsInfo) -> bool {
        self.paths == paths(info) && self.is_for_peers == info.is_for_peers
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unpoisoned()
    }

    /// Returns the revocation list that the file has now. Fails while it is unreadable or invalid.
    pub(super) fn revoked(&self) -> Result<Option<Arc<RevocationList>>, String> {
        let Some(file) = self.revoked.get() else { return Ok(None) };
        let (before, now) = (file.last_valid(), file.try_current()?);
        if !Arc::ptr_eq(&before, &now) {
            self.changes.fetch_add(1, Ordering::Release);
        }
        Ok(Some(now))
    }

    pub(super) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Returns the authorities in use and the last valid revocation list, as of the last reload.
    pub(super) fn last_valid(&self) -> (Option<Arc<Authorities>>, Option<Arc<RevocationList>>) {
        let authorities = self.state().trust.as_ref().map(|trust| Arc::clone(&trust.in_use));
        (authorities, self.revoked.get().map(Reloading::last_valid))
    }

    /// Reads changed files. Also returns whether the file of authorities has changed.
    pub(super) fn reload(&self) -> (InUse, bool) {
        let State { pairs, trust } = &mut *self.state();
        let in_file = trust.as_ref().map(|trust| trust.file.current());
        let mut has_new_pair = false;
        for pair in pairs.iter_mut() {
            let next = pair.files.current();
            if Arc::ptr_eq(&next, &pair.in_use) {
                continue;
            }
            let mut must_wait = false;
            if let (Some(trust), Some(in_file)) = (&mut *trust, &in_file) {
                trust.note_issuers(&pair.in_use);
                must_wait = self.must_wait(&pair.in_use, &next, [&trust.in_use, in_file]);
            }
            has_new_pair |= !must_wait;
            if must_wait { pair.wait() } else { pair.replace(next) }
        }
        let has_changed =
            trust.as_mut().zip(in_file).is_some_and(|(trust, next)| trust.update(next, pairs));
        if let Some(trust) = trust.as_mut().filter(|_| has_changed || has_new_pair) {
            trust.withdraw(if self.is_for_peers { pairs } else { &[] });
            self.changes.fetch_add(1, Ordering::Release);
            if has_changed {
                trust.log_use();
            }
        }
        let in_use = InUse {
            server_pair: pairs.first().map(|pair| Arc::clone(&pair.in_use)),
            client_pair: pairs.last().map(|pair| Arc::clone(&pair.in_use)),
            authorities: trust.as_ref().map(|trust| Arc::clone(&trust.in_use)),
        };
        (in_use, has_changed)
    }

    /// Returns whether a member with the same files would accept only the previous certificate.
    fn must_wait(
        &self,
        previous: &CertificateAndKey,
        next: &CertificateAndKey,
        trusted: [&Authorities; 2],
    ) -> bool {
        self.is_for_peers
            && trusted.iter().all(|it| verify(next, &it.certs) == Err(Refusal::UnknownAuthority))
            && trusted.iter().any(|it| verify(previous, &it.certs).is_ok())
            && !self.is_revoked(previous)
    }

    fn is_revoked(&self, pair: &CertificateAndKey) -> bool {
        let Ok(Some(list)) = self.revoked() else { return false };
        let mut certs = pair.key.cert.iter().filter_map(CertificateInfo::parse);
        certs.any(|cert| list.find(&cert).is_some())
    }

    /// Returns the dates of each file: those of its first certificate, or of the authority that is
    /// valid the longest. The other authorities may be left from a rotation.
    pub(super) fn validities(&self) -> Vec<Validity> {
        let state = self.state();
        let pairs = state.pairs.iter().map(|Pair { files, in_use, .. }| Validity {
            file: files.path().into(),
            not_before: in_use.not_before,
            not_after: in_use.not_after,
        });
        let authorities = state.trust.iter().filter_map(|trust| {
            let longest = trust.in_file.certs.iter().max_by_key(|cert| cert.not_after)?;
            let (not_before, not_after) = validity(longest);
            Some(Validity { file: trust.file.path().into(), not_before, not_after })
        });
        pairs.chain(authorities).collect()
    }

    /// Returns the files whose content is not the one in use.
    pub(super) fn outdated(&self) -> Vec<(PathBuf, OutdatedReason)> {
        let state = self.state();
        let mut checks = Vec::new();
        for Pair { files, is_waiting, .. } in &state.pairs {
            checks.push((files.has_error(), files.path(), OutdatedReason::InvalidPair));
            checks.push((*is_waiting, files.path(), OutdatedReason::UnknownAuthority));
        }
        if let Some(trust @ Trust { file, .. }) = &state.trust {
            checks.push((file.has_error(), file.path(), OutdatedReason::InvalidAuthorities));
            checks.push((!trust.kept().is_empty(), file.path(), OutdatedReason::KeptAuthority));
        }
        if let Some(file) = self.revoked.get() {
            checks.push((file.has_error(), file.path(), OutdatedReason::InvalidRevocationList));
        }
        let found = checks.into_iter().filter(|(applies, ..)| *applies);
        found.map(|(_, path, reason)| (path.into(), reason)).collect()
    }
}

impl Pair {
    fn new(files: Reloading<CertificateAndKey>) -> Self {
        Self { in_use: files.current(), files, is_waiting: false }
    }

    fn wait(&mut self) {
        if !self.is_waiting {
            tracing::warn!(
                "cert-file" = %self.files.path().display(),
                remedy = "add its authority to --peer-trusted-ca-file on all members",
                "the new certificate is from an unknown authority; the previous one stays in use"
            );
        }
        self.is_waiting = true;
    }

    fn replace(&mut self, next: Arc<CertificateAndKey>) {
        (self.in_use, self.is_waiting) = (next, false);
        self.files.log_use();
    }
}

impl Trust {
    fn new(file: Reloading<Authorities>) -> Self {
        let in_file = file.current();
        let established = in_file.certs.iter().map(|cert| cert.der.clone()).collect();
        Self { file, in_use: Arc::clone(&in_file), in_file, established, withdrawn: HashSet::new() }
    }

    /// Returns the trusted authorities that have left the file.
    fn kept(&self) -> &[Certificate] {
        &self.in_use.certs[self.in_file.certs.len()..]
    }

    fn note_issuers(&mut self, pair: &CertificateAndKey) {
        let issuers = self.in_use.certs.iter().filter(|cert| has_issued(cert, pair));
        self.established.extend(issuers.map(|cert| cert.der.clone()));
    }

    /// Takes the content of the file. Returns whether it has changed.
    fn update(&mut self, next: Arc<Authorities>, pairs: &[Pair]) -> bool {
        if Arc::ptr_eq(&next, &self.in_file) {
            return false;
        }
        pairs.iter().for_each(|pair| self.note_issuers(&pair.in_use));
        let only_removes = next.certs.iter().all(|it| self.in_file.contains(&it.der));
        if only_removes {
            self.withdrawn.extend(self.in_file.certs.iter().map(|cert| cert.der.clone()));
        }
        self.withdrawn.retain(|der| !next.contains(der));
        let removed = self.in_use.certs.iter().filter(|cert| !next.contains(&cert.der));
        let kept = removed.filter(|cert| self.keeps(cert, &next, pairs));
        let certs = next.certs.iter().chain(kept).flat_map(|cert| Certificate::parse(&cert.der));
        self.in_use = Arc::new(Authorities { certs: certs.collect() });
        self.in_file = next;
        true
    }

    /// Stops trusting the withdrawn authorities that none of these pairs needs.
    fn withdraw(&mut self, pairs: &[Pair]) {
        let stays = |cert: &&Certificate| {
            !self.withdrawn.contains(&cert.der) || is_needed(cert, &self.in_file, pairs)
        };
        let certs = self.in_use.certs.iter().filter(stays);
        let certs: Vec<_> = certs.flat_map(|cert| Certificate::parse(&cert.der)).collect();
        if certs.len() < self.in_use.certs.len() {
            self.in_use = Arc::new(Authorities { certs });
        }
        self.established.retain(|der| self.in_use.contains(der));
        self.withdrawn.retain(|der| self.in_use.contains(der));
    }

    fn log_use(&self) {
        self.file.log_use();
        for cert in self.kept() {
            tracing::warn!(
                "trusted-ca-file" = %self.file.path().display(),
                authority = cert.common_name,
                remedy = "to withdraw it, replace those certificates and restart this process",
                "an authority has left its file and stays trusted, since its certificates may \
                 still be in use"
            );
        }
    }

    /// Returns whether an authority that the `next` content lacks stays until it is withdrawn.
    fn keeps(&self, cert: &Certificate, next: &Authorities, pairs: &[Pair]) -> bool {
        if is_needed(cert, next, pairs) {
            return true;
        }
        let now = super::now_seconds();
        // An authority with the same name and key verifies the same certificates.
        let is_renewed = next.certs.iter().any(|it| {
            let is_usable = it.may_sign(true) && (it.not_before..=it.not_after).contains(&now);
            is_usable && it.subject == cert.subject && it.key == cert.key
        });
        let has_expired = cert.not_after < now;
        self.established.contains(&cert.der) && !is_renewed && !has_expired
    }
}

/// Verifies an own certificate, for either side of a connection.
fn verify(pair: &CertificateAndKey, trusted: &[Certificate]) -> Result<(), Refusal> {
    let (leaf, others) = pair.key.cert.split_first().expect("a pair has a certificate");
    let (chain, now) = (Chain::parse(leaf, others)?, super::now_seconds());
    chain.verify(trusted, Usage::Server, now).or_else(|_| chain.verify(trusted, Usage::Client, now))
}

/// Returns whether an authority has issued an own certificate that the `others` do not verify.
fn is_needed(authority: &Certificate, others: &Authorities, pairs: &[Pair]) -> bool {
    let mut own = pairs.iter().map(|pair| &pair.in_use);
    own.any(|pair| has_issued(authority, pair) && verify(pair, &others.certs).is_err())
}

fn has_issued(authority: &Certificate, pair: &CertificateAndKey) -> bool {
    verify(pair, std::slice::from_ref(authority)).is_ok()
}

pub(super) fn load_pair(
    cert: &OsStr,
    key: &OsStr,
) -> Result<Reloading<CertificateAndKey>, TlsError> {
    Reloading::new(vec![cert.into(), key.into()], CertificateAndKey::read).map_err(TlsError::File)
}

pub(super) fn load_optional<T>(
    path: &OsStr,
    read: ReadFiles<T>,
) -> Result<Option<Reloading<T>>, TlsError> {
    if path.is_empty() {
        return Ok(None);
    }
    Reloading::new(vec![path.into()], read).map(Some).map_err(TlsError::File)
}

//! The search for a valid path from a certificate to a trusted one.

use std::collections::HashSet;

use super::names::is_valid_for_host;
use super::public_key::RSA_BITS;
use super::{Certificate, Refusal, policies, signature};

/// The most possible issuers that are tried for one chain, as in Go. Each costs one signature.
const MAX_ISSUERS: usize = 100;
/// The most comparisons of a name with a name constraint for one chain.
const MAX_COMPARISONS: usize = 1_000_000;

// Object identifiers of extended key usages, without tag and length.
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 37, 0];
const SERVER_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 1];
const CLIENT_AUTH: &[u8] = &[0x2b, 6, 1, 5, 5, 7, 3, 2];

/// The side of a connection that presents a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::tls) enum Usage {
    Server,
    Client,
}

/// The certificates that one side presents.
#[derive(Debug)]
pub(in crate::tls) struct Chain {
    pub(in crate::tls) leaf: Certificate,
    /// Possible issuers, in any order. Some may be of no use.
    pub(in crate::tls) others: Vec<Certificate>,
}

impl Chain {
    /// Parses certificates, and checks what does not depend on trust. As in Go, those that are of
    /// no use must be well-formed too.
    pub(in crate::tls) fn parse(leaf: &[u8], others: &[impl AsRef<[u8]>]) -> Result<Self, Refusal> {
        let leaf = Certificate::parse(leaf)?;
        leaf.check_key()?;
        let mut seen = HashSet::new();
        let others = others.iter().map(AsRef::as_ref).filter(|der| seen.insert(*der));
        let others = others.map(Certificate::parse).collect::<Result<Vec<_>, _>>()?;
        let is_too_large = |cert: &&Certificate| cert.key.rsa_bits() > Some(*RSA_BITS.end());
        if let Some(cert) = others.iter().find(is_too_large) {
            return Err(Refusal::Invalid(format!("{} has {}: too large", cert.title(), cert.key)));
        }
        Ok(Chain { leaf, others })
    }

    /// Checks that the leaf is valid for a host.
    pub(in crate::tls) fn check_host(&self, host: &str) -> Result<(), Refusal> {
        let names = &self.leaf.extensions.names;
        if is_valid_for_host(&names.dns_names, &names.ip_addresses, host) {
            return Ok(());
        }
        let addresses = names.ip_addresses.iter().map(ToString::to_string);
        let dns_names = names.dns_names.iter().map(|name| name.escape_debug().to_string());
        let all: Vec<String> = dns_names.chain(addresses).collect();
        Err(Refusal::Invalid(match all.is_empty() {
            true => format!(
                "certificate is not valid for any names, since it has no subject alternative \
                 name for a host; issue one with the name {host}"
            ),
            false => format!("certificate is valid for {}, not {host}", all.join(", ")),
        }))
    }

    /// Checks that there is a valid path from the leaf to one of the `trusted` certificates, which
    /// may be the leaf itself. `now` is in seconds since 1970.
    pub(in crate::tls) fn verify(
        &self,
        trusted: &[Certificate],
        usage: Usage,
        now: i64,
    ) -> Result<(), Refusal> {
        check_alone(&self.leaf, now)?;
        let mut search = Search {
            trusted,
            intermediates: &self.others,
            usage,
            now,
            issuers_left: MAX_ISSUERS,
            comparisons_left: MAX_COMPARISONS,
        };
        match trusted.iter().any(|cert| cert.der == self.leaf.der) {
            true => search.check_path(&[&self.leaf]),
            false => search.extend(&[&self.leaf]),
        }
    }
}

/// A depth-first search. Paths begin with the leaf.
struct Search<'a> {
    trusted: &'a [Certificate],
    intermediates: &'a [Certificate],
    usage: Usage,
    now: i64,
    issuers_left: usize,
    comparisons_left: usize,
}

impl<'a> Search<'a> {
    /// Tries each possible issuer of the last certificate of a path. If all fail, returns the first
    /// reason that says more than "unknown authority".
    fn extend(&mut self, path: &[&'a Certificate]) -> Result<(), Refusal> {
        let cert = *path.last().expect("a path begins with the leaf");
        let trusted = possible_issuers(self.trusted, cert).map(|it| (it, true));
        let intermediates = possible_issuers(self.intermediates, cert).map(|it| (it, false));
        let mut refusal = Refusal::UnknownAuthority;
        for (issuer, is_trusted) in trusted.chain(intermediates) {
            if self.issuers_left == 0 {
                let text = "signature check attempts limit reached while verifying the chain";
                return Err(Refusal::Invalid(text.to_owned()));
            }
            self.issuers_left -= 1;
            match self.try_issuer(path, issuer, is_trusted) {
                Ok(()) => return Ok(()),
                Err(reason) if refusal == Refusal::UnknownAuthority => refusal = reason,
                Err(_) => {}
            }
        }
        Err(refusal)
    }

    fn try_issuer(
        &mut self,
        path: &[&'a Certificate],
        issuer: &'a Certificate,
        is_trusted: bool,
    ) -> Result<(), Refusal> {
        if path.iter().any(|cert| has_same_owner(cert, issuer)) {
            return Err(Refusal::UnknownAuthority);
        }
        signature::verify_issuer(path.last().expect("a path begins with the leaf"), issuer)?;
        check_alone(issuer, self.now)?;
        check_authority(issuer, is_trusted, path.len() - 1)?;
        let longer = [path, &[issuer]].concat();
        if is_trusted { self.check_path(&longer) } else { self.extend(&longer) }
    }

    /// Checks the rules that concern a whole path, which ends with a trusted certificate.
    fn check_path(&mut self, path: &[&Certificate]) -> Result<(), Refusal> {
        for (below, authority) in path.iter().enumerate() {
            check_usage(authority, self.usage)?;
            let Some(constraints) = &authority.extensions.name_constraints else { continue };
            for cert in &path[..below] {
                self.spend_comparisons(constraints.comparisons(&cert.extensions.names))?;
                constraints.check(&cert.extensions.names)?;
            }
        }
        if !policies::are_valid(path) {
            let text = "no valid chains built: the policies violate the policy constraints";
            return Err(Refusal::Invalid(text.to_owned()));
        }
        Ok(())
    }

    fn spend_comparisons(&mut self, count: usize) -> Result<(), Refusal> {
        self.comparisons_left = self.comparisons_left.checked_sub(count).ok_or_else(|| {
            Refusal::Unsupported(format!(
                "the name constraints of the chain take more than {MAX_COMPARISONS} comparisons; \
                 issue a certificate with fewer names"
            ))
        })?;
        Ok(())
    }
}

/// Returns the certificates with the name of the issuer. Key identifiers only decide the order.
fn possible_issuers<'a>(
    certs: &'a [Certificate],
    cert: &Certificate,
) -> std::vec::IntoIter<&'a Certificate> {
    let wanted = &cert.extensions.authority_key_id;
    let mut issuers: Vec<_> = certs.iter().filter(|it| it.subject == cert.issuer).collect();
    issuers.sort_by_key(|issuer| match &issuer.extensions.subject_key_id {
        id if id == wanted => 0,
        id if id.is_empty() || wanted.is_empty() => 1,
        _ => 2,
    });
    issuers.into_iter()
}

/// Returns whether two certificates in one path would be a loop, as with cross-signed authorities.
fn has_same_owner(one: &Certificate, other: &Certificate) -> bool {
    one.subject == other.subject
        && one.key == other.key
        && one.extensions.names == other.extensions.names
}

/// Checks what applies to each certificate of a path, also to the trusted one.
fn check_alone(cert: &Certificate, now: i64) -> Result<(), Refusal> {
    if let Some(oid) = &cert.extensions.unhandled_critical {
        return Err(Refusal::Invalid(format!(
            "unhandled critical extension {oid} in {}",
            cert.title()
        )));
    }
    if now < cert.not_before {
        return Err(Refusal::NotYetValid(cert.not_before));
    }
    if now > cert.not_after {
        return Err(Refusal::Expired(cert.not_after));
    }
    Ok(())
}

/// Checks that a certificate may sign others, with this many intermediate certificates below it.
fn check_authority(cert: &Certificate, is_trusted: bool, below: usize) -> Result<(), Refusal> {
    if !cert.may_sign(is_trusted) {
        return Err(Refusal::Invalid(format!(
            "certificate is not authorized to sign other certificates: {} lacks CA:TRUE or the \
             key usage keyCertSign",
            cert.title()
        )));
    }
    if cert.extensions.max_path_len.is_some_and(|limit| below > limit) {
        return Err(Refusal::Invalid(format!(
            "too many intermediates for path length constraint of {}",
            cert.title()
        )));
    }
    Ok(())
}

/// Checks the extended key usages. Those of an authority limit all certificates below it.
fn check_usage(cert: &Certificate, usage: Usage) -> Result<(), Refusal> {
    let (wanted, name) = match usage {
        Usage::Server => (SERVER_AUTH, "serverAuth"),
        Usage::Client => (CLIENT_AUTH, "clientAuth"),
    };
    let usages = &cert.extensions.extended_usages;
    if usages.is_empty() || usages.iter().any(|it| it == wanted || it == ANY_USAGE) {
        return Ok(());
    }
    Err(Refusal::Invalid(format!(
        "certificate specifies an incompatible key usage: {} lacks {name}",
        cert.title()
    )))
}

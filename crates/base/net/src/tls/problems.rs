//! Problems of certificates that do not prevent a start, but make connections fail later. They are
//! put into words, with the remedy, for checks that run before a member does.

use std::ffi::OsStr;
use std::path::Path;

use rustls::pki_types::CertificateDer;

use super::client::server_name;
use super::credentials::{load_optional, load_pair};
use super::files::Authorities;
use super::presented::presented_chain;
use super::server::Endpoint;
use super::tls_info::TlsInfo;
use super::x509::{Certificate, Chain, PemFile, Refusal, Usage};
use crate::stream::Stream;
use crate::url::{Scheme, Url};

/// The size of the largest handshake message that `rustls` reads, less room for its framing.
const MAX_CHAIN_BYTES: usize = 65_400;

/// A problem of a certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct CertificateProblem {
    /// The file or URL, what is wrong, and what to do.
    pub text: String,
    /// Connections that work with etcd are certain to fail.
    pub is_error: bool,
}

impl CertificateProblem {
    fn new(place: &OsStr, text: impl std::fmt::Display, is_error: bool) -> Self {
        CertificateProblem { text: format!("{}: {text}", place.display()), is_error }
    }
}

/// Examines the files of a listener, and the URLs by which it is reached. Files that cannot be
/// loaded are left out, since they prevent the start.
pub fn certificate_problems(
    info: &TlsInfo,
    endpoint: Endpoint,
    urls: &[Url],
) -> Vec<CertificateProblem> {
    let mut problems = Vec::new();
    for url in urls.iter().filter(|url| url.scheme() == Scheme::Https) {
        let error = server_name(url.hostname()).err();
        problems.extend(error.map(|it| CertificateProblem::new(url.as_str().as_ref(), it, true)));
    }
    for file in [&info.cert_file, &info.client_cert_file, &info.trusted_ca_file] {
        let damage =
            std::fs::read(Path::new(file)).ok().and_then(|it| PemFile::parse(&it).damage());
        problems.extend(damage.map(|text| CertificateProblem::new(file, text, false)));
    }
    let authorities = load_optional(&info.trusted_ca_file, Authorities::read).ok().flatten();
    let authorities = authorities.map(|file| file.current());
    let trusted = authorities.as_ref().map_or(&[][..], |it| &it.certs);
    problems.extend(issuer_problems(&info.trusted_ca_file, trusted));
    for cert in trusted.iter().filter(|cert| !cert.may_sign(true)) {
        let text = format!(
            "{} lacks CA:TRUE or the key usage keyCertSign. As in etcd, it is trusted itself, but \
             certificates that it has signed are refused; replace it if it is meant to sign",
            cert.title()
        );
        problems.push(CertificateProblem::new(&info.trusted_ca_file, text, false));
    }

    let server = (&info.cert_file, &info.key_file);
    let client = match info.client_cert_file.is_empty() {
        true => server,
        false => (&info.client_cert_file, &info.client_key_file),
    };
    for ((file, key_file), usage) in [(server, Usage::Server), (client, Usage::Client)] {
        let Ok(pair) = load_pair(file, key_file) else { continue };
        // Members usually trust the same authorities. Those of clients may be others.
        let verifier =
            (endpoint == Endpoint::Peer && !trusted.is_empty()).then_some((trusted, usage));
        problems.extend(chain_problems(file, &pair.current().key.cert, verifier));
    }
    problems.sort();
    problems.dedup();
    problems
}

/// Begins a TLS handshake with a server, and returns what pintle does not support in its
/// certificates. The result is empty if the server cannot be reached or presents none.
pub async fn presented_certificate_problems(url: &Url) -> Vec<CertificateProblem> {
    let place: &OsStr = url.as_str().as_ref();
    if let Err(error) = server_name(url.hostname()) {
        return vec![CertificateProblem::new(place, error, true)];
    }
    let Ok(stream) = Stream::connect(url).await else { return Vec::new() };
    let chain = presented_chain(stream, url.hostname()).await;
    chain.map(|chain| chain_problems(place, &chain, None)).unwrap_or_default()
}

/// Examines the certificates that one side presents, and verifies them if it is known with what.
fn chain_problems(
    place: &OsStr,
    certs: &[CertificateDer<'_>],
    verifier: Option<(&[Certificate], Usage)>,
) -> Vec<CertificateProblem> {
    let refused = |refusal: Refusal| {
        let is_error = matches!(refusal, Refusal::Unsupported(_));
        let text = match is_error {
            true => refusal.to_string(),
            false => format!("the other side will refuse it, as etcd does: {refusal}"),
        };
        CertificateProblem::new(place, text, is_error)
    };
    let Some((leaf, others)) = certs.split_first() else { return Vec::new() };
    let chain = match Chain::parse(leaf, others) {
        Ok(chain) => chain,
        Err(refusal) => return vec![refused(refusal)],
    };
    let mut problems = match verifier {
        Some((trusted, usage)) => {
            Vec::from_iter(chain.verify(trusted, usage, super::now_seconds()).err().map(refused))
        }
        None => unsupported_issuers(&chain.others)
            .map(|text| CertificateProblem::new(place, text, false))
            .collect(),
    };
    let size: usize = certs.iter().map(|cert| cert.len()).sum();
    if size > MAX_CHAIN_BYTES {
        let text = format!(
            "the certificates have {size} bytes, and pintle accepts {MAX_CHAIN_BYTES}; remove \
             those that are not needed, or issue one with fewer names"
        );
        problems.push(CertificateProblem::new(place, text, verifier.is_some()));
    }
    problems
}

/// Names the trusted certificates whose signatures cannot be verified. It is an error if no other
/// one is left.
fn issuer_problems(file: &OsStr, trusted: &[Certificate]) -> Vec<CertificateProblem> {
    let is_error = !trusted.iter().any(|cert| cert.key.verifies_usual_signatures());
    unsupported_issuers(trusted).map(|text| CertificateProblem::new(file, text, is_error)).collect()
}

fn unsupported_issuers(certs: &[Certificate]) -> impl Iterator<Item = String> {
    certs.iter().filter_map(|cert| match cert.check_key() {
        Err(Refusal::Unsupported(_)) if cert.key.verifies_usual_signatures() => Some(format!(
            "{} has {}, with which pintle verifies only PKCS #1 signatures with SHA-256 or \
             SHA-512; replace it by one with at least 2048 bits",
            cert.title(),
            cert.key
        )),
        Err(Refusal::Unsupported(text)) => Some(text),
        _ => None,
    })
}

//! Certificate verification during TLS handshakes: the rules of `x509`, in the form that `rustls`
//! asks for.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, CommonState, DigitallySignedStruct, DistinguishedName, Error, HandshakeKind,
    OtherError, SignatureScheme,
};

use super::certificate_info::CertificateInfo;
use super::client_check::has_allowed_name;
use super::files::Authorities;
use super::tls_info::TlsInfo;
use super::x509::{Certificate, Chain, HANDSHAKE_SCHEMES, Refusal, Usage, verify_handshake};

/// The most bytes for the names of the authorities in a request for a client certificate. The whole
/// message must stay below 64 KiB.
const MAX_HINT_BYTES: usize = 60_000;

/// Verifies the certificates of clients or of servers.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) authorities: Arc<Authorities>,
    /// The names of the authorities, by which clients choose their certificate.
    hints: Vec<DistinguishedName>,
    /// The allowed names. As in etcd, they apply to servers, too.
    info: TlsInfo,
}

/// Accepts any server certificate, but still checks that the server has its private key.
#[derive(Debug)]
pub(super) struct AcceptAnyServer;

/// Keeps the certificates of a server, and ends the handshake.
#[derive(Debug, Default)]
pub(super) struct RecordCertificates(pub(super) OnceLock<Vec<CertificateDer<'static>>>);

impl Verifier {
    /// Returns a verifier that trusts these authorities, or those of the system.
    pub(super) fn new(info: &TlsInfo, authorities: Option<&Arc<Authorities>>) -> Verifier {
        let subjects = authorities.iter().flat_map(|it| &it.certs).map(|cert| &cert.subject);
        let fits = subjects.clone().map(|name| name.len() + 2).sum::<usize>() <= MAX_HINT_BYTES;
        Verifier {
            hints: subjects.filter(|_| fits).map(|name| name.clone().into()).collect(),
            authorities: match authorities {
                Some(own) if info.adds_system_cas => Arc::new(own.with_system()),
                Some(own) => Arc::clone(own),
                None => Arc::new(Authorities::system()),
            },
            info: info.clone(),
        }
    }

    /// Verifies the certificates of a resumed session again, since one may have expired. `server`
    /// is the name of the other side if that is a server.
    pub(super) fn verify_if_resumed(
        &self,
        session: &CommonState,
        server: Option<&ServerName<'_>>,
    ) -> io::Result<()> {
        if session.handshake_kind() != Some(HandshakeKind::Resumed) {
            return Ok(());
        }
        let result = match session.peer_certificates() {
            Some([leaf, others @ ..]) => self.verify(leaf, others, server),
            _ => Err(Error::NoCertificatesPresented),
        };
        result.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        server: Option<&ServerName<'_>>,
    ) -> Result<(), Error> {
        let chain = Chain::parse(leaf, others)?;
        let usage = if server.is_some() { Usage::Server } else { Usage::Client };
        chain.verify(&self.authorities.certs, usage, super::now_seconds())?;
        if let Some(name) = server {
            chain.check_host(&name.to_str())?;
        }
        if !has_allowed_name(&self.info, &CertificateInfo::of(&chain.leaf)) {
            return Err(CertificateError::NotValidForName.into());
        }
        Ok(())
    }
}

/// The variant of the error decides which alert the other side gets.
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Error {
        let unix_time = |seconds: i64| {
            UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
        };
        let time = unix_time(super::now_seconds());
        Error::InvalidCertificate(match refusal {
            Refusal::UnknownAuthority => CertificateError::UnknownIssuer,
            Refusal::Expired(end) => {
                CertificateError::ExpiredContext { time, not_after: unix_time(end) }
            }
            Refusal::NotYetValid(start) => {
                CertificateError::NotValidYetContext { time, not_before: unix_time(start) }
            }
            other => CertificateError::Other(OtherError(Arc::new(other))),
        })
    }
}

/// Checks that the other side has its certificate's private key.
fn verify_signature(
    message: &[u8],
    cert: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    is_tls13: bool,
) -> Result<HandshakeSignatureValid, Error> {
    let key = Certificate::parse(cert)?.key;
    match verify_handshake(&key, signed.scheme, is_tls13, message, signed.signature()) {
        true => Ok(HandshakeSignatureValid::assertion()),
        false => Err(CertificateError::BadSignature.into()),
    }
}

/// Implements the methods that all verifiers share.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_signature(message, cert, signed, false)
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            cert: &CertificateDer<'_>,
            signed: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_signature(message, cert, signed, true)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            HANDSHAKE_SCHEMES.to_vec()
        }
    };
}

impl ClientCertVerifier for Verifier {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, others, None).map(|()| ClientCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    verify_signatures!();
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, others, Some(name)).map(|()| ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ServerCertVerifier for AcceptAnyServer {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Chain::parse(leaf, others)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ServerCertVerifier for RecordCertificates {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certs = std::iter::once(leaf).chain(others);
        self.0.get_or_init(|| certs.map(|cert| cert.clone().into_owned()).collect());
        Err(CertificateError::ApplicationVerificationFailure.into())
    }

    verify_signatures!();
}

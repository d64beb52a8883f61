//! Error texts of failed handshakes, as etcd logs them.

use std::io;

use rustls::{AlertDescription, CertificateError, Error, InvalidMessage};

use super::client_check::NOT_ALLOWED;
use super::x509::Refusal;

/// Returns the error text, or `None` if the other side has just closed the connection.
pub(super) fn describe(error: &io::Error) -> Option<String> {
    let Some(inner) = rustls_error(error) else {
        return (error.kind() != io::ErrorKind::UnexpectedEof).then(|| match error.kind() {
            io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
            _ => pintle_goformat::os_error_text(error),
        });
    };
    Some(match inner {
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "tls: first record does not look like a TLS handshake".to_owned()
        }
        Error::NoCertificatesPresented => "tls: client didn't provide a certificate".to_owned(),
        // Used only for names that are not allowed.
        Error::InvalidCertificate(CertificateError::NotValidForName) => NOT_ALLOWED.to_owned(),
        Error::InvalidCertificate(reason) => {
            format!("tls: failed to verify certificate: {}", certificate_error_text(reason))
        }
        Error::AlertReceived(alert) => format!("remote error: tls: {}", alert_text(*alert)),
        other => format!("tls: {other}"),
    })
}

/// Returns an error of an established connection with the same text. With TLS 1.3, the client
/// finishes its handshake before the server has verified its certificate.
pub(crate) fn with_tls_error_text(error: io::Error) -> io::Error {
    match rustls_error(&error).and_then(|_| describe(&error)) {
        Some(text) => io::Error::new(error.kind(), text),
        None => error,
    }
}

pub(super) fn rustls_error(error: &io::Error) -> Option<&Error> {
    error.get_ref().and_then(|inner| inner.downcast_ref::<Error>())
}

fn certificate_error_text(error: &CertificateError) -> String {
    match error {
        CertificateError::UnknownIssuer => Refusal::UnknownAuthority.to_string(),
        CertificateError::BadSignature => "the handshake is not signed with its key".to_owned(),
        CertificateError::Expired
        | CertificateError::ExpiredContext { .. }
        | CertificateError::NotValidYet
        | CertificateError::NotValidYetContext { .. } => {
            format!("x509: certificate has expired or is not yet valid: {error}")
        }
        CertificateError::Other(refusal) => refusal.to_string(),
        other => format!("x509: {other}"),
    }
}

fn alert_text(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::BadCertificate => "bad certificate".to_owned(),
        AlertDescription::UnknownCA => "unknown certificate authority".to_owned(),
        AlertDescription::CertificateExpired => "expired certificate".to_owned(),
        AlertDescription::CertificateUnknown => "unknown certificate".to_owned(),
        AlertDescription::CertificateRevoked => "revoked certificate".to_owned(),
        AlertDescription::HandshakeFailure => "handshake failure".to_owned(),
        AlertDescription::DecryptError => "error decrypting message".to_owned(),
        AlertDescription::ProtocolVersion => "protocol version not supported".to_owned(),
        AlertDescription::CertificateRequired => "certificate required".to_owned(),
        AlertDescription::NoApplicationProtocol => {
            "no application protocol, as from a member that waits to join its cluster".to_owned()
        }
        other => format!("{other:?}"),
    }
}

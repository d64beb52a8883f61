//! Handshakes with clients whose server name (SNI) is no host name, such as `store:2379`.
//!
//! A member has one certificate and needs no name, so it serves them as etcd does. rustls 0.23
//! refuses them. rustls 0.24 has the setting `InvalidSniPolicy`, which can replace this file.
//!
//! The extension with such a name gets an unknown type before rustls parses the ClientHello, so it
//! is ignored. Both sides authenticate the handshake by its transcript, so the type is restored
//! wherever rustls uses that: in the hash, and in the client's signature of TLS 1.2.
//!
//! Invariant: the message that rustls parses and the one that is authenticated differ only in the
//! type of this extension. Clients with a valid name or none use rustls's own hashes.

use std::io;
use std::sync::{Arc, LazyLock};

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, HandshakeKind, PeerMisbehaved,
    ProtocolVersion, ServerConfig, ServerConnection, SignatureScheme, SupportedCipherSuite,
    Tls12CipherSuite, Tls13CipherSuite,
};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use super::tls_info::TlsInfo;
use crate::stream::Stream;

// Types of records.
const CHANGE_CIPHER_SPEC: u8 = 20;
const HANDSHAKE: u8 = 22;
/// The type of the first handshake message.
const CLIENT_HELLO: u8 = 1;
// Types of extensions. The second is from the range for private use.
const SERVER_NAME: [u8; 2] = [0, 0];
const HIDDEN_NAME: [u8; 2] = [0xff, 0x70];
/// The only type of server name that rustls accepts. etcd ignores the others.
const HOST_NAME: u8 = 0;
/// The longest payload of an unencrypted record that TLS allows.
const MAX_LEGAL_RECORD_BYTES: u16 = 1 << 14;
/// The longest payload of a record that rustls accepts: one byte less than its `MAX_PAYLOAD`.
const MAX_ACCEPTED_RECORD_BYTES: u16 = (1 << 14) + 2047;

/// The same settings for both kinds of clients.
#[derive(Clone)]
pub(super) struct Configs {
    pub(super) usual: Arc<ServerConfig>,
    /// Must use [`restoring_provider`] and [`RestoringVerifier`].
    pub(super) for_odd_names: Arc<ServerConfig>,
}

/// Performs a handshake, with the settings that `choose` returns for the first ClientHello.
pub(super) async fn accept<'a>(
    choose: impl FnOnce(&[u8]) -> &'a Configs,
    mut stream: Stream,
) -> io::Result<TlsStream<Stream>> {
    let hello = Hello::read(&mut stream, false).await?;
    let configs = choose(&hello.message);
    let has_odd_name = find_odd_name(&hello.message, SERVER_NAME).is_some();
    let config = if has_odd_name { &configs.for_odd_names } else { &configs.usual };
    let mut session =
        Box::new(ServerConnection::new(Arc::clone(config)).map_err(io::Error::other)?);
    hello.answer(&mut session, &mut stream).await?;
    if has_odd_name && session.handshake_kind() == Some(HandshakeKind::FullWithHelloRetryRequest) {
        let retry = Hello::read(&mut stream, true).await?;
        // If the name arrived already hidden, the hash would restore a type that was never sent.
        if find_odd_name(&retry.message, SERVER_NAME).is_none() {
            let error = Error::from(PeerMisbehaved::ServerNameDifferedOnRetry);
            return Err(io::Error::new(io::ErrorKind::InvalidData, error));
        }
        retry.answer(&mut session, &mut stream).await?;
    }
    TlsAcceptor::from(Arc::clone(config)).accept_with(stream, |new| *new = *session).await
}

/// A ClientHello, as far as it has arrived in valid handshake records. rustls reports all errors.
#[derive(Default)]
struct Hello {
    message: Vec<u8>,
    /// The offset in `message` of the last record's payload.
    last_record_at: usize,
    /// The header of the record that has interrupted the message.
    other_header: Option<[u8; 5]>,
}

impl Hello {
    /// Reads at most 64 KiB and one record. A retry may begin with a ChangeCipherSpec.
    async fn read(stream: &mut (impl AsyncRead + Unpin), is_retry: bool) -> io::Result<Hello> {
        let (mut hello, mut may_skip) = (Hello::default(), is_retry);
        while hello.lacks_bytes() && hello.other_header.is_none() {
            let mut header = [0; 5];
            stream.read_exact(&mut header).await?;
            let [kind, major, minor, len @ ..] = header;
            let has_valid_version = is_record_version(major, minor);
            match (kind, u16::from_be_bytes(len)) {
                (HANDSHAKE, len @ 1..=MAX_ACCEPTED_RECORD_BYTES) if has_valid_version => {
                    hello.last_record_at = hello.message.len();
                    // The memory grows with the bytes that arrive, beyond the size of usual ones.
                    hello.message.reserve(usize::from(len).min(2048));
                    (&mut *stream).take(len.into()).read_to_end(&mut hello.message).await?;
                }
                (CHANGE_CIPHER_SPEC, 1) if has_valid_version && may_skip => {
                    _ = stream.read_u8().await?;
                }
                _ => hello.other_header = Some(header),
            }
            may_skip = false;
        }
        Ok(hello)
    }

    fn lacks_bytes(&self) -> bool {
        match self.message.as_slice() {
            [CLIENT_HELLO, 0, high, low, body @ ..] => {
                body.len() < usize::from(u16::from_be_bytes([*high, *low]))
            }
            other => other.len() < 4,
        }
    }

    /// Passes the message on without an odd name, and sends the reply or the alert.
    async fn answer(self, session: &mut ServerConnection, stream: &mut Stream) -> io::Result<()> {
        let processed = self.process(session);
        let mut reply = Vec::new();
        while session.wants_write() {
            session.write_tls(&mut reply)?;
        }
        processed.and(stream.write_all(&reply).await)
    }

    fn process(self, session: &mut ServerConnection) -> io::Result<()> {
        let message = change_type(&self.message, SERVER_NAME, HIDDEN_NAME).unwrap_or(self.message);
        // The last record stays whole, so that rustls refuses bytes after the ClientHello in it.
        let (earlier, last) = message.split_at(self.last_record_at);
        let last = (!last.is_empty()).then_some(last);
        let mut records = Vec::new();
        for part in earlier.chunks(MAX_LEGAL_RECORD_BYTES.into()).chain(last) {
            records.extend([HANDSHAKE, 3, 3]);
            records.extend(u16::try_from(part.len()).expect("a record is short").to_be_bytes());
            records.extend(part);
        }
        records.extend(self.other_header.iter().flatten());
        let mut rest = records.as_slice();
        while !rest.is_empty() && session.read_tls(&mut rest)? > 0 {
            let processed = session.process_new_packets();
            processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        }
        Ok(())
    }
}

/// Whether rustls accepts this version in a record: any 3.x, SSL 2 or DTLS.
fn is_record_version(major: u8, minor: u8) -> bool {
    let version = ProtocolVersion::from(u16::from_be_bytes([major, minor]));
    major == 3 || !matches!(version, ProtocolVersion::Unknown(_))
}

/// Returns a copy of a ClientHello in which the extension with an odd name has another type.
fn change_type(message: &[u8], from: [u8; 2], to: [u8; 2]) -> Option<Vec<u8>> {
    let at = find_odd_name(message, from)?;
    Some([&message[..at], &to, &message[at + 2..]].concat())
}

/// Returns the position of the extension of this type, if it has a name that rustls refuses.
fn find_odd_name(message: &[u8], extension: [u8; 2]) -> Option<usize> {
    let (at, mut content) = find_extension(message, extension)?;
    let (name_type, mut name) = take_field(&mut content, 2)?.split_first()?;
    let is_odd =
        *name_type != HOST_NAME || ServerName::try_from(take_field(&mut name, 2)?).is_err();
    is_odd.then_some(at)
}

/// Returns the position and the content of an extension of a ClientHello. In a transcript, that may
/// lack its end or be followed by other messages.
pub(super) fn find_extension(message: &[u8], extension: [u8; 2]) -> Option<(usize, &[u8])> {
    let [CLIENT_HELLO, 0, high, low, body @ ..] = message else { return None };
    let body = body.get(..usize::from(u16::from_be_bytes([*high, *low]))).unwrap_or(body);
    // Skips the version and the random bytes, then session id, cipher suites and compressions.
    let mut rest = body.get(34..)?;
    for len_bytes in [1, 2, 1] {
        take_field(&mut rest, len_bytes)?;
    }
    let _extensions_len = rest.split_off(..2)?;
    loop {
        let at = 4 + body.len() - rest.len();
        let (kind, content) = (rest.split_off(..2)?, take_field(&mut rest, 2)?);
        if kind == extension {
            return Some((at, content));
        }
    }
}

/// Removes a field that begins with its length, and returns its content.
fn take_field<'a>(rest: &mut &'a [u8], len_bytes: usize) -> Option<&'a [u8]> {
    let len = rest.split_off(..len_bytes)?;
    rest.split_off(..len.iter().fold(0, |len, byte| (len << 8) | usize::from(*byte)))
}

/// Returns a copy of a provider, with hashes that restore a hidden name.
pub(super) fn restoring_provider(usual: &CryptoProvider) -> Arc<CryptoProvider> {
    static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
        TlsInfo::default().provider().cipher_suites.iter().copied().map(restoring_suite).collect()
    });
    let mut cipher_suites = SUITES.clone();
    cipher_suites.retain(|suite| usual.cipher_suites.iter().any(|it| it.suite() == suite.suite()));
    Arc::new(CryptoProvider { cipher_suites, ..usual.clone() })
}

/// rustls needs static references. This runs once for each suite.
fn restoring_suite(suite: SupportedCipherSuite) -> SupportedCipherSuite {
    let restoring = |common: &CipherSuiteCommon| CipherSuiteCommon {
        hash_provider: Box::leak(Box::new(RestoringHash(common.hash_provider))),
        ..*common
    };
    match suite {
        SupportedCipherSuite::Tls12(suite) => {
            let suite = Tls12CipherSuite { common: restoring(&suite.common), ..*suite };
            SupportedCipherSuite::Tls12(Box::leak(Box::new(suite)))
        }
        SupportedCipherSuite::Tls13(suite) => {
            let suite = Tls13CipherSuite { common: restoring(&suite.common), ..*suite };
            SupportedCipherSuite::Tls13(Box::leak(Box::new(suite)))
        }
    }
}

struct RestoringHash(&'static dyn Hash);

impl Hash for RestoringHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(RestoringContext(self.0.start()))
    }

    fn hash(&self, data: &[u8]) -> Output {
        self.0.hash(data)
    }

    fn output_len(&self) -> usize {
        self.0.output_len()
    }

    fn algorithm(&self) -> HashAlgorithm {
        self.0.algorithm()
    }
}

struct RestoringContext(Box<dyn Context>);

impl Context for RestoringContext {
    /// rustls adds a ClientHello in one call. If it did not, the handshake would fail.
    fn update(&mut self, data: &[u8]) {
        self.0.update(change_type(data, HIDDEN_NAME, SERVER_NAME).as_deref().unwrap_or(data));
    }

    fn fork(&self) -> Box<dyn Context> {
        Box::new(Self(self.0.fork()))
    }

    fn fork_finish(&self) -> Output {
        self.0.fork_finish()
    }

    fn finish(self: Box<Self>) -> Output {
        self.0.finish()
    }
}

/// A verifier that restores a hidden name in the messages that a client of TLS 1.2 has signed.
#[derive(Debug)]
pub(super) struct RestoringVerifier(pub(super) Arc<dyn ClientCertVerifier>);

impl ClientCertVerifier for RestoringVerifier {
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let restored = change_type(message, HIDDEN_NAME, SERVER_NAME);
        self.0.verify_tls12_signature(restored.as_deref().unwrap_or(message), cert, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.0.verify_tls13_signature(message, cert, signed)
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.0.verify_client_cert(leaf, others, now)
    }

    fn offer_client_auth(&self) -> bool {
        self.0.offer_client_auth()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.0.root_hint_subjects()
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(name: [u8; 5]) -> Vec<u8> {
        let fields = b"\0\0\x02\x13\x01\x01\0\0\x12\0\x17\0\0\0\0\0\x0a\0\x08\0\0\x05";
        [&[CLIENT_HELLO, 0, 0, 61][..], &[3; 34], fields, &name].concat()
    }

    /// Returns a ClientHello of `len` bytes with an odd name. It offers TLS 1.3, X25519 and ECDSA,
    /// but no key share, so the server asks for a second ClientHello.
    fn hello_without_key_share(len: usize) -> Vec<u8> {
        let extensions = b"\0\x2b\0\x03\x02\x03\x04\0\x0a\0\x04\0\x02\0\x1d\
            \0\x0d\0\x04\0\x02\x04\x03\0\x33\0\x02\0\0\0\0\0\x0a\0\x08\0\0\x05[::1]";
        // With empty padding, the message has 94 bytes.
        let padding = [&[0, 21][..], &field(&vec![0; len - 94])].concat();
        let extensions = field(&[&extensions[..], &padding].concat());
        let body = [&[3; 34][..], b"\0\0\x02\x13\x01\x01\0", &extensions].concat();
        let message = [&[CLIENT_HELLO, 0][..], &field(&body)].concat();
        assert_eq!(message.len(), len);
        message
    }

    fn field(content: &[u8]) -> Vec<u8> {
        [&u16::try_from(content.len()).unwrap().to_be_bytes(), content].concat()
    }

    fn record(content: &[u8]) -> Vec<u8> {
        [&[HANDSHAKE, 3, 3][..], &field(content)].concat()
    }

    /// Sends the input and nothing more. Returns the server's error and the first byte it sent.
    async fn handshake(input: &[u8]) -> (io::Error, u8) {
        let (mut client, server) = tokio::net::UnixStream::pair().unwrap();
        client.write_all(input).await.unwrap();
        client.shutdown().await.unwrap();
        let config = config();
        let configs = Configs { usual: Arc::clone(&config), for_odd_names: config };
        let error = accept(|_| &configs, Stream::Unix(server)).await.unwrap_err();
        (error, client.read_u8().await.unwrap())
    }

    fn config() -> Arc<ServerConfig> {
        let own = rcgen::generate_simple_self_signed([]).unwrap();
        let provider = restoring_provider(&TlsInfo::default().provider());
        let builder = ServerConfig::builder_with_provider(provider);
        let builder = builder.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = builder.with_single_cert(vec![own.cert.into()], own.signing_key.into());
        Arc::new(config.unwrap())
    }

    #[test]
    fn hiding_a_name_can_be_undone_whatever_the_message_is() {
        assert_eq!(find_odd_name(&hello(*b"store"), SERVER_NAME), None);
        let odd = hello(*b"[::1]");
        assert_eq!(find_odd_name(&odd, SERVER_NAME), Some(51));
        for at in 0..odd.len() {
            assert_eq!(find_odd_name(&odd[..at], SERVER_NAME), None);
            for byte in 0..=u8::MAX {
                let changed = [&odd[..at], &[byte], &odd[at + 1..]].concat();
                if let Some(hidden) = change_type(&changed, SERVER_NAME, HIDDEN_NAME) {
                    assert_eq!(change_type(&hidden, HIDDEN_NAME, SERVER_NAME), Some(changed));
                }
            }
        }
    }

    #[test]
    fn a_name_of_an_unknown_type_is_odd() {
        let mut message = hello(*b"store");
        message[57] = HOST_NAME + 1;
        assert_eq!(find_odd_name(&message, SERVER_NAME), Some(51));
    }

    #[tokio::test]
    async fn an_odd_name_is_served_in_unusual_records() {
        let mut with_dtls_version = record(&hello_without_key_share(200));
        with_dtls_version[1..3].copy_from_slice(&[0xfe, 0xfc]);
        for input in
            [with_dtls_version, record(&hello_without_key_share(MAX_ACCEPTED_RECORD_BYTES.into()))]
        {
            let (error, reply) = handshake(&input).await;
            assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
            assert_eq!(reply, HANDSHAKE);
        }
    }

    #[tokio::test]
    async fn a_second_hello_whose_name_is_already_hidden_is_refused() {
        let first = hello_without_key_share(200);
        let second = change_type(&first, SERVER_NAME, HIDDEN_NAME).unwrap();
        let (error, _) = handshake(&[record(&first), record(&second)].concat()).await;
        let expected = Error::from(PeerMisbehaved::ServerNameDifferedOnRetry);
        assert_eq!(error.downcast::<Error>().unwrap(), expected);
    }

    #[tokio::test]
    async fn a_second_hello_in_the_last_record_of_the_first_is_refused() {
        let second = change_type(&hello_without_key_share(200), SERVER_NAME, HIDDEN_NAME).unwrap();
        for len in [200, MAX_LEGAL_RECORD_BYTES, MAX_ACCEPTED_RECORD_BYTES] {
            let both = [hello_without_key_share(len.into()), second.clone()].concat();
            let (start, end) = both.split_at(usize::from(len) - 1);
            let (error, _) = handshake(&[record(start), record(end)].concat()).await;
            let expected = Error::from(PeerMisbehaved::KeyEpochWithPendingFragment);
            assert_eq!(error.downcast::<Error>().unwrap(), expected, "{len}");
        }
    }

    /// If the reader gave up earlier, rustls would read the rest and see the odd name.
    #[tokio::test]
    async fn the_reader_and_rustls_refuse_the_same_headers_of_handshake_records() {
        let config = config();
        for [high, low] in (0..=u16::MAX).map(u16::to_be_bytes) {
            for header in [[HANDSHAKE, high, low, 0, 1], [HANDSHAKE, 3, 3, high, low]] {
                let mut session = ServerConnection::new(Arc::clone(&config)).unwrap();
                session.read_tls(&mut &header[..]).unwrap();
                let hello = Hello::read(&mut &header[..], false).await;
                let gives_up = hello.is_ok_and(|hello| hello.other_header.is_some());
                assert_eq!(gives_up, session.process_new_packets().is_err(), "{header:02x?}");
            }
        }
    }

    #[tokio::test]
    async fn reading_ends_with_the_message_or_at_the_first_oddity() {
        let message = hello(*b"store");
        let in_pieces = message.iter().flat_map(|byte| [HANDSHAKE, 3, 1, 0, 1, *byte]);
        let in_pieces: Vec<u8> = in_pieces.collect();
        let too_long = [HANDSHAKE, 3, 1, 0, 4, CLIENT_HELLO, 1, 0, 0];
        for (input, expected) in [
            (&in_pieces[..], &message[..]),
            (&too_long, &too_long[5..]),
            (&[HANDSHAKE, 3, 1, 0, 0], &[]),
            (&[HANDSHAKE, 3, 1, 0xff, 0], &[]),
            (&[CHANGE_CIPHER_SPEC, 3, 1, 0, 1], &[]),
        ] {
            let hello = Hello::read(&mut &*input, false).await.expect("no more input is needed");
            assert_eq!(hello.message, expected);
            assert!(Hello::read(&mut &input[..input.len() - 1], false).await.is_err());
        }
    }
}

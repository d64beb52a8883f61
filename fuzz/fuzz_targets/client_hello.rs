//! Accepts a TLS connection on which a client sends the input, and compares with rustls alone.
//!
//! - The handshake ends when the input does.
//! - Each ClientHello that is hashed or signed is exactly one that the client has sent.
//! - A client gets at least as far as with rustls alone.
//! - The first ClientHello is not refused for its server name.
#![no_main]

use std::cell::RefCell;
use std::io;
use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::task::{self, Poll, Waker};

use libfuzzer_sys::fuzz_target;
use odd_server_name::{Configs, RestoringVerifier, restoring_provider};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::hash::{Context, Hash, HashAlgorithm, Output};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::NoServerSessionStorage;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, PeerMisbehaved, ServerConfig, SignatureScheme,
    SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite,
};
use stream::Stream;
use tls_info::TlsInfo;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio_rustls::TlsAcceptor;

#[path = "../../crates/base/net/src/tls/odd_server_name.rs"]
mod odd_server_name;

// These two modules replace those of the crate `net`.
mod stream {
    pub(crate) type Stream = tokio::io::DuplexStream;
}
mod tls_info {
    #[derive(Default)]
    pub(crate) struct TlsInfo {}
}

const HANDSHAKE: u8 = 22;
const CLIENT_HELLO: u8 = 1;
/// The start of an Ed25519 key in PKCS #8. Any 32 bytes may follow.
const KEY_PREFIX: &[u8] = b"\x30\x2e\x02\x01\0\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

static CONFIGS: LazyLock<Configs> = LazyLock::new(|| {
    let (provider, verifier) = (TlsInfo {}.provider(), Arc::new(RecordingVerifier));
    let restoring_verifier = Arc::new(RestoringVerifier(verifier.clone()));
    Configs {
        for_odd_names: config(restoring_provider(&provider), restoring_verifier),
        usual: config(provider, verifier),
    }
});

thread_local! {
    static AUTHENTICATED: RefCell<Vec<Vec<u8>>> = RefCell::default();
}

fuzz_target!(|data: &[u8]| {
    // A listener checks this before the handshake.
    if data.first() != Some(&HANDSHAKE) {
        return;
    }
    let ours = run(data, |stream| odd_server_name::accept(|_| &*CONFIGS, stream));
    let plain = run(data, |stream| TlsAcceptor::from(Arc::clone(&CONFIGS.usual)).accept(stream));

    let sent = handshake_bytes(data);
    let (first, rest) = split_message(&sent);
    let (second, _) = split_message(rest);
    for hello in &ours.authenticated {
        assert!(hello == first || hello == second, "the client has not sent {hello:02x?}");
    }
    assert!(!ours.has_answered || !ours.authenticated.is_empty(), "nothing was hashed");

    assert!(ours.authenticated.starts_with(&plain.authenticated), "{:?}", ours.error);
    assert!(ours.has_answered || !plain.has_answered, "{:?}", ours.error);

    let odd_name = Some(PeerMisbehaved::ServerNameMustContainOneHostName.into());
    if plain.error == odd_name && !ours.has_answered {
        assert_ne!(ours.error, odd_name);
    }
});

/// The result of a handshake.
struct Outcome {
    /// The ClientHellos that the server has hashed, or has checked a signature of.
    authenticated: Vec<Vec<u8>>,
    /// Whether the server has sent a handshake message.
    has_answered: bool,
    error: Option<Error>,
}

fn run<T>(input: &[u8], accept: impl AsyncFnOnce(Stream) -> io::Result<T>) -> Outcome {
    let handshake = pin!(async {
        let (mut client, server) = tokio::io::duplex(usize::MAX);
        client.write_all(input).await.expect("the stream is open");
        client.shutdown().await.expect("the stream is open");
        let error = accept(server).await.err().and_then(|error| error.downcast().ok());
        let has_answered = client.read_u8().await.ok() == Some(HANDSHAKE);
        Outcome { authenticated: AUTHENTICATED.take(), has_answered, error }
    });
    match handshake.poll(&mut task::Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => panic!("the server waits after the end of the input"),
    }
}

/// Returns the contents of all handshake records. The last one may lack its end.
fn handshake_bytes(mut records: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let [kind, _, _, high, low, rest @ ..] = records {
        let len = usize::from(u16::from_be_bytes([*high, *low])).min(rest.len());
        if *kind == HANDSHAKE {
            bytes.extend(&rest[..len]);
        }
        records = &rest[len..];
    }
    bytes
}

/// Returns the first handshake message, and the bytes after it.
fn split_message(bytes: &[u8]) -> (&[u8], &[u8]) {
    let [_, high, middle, low, ..] = *bytes else { return (bytes, &[]) };
    let len = 4 + u32::from_be_bytes([0, high, middle, low]) as usize;
    bytes.split_at(len.min(bytes.len()))
}

fn record_hello(messages: &[u8]) {
    if messages.first() == Some(&CLIENT_HELLO) {
        AUTHENTICATED.with_borrow_mut(|all| all.push(split_message(messages).0.to_vec()));
    }
}

fn config(
    provider: Arc<CryptoProvider>,
    verifier: Arc<dyn ClientCertVerifier>,
) -> Arc<ServerConfig> {
    let key = PrivateKeyDer::Pkcs8([KEY_PREFIX, &[1; 32]].concat().into());
    let key = provider.key_provider.load_private_key(key).expect("the key is valid");
    let pair = CertifiedKey::new(vec![b"no client reads this".to_vec().into()], key);
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("both versions have cipher suites")
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(pair)));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    Arc::new(config)
}

impl TlsInfo {
    /// Returns the usual provider, with hashes that record each ClientHello.
    fn provider(&self) -> Arc<CryptoProvider> {
        let recording = |common: &CipherSuiteCommon| CipherSuiteCommon {
            hash_provider: Box::leak(Box::new(RecordingHash(common.hash_provider))),
            ..*common
        };
        let mut provider = aws_lc_rs::default_provider();
        for suite in &mut provider.cipher_suites {
            match suite {
                SupportedCipherSuite::Tls12(suite) => {
                    let common = recording(&suite.common);
                    *suite = Box::leak(Box::new(Tls12CipherSuite { common, ..**suite }));
                }
                SupportedCipherSuite::Tls13(suite) => {
                    let common = recording(&suite.common);
                    *suite = Box::leak(Box::new(Tls13CipherSuite { common, ..**suite }));
                }
            }
        }
        Arc::new(provider)
    }
}

struct RecordingHash(&'static dyn Hash);

impl Hash for RecordingHash {
    fn start(&self) -> Box<dyn Context> {
        Box::new(RecordingContext(self.0.start()))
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

struct RecordingContext(Box<dyn Context>);

impl Context for RecordingContext {
    fn update(&mut self, data: &[u8]) {
        record_hello(data);
        self.0.update(data);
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

/// A verifier that accepts every client, and records the ClientHello that it has signed.
#[derive(Debug)]
struct RecordingVerifier;

impl ClientCertVerifier for RecordingVerifier {
    fn verify_tls12_signature(
        &self,
        message: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        record_hello(message);
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }
}

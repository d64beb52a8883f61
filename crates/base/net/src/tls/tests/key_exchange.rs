//! The choice of the group for the key exchange.

use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, HandshakeKind, RootCertStore};
use tokio_rustls::TlsConnector;

use super::*;

#[tokio::test]
async fn a_client_gets_its_first_group_without_a_second_round_trip() {
    let directory = TempDir::new();
    let authority = Authority::new("root");
    authority.issue(&directory, "server", 1, 365);
    let (cert_file, key_file) = (directory.path("server.crt"), directory.path("server.key"));
    let server = server(&TlsInfo { cert_file, key_file, ..TlsInfo::default() });
    let mut roots = RootCertStore::empty();
    roots.add(authority.0.der().clone()).expect("the certificate is valid");

    for (version, groups) in [
        (&TLS13, vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1]),
        (&TLS13, vec![X25519, SECP256R1, SECP384R1]),
        (&TLS13, vec![SECP256R1, SECP384R1, X25519]),
        (&TLS13, vec![SECP384R1, X25519]),
        (&TLS13, vec![SECP384R1]),
        (&TLS12, vec![X25519, SECP256R1, SECP384R1]),
        (&TLS12, vec![SECP384R1, SECP256R1]),
    ] {
        let usual = Arc::unwrap_or_clone(TlsInfo::default().provider());
        let provider = Arc::new(CryptoProvider { kx_groups: groups.clone(), ..usual });
        let config = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .expect("the configuration is valid")
            .with_root_certificates(roots.clone())
            .with_no_client_auth();
        let name = "localhost".try_into().expect("the name is valid");
        let (client_side, server_side, remote) = pair().await;
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, client_side);
        let (_accepted, stream) =
            tokio::join!(server.accept(server_side, Some(remote)), connecting);
        let (_, session) = stream.expect("the handshake succeeds").into_inner();
        let chosen = session.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(chosen, Some(groups[0].name()), "{groups:?}");
        assert_eq!(session.handshake_kind(), Some(HandshakeKind::Full), "{groups:?}");
    }
}

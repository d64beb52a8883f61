//! Handshakes between client and server, with certificates generated for each test.

mod key_exchange;
mod problems;
mod resumption;
mod rotation;

use std::cell::Cell;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    CustomExtension, DnType, ExtendedKeyUsagePurpose, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose,
    RevokedCertParams, SerialNumber,
};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::certificate_info::CertificateInfo;
use super::{
    AcceptedStream, ClientTls, Endpoint, Security, ServerTls, TlsInfo, now, self_signed_certificate,
};
use crate::stream::Stream;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

thread_local! {
    /// The time by which a test has advanced the clock of certificates.
    pub(super) static CLOCK_OFFSET: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// A temporary directory that is removed when this is dropped.
struct TempDir(PathBuf);

impl TempDir {
    fn new() -> TempDir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = format!("pintle-tls-{}-{number}", std::process::id());
        let directory = std::env::temp_dir().join(name);
        fs::create_dir_all(&directory).expect("the directory can be created");
        TempDir(directory)
    }

    fn path(&self, name: &str) -> OsString {
        self.0.join(name).into_os_string()
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A certificate authority.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new(name: &str) -> Authority {
        Authority::expiring_in(name, 3650)
    }

    /// Returns an authority that expires in this many days; negative for an expired one.
    fn expiring_in(name: &str, ends_in: i64) -> Authority {
        let mut params = CertificateParams::default();
        set_dates(&mut params, ends_in);
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let key = KeyPair::generate().expect("a key can be generated");
        Authority(CertifiedIssuer::self_signed(params, key).expect("the certificate can be signed"))
    }

    fn write(&self, path: &OsStr) {
        fs::write(path, self.0.pem()).expect("the write succeeds");
    }

    /// Issues a certificate and writes it and its key to `name.crt` and `name.key`.
    fn issue(&self, directory: &TempDir, name: &str, serial: u64, ends_in: i64) {
        let mut params = CertificateParams::new(["localhost".to_owned(), "127.0.0.1".to_owned()])
            .expect("the names are valid");
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(SerialNumber::from(serial));
        set_dates(&mut params, ends_in);
        let key = KeyPair::generate().expect("a key can be generated");
        let cert = params.signed_by(&key, &self.0).expect("the certificate can be signed");
        fs::write(directory.path(&format!("{name}.crt")), cert.pem()).expect("the write succeeds");
        fs::write(directory.path(&format!("{name}.key")), key.serialize_pem())
            .expect("the write succeeds");
    }

    fn revoke(&self, path: &OsStr, serials: &[u64]) {
        fs::write(path, self.revocation_list(serials).der()).expect("the write succeeds");
    }

    fn revocation_list(&self, serials: &[u64]) -> rcgen::CertificateRevocationList {
        let now = super::now();
        let revoked = serials.iter().map(|serial| RevokedCertParams {
            serial_number: SerialNumber::from(*serial),
            revocation_time: now.into(),
            reason_code: None,
            invalidity_date: None,
        });
        let list = CertificateRevocationListParams {
            this_update: now.into(),
            next_update: (now + DAY).into(),
            crl_number: SerialNumber::from(1_u64),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        list.signed_by(&self.0).expect("the certificate can be signed")
    }
}

/// Sets validity dates that end in this many days; negative for an expired certificate.
fn set_dates(params: &mut CertificateParams, ends_in: i64) {
    let days = DAY * u32::try_from(ends_in.abs()).expect("the number of days is small");
    let now = super::now();
    params.not_before = (now - DAY * 5).into();
    params.not_after = if ends_in < 0 { now - days } else { now + days }.into();
}

/// A server and a client certificate of the same authority.
struct TestFiles {
    directory: TempDir,
    authority: Authority,
}

impl TestFiles {
    fn new() -> TestFiles {
        let (directory, authority) = (TempDir::new(), Authority::new("root"));
        authority.write(&directory.path("ca.crt"));
        authority.issue(&directory, "server", 10, 365);
        authority.issue(&directory, "client", 11, 365);
        TestFiles { directory, authority }
    }

    fn info(&self, name: &str) -> TlsInfo {
        TlsInfo {
            cert_file: self.directory.path(&format!("{name}.crt")),
            key_file: self.directory.path(&format!("{name}.key")),
            trusted_ca_file: self.directory.path("ca.crt"),
            ..TlsInfo::default()
        }
    }
}

/// Returns both ends of a TCP connection, and the client's address.
async fn pair() -> (Stream, Stream, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("the address can be bound");
    let address = listener.local_addr().expect("the socket is bound");
    let (client_side, accepted) = tokio::join!(TcpStream::connect(address), listener.accept());
    let (server_side, remote) = accepted.expect("a connection is accepted");
    (Stream::Tcp(client_side.expect("the connection succeeds")), Stream::Tcp(server_side), remote)
}

/// Connects and transfers a byte. Returns the client's common name and stream, or its error.
async fn connect(
    server: &Arc<ServerTls>,
    client: &Arc<ClientTls>,
) -> Result<(Option<Arc<str>>, Stream), std::io::Error> {
    let (client_side, server_side, remote) = pair().await;
    let accepted = async {
        let secured = server.accept(server_side, Some(remote)).await;
        let AcceptedStream { mut stream, is_tls, certificate } = secured?;
        assert!(is_tls);
        stream.write_all(b"!").await.ok()?;
        stream.flush().await.ok()?;
        Some((certificate.map(|it| Arc::from(it.common_name)), stream))
    };
    let result = async {
        let mut stream = client.secure(client_side, "localhost").await?;
        let mut byte = [0];
        stream.read_exact(&mut byte).await?;
        Ok(stream)
    };
    let (accepted, result): (_, Result<_, std::io::Error>) = tokio::join!(accepted, result);
    let stream = result?;
    Ok((accepted.expect("the server has sent a byte").0, stream))
}

async fn is_refused(server: &Arc<ServerTls>, client: &Arc<ClientTls>) -> bool {
    connect(server, client).await.is_err()
}

fn server(info: &TlsInfo) -> Arc<ServerTls> {
    ServerTls::new(info, Endpoint::Client).expect("the files are valid")
}

fn client(info: &TlsInfo) -> Arc<ClientTls> {
    ClientTls::new(info, &[]).expect("the files are valid")
}

#[tokio::test]
async fn identifies_clients_by_their_certificate() {
    let files = TestFiles::new();
    let server = server(&files.info("server"));
    let trusted = client(&files.info("client"));
    let (name, _) = connect(&server, &trusted).await.expect("the connection is accepted");
    assert_eq!(name.as_deref(), Some("client"));
    let anonymous =
        TlsInfo { trusted_ca_file: files.directory.path("ca.crt"), ..TlsInfo::default() };
    assert!(is_refused(&server, &client(&anonymous)).await);
    // The second connection resumes the session, which also has the client's certificate.
    let (name, _) = connect(&server, &trusted).await.expect("the connection is accepted again");
    assert_eq!(name.as_deref(), Some("client"));
}

#[tokio::test]
async fn refuses_certificates_of_an_expired_authority() {
    let files = TestFiles::new();
    let expired = Authority::expiring_in("expired", -1);
    expired.issue(&files.directory, "old-server", 20, 365);
    expired.issue(&files.directory, "old-client", 21, 365);
    let both = files.directory.path("both.crt");
    fs::write(&both, [files.authority.0.pem(), expired.0.pem()].concat())
        .expect("the write succeeds");
    expired.write(&files.directory.path("expired.crt"));
    let (expired, info) = (files.directory.path("expired.crt"), |name| files.info(name));
    let with = |name, trusted_ca_file: &OsString| TlsInfo {
        trusted_ca_file: trusted_ca_file.clone(),
        ..info(name)
    };
    let trusted = client(&files.info("client"));
    connect(&server(&with("server", &both)), &trusted).await.expect("the other CA has not expired");
    let old = client(&info("old-client"));
    assert!(is_refused(&server(&with("server", &both)), &old).await);
    assert!(is_refused(&server(&with("server", &expired)), &old).await);
    // Clients check the server's authority in the same way.
    assert!(is_refused(&server(&info("old-server")), &client(&with("client", &both))).await);
}

/// Returns the path of a file in `fixtures`, generated with OpenSSL 3.0.
fn fixture(name: &str) -> OsString {
    format!("{}/src/tls/fixtures/{name}", env!("CARGO_MANIFEST_DIR")).into()
}

#[tokio::test]
async fn accepts_client_certificates_of_x509_version_1() {
    let files = TestFiles::new();
    let version1 = TlsInfo {
        cert_file: fixture("version1.pem"),
        key_file: fixture("version1.key"),
        trusted_ca_file: fixture("version1-ca.pem"),
        // The certificate has no host names.
        insecure_skip_verify: true,
        ..TlsInfo::default()
    };
    for without_tls13 in [false, true] {
        let info = TlsInfo { without_tls13, ..version1.clone() };
        let (name, _) =
            connect(&server(&info), &client(&info)).await.expect("the connection is accepted");
        assert_eq!(name.as_deref(), Some("localhost"));
    }
    let other_ca = server(&files.info("server"));
    assert!(is_refused(&other_ca, &client(&version1)).await, "the other CA has not issued it");
    let wrong_key = TlsInfo { key_file: files.directory.path("client.key"), ..version1 };
    assert!(ServerTls::new(&wrong_key, Endpoint::Client).is_err(), "the key does not match");
}

#[test]
fn names_the_key_that_cannot_be_used() {
    let files = TestFiles::new();
    let handshake_error = |cert_file: OsString, key_file: OsString| {
        let info = TlsInfo { cert_file, key_file, ..TlsInfo::default() };
        ServerTls::new(&info, Endpoint::Client).expect_err("the key cannot be used").to_string()
    };
    let encrypted = files.directory.path("encrypted.key");
    let pem = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    fs::write(&encrypted, pem).expect("the write succeeds");
    let text = handshake_error(files.directory.path("server.crt"), encrypted.clone());
    assert!(
        text.starts_with(&format!("{}: the private key is encrypted", encrypted.display())),
        "{text}"
    );
    let text = handshake_error(fixture("short-rsa.pem"), fixture("short-rsa.key"));
    assert!(text.contains("has an RSA key of 1024 bits, which pintle does not support"), "{text}");
}

#[tokio::test]
async fn sends_no_alert_to_plain_text_clients() {
    let server = server(&TestFiles::new().info("server"));
    let (mut client_side, server_side, remote) = pair().await;
    client_side.write_all(b"P").await.expect("the write succeeds");
    assert!(server.accept(server_side, Some(remote)).await.is_none());
    let mut received = Vec::new();
    // The connection may be reset, because the server has not read everything.
    let _ = client_side.read_to_end(&mut received).await;
    assert_eq!(received, b"");
}

/// Returns a certificate with the name `localhost` and a second, truncated name.
fn params_with_truncated_name(common_name: &str) -> CertificateParams {
    const SUBJECT_ALTERNATIVE_NAME: [u64; 4] = [2, 5, 29, 17];
    let names = b"\x30\x0d\x82\x09localhost\x82\x7f".to_vec();
    let names = CustomExtension::from_oid_content(&SUBJECT_ALTERNATIVE_NAME, names);
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.custom_extensions = vec![names];
    params
}

#[tokio::test]
async fn refuses_a_malformed_server_certificate() {
    let files = TestFiles::new();
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = params_with_truncated_name("half")
        .signed_by(&key, &files.authority.0)
        .expect("the certificate can be signed");
    let cert = cert.der().clone();
    assert_eq!(CertificateInfo::parse(&cert), None);

    let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a valid key");
    let provider = files.info("client").provider();
    let key = provider.key_provider.load_private_key(key).expect("a valid key");
    let config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&files.info("client").versions())
        .expect("the configuration is valid")
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![cert], key))));
    let (client_side, server_side, _) = pair().await;
    let (server, dialer) = (TlsAcceptor::from(Arc::new(config)), client(&files.info("client")));
    let (_, result) =
        tokio::join!(server.accept(server_side), dialer.secure(client_side, "localhost"));
    assert_eq!(
        result.expect_err("the second name is truncated").to_string(),
        "tls: failed to verify certificate: x509: extension 2.5.29.17 is malformed"
    );
}

/// Writes a self-signed CA certificate for this host with these purposes.
fn write_self_signed(
    directory: &TempDir,
    host: &str,
    purposes: &[ExtendedKeyUsagePurpose],
) -> TlsInfo {
    let mut params = CertificateParams::new([host.to_owned()]).expect("the names are valid");
    params.distinguished_name.push(DnType::CommonName, "root");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.extended_key_usages = purposes.to_vec();
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = params.self_signed(&key).expect("the certificate can be signed");
    let (cert_file, key_file) = (directory.path("own.crt"), directory.path("own.key"));
    fs::write(&cert_file, cert.pem()).expect("the write succeeds");
    fs::write(&key_file, key.serialize_pem()).expect("the write succeeds");
    TlsInfo { trusted_ca_file: cert_file.clone(), cert_file, key_file, ..TlsInfo::default() }
}

#[tokio::test]
async fn accepts_one_certificate_as_server_client_and_authority() {
    let directory = TempDir::new();
    for purposes in [
        vec![],
        vec![ExtendedKeyUsagePurpose::Any],
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
    ] {
        let self_signed = write_self_signed(&directory, "localhost", &purposes);
        let (name, _) = connect(&server(&self_signed), &client(&self_signed))
            .await
            .expect("the connection is accepted");
        assert_eq!(name.as_deref(), Some("root"));
    }
}

#[tokio::test]
async fn checks_purpose_and_name_of_certificates_among_the_authorities() {
    let directory = TempDir::new();
    for purpose in [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth] {
        let self_signed = write_self_signed(&directory, "localhost", &[purpose]);
        assert!(is_refused(&server(&self_signed), &client(&self_signed)).await);
    }
    let elsewhere = write_self_signed(&directory, "elsewhere", &[]);
    assert!(is_refused(&server(&elsewhere), &client(&elsewhere)).await);
    let named = TlsInfo { server_name: "elsewhere".to_owned(), ..elsewhere.clone() };
    connect(&server(&elsewhere), &client(&named)).await.expect("the connection is accepted");
}

#[tokio::test]
async fn server_name_replaces_the_dialled_host() {
    let files = TestFiles::new();
    let params = CertificateParams::new(["example.com".to_owned()]).expect("the names are valid");
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = params.signed_by(&key, &files.authority.0).expect("the certificate can be signed");
    fs::write(files.directory.path("domain.crt"), cert.pem()).expect("the write succeeds");
    fs::write(files.directory.path("domain.key"), key.serialize_pem()).expect("the write succeeds");
    let server = server(&files.info("domain"));
    for (name, is_accepted) in [("example.com", true), ("", false), ("example.org", false)] {
        let dialer = client(&TlsInfo { server_name: name.to_owned(), ..files.info("client") });
        let (client_side, server_side, remote) = pair().await;
        let host = remote.ip().to_string();
        let (_, result) = tokio::join!(
            server.accept(server_side, Some(remote)),
            dialer.secure(client_side, &host)
        );
        assert_eq!(result.is_ok(), is_accepted, "{name:?}: {:?}", result.err());
    }
}

#[tokio::test]
async fn requests_no_client_certificate_without_authorities() {
    let files = TestFiles::new();
    let server = server(&TlsInfo { trusted_ca_file: OsString::new(), ..files.info("server") });
    let anonymous =
        TlsInfo { trusted_ca_file: files.directory.path("ca.crt"), ..TlsInfo::default() };
    let (name, _) =
        connect(&server, &client(&anonymous)).await.expect("the connection is accepted");
    assert_eq!(name, None);
}

#[tokio::test]
async fn both_sides_refuse_unknown_and_expired_certificates() {
    let files = TestFiles::new();
    let other = Authority::new("other");
    other.issue(&files.directory, "stranger", 12, 365);
    files.authority.issue(&files.directory, "late", 13, -1);
    let trusted_server = server(&files.info("server"));
    assert!(is_refused(&trusted_server, &client(&files.info("stranger"))).await);
    assert!(is_refused(&trusted_server, &client(&files.info("late"))).await);
    let trusted = client(&files.info("client"));
    assert!(is_refused(&server(&files.info("stranger")), &trusted).await);
    assert!(is_refused(&server(&files.info("late")), &trusted).await);
    let unverified = TlsInfo { insecure_skip_verify: true, ..files.info("client") };
    assert!(!is_refused(&server(&files.info("stranger")), &client(&unverified)).await);
    let elsewhere = TlsInfo { server_name: "example.com".to_owned(), ..files.info("client") };
    assert!(is_refused(&trusted_server, &client(&elsewhere)).await);
}

#[tokio::test]
async fn refuses_an_authority_with_the_name_of_a_trusted_one() {
    let files = TestFiles::new();
    Authority::new("root").issue(&files.directory, "stranger", 12, 365);
    let received = |server, client| async move {
        connect(&server, &client).await.expect_err("the issuer is unknown").to_string()
    };
    assert_eq!(
        received(server(&files.info("server")), client(&files.info("stranger"))).await,
        "remote error: tls: unknown certificate authority"
    );
    assert_eq!(
        received(server(&files.info("stranger")), client(&files.info("client"))).await,
        "tls: failed to verify certificate: x509: certificate signed by unknown authority"
    );
}

#[tokio::test]
async fn accepts_only_allowed_common_names_and_hostnames() {
    let files = TestFiles::new();
    let trusted = client(&files.info("client"));
    let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<_>>();
    for (cns, hosts, allowed) in [
        (names(&["x", "client"]), names(&[]), true),
        (names(&["x"]), names(&[]), false),
        (names(&[]), names(&["x", "localhost"]), true),
        (names(&[]), names(&["127.0.0.1"]), true),
        (names(&[]), names(&["x", "127.0.0.2"]), false),
    ] {
        let settings = format!("{cns:?} {hosts:?}");
        let info = TlsInfo { allowed_cns: cns, allowed_hostnames: hosts, ..files.info("server") };
        let received = connect(&server(&info), &trusted).await.err().map(|error| error.to_string());
        let expected = (!allowed).then(|| "remote error: tls: bad certificate".to_owned());
        assert_eq!(received, expected, "{settings}");
    }
    // Clients check the server's common name, too.
    let restricted = TlsInfo { allowed_cns: names(&["client"]), ..files.info("client") };
    let received = connect(&server(&files.info("server")), &client(&restricted))
        .await
        .expect_err("the common name is not allowed");
    assert_eq!(received.to_string(), "client certificate authentication failed");
    let both = TlsInfo {
        allowed_cns: names(&["a"]),
        allowed_hostnames: names(&["b"]),
        ..files.info("server")
    };
    let error = ServerTls::new(&both, Endpoint::Client)
        .expect_err("the settings exclude each other")
        .to_string();
    assert_eq!(
        error,
        "AllowedCNs and AllowedHostnames are mutually exclusive (cns=[\"a\"], hostnames=[\"b\"])"
    );
}

#[tokio::test]
async fn refuses_revoked_certificates_on_resumed_sessions() {
    let files = TestFiles::new();
    let crl = files.directory.path("crl.der");
    files.authority.revoke(&crl, &[99]);
    let server = server(&TlsInfo { crl_file: crl.clone(), ..files.info("server") });
    let trusted = client(&files.info("client"));
    assert!(!is_refused(&server, &trusted).await);
    fs::write(&crl, b"half").expect("the write succeeds");
    assert!(is_refused(&server, &trusted).await, "the new list may revoke the certificate");
    fs::remove_file(&crl).expect("the file exists");
    assert!(is_refused(&server, &trusted).await);
    files.authority.revoke(&crl, &[99]);
    assert!(!is_refused(&server, &trusted).await);
    files.authority.revoke(&crl, &[99, 11]);
    assert!(is_refused(&server, &trusted).await);
    files.authority.revoke(&crl, &[]);
    assert!(!is_refused(&server, &trusted).await);
}

#[tokio::test]
async fn a_short_serial_number_counts_only_for_the_issuer_of_its_list() {
    let files = TestFiles::new();
    let (crl, long) = (files.directory.path("crl.der"), 1 << 56);
    for (serial, signer, is_revoked) in [
        (long - 1, "root", true),
        (long - 1, "ROOT ", true),
        (long - 1, "other", false),
        (long, "other", true),
    ] {
        files.authority.issue(&files.directory, "client", serial, 365);
        Authority::new(signer).revoke(&crl, &[serial]);
        let server = server(&TlsInfo { crl_file: crl.clone(), ..files.info("server") });
        let is_refused = is_refused(&server, &client(&files.info("client"))).await;
        assert_eq!(is_refused, is_revoked, "{serial:x} in the list of {signer}");
    }
}

#[test]
fn the_summary_of_a_revocation_list_depends_only_on_its_entries() {
    let files = TestFiles::new();
    let crl = files.directory.path("crl.der");
    let summary = |serials: &[u64]| {
        files.authority.revoke(&crl, serials);
        let info = TlsInfo { crl_file: crl.clone(), ..files.info("server") };
        server(&info);
        info.files.revocation_summary(&info).expect("the server has a list")
    };
    assert_eq!(summary(&[1, 2]), summary(&[2, 1]));
    assert_ne!(summary(&[1, 2]), summary(&[1, 3]));
}

#[tokio::test]
async fn all_revocation_lists_of_a_pem_file_count() {
    let files = TestFiles::new();
    let crl = files.directory.path("crl.pem");
    let pem = |serial| files.authority.revocation_list(&[serial]).pem().expect("a valid list");
    for (serial, is_revoked) in [(11, true), (98, false)] {
        fs::write(&crl, pem(99) + &pem(serial)).expect("the write succeeds");
        let server = server(&TlsInfo { crl_file: crl.clone(), ..files.info("server") });
        assert_eq!(is_refused(&server, &client(&files.info("client"))).await, is_revoked);
    }
}

#[tokio::test]
async fn uses_changed_files_from_the_next_handshake() {
    let files = TestFiles::new();
    let (server, trusted) = (server(&files.info("server")), client(&files.info("client")));
    let (_, old) = connect(&server, &trusted).await.expect("the connection is accepted");
    let first = presented_certificate(&old);
    // A certificate is not used until its key has been replaced, too.
    let other = TempDir::new();
    files.authority.issue(&other, "server", 20, 365);
    fs::copy(other.path("server.crt"), files.directory.path("server.crt"))
        .expect("the file can be copied");
    let (_, stream) = connect(&server, &trusted).await.expect("the connection is accepted");
    assert_eq!(presented_certificate(&stream), first);
    fs::copy(other.path("server.key"), files.directory.path("server.key"))
        .expect("the file can be copied");
    let (_, stream) = connect(&server, &trusted).await.expect("the connection is accepted");
    assert_ne!(presented_certificate(&stream), first);

    // A truncated CA file is ignored; a valid one adds or withdraws authorities at once.
    let ca = files.directory.path("ca.crt");
    let original = fs::read(&ca).expect("the file can be read");
    fs::write(&ca, &original[..original.len() / 2]).expect("the write succeeds");
    assert!(!is_refused(&server, &trusted).await);
    let next = Authority::new("next");
    let both = [original.as_slice(), next.0.pem().as_bytes()].concat();
    fs::write(&ca, both).expect("the write succeeds");
    next.issue(&files.directory, "next", 30, 365);
    let new = client(&files.info("next"));
    assert!(!is_refused(&server, &new).await);
    assert!(!is_refused(&server, &trusted).await);
    next.issue(&files.directory, "server", 31, 365);
    fs::write(&ca, next.0.pem()).expect("the write succeeds");
    let unverified = TlsInfo { insecure_skip_verify: true, ..files.info("client") };
    assert!(is_refused(&server, &client(&unverified)).await);
}

/// Returns the certificate that the server has presented.
fn presented_certificate(stream: &Stream) -> Vec<u8> {
    let Stream::Tls(stream, _) = stream else { panic!("no TLS: {stream:?}") };
    let (_, session) = stream.get_ref();
    session.peer_certificates().expect("the server has presented a certificate")[0].to_vec()
}

#[tokio::test]
async fn peer_certificates_must_match_the_remote_address() {
    let files = TestFiles::new();
    let info = files.info("server");
    let trusted = client(&files.info("client"));
    let peers = |info| ServerTls::new(info, Endpoint::Peer).expect("the files are valid");
    assert!(!is_refused(&peers(&info), &trusted).await, "the certificate has 127.0.0.1");

    let mut params = CertificateParams::new(["192.0.2.1".to_owned()]).expect("the names are valid");
    params.distinguished_name.push(DnType::CommonName, "far");
    let key = KeyPair::generate().expect("a key can be generated");
    let cert = params.signed_by(&key, &files.authority.0).expect("the certificate can be signed");
    fs::write(files.directory.path("far.crt"), cert.pem()).expect("the write succeeds");
    fs::write(files.directory.path("far.key"), key.serialize_pem()).expect("the write succeeds");
    let server_side = client(&files.info("far"));
    assert!(is_refused(&peers(&info), &server_side).await);
    let skips = TlsInfo { skip_client_san_verify: true, ..info.clone() };
    assert!(!is_refused(&peers(&skips), &server_side).await);
    assert!(!is_refused(&server(&info), &server_side).await, "clients may come from anywhere");
}

#[tokio::test]
async fn honours_tls_versions_and_cipher_suites() {
    let files = TestFiles::new();
    let old = TlsInfo { without_tls13: true, ..files.info("client") };
    let new = TlsInfo { without_tls12: true, ..files.info("server") };
    assert!(is_refused(&server(&new), &client(&old)).await);
    assert!(!is_refused(&server(&files.info("server")), &client(&old)).await);
    let suite = "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256".to_owned();
    // The test certificates have ECDSA keys.
    let rsa_only = TlsInfo { cipher_suites: vec![suite], ..files.info("server") };
    assert!(is_refused(&server(&rsa_only), &client(&old)).await);
    assert!(!is_refused(&server(&rsa_only), &client(&files.info("client"))).await);
}

#[tokio::test]
async fn one_port_serves_tls_and_plain_text() {
    let files = TestFiles::new();
    let either = Security::Either(server(&files.info("server")));
    let (mut client_side, server_side, remote) = pair().await;
    client_side.write_all(b"GET").await.expect("the write succeeds");
    let mut secured =
        either.secure(server_side, Some(remote)).await.expect("the connection is accepted");
    assert!(!secured.is_tls);
    let mut received = [0; 3];
    secured.stream.read_exact(&mut received).await.expect("the read succeeds");
    assert_eq!(&received, b"GET");

    let (client_side, server_side, remote) = pair().await;
    let trusted = client(&files.info("client"));
    let (secured, stream) = tokio::join!(
        either.secure(server_side, Some(remote)),
        trusted.secure(client_side, "localhost")
    );
    assert!(secured.expect("the connection is accepted").is_tls);
    stream.expect("the handshake succeeds");
}

#[tokio::test]
async fn refuses_plain_text_and_closed_connections() {
    let files = TestFiles::new();
    let server = server(&files.info("server"));
    let (mut client_side, server_side, remote) = pair().await;
    client_side.write_all(b"GET / HTTP/1.1\r\n\r\n").await.expect("the write succeeds");
    assert!(server.accept(server_side, Some(remote)).await.is_none());
    let (client_side, server_side, remote) = pair().await;
    drop(client_side);
    assert!(server.accept(server_side, Some(remote)).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_silent_client_times_out() {
    let files = TestFiles::new();
    let server = server(&files.info("server"));
    let (_near, server_side, remote) = pair().await;
    assert!(server.accept(server_side, Some(remote)).await.is_none());
}

#[tokio::test]
async fn generated_certificates_work_and_are_reused() {
    let directory = TempDir::new();
    let hosts = ["127.0.0.1".to_owned(), "localhost".to_owned(), String::new()];
    // The path is not valid UTF-8.
    let fixtures = directory.0.join(OsStr::from_bytes(b"donn\xe9es/client"));
    let generated =
        self_signed_certificate(&fixtures, &hosts, 1).expect("a certificate is generated");
    assert!(generated.expires_if_generated.is_some_and(|until| until > now() + DAY * 364));
    let again = self_signed_certificate(&fixtures, &hosts, 1).expect("the certificate exists");
    assert_eq!((again.expires_if_generated, &again.info), (None, &generated.info));
    assert!(Path::new(&generated.info.key_file).starts_with(&directory.0));
    assert!(!is_refused(&server(&generated.info), &client(&generated.info)).await);
    let refused = self_signed_certificate(&directory.0, &hosts, 0)
        .expect_err("the validity is zero")
        .to_string();
    assert_eq!(refused, "selfSignedCertValidity is invalid,it should be greater than 0");
}

#[test]
fn refuses_missing_and_invalid_files() {
    let files = TestFiles::new();
    let error = |info: &TlsInfo| {
        ServerTls::new(info, Endpoint::Client).expect_err("the files are invalid").to_string()
    };
    let trusted_server = files.info("server");
    let keyless = TlsInfo { key_file: OsString::new(), ..trusted_server.clone() };
    let cert = trusted_server.cert_file.display();
    assert_eq!(
        error(&keyless),
        format!("KeyFile and CertFile must both be present[key: , cert: {cert}]")
    );
    let half =
        TlsInfo { client_cert_file: trusted_server.cert_file.clone(), ..trusted_server.clone() };
    assert!(error(&half).starts_with("ClientKeyFile and ClientCertFile must both be present"));
    let absent = TlsInfo { cert_file: "/nowhere".into(), ..trusted_server.clone() };
    assert_eq!(error(&absent), "open /nowhere: no such file or directory");
    let wrong = TlsInfo { key_file: files.directory.path("client.key"), ..trusted_server.clone() };
    assert!(error(&wrong).contains("do not go together"), "{}", error(&wrong));
    let no_authority =
        TlsInfo { trusted_ca_file: trusted_server.key_file.clone(), ..trusted_server };
    assert!(error(&no_authority).contains("no certificate in it"));
}

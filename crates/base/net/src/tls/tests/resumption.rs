//! Sessions that are resumed after a certificate has expired.

use rustls::HandshakeKind;

use super::{Authority, CLOCK_OFFSET, DAY, TestFiles, client, connect, server};
use crate::stream::Stream;
use crate::tls::TlsInfo;

/// Returns files whose authority expires tomorrow, long before the other certificates.
fn files_of_expiring_authority() -> TestFiles {
    let mut files = TestFiles::new();
    files.authority = Authority::expiring_in("root", 1);
    files.authority.write(&files.directory.path("ca.crt"));
    files.authority.issue(&files.directory, "server", 10, 365);
    files.authority.issue(&files.directory, "client", 11, 365);
    files
}

#[tokio::test]
async fn each_side_refuses_to_resume_after_the_authority_has_expired() {
    let files = files_of_expiring_authority();
    let trusting_client = TlsInfo { insecure_skip_verify: true, ..files.info("client") };
    let trusting_server = TlsInfo { trusted_ca_file: "".into(), ..files.info("server") };
    for (of_server, of_client) in
        [(files.info("server"), trusting_client), (trusting_server, files.info("client"))]
    {
        CLOCK_OFFSET.take();
        let (server, client) = (server(&of_server), client(&of_client));
        connect(&server, &client).await.expect("the authority is valid");
        let (_, stream) = connect(&server, &client).await.expect("the authority is valid");
        let Stream::Tls(stream, _) = stream else { panic!("no TLS: {stream:?}") };
        assert_eq!(stream.get_ref().1.handshake_kind(), Some(HandshakeKind::Resumed));
        CLOCK_OFFSET.set(DAY * 2);
        connect(&server, &client).await.expect_err("the authority has expired");
    }
}

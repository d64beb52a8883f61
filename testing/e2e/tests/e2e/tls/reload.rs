//! Changed certificate files are used for the next connections, without a restart.

use std::fs;
use std::sync::mpsc::{TryRecvError, channel};

use pintle_e2e::{CertificateAuthority, Member, Server, TempDir};

use super::{as_strs, assert_rejected, authority, client_flags, run_etcdctl};
use crate::timing::TIMEOUT;

#[test]
#[ignore = "needs etcd"]
fn certificates_are_reloaded_without_refused_connections() {
    let (pintle, etcdctl) = (Server::pintle(), pintle_e2e::etcd_binary("etcdctl"));
    let temp_dir = TempDir::new("tls-reload");
    let authority = authority(temp_dir.path());
    authority.issue("friend", 12).unwrap();
    let flags = client_flags(&authority);
    let member = Member::start(&pintle, temp_dir.path(), &as_strs(&flags)).unwrap();
    let is_served = |authority: &CertificateAuthority, name| {
        run_etcdctl(&etcdctl, &member, authority, Some(name), &["put", "a", "b"]).code == 0
    };
    let assert_refused = |authority: &CertificateAuthority, reason| {
        assert_rejected(&etcdctl, &member, authority, Some("client"), reason);
    };
    let serve_friend = || assert!(is_served(&authority, "friend"), "{}", member.log_tail());
    std::thread::scope(|scope| {
        // The load ends when the sender is dropped, also by a failed assertion.
        let (_running, ended) = channel::<()>();
        scope.spawn(move || {
            serve_friend();
            while ended.try_recv() == Err(TryRecvError::Empty) {
                serve_friend();
            }
        });
        assert!(is_served(&authority, "client"));
        // Replaces the certificate first and then its key.
        let next = CertificateAuthority::new(&temp_dir.join("next")).unwrap();
        for serial in 20..23 {
            authority.issue("server", serial).unwrap();
            assert!(is_served(&authority, "client"));
        }
        // Revokes a client certificate, and accepts it again.
        authority.revoke(&[11]).unwrap();
        assert_refused(&authority, "transport: certificate serial ");
        authority.revoke(&[]).unwrap();
        assert!(is_served(&authority, "client"));
        // A truncated bundle is ignored; a complete one with two authorities is used.
        let whole = authority.pem();
        next.issue("client", 30).unwrap();
        // This client already trusts the member.
        fs::write(next.file("ca.crt"), &whole).unwrap();
        let trusted = authority.file("trusted.crt");
        fs::write(&trusted, &whole[..whole.len() / 2]).unwrap();
        assert_refused(&next, "tls: ");
        assert!(is_served(&authority, "client"), "the previous authorities stay trusted");
        fs::write(&trusted, format!("{whole}{}", next.pem())).unwrap();
        assert!(is_served(&next, "client"));
        assert!(is_served(&authority, "client"));
    });
    fs::write(authority.file("crl.der"), b"half").unwrap();
    // An invalid revocation list lets nobody in.
    assert_refused(&authority, "crl.der");
    assert!(member.log().contains("cannot be used; their previous content stays in use"));
}

#[test]
fn a_replaced_authority_stays_trusted_and_is_reported() {
    let (pintle, temp_dir) = (Server::pintle(), TempDir::new("tls-replaced"));
    let old = authority(temp_dir.path());
    let member = Member::start(&pintle, temp_dir.path(), &as_strs(&client_flags(&old))).unwrap();
    let diagnose = || {
        let output = run_etcdctl(&pintle.path, &member, &old, Some("client"), &["diagnose"]);
        assert!(output.stdout.contains("linearizable read"), "{}{}", output.stdout, output.stderr);
        output.stdout
    };
    let new = CertificateAuthority::new(&temp_dir.join("new")).unwrap();
    fs::write(old.file("trusted.crt"), new.pem()).unwrap();
    // The member notices the change without a connection.
    let is_logged = || member.log().contains("has left its file and stays trusted").then_some(());
    assert!(pintle_e2e::wait_until(TIMEOUT, is_logged).is_some(), "{}", member.log_tail());
    assert!(diagnose().contains("trusts an authority that has left"));
    fs::write(old.file("trusted.crt"), old.pem()).unwrap();
    assert!(!diagnose().contains("trusts an authority"));
}

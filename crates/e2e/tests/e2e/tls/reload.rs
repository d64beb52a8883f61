//! Changed certificate files are used for the next connections, without a restart.

use std::fs;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use e2e::{CertificateAuthority, Member, Server, TempDir};

use super::{REFUSED, SERVED, as_strs, authority, client_flags, run_etcdctl};

#[test]
#[ignore = "needs etcd"]
fn certificates_are_reloaded_without_refused_connections() {
    let (pintle, etcdctl) = (Server::pintle(), e2e::etcd_binary("etcdctl"));
    let temp_dir = TempDir::new("tls-reload");
    let authority = authority(temp_dir.path());
    authority.issue("friend", 12).unwrap();
    let flags = client_flags(&authority);
    let member = Member::start(&pintle, temp_dir.path(), &as_strs(&flags)).unwrap();
    let put = |authority: &CertificateAuthority, name: &str, time_limit| {
        run_etcdctl(&etcdctl, &member, authority, Some(name), &["put", "a", "b"], time_limit).code
    };
    let is_served = |authority: &CertificateAuthority, name| put(authority, name, SERVED) == 0;
    let is_refused = |authority: &CertificateAuthority, name| put(authority, name, REFUSED) != 0;
    let (done, count) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let load = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                assert!(is_served(&authority, "friend"), "{}", member.log_tail());
                count.fetch_add(1, Ordering::Relaxed);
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
        assert!(is_refused(&authority, "client"));
        authority.revoke(&[]).unwrap();
        assert!(is_served(&authority, "client"));
        // A truncated bundle is ignored; a complete one with two authorities is used.
        let whole = authority.pem();
        next.issue("client", 30).unwrap();
        // This client already trusts the member.
        fs::write(next.file("ca.crt"), &whole).unwrap();
        let trusted = authority.file("trusted.crt");
        fs::write(&trusted, &whole[..whole.len() / 2]).unwrap();
        assert!(is_refused(&next, "client"));
        assert!(is_served(&authority, "client"), "the previous authorities stay trusted");
        fs::write(&trusted, format!("{whole}{}", next.pem())).unwrap();
        assert!(is_served(&next, "client"));
        assert!(is_served(&authority, "client"));
        done.store(true, Ordering::Relaxed);
        load.join().unwrap();
    });
    fs::write(authority.file("crl.der"), b"half").unwrap();
    assert!(is_refused(&authority, "client"), "an invalid revocation list lets nobody in");
    assert!(count.load(Ordering::Relaxed) > 0);
    assert!(member.log().contains("cannot be used; what they said before holds"));
}

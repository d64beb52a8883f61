//! Files that are replaced one after the other.

use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{Authority, CLOCK_OFFSET, DAY, TempDir, client, is_refused, pair, server};
use crate::tls::OutdatedReason::{
    self, InvalidAuthorities, InvalidPair, InvalidRevocationList, KeptAuthority, UnknownAuthority,
};
use crate::tls::{ClientTls, ServerTls, TlsInfo};

const SERIAL: u64 = 10;

struct Member {
    directory: TempDir,
    info: TlsInfo,
    server: Arc<ServerTls>,
    dialer: Arc<ClientTls>,
}

impl Member {
    fn start(issuer: &Authority, trusted: &Authority, is_for_peers: bool) -> Member {
        let directory = TempDir::new();
        issuer.issue(&directory, "own", SERIAL, 30);
        trusted.write(&directory.path("ca.crt"));
        trusted.revoke(&directory.path("crl"), &[]);
        let info = TlsInfo {
            cert_file: directory.path("own.crt"),
            key_file: directory.path("own.key"),
            trusted_ca_file: directory.path("ca.crt"),
            crl_file: directory.path("crl"),
            is_for_peers,
            ..TlsInfo::default()
        };
        Member { directory, server: server(&info), dialer: client(&info), info }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.directory.path(name), content).expect("the write succeeds");
        self.info.files.reload();
    }

    fn trust(&self, authorities: &[&Authority]) {
        self.write("ca.crt", authorities.iter().map(|it| it.0.pem()).collect::<String>());
    }

    fn renew(&self, issuer: &Authority) {
        issuer.issue(&self.directory, "own", SERIAL + 1, 365);
        self.info.files.reload();
    }

    fn outdated(&self) -> Vec<OutdatedReason> {
        self.info.files.reload();
        self.info.files.outdated().into_iter().map(|(_, reason)| reason).collect()
    }

    async fn accepts(&self, issuer: &Authority) -> bool {
        let other = Member::start(issuer, issuer, false);
        let info = TlsInfo { insecure_skip_verify: true, ..other.info.clone() };
        !is_refused(&self.server, &client(&info)).await
    }
}

fn authorities() -> [Authority; 3] {
    ["a", "b", "c"].map(Authority::new)
}

/// Each word is the order in which a member has got its new authority, certificate and key so far.
#[tokio::test]
async fn any_three_members_have_a_quorum_in_any_order_of_the_files() {
    let ([old, new, _], next) = (authorities(), TempDir::new());
    new.issue(&next, "own", SERIAL + 1, 365);
    let mut members = BTreeMap::new();
    for order in " a c k ac ak ca ck ka kc ack akc cak cka kac kca".split(' ') {
        let member = Member::start(&old, &old, true);
        let copy = |name| member.write(name, fs::read(next.path(name)).expect("the file exists"));
        for file in order.chars() {
            match file {
                'a' => member.trust(&[&new]),
                'c' => copy("own.crt"),
                _ => copy("own.key"),
            }
        }
        assert_eq!(member.outdated().is_empty(), order.is_empty(), "{order}");
        assert!(member.accepts(&old).await, "{order}");
        members.insert(order, member);
    }
    // Of three members, two have all the files or two lack one. Those two reach each other.
    let is_too_far_ahead = |one: &str, other: &str| one.len() == 3 && !other.contains('a');
    for (from, dialing) in &members {
        for (to, listening) in &members {
            let expected = is_too_far_ahead(from, to) || is_too_far_ahead(to, from);
            assert_eq!(
                is_refused(&listening.server, &dialing.dialer).await,
                expected,
                "{from}, {to}"
            );
        }
    }
}

#[tokio::test]
async fn a_replaced_authority_of_clients_stays_until_it_is_withdrawn() {
    let [old, new, of_server] = authorities();
    let member = Member::start(&of_server, &old, false);
    member.trust(&[&new]);
    assert!(member.accepts(&old).await && member.accepts(&new).await);
    assert_eq!(member.outdated(), [KeptAuthority]);
    // Neither a rewritten file nor a new listener withdraws it.
    member.write("ca.crt", new.0.pem() + "\n");
    let member = Member { server: server(&member.info), ..member };
    assert!(member.accepts(&old).await);

    member.trust(&[&new, &old]);
    member.trust(&[&new]);
    assert!(!member.accepts(&old).await);
    assert_eq!(member.outdated(), []);
}

#[tokio::test]
async fn a_withdrawn_authority_stays_only_while_the_own_peer_certificate_needs_it() {
    let [old, new, other] = authorities();
    for is_for_peers in [false, true] {
        let member = Member::start(&old, &old, is_for_peers);
        member.trust(&[&old, &new]);
        member.trust(&[&new]);
        member.trust(&[&new, &other]);
        assert_eq!(member.accepts(&old).await, is_for_peers);
        assert_eq!(member.outdated() == [KeptAuthority], is_for_peers);
        member.renew(&new);
        assert!(!member.accepts(&old).await);
        assert_eq!(member.outdated(), []);
    }
}

#[tokio::test]
async fn a_dialer_with_a_pair_of_its_own_does_not_need_that_of_the_server() {
    let authority = Authority::new("root");
    let member = Member::start(&authority, &authority, true);
    let info = TlsInfo {
        cert_file: member.directory.path("missing"),
        client_cert_file: member.info.cert_file.clone(),
        client_key_file: member.info.key_file.clone(),
        ..member.info.clone()
    };
    assert!(!is_refused(&member.server, &client(&info)).await);
    assert!(ServerTls::new(&info, crate::Endpoint::Peer).is_err());
}

#[tokio::test]
async fn a_later_authority_is_kept_only_if_it_has_issued_the_own_certificate() {
    let [first, second, third] = authorities();
    for has_issued in [false, true] {
        let member = Member::start(&first, &first, false);
        member.trust(&[&second]);
        if has_issued {
            member.renew(&second);
        }
        member.renew(&third);
        member.trust(&[&third]);
        assert_eq!(member.accepts(&second).await, has_issued);
    }
}

#[test]
fn only_a_valid_peer_certificate_makes_the_next_one_wait() {
    let [old, new, _] = authorities();
    let [for_clients, revoked, expiring] = [false, true, true].map(|is_for_peers| {
        let member = Member::start(&old, &old, is_for_peers);
        member.renew(&new);
        member
    });
    assert_eq!(for_clients.outdated(), []);
    old.revoke(&revoked.info.crl_file, &[SERIAL]);
    assert_eq!(revoked.outdated(), []);
    assert_eq!(expiring.outdated(), [UnknownAuthority]);
    CLOCK_OFFSET.set(DAY * 31);
    assert_eq!(expiring.outdated(), []);
}

#[test]
fn an_invalid_file_is_reported_until_it_is_repaired() {
    let authority = Authority::new("root");
    let member = Member::start(&authority, &authority, true);
    for (name, reason) in
        [("own.key", InvalidPair), ("ca.crt", InvalidAuthorities), ("crl", InvalidRevocationList)]
    {
        let valid = fs::read(member.directory.path(name)).expect("the file exists");
        member.write(name, "half");
        assert_eq!(member.outdated(), [reason]);
        member.write(name, valid);
        assert_eq!(member.outdated(), []);
    }
}

#[tokio::test]
async fn an_open_connection_ends_only_when_its_certificate_is_withdrawn() {
    let [own, other, _] = authorities();
    for (is_revoked, is_incoming) in [(true, true), (true, false), (false, true), (false, false)] {
        let [member, peer] = [&own, &other].map(|issuer| Member::start(issuer, issuer, true));
        member.renew(&own);
        member.trust(&[&own, &other]);
        peer.trust(&[&own, &other]);
        let (listener, caller) = if is_incoming { (&member, &peer) } else { (&peer, &member) };
        let (dialled, accepted, remote) = pair().await;
        let (accepted, dialled) = tokio::join!(
            listener.server.accept(accepted, Some(remote)),
            caller.dialer.secure(dialled, "localhost")
        );
        let ends = (accepted.expect("it is trusted").stream, dialled.expect("it is trusted"));
        let (mut ours, mut theirs) = if is_incoming { ends } else { (ends.1, ends.0) };
        theirs.write_all(b"12").await.expect("it is open");
        theirs.flush().await.expect("it is open");

        member.write("crl", "half written");
        assert_eq!(ours.read_u8().await.ok(), Some(b'1'));
        match is_revoked {
            true => member.write("crl", other.revocation_list(&[SERIAL]).der()),
            false => member.trust(&[&own]),
        }
        assert!(ours.read_u8().await.is_err(), "{is_revoked} {is_incoming}");
        assert!(ours.write_all(b"secret").await.is_err());
    }
}

//! Users, passwords and tokens across crashes, members, and data directories shared with etcd.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use pintle_e2e::{Client, Cluster, Member, Server, Status, TempDir};
use pintle_proto::authpb::Permission;
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthRoleAddRequest, AuthRoleGrantPermissionRequest, AuthStatusRequest,
    AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserGrantRoleRequest,
    AuthUserListRequest, AuthenticateRequest, HashKvRequest, MemberPromoteRequest,
    MoveLeaderRequest, PutRequest, RangeRequest, StatusRequest,
};

use crate::comparison::side_by_side;
use crate::timing::{STABLE_LEADER, TIMEOUT};

const FLAGS: [&str; 3] = ["--heartbeat-interval=50", "--election-timeout=500", "--bcrypt-cost=4"];
const CLUSTER_FLAGS: [&str; 3] = [STABLE_LEADER[0], STABLE_LEADER[1], "--bcrypt-cost=4"];

/// Adds `root` and `u`, each with its name as password; `u` may read and write `a..c`.
macro_rules! set_up_users {
    ($call:expr) => {{
        for name in ["root", "u"] {
            let add = AuthUserAddRequest {
                name: name.into(),
                password: name.into(),
                ..AuthUserAddRequest::default()
            };
            $call(&add).unwrap();
        }
        $call(&AuthRoleAddRequest { name: "r".into() }).unwrap();
        let perm = Permission { perm_type: 2, key: "a".into(), range_end: "c".into() };
        let grant = AuthRoleGrantPermissionRequest { name: "r".into(), perm: Some(perm) };
        $call(&grant).unwrap();
        for (user, role) in [("root", "root"), ("u", "r")] {
            $call(&AuthUserGrantRoleRequest { user: user.into(), role: role.into() }).unwrap();
        }
        $call(&AuthEnableRequest {}).unwrap();
    }};
}

fn login(name: &str, password: &str) -> AuthenticateRequest {
    AuthenticateRequest { name: name.into(), password: password.into() }
}

fn put(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() }
}

fn get(key: &'static str) -> RangeRequest {
    RangeRequest { key: key.into(), ..RangeRequest::default() }
}

fn refusal<T: std::fmt::Debug>(outcome: Result<T, Status>) -> String {
    outcome.expect_err("the request is refused").message
}

const DENIED: &str = "etcdserver: permission denied";
const INVALID: &str = "etcdserver: invalid auth token";

/// Makes a call with this token.
fn call_as<R: pintle_proto::Rpc>(
    client: &Client,
    token: &str,
    request: &R,
) -> Result<R::Reply, Status> {
    client.block_on(async |grpc| grpc.clone().with_token(token).call(request).await)
}

/// pintle and etcd use each other's users and roles, also after a crash.
#[test]
#[ignore = "needs etcd"]
fn users_and_roles_survive_a_switch_of_programs() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let temp_dir = TempDir::new("auth-handover");
    let mut member = Member::start(&etcd, temp_dir.path(), &FLAGS).unwrap();
    let client = Client::connect(&member).unwrap();
    set_up_users!(|request| client.call(request));
    for (round, server) in [&pintle, &etcd, &pintle, &pintle, &etcd].into_iter().enumerate() {
        let before = Client::connect(&member).unwrap().call(&AuthStatusRequest {}).unwrap();
        if round % 2 == 0 {
            member.kill().unwrap();
        } else {
            member.stop().unwrap();
        }
        member.restart(server).unwrap();
        let client = Client::connect(&member).unwrap();
        let after = client.call(&AuthStatusRequest {}).unwrap();
        assert!(after.enabled, "round {round}");
        assert_eq!(after.auth_revision, before.auth_revision, "round {round}");
        assert_eq!(refusal(client.call(&get("a"))), "etcdserver: user name is empty");
        let u = client.call(&login("u", &password(round))).unwrap().token;
        call_as(&client, &u, &put("b")).unwrap();
        assert_eq!(call_as(&client, &u, &get("b")).unwrap().count, 1);
        assert_eq!(refusal(call_as(&client, &u, &put("c"))), DENIED);
        assert_eq!(refusal(call_as(&client, &u, &AuthUserListRequest {})), DENIED);
        let wrong = refusal(client.call(&login("u", "wrong")));
        assert_eq!(wrong, "etcdserver: authentication failed, invalid user ID or password");
        // The next round logs in with this password.
        let root = client.call(&login("root", "root")).unwrap().token;
        let change = AuthUserChangePasswordRequest {
            name: "u".into(),
            password: password(round + 1),
            ..AuthUserChangePasswordRequest::default()
        };
        call_as(&client, &root, &change).unwrap();
        assert_eq!(refusal(call_as(&client, &u, &get("b"))), INVALID, "round {round}");
    }
}

fn password(round: usize) -> String {
    if round == 0 { "u".to_owned() } else { format!("u{round}") }
}

#[test]
fn a_snapshot_ends_only_the_tokens_of_users_whose_password_it_changes() {
    let flags = ["--bcrypt-cost=4", "--snapshot-count=20", "--snapshot-catchup-entries=4"];
    let pintle = Server::pintle();
    let cluster = Cluster::start_with_stable_leader("auth-snap", &[&pintle; 3], &flags).unwrap();
    set_up_users!(|request| cluster.call(0, request));
    let [root, u] = ["root", "u"].map(|name| cluster.call(2, &login(name, name)).unwrap().token);
    let lost_peers = || cluster.member(0).log().matches("peer became inactive").count();
    let before = lost_peers();
    cluster.isolate(2);
    // Until then, the links would hold appends, and these could later overtake the snapshot.
    pintle_e2e::wait_until(TIMEOUT, || (lost_peers() > before).then_some(()))
        .expect("the streams end");
    let write = |count| (0..count).try_for_each(|_| cluster.call_as(&root, 0, &put("b")).map(drop));
    write(3).unwrap();
    let (name, password) = ("u".into(), "new".into());
    let change = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    cluster.call_as(&root, 0, &change).unwrap();
    write(600).unwrap();
    cluster.heal();
    let has_snapshot = || cluster.member(2).log().contains("applied snapshot").then_some(());
    pintle_e2e::wait_until(TIMEOUT, has_snapshot).expect("a snapshot is received");
    assert_eq!(cluster.call_as(&root, 2, &get("b")).unwrap().count, 1);
    assert_eq!(refusal(cluster.call_as(&u, 2, &get("b"))), INVALID);
}

/// In clusters of pintle, and of pintle and etcd, all members accept a token that one of them
/// issued, and still do after that member has died.
#[test]
#[ignore = "needs etcd"]
fn a_token_is_valid_at_every_member() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for servers in [[&pintle; 3], [&pintle, &etcd, &pintle]] {
        let mut cluster = Cluster::start("auth", &servers, &CLUSTER_FLAGS).unwrap();
        cluster.wait_for_leader().unwrap();
        set_up_users!(|request| cluster.call(0, request));
        for at in 0..3 {
            let u = cluster.call(at, &login("u", "u")).unwrap().token;
            for other in 0..3 {
                // etcd accepts a new token for writes once it has applied the login. A linearizable
                // read waits for that.
                cluster.call_as(&u, other, &get("b")).unwrap();
                cluster.call_as(&u, other, &put("b")).unwrap();
                assert_eq!(cluster.call_as(&u, other, &get("b")).unwrap().count, 1);
                assert_eq!(refusal(cluster.call_as(&u, other, &get("c"))), DENIED);
                assert_eq!(refusal(cluster.call_as("x.1", other, &get("b"))), INVALID);
            }
        }
        let root = cluster.call(0, &login("root", "root")).unwrap().token;
        let u = cluster.call(0, &login("u", "u")).unwrap().token;
        let hashes: Vec<_> = (0..3)
            .map(|at| {
                // A linearizable read: then the member has applied all acknowledged writes.
                cluster.call_as(&root, at, &get("b")).unwrap();
                cluster.call_as(&root, at, &HashKvRequest { revision: 0 }).unwrap().hash
            })
            .collect();
        assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
        let killed =
            cluster.call_as(&root, 0, &StatusRequest {}).unwrap().header.unwrap().member_id;
        cluster.kill(0).unwrap();
        // A write that is forwarded to a dead leader would wait for its time limit.
        let has_leader = |at| {
            let status = cluster.call_as(&root, at, &StatusRequest {});
            status.is_ok_and(|status| ![0, killed].contains(&status.leader))
        };
        pintle_e2e::wait_until(TIMEOUT, || (1..3).all(has_leader).then_some(()))
            .expect("two of three members have a leader");
        cluster.call_as(&u, 1, &put("a")).unwrap();
        cluster.call_as(&u, 2, &get("a")).unwrap();
        cluster.restart(0).unwrap();
        let again = cluster.call(0, &login("u", "u")).unwrap().token;
        cluster.call_as(&again, 0, &put("b")).unwrap();
        cluster.call_as(&again, 1, &get("b")).unwrap();
        cluster.call_as(&again, 1, &put("b")).unwrap();
    }
}

/// Sends a promotion to a peer URL, as a follower does that forwards it. Returns the answer.
fn forward_promotion(cluster: &Cluster, at: usize, learner: u64, token: Option<&str>) -> String {
    let mut socket = TcpStream::connect(cluster.member(at).peer_address()).unwrap();
    let token = token.map(|token| format!("Authorization: {token}\r\n")).unwrap_or_default();
    let head = format!("POST /members/promote/{learner} HTTP/1.1\r\nHost: m\r\n{token}");
    write!(socket, "{head}Content-Length: 0\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    answer
}

/// A follower forwards a promotion with the client's token, and the leader checks its permission:
/// access to a peer URL alone does not allow changes of the membership.
#[test]
#[ignore = "needs etcd"]
fn a_follower_forwards_the_token_with_a_promotion() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let flags =
        [&CLUSTER_FLAGS[..], &["--strict-reconfig-check=false", "--max-learners=3"]].concat();
    let mut cluster = Cluster::start("auth-promote", &[&pintle, &etcd, &pintle], &flags).unwrap();
    let ids: Vec<_> = (0..3).map(|at| cluster.id(at).unwrap()).collect();
    let learners: Vec<_> = (0..3)
        .map(|_| {
            let at = cluster.add_member(&pintle, true).unwrap();
            cluster.id(at).unwrap()
        })
        .collect();
    set_up_users!(|request| cluster.call(0, request));
    let root = cluster.call(0, &login("root", "root")).unwrap().token;
    let u = cluster.call(0, &login("u", "u")).unwrap().token;
    for (learner, leader, follower) in
        [(learners[0], 0, 2), (learners[1], 0, 1), (learners[2], 1, 2)]
    {
        // Only the leader can move the leadership, so all members are asked.
        let move_leadership = || {
            let statuses = (0..3).map(|at| cluster.call_as(&root, at, &StatusRequest {}).ok());
            let mut leaders = statuses.map(|status| Some(status?.leader));
            if leaders.all(|known| known == Some(ids[leader])) {
                return Some(());
            }
            let request = MoveLeaderRequest { target_id: ids[leader] };
            (0..3).for_each(|at| _ = cluster.call_as(&root, at, &request));
            None
        };
        pintle_e2e::wait_until(TIMEOUT, move_leadership).expect("the leadership can be moved");
        let request = MemberPromoteRequest { id: learner };
        let promote = |token: &str| cluster.call_as(token, follower, &request);
        assert_eq!(refusal(promote(&u)), DENIED);
        assert_eq!(refusal(promote("x.1")), INVALID);
        for token in [None, Some(&*u), Some("x.1")] {
            for at in [leader, follower] {
                let answer = forward_promotion(&cluster, at, learner, token);
                assert!(answer.starts_with("HTTP/1.1 500 "), "{token:?} at {at}: {answer}");
            }
        }
        // The learner may not have caught up yet.
        let promoted = pintle_e2e::wait_until(TIMEOUT, || promote(&root).ok());
        let members = promoted.expect("root may promote at any member").members;
        assert!(members.iter().any(|member| member.id == learner && !member.is_learner));
        let again = forward_promotion(&cluster, leader, learner, Some(&root));
        assert!(again.starts_with("HTTP/1.1 412 "), "{again}");
    }
}

/// Each use renews a token, in pintle and in etcd.
#[test]
#[ignore = "needs etcd"]
fn an_unused_token_expires() {
    const TTL_SECONDS: u64 = 10;
    let (pintle, etcd) = Server::pintle_and_etcd();
    side_by_side([&pintle, &etcd], |server| {
        let temp_dir = TempDir::new("auth-ttl");
        let ttl = format!("--auth-token-ttl={TTL_SECONDS}");
        let flags = [&FLAGS[..], &[&ttl, "--unsafe-no-fsync"]].concat();
        let member = Member::start(server, temp_dir.path(), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        set_up_users!(|request| client.call(request));
        let start = pintle_e2e::now();
        let new_token = || client.call(&login("u", "u")).unwrap().token;
        let used = new_token();
        // A check would renew a token, so each one is checked only once.
        let idle: Vec<_> = (0..TIMEOUT.as_secs()).map(|_| new_token()).collect();
        let refused = idle.iter().find_map(|token| {
            pintle_e2e::sleep(Duration::from_secs(1));
            let refused = call_as(&client, token, &get("a")).err();
            call_as(&client, &used, &get("a")).unwrap();
            refused
        });
        assert_eq!(refused.expect("a token expires").message, INVALID, "{}", server.name);
        assert!((pintle_e2e::now() - start).as_secs() >= TTL_SECONDS, "{}", server.name);
    });
}

/// pintle and etcd refuse to start with the same errors.
#[test]
#[ignore = "needs etcd"]
fn invalid_token_options_are_refused_at_startup() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for option in [
        "none",
        "simple,x",
        "jwt",
        "jwt,sign-method=XS256",
        "jwt,sign-method=HS256",
        "jwt,sign-method=RS256",
        "jwt,sign-method=HS256,priv-key=/nowhere/at/all",
        "jwt,sign-method=HS256,ttl=soon",
        "jwt,sign-method=HS256,sign-method=HS256",
    ] {
        let errors = [&pintle, &etcd].map(|server| {
            let temp_dir = TempDir::new("auth-options");
            let option = format!("--auth-token={option}");
            let flags = [&FLAGS[..], &[&option]].concat();
            let refused =
                Member::start(server, temp_dir.path(), &flags).expect_err("the request is refused");
            let refused = format!("{refused:#}");
            let texts = ["auth: invalid auth options", "auth: missing key data"];
            texts
                .into_iter()
                .find(|text| refused.contains(text))
                .unwrap_or_else(|| panic!("{}: {option}: {refused}", server.name))
        });
        assert_eq!(errors[0], errors[1], "{option}");
    }
}

/// JWTs are not stored, and contain the auth revision. Each server accepts those that the other has
/// signed.
#[test]
#[ignore = "needs etcd"]
fn jwts_survive_a_restart_but_no_change_of_the_auth_revision() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let keys = pintle_e2e::workspace_root().join("crates/member/api/src/auth/jwt/fixtures");
    for (number, (method, private, public)) in [
        ("HS256", "ed.pem", None),
        ("HS512", "ed.pem", None),
        ("RS256", "rsa.pem", Some("rsa.pub.pem")),
        ("PS384", "rsa.pkcs1.pem", None),
        ("ES256", "ec.sec1.pem", Some("ec.pub.pem")),
        ("ES384", "ec384.sec1.pem", None),
        ("EdDSA", "ed.pem", Some("ed.pub.pem")),
        ("ES512", "ec521.sec1.pem", Some("ec521.crt")),
    ]
    .into_iter()
    .enumerate()
    {
        let temp_dir = TempDir::new("auth-jwt");
        let key = |name: &str| keys.join(name).display().to_string();
        let mut option = format!("--auth-token=jwt,sign-method={method},priv-key={}", key(private));
        option.extend(public.map(|public| format!(",pub-key={}", key(public))));
        let flags = [&FLAGS[..], &[&option]].concat();
        let (first, second) = if number % 2 == 0 { (&pintle, &etcd) } else { (&etcd, &pintle) };
        let mut member = Member::start(first, temp_dir.path(), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        set_up_users!(|request| client.call(request));
        let u = client.call(&login("u", "u")).unwrap().token;
        call_as(&client, &u, &put("a")).unwrap();
        member.kill().unwrap();
        member.restart(second).unwrap();
        let client = Client::connect(&member).unwrap();
        assert_eq!(call_as(&client, &u, &get("a")).unwrap().count, 1, "{method}");
        assert_eq!(refusal(call_as(&client, &u[1..], &get("a"))), INVALID, "{method}");
        let own = client.call(&login("u", "u")).unwrap().token;
        call_as(&client, &own, &put("a")).unwrap();
        let root = client.call(&login("root", "root")).unwrap().token;
        call_as(&client, &root, &AuthRoleAddRequest { name: "s".into() }).unwrap();
        let old = refusal(call_as(&client, &u, &get("a")));
        assert_eq!(old, "etcdserver: revision of auth store is old", "{method}");
    }
}

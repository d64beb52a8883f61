//! Members that bootstrap from a discovery service or from DNS.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{CertificateAuthority, Cluster, CommandOutput, RunningCommand, Server, TempDir};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, DeleteRangeRequest,
    PutRequest, RangeRequest,
};

use super::FLAGS;

const TIMEOUT: Duration = Duration::from_secs(60);
/// Flags of members whose attempts are expected to fail.
const SHORT_TIMEOUTS: [&str; 2] = ["--discovery-dial-timeout=1s", "--discovery-request-timeout=1s"];
/// The advertised peer URL of [`start_late_member`].
pub(crate) const LATE_PEER_URL: &str = "http://127.0.0.1:9";

fn key(token: &str, rest: &str) -> Bytes {
    format!("/_etcd/registry/{token}/{rest}").into()
}

/// Sets the cluster size that the discovery service expects.
fn set_cluster_size(service: &Cluster, token: &str, size: &'static str) {
    let (key, value) = (key(token, "_config/size"), Bytes::from_static(size.as_bytes()));
    service.call(0, &PutRequest { key, value, ..PutRequest::default() }).unwrap();
}

/// Starts a member that registers with the discovery service.
fn start_member(service: &Cluster, server: &Server, token: &str, flags: &[&str]) -> RunningCommand {
    let dir = service.temp_dir().join(&format!("{}-{token}", server.name));
    let token = format!("--discovery-token={token}");
    let endpoints = format!("--discovery-endpoints={}", service.member(0).address());
    start_late_member(&dir, server, &[&[&*token, &endpoints], flags].concat())
}

/// Starts a member with the name `late` and an empty data directory, for any kind of discovery.
pub(crate) fn start_late_member(dir: &Path, server: &Server, flags: &[&str]) -> RunningCommand {
    let _ = std::fs::remove_dir_all(dir);
    std::fs::create_dir_all(dir).unwrap();
    let mut command = Command::new(&server.path);
    command.env_clear().current_dir(dir).args([
        "--data-dir=data",
        "--name=late",
        "--listen-peer-urls=http://127.0.0.1:0",
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:9",
        "--initial-advertise-peer-urls",
        LATE_PEER_URL,
    ]);
    RunningCommand::start(command.args(flags), "", dir).unwrap()
}

/// Runs a member that the discovery service refuses, until it exits.
fn run_refused_member(
    service: &Cluster,
    server: &Server,
    token: &str,
    flags: &[&str],
) -> CommandOutput {
    start_member(service, server, token, flags).wait(TIMEOUT).unwrap()
}

fn log_lines(outcome: &CommandOutput) -> Vec<serde_json::Value> {
    outcome.stderr.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

/// Returns message and error of the log lines about discovery.
fn discovery_errors(outcome: &CommandOutput) -> Vec<(String, String)> {
    let lines = log_lines(outcome);
    let text =
        |line: &serde_json::Value, key: &str| line[key].as_str().unwrap_or_default().to_owned();
    let about = |line: &&serde_json::Value| text(line, "msg").contains("discovery ");
    let errors = lines.iter().filter(about).map(|line| (text(line, "msg"), text(line, "error")));
    errors.collect()
}

#[test]
#[ignore = "needs etcd"]
fn pintle_and_etcd_bootstrap_from_a_discovery_service() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for server in [&pintle, &etcd] {
        let service = Cluster::start("discovery", &[server], &FLAGS).unwrap();
        set_cluster_size(&service, "e2e", "3");
        let servers = [&pintle, &etcd, &pintle];
        let mut cluster = Cluster::start_with_discovery(
            "bootstrapped",
            &servers,
            &FLAGS,
            service.member(0).address(),
            "e2e",
        )
        .unwrap();
        let members = cluster.list_members().unwrap();
        let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
        names.sort_unstable();
        assert_eq!(names, ["m0", "m1", "m2"]);
        let (key_of_ours, value) = (Bytes::from_static(b"k"), Bytes::from_static(b"v"));
        let put = PutRequest { key: key_of_ours.clone(), value, ..PutRequest::default() };
        cluster.call_until_ok(0, &put).unwrap();
        let get = RangeRequest { key: key_of_ours, ..RangeRequest::default() };
        assert_eq!(cluster.call_until_ok(2, &get).unwrap().kvs.len(), 1);
        cluster.check_equal_hashes().unwrap();
        // All three are registered by their IDs.
        for member in &members {
            let key = key("e2e", &format!("members/{:x}", member.id));
            let get = RangeRequest { key, ..RangeRequest::default() };
            let registered = service.call(0, &get).unwrap().kvs;
            let urls = format!("{}={}", member.name, member.peer_urls[0]);
            assert_eq!(registered[0].value, urls);
        }
        // A member with a data directory does not need the discovery service any more.
        let delete = DeleteRangeRequest {
            key: key("e2e", ""),
            range_end: key("e2e0", ""),
            ..DeleteRangeRequest::default()
        };
        service.call(0, &delete).unwrap();
        cluster.stop(0).unwrap();
        cluster.restart(0).unwrap();
        let log = cluster.member(0).log();
        assert!(log.contains("discovery token is ignored since cluster already initialized"));
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs etcd and network namespaces"]
fn members_bootstrap_from_dns_srv_records() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let test = "cluster::discovery::members_bootstrap_from_dns_srv_records";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let domain = "members.example";
    let (servers, tcp_member) = ([&pintle, &pintle, &etcd], 1);
    let (cluster, dns) =
        Cluster::start_with_dns("dns", &servers, &FLAGS, domain, tcp_member).unwrap();
    let members = cluster.list_members().unwrap();
    for at in 0..servers.len() {
        let address = cluster.member(at).peer_address();
        let url = format!("http://m{at}.{domain}:{}", address.port());
        let member = members.iter().find(|member| member.name == format!("m{at}"));
        assert_eq!(member.unwrap().peer_urls, [url]);
        // The DNS server answers one member over TCP only.
        let srv_queries = |over_tcp: bool| {
            let service = format!("_etcd-server._tcp.{domain}");
            let queries = dns.queries().into_iter().filter(|query| query.from == address.ip());
            queries.filter(|query| query.name == service && query.over_tcp == over_tcp).count()
        };
        assert!(srv_queries(false) > 0, "m{at}: {:?}", dns.queries());
        assert_eq!(srv_queries(true) > 0, at == tcp_member, "m{at}: {:?}", dns.queries());
    }
    let value = Bytes::from_static(b"v");
    cluster
        .call_until_ok(0, &PutRequest { key: value.clone(), value, ..PutRequest::default() })
        .unwrap();
    cluster.check_equal_hashes().unwrap();
}

#[test]
fn members_wait_for_an_unavailable_discovery_service() {
    let pintle = Server::pintle();
    let mut service = Cluster::start("discovery", &[&pintle], &FLAGS).unwrap();
    set_cluster_size(&service, "e2e", "2");
    service.stop(0).unwrap();
    let address = service.member(0).address();
    let silent = TcpListener::bind(address).unwrap();
    let cluster = std::thread::scope(|scope| {
        let starting = scope
            .spawn(|| Cluster::start_with_discovery("late", &[&pintle; 2], &FLAGS, address, "e2e"));
        // A member has tried before the service is available.
        drop((silent.accept().unwrap(), silent));
        service.restart(0).unwrap();
        starting.join().unwrap().unwrap()
    });
    let logs = cluster.member(0).log() + &cluster.member(1).log();
    assert!(logs.contains("retry connecting to discovery service"), "{logs}");
    cluster.check_equal_hashes().unwrap();
}

/// Enables authentication, with the user `root` and the password `secret`.
fn enable_auth(service: &Cluster) {
    let (name, password) = ("root".to_owned(), "secret".to_owned());
    let user = AuthUserAddRequest { name: name.clone(), password, ..AuthUserAddRequest::default() };
    service.call(0, &user).unwrap();
    let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name };
    service.call(0, &grant).unwrap();
    service.call(0, &AuthEnableRequest::default()).unwrap();
}

#[test]
#[ignore = "needs etcd"]
fn a_discovery_service_with_auth_needs_user_and_password() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let service =
        Cluster::start("discovery", &[&etcd], &[FLAGS[0], FLAGS[1], "--bcrypt-cost=4"]).unwrap();
    let credentials = [
        ("apart", &["--discovery-user=root", "--discovery-password=secret"][..]),
        ("behind", &["--discovery-user=root:secret"]),
    ];
    credentials.iter().for_each(|(token, _)| set_cluster_size(&service, token, "1"));
    enable_auth(&service);
    let wrong = ["--discovery-user=root", "--discovery-password=wrong"];
    let ours = run_refused_member(&service, &pintle, "apart", &wrong);
    let theirs = run_refused_member(&service, &etcd, "apart", &wrong);
    assert_eq!((ours.code, theirs.code), (1, 1), "{}", ours.stderr);
    let refusal = |outcome: &CommandOutput| {
        discovery_errors(outcome).into_iter().find(|(message, _)| message.contains("already used"))
    };
    assert!(refusal(&ours).is_some());
    assert_eq!(refusal(&ours), refusal(&theirs));
    let address = service.member(0).address();
    for (token, user) in credentials {
        let flags = [&FLAGS[..], user].concat();
        let cluster =
            Cluster::start_with_discovery("authenticated", &[&pintle], &flags, address, token)
                .unwrap();
        assert!(cluster.leader().is_some());
    }
}

#[test]
#[ignore = "needs etcd"]
fn refused_members_log_the_errors_of_etcd() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let service = Cluster::start("discovery", &[&pintle], &FLAGS).unwrap();
    set_cluster_size(&service, "bad", "three");
    set_cluster_size(&service, "none", "0");
    set_cluster_size(&service, "full", "1");
    let value = Bytes::from_static(b"first=http://127.0.0.1:7");
    let first = PutRequest { key: key("full", "members/1"), value, ..PutRequest::default() };
    service.call(0, &first).unwrap();
    for (token, flags, reason) in [
        ("missing", &[][..], "discovery: size key not found"),
        ("bad", &[], "discovery: size key is bad"),
        ("none", &[], "discovery: size key is bad"),
        ("full", &[], "discovery: cluster is full"),
        (
            "full",
            &["--initial-cluster-state=existing"],
            "discovery URL should not be set when joining existing initial cluster",
        ),
    ] {
        let ours = run_refused_member(&service, &pintle, token, flags);
        let theirs = run_refused_member(&service, &etcd, token, flags);
        assert_eq!((ours.code, theirs.code), (1, 1), "{token}\n{}", ours.stderr);
        assert!(ours.stderr.contains(reason), "{token}\n{}", ours.stderr);
        assert_eq!(discovery_errors(&ours), discovery_errors(&theirs), "{token}");
    }
}

/// Returns an authority with certificates for `server` and `client`.
fn authority(folder: &Path) -> CertificateAuthority {
    let authority = CertificateAuthority::new(folder).unwrap();
    authority.issue("server", 10).unwrap();
    authority.issue("client", 11).unwrap();
    authority
}

/// Returns flags that trust one authority and use a client certificate of another one.
fn discovery_tls_flags(trusted: &CertificateAuthority, own: &CertificateAuthority) -> Vec<String> {
    let flag = |name, authority: &CertificateAuthority, file| {
        format!("--discovery-{name}={}", authority.file(file).display())
    };
    vec![
        flag("cacert", trusted, "ca.crt"),
        flag("cert", own, "client.crt"),
        flag("key", own, "client.key"),
    ]
}

#[test]
#[ignore = "needs etcd"]
fn members_bootstrap_from_a_discovery_service_over_mutual_tls() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let temp_dir = TempDir::new("discovery-tls");
    let ours = authority(&temp_dir.join("ours"));
    let others = authority(&temp_dir.join("others"));
    let file = |name| ours.file(name).display().to_string();
    let secure = [
        format!("--cert-file={}", file("server.crt")),
        format!("--key-file={}", file("server.key")),
        format!("--trusted-ca-file={}", file("ca.crt")),
        "--client-cert-auth".to_owned(),
        "--bcrypt-cost=4".to_owned(),
    ];
    let secure = secure.iter().map(String::as_str).chain(FLAGS).collect::<Vec<_>>();
    let root = ["--discovery-user=root", "--discovery-password=secret"].map(str::to_owned);
    for server in [&etcd, &pintle] {
        let service = Cluster::start("discovery-tls", &[server], &secure).unwrap();
        set_cluster_size(&service, "e2e", "3");
        set_cluster_size(&service, "users", "3");
        let start_cluster = |token: &str, flags: &[String]| {
            let flags = [&discovery_tls_flags(&ours, &ours), flags].concat();
            let flags = flags.iter().map(String::as_str).chain(FLAGS).collect::<Vec<_>>();
            let address = service.member(0).address();
            let cluster = Cluster::start_with_discovery(
                "bootstrapped",
                &[&pintle; 3],
                &flags,
                address,
                token,
            );
            let cluster = cluster.unwrap();
            let key = Bytes::from_static(b"k");
            cluster.call_until_ok(0, &PutRequest { key, ..PutRequest::default() }).unwrap();
            cluster.check_equal_hashes().unwrap();
        };
        start_cluster("e2e", &[]);
        enable_auth(&service);
        start_cluster("users", &root);
        // Members that do not trust the service, or are not trusted by it, keep trying, as in etcd.
        // With TLS 1.3, a member that is not trusted may find the connection closed before it reads
        // the reason.
        for (trusted, own, reasons) in [
            (&others, &ours, &["certificate signed by unknown authority"][..]),
            (&ours, &others, &["unknown certificate authority", "has closed the connection"]),
        ] {
            let flags = discovery_tls_flags(trusted, own);
            let flags: Vec<_> = flags.iter().map(String::as_str).chain(SHORT_TIMEOUTS).collect();
            for joining in [&pintle, &etcd] {
                let mut running = start_member(&service, joining, "e2e", &flags);
                // On a busy machine, the first attempts may end at their time limit.
                let has_reason = |log: &str| {
                    joining.name == "etcd" || reasons.iter().any(|reason| log.contains(reason))
                };
                let refused = pintle_e2e::wait_until(TIMEOUT, || {
                    let log = running.stderr();
                    let retries = log.contains("retry connecting to discovery service");
                    (retries && has_reason(&log) || running.has_ended()).then_some(())
                });
                let log = running.stderr();
                assert!(refused.is_some() && !running.has_ended(), "{log}");
            }
        }
        let absent = ["--discovery-cacert=/nowhere/ca.crt"];
        for joining in [&pintle, &etcd] {
            let outcome = run_refused_member(&service, joining, "e2e", &absent);
            assert_eq!(outcome.code, 1, "{}", outcome.stderr);
            assert!(outcome.stderr.contains("open /nowhere/ca.crt"), "{}", outcome.stderr);
        }
    }
}

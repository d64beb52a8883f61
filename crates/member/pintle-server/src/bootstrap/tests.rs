use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU32, Ordering};

use pintle_config::MemberConfig;
use pintle_config::options::command_line::{Parsed, parse};
use pintle_net::{DnsError, DnsLookup, SrvRecord, SrvResolver};
use pintle_node::{Bootstrap, MemberId};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::Bootstrapper;

mod dns;
mod v2_discovery;

/// A table of host names. The first `fails` lookups fail, whatever the name.
#[derive(Default)]
struct FakeDns {
    known: BTreeMap<&'static str, [u8; 4]>,
    fails: AtomicU32,
    dns: Option<SrvResolver>,
}

impl FakeDns {
    fn of(known: &[(&'static str, [u8; 4])]) -> FakeDns {
        FakeDns { known: known.iter().copied().collect(), ..FakeDns::default() }
    }
}

impl DnsLookup for FakeDns {
    async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
        let again =
            self.fails.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if again.is_ok() {
            return Err(io::Error::other("server misbehaving"));
        }
        let ip = match (host.parse::<IpAddr>(), self.known.get(host)) {
            (Ok(ip), _) => ip,
            (_, Some(ip)) => IpAddr::from(Ipv4Addr::from(*ip)),
            _ => return Err(io::Error::other("no such host")),
        };
        Ok(vec![SocketAddr::new(ip, port)])
    }

    async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
        self.dns.as_ref().expect("the test has a DNS server").lookup(name).await
    }
}

fn config(line: &[&str]) -> MemberConfig {
    let line: Vec<_> = line.iter().map(OsString::from).collect();
    let Parsed::Settings(settings, _) = parse(&line) else { panic!("{line:?} does not read") };
    MemberConfig::new(&settings, None).expect("the options are valid")
}

/// Bootstraps a member with these flags and returns the result and its log messages.
async fn bootstrap_with(
    line: &[&str],
    lookup: &FakeDns,
) -> (Result<Bootstrap, String>, Vec<String>) {
    let config = config(line);
    let log = pintle_logging::Capture::start();
    let dialer = &pintle_peer::Dialer::default();
    let bootstrapper = Bootstrapper { config: &config, lookup, dialer };
    let outcome = match bootstrapper.resolve_cluster().await {
        Ok(first) => bootstrapper.bootstrap(&first).await.map_err(|failure| failure.to_string()),
        Err(error) => Err(error),
    };
    let written = log.text();
    let messages = written.lines().map(|line| {
        let line: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
        line["msg"].as_str().expect("every line has a message").to_owned()
    });
    (outcome, messages.collect())
}

async fn refusal(line: &[&str]) -> String {
    bootstrap_with(line, &FakeDns::default()).await.0.expect_err("the options are invalid")
}

#[tokio::test(start_paused = true)]
async fn refuses_bad_cluster_flags_with_etcds_texts() {
    let cases: &[(&[&str], &str)] = &[
        (
            &["--name=a", "--initial-cluster=b=http://1.1.1.1:1"],
            "couldn't find local name \"a\" in the initial cluster configuration",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=b=http://1.1.1.1:1",
                "--initial-cluster-state=existing",
            ],
            "couldn't find local name \"a\" in the initial cluster configuration",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1,b=http://1.1.1.2:1",
                "--initial-advertise-peer-urls=http://1.1.1.3:1",
            ],
            "--initial-cluster has a=http://1.1.1.1:1 but missing from \
             --initial-advertise-peer-urls=http://1.1.1.3:1 (resolved urls: \"http://1.1.1.3:1\" \
             != \"http://1.1.1.1:1\")",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1,a=http://1.1.1.2:1",
                "--initial-advertise-peer-urls=http://1.1.1.1:1",
            ],
            "--initial-cluster has a=http://1.1.1.2:1 but missing from \
             --initial-advertise-peer-urls=http://1.1.1.1:1 (len([\"http://1.1.1.1:1\"]) != \
             len([\"http://1.1.1.1:1\" \"http://1.1.1.2:1\"]))",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1",
                "--initial-advertise-peer-urls=http://1.1.1.1:1,http://1.1.1.2:1",
            ],
            "--initial-advertise-peer-urls has http://1.1.1.2:1 but missing from \
             --initial-cluster=a=http://1.1.1.1:1,a=http://1.1.1.2:1",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1,a=http://1.1.1.1:1",
                "--initial-advertise-peer-urls=http://1.1.1.1:1",
            ],
            "failed to resolve http://1.1.1.1:1 to match --initial-cluster=a=http://1.1.1.1:1 \
             (len([\"http://1.1.1.1:1\"]) != len([\"http://1.1.1.1:1\" \"http://1.1.1.1:1\"]))",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://nowhere:1",
                "--initial-advertise-peer-urls=http://1.1.1.1:1",
            ],
            "--initial-cluster has a=http://nowhere:1 but missing from \
             --initial-advertise-peer-urls=http://1.1.1.1:1 (failed to resolve \
             \"http://nowhere:1\" (lookup nowhere: no such host))",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1,b=http://1.1.1.1:1",
                "--initial-advertise-peer-urls=http://1.1.1.1:1",
            ],
            "initial cluster a=http://1.1.1.1:1,b=http://1.1.1.1:1 has duplicate url",
        ),
        (
            &[
                "--name=a",
                "--initial-cluster=a=http://1.1.1.1:1,b=http://1.1.1.1:1",
                "--initial-cluster-state=existing",
            ],
            "initial cluster a=http://1.1.1.1:1,b=http://1.1.1.1:1 has duplicate url",
        ),
    ];
    for (line, text) in cases {
        assert_eq!(refusal(line).await, *text, "{line:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_name_equals_its_address() {
    let line = [
        "--name=a",
        "--initial-cluster=a=http://a.example.com:1",
        "--initial-advertise-peer-urls=http://10.0.0.1:1",
    ];
    let names = FakeDns::of(&[("a.example.com", [10, 0, 0, 1])]);
    // The first two lookups fail.
    names.fails.store(2, Ordering::Relaxed);
    let (outcome, messages) = bootstrap_with(&line, &names).await;
    let Ok(Bootstrap::New { members }) = outcome else { panic!("{outcome:?}") };
    // Member ids are derived from the URLs in `--initial-cluster`, on all members alike.
    assert_eq!(members[0].peer_urls, ["http://a.example.com:1"]);
    assert_eq!(messages.iter().filter(|text| *text == "failed to resolve URL Host").count(), 2);
    assert_eq!(messages.iter().filter(|text| *text == "resolved URL Host").count(), 2);
}

#[tokio::test(start_paused = true)]
async fn equal_urls_need_no_dns_lookup() {
    let line = [
        "--name=a",
        "--initial-cluster=a=http://nowhere:1,a=http://[fd00::0:1]:2,a=unix://x:1",
        "--initial-advertise-peer-urls=http://[fd00::1]:2,http://nowhere:1,unix://x:1",
    ];
    let (outcome, messages) = bootstrap_with(&line, &FakeDns::default()).await;
    assert!(outcome.is_ok(), "{outcome:?}");
    assert_eq!(messages, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn only_the_urls_that_differ_are_resolved() {
    let line = [
        "--name=a",
        "--initial-cluster=a=http://nowhere:1,a=http://a.test:2",
        "--initial-advertise-peer-urls=http://nowhere:1,http://10.0.0.1:2",
    ];
    let (outcome, _) = bootstrap_with(&line, &FakeDns::of(&[("a.test", [10, 0, 0, 1])])).await;
    assert!(outcome.is_ok(), "{outcome:?}");
}

/// Returns a listener on a free port and its URL.
async fn bound() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let url = format!("http://{}", listener.local_addr().expect("the socket is bound"));
    (listener, url)
}

/// Serves these paths, one request per connection.
async fn serve(listener: TcpListener, answers: Vec<(&'static str, String)>) {
    while let Ok((mut stream, _)) = listener.accept().await {
        let mut request = [0; 4096];
        let len = stream.read(&mut request).await.unwrap_or_default();
        let request = String::from_utf8_lossy(&request[..len]).into_owned();
        let path = request.split(' ').nth(1).unwrap_or_default();
        let (status, body) = match answers.iter().find(|(of, _)| *of == path) {
            Some((_, body)) => ("200 OK", body.as_str()),
            None => ("404 Not Found", "404 page not found\n"),
        };
        let answer = format!(
            "HTTP/1.1 {status}\r\nX-Etcd-Cluster-ID: c1\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let _ = stream.write_all(answer.as_bytes()).await;
    }
}

const ME: &str = "http://127.0.0.1:2";

fn json(id: u64, name: &str, url: &str, learner: bool) -> String {
    let clients = if name.is_empty() { "" } else { r#""http://127.0.0.1:9""# };
    format!(
        "{{\"id\":{id},\"peerURLs\":[\"{url}\"],\"isLearner\":{learner},\"name\":\"{name}\",\
         \"clientURLs\":[{clients}]}}"
    )
}

/// HTTP responses of a cluster's member.
struct ClusterResponses<'a> {
    /// Members as JSON; the first member is added to them.
    members: &'a [String],
    cluster_version: &'a str,
    downgrade: &'a str,
}

const COMPATIBLE: ClusterResponses<'_> =
    ClusterResponses { members: &[], cluster_version: "3.7.0", downgrade: "false" };

/// Starts the first member of a cluster, which gives these responses, and returns its URL.
async fn cluster(responses: ClusterResponses<'_>) -> String {
    let (listener, url) = bound().await;
    let first = json(1, "first", &url, false);
    let members: Vec<_> = responses.members.iter().chain([&first]).map(String::as_str).collect();
    let version = responses.cluster_version;
    let answers = vec![
        ("/members", format!("[{}]", members.join(","))),
        ("/version", format!(r#"{{"etcdserver":"3.7.1","etcdcluster":"{version}"}}"#)),
        ("/downgrade/enabled", responses.downgrade.to_owned()),
    ];
    tokio::spawn(serve(listener, answers));
    url
}

/// Bootstraps the member `me`, with the first member at this URL.
async fn bootstrap_beside(first: &str, state: &str) -> (Result<Bootstrap, String>, Vec<String>) {
    let line = [
        "--name=me",
        &format!("--initial-cluster=first={first},me={ME}"),
        &format!("--initial-advertise-peer-urls={ME}"),
        &format!("--initial-cluster-state={state}"),
    ];
    bootstrap_with(&line, &FakeDns::default()).await
}

#[tokio::test]
async fn a_new_cluster_needs_no_answer_of_the_other_members() {
    let url = format!("http://127.0.0.1:{}", pintle_testkit::free_port());
    let (outcome, messages) = bootstrap_beside(&url, "new").await;
    let Ok(Bootstrap::New { members }) = outcome else { panic!("{outcome:?}") };
    assert!(members.is_sorted_by_key(|member| member.id));
    let mut names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["first", "me"]);
    assert_eq!(messages, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn refuses_a_known_member_that_has_lost_its_log() {
    // A new cluster waits only a second for a response. The paused clock does not advance while a
    // blocking task runs.
    let (_running, ended) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || ended.recv());
    // A new cluster identifies members by id, an existing one by name and URL.
    let Bootstrap::New { members } = Bootstrap::with_new([("me", [ME])], "etcd-cluster") else {
        panic!("it is new")
    };
    let id = members[0].id;
    for state in ["new", "existing"] {
        let me = [json(id.0, "me", ME, false)];
        let url = cluster(ClusterResponses { members: &me, ..COMPATIBLE }).await;
        let error =
            bootstrap_beside(&url, state).await.0.expect_err("the member has been started before");
        let begins = format!("member {id} has already been bootstrapped (");
        assert!(error.starts_with(&begins), "{error}");
        assert!(error.contains(&format!("pintle member remove {id}")), "{error}");
    }
    // A member without client URLs has never started, so it may bootstrap.
    let me = [json(id.0, "", ME, false)];
    let url = cluster(ClusterResponses { members: &me, ..COMPATIBLE }).await;
    assert!(bootstrap_beside(&url, "new").await.0.is_ok());
}

#[tokio::test]
async fn a_joining_member_takes_its_ids_from_the_cluster() {
    let me = [json(0xabc, "", ME, true)];
    let first = cluster(ClusterResponses { members: &me, ..COMPATIBLE }).await;
    let (outcome, _) = bootstrap_beside(&first, "existing").await;
    let Ok(Bootstrap::Join { cluster_id, member_id, members }) = outcome else {
        panic!("{outcome:?}")
    };
    assert_eq!((cluster_id, member_id), (0xc1, 0xabc));
    let actual: Vec<_> = members.iter().map(|it| (it.id, &*it.peer_urls[0])).collect();
    assert_eq!(actual, [(MemberId(1), first.as_str()), (MemberId(0xabc), ME)]);
    assert!(members[1].is_learner);
}

#[tokio::test]
async fn a_joining_member_finds_equal_urls_whatever_the_name_server_says() {
    // The name of the other member still leads to the address that this one has now.
    let stale = [("me.test", [10, 0, 0, 1]), ("other.test", [10, 0, 0, 1])];
    for (own, other, known) in [
        ("http://me.test:2", "http://other.test:2", &[][..]),
        ("http://me.test:2", "http://other.test:2", &stale[..]),
        ("unix://127.0.0.1:2100200004", "unix://127.0.0.1:2100500004", &[][..]),
    ] {
        let members = [json(0xabc, "", own, true), json(0xabd, "other", other, false)];
        let first = cluster(ClusterResponses { members: &members, ..COMPATIBLE }).await;
        let line = [
            "--name=me",
            &format!("--initial-cluster=first={first},me={own},other={other}"),
            "--initial-cluster-state=existing",
        ];
        let config = config(&line);
        let (lookup, dialer) = (&FakeDns::of(known), &pintle_peer::Dialer::default());
        let bootstrapper = Bootstrapper { config: &config, lookup, dialer };
        let spec = bootstrapper.resolve_cluster().await.expect("the options are valid");
        let Bootstrap::New { members: local } =
            Bootstrap::with_new(super::names_and_urls(&spec.members), "token")
        else {
            panic!("it is new")
        };
        let remote =
            super::remote_cluster::fetch(dialer, &[first], std::time::Duration::from_secs(60))
                .await;
        let remote = remote.expect("the first member answers");
        let found = bootstrapper.find_local_member(&local, &remote).await;
        assert_eq!(found.map(|member| member.id), Ok(MemberId(0xabc)), "{own} with {known:?}");
    }
}

#[tokio::test]
async fn refuses_to_join_with_etcds_texts() {
    let me = || json(0xabc, "", ME, false);
    let elsewhere = json(0xabc, "", "http://127.0.0.1:3", false);
    let learners = [json(0xabc, "", ME, true), json(0xabd, "", "http://127.0.0.1:3", true)];
    let cases: [(ClusterResponses<'_>, &str); 5] = [
        (
            ClusterResponses { members: &[], ..COMPATIBLE },
            "}] RemovedMemberIDs:[]}: member count is unequal",
        ),
        (
            ClusterResponses { members: &[elsewhere], ..COMPATIBLE },
            "PeerURLs: no match found for existing member (abc, [http://127.0.0.1:3]), last \
             resolver error (resolved urls: \"http://127.0.0.1:3\" != \"http://127.0.0.1:",
        ),
        (
            ClusterResponses { members: &[me()], cluster_version: "3.8.0", ..COMPATIBLE },
            "incompatible with current running cluster",
        ),
        (
            ClusterResponses { members: &[me()], downgrade: "true", ..COMPATIBLE },
            "incompatible with current running cluster",
        ),
        (
            ClusterResponses { members: &[me()], cluster_version: "not_decided", ..COMPATIBLE },
            "incompatible with current running cluster",
        ),
    ];
    for (responses, text) in cases {
        let url = cluster(responses).await;
        let error = bootstrap_beside(&url, "existing").await.0.expect_err(text);
        assert!(error.contains(text), "{error}");
    }
    let url = cluster(ClusterResponses { members: &learners, ..COMPATIBLE }).await;
    let line = [
        "--name=me",
        &format!("--initial-cluster=first={url},me={ME},other=http://127.0.0.1:3"),
        "--initial-cluster-state=existing",
    ];
    let error = bootstrap_with(&line, &FakeDns::default())
        .await
        .0
        .expect_err("there are too many learners");
    assert_eq!(error, "membership: too many learner members in cluster");
}

#[tokio::test]
async fn a_joining_member_needs_one_good_answer() {
    // No other member is reachable.
    let silent = format!("http://127.0.0.1:{}", pintle_testkit::free_port());
    let (outcome, messages) = bootstrap_beside(&silent, "existing").await;
    assert_eq!(
        outcome.expect_err("no member responds"),
        "cannot fetch cluster info from peer urls: could not retrieve cluster information from \
         the given URLs"
    );
    assert_eq!(messages, ["failed to get cluster response"]);
    // One response is malformed, the other has no members.
    for (body, message, error) in [
        (
            "{",
            Some("failed to unmarshal cluster response"),
            "could not retrieve cluster information from the given URLs",
        ),
        ("[]", None, "failed to get raft cluster member(s) from the given URLs"),
    ] {
        let (listener, url) = bound().await;
        tokio::spawn(serve(listener, vec![("/members", body.to_owned())]));
        let (outcome, messages) = bootstrap_beside(&url, "existing").await;
        let actual = outcome.expect_err("the response is invalid");
        assert_eq!(actual, format!("cannot fetch cluster info from peer urls: {error}"));
        assert_eq!(messages.first().map(String::as_str), message);
    }
    // One of two members answers.
    let others = [json(0xabc, "", ME, false), json(2, "second", &silent, false)];
    let first = cluster(ClusterResponses { members: &others, ..COMPATIBLE }).await;
    let line = [
        "--name=me",
        &format!("--initial-cluster=first={first},me={ME},second={silent}"),
        "--initial-cluster-state=existing",
    ];
    let (outcome, messages) = bootstrap_with(&line, &FakeDns::default()).await;
    assert!(matches!(outcome, Ok(Bootstrap::Join { .. })), "{outcome:?}");
    assert!(messages.contains(&"failed to get version".to_owned()), "{messages:?}");
}

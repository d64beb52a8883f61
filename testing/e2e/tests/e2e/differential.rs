//! Sends the same random requests to pintle and etcd: all replies must be equal, including headers.
//!
//! Long run: `PINTLE_ROUNDS=500 cargo test --release -p pintle-e2e differential --
//! --include-ignored`.

use pintle_e2e::{Client, Member, Request, RequestGenerator, RequestMix, Server, TempDir};
use pintle_env::Random;
use pintle_proto::etcdserverpb::{
    AuthStatusRequest, CompactionRequest, HashKvRequest, HashRequest, PutRequest,
};

use crate::etcd_tools::log_entries;

/// Both advertise the same client URL, so that the hash of the whole db is equal too.
const FLAGS: [&str; 5] = [
    "--heartbeat-interval=10",
    "--election-timeout=100",
    "--unsafe-no-fsync",
    "--bcrypt-cost=4",
    "--advertise-client-urls=http://127.0.0.1:2379",
];

#[test]
#[ignore = "needs etcd"]
fn replies_are_the_same() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for seed in pintle_e2e::round_seeds("differential", 6) {
        let (ours, theirs) = compare(&pintle, &etcd, seed, RequestMix { auth: false, reads: true });
        compare_files(&ours, &theirs, seed);
        compare_logs(ours, theirs, seed);
    }
}

/// Password hashes have random salts, so the files are not compared.
#[test]
#[ignore = "needs etcd"]
fn auth_replies_are_the_same() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for seed in pintle_e2e::round_seeds("differential-auth", 3) {
        compare(&pintle, &etcd, seed, RequestMix { auth: true, reads: true });
    }
}

/// A member with a connected client.
struct TestServer {
    member: Member,
    client: Client,
    temp_dir: TempDir,
}

impl TestServer {
    fn start(server: &Server) -> Self {
        let temp_dir = TempDir::new("differential");
        let member = Member::start(server, temp_dir.path(), &FLAGS).unwrap();
        let client = Client::connect(&member).unwrap();
        Self { member, client, temp_dir }
    }

    fn restart(&mut self, server: &Server) {
        self.member.kill().unwrap();
        self.member.restart(server).unwrap();
        self.client = Client::connect(&self.member).unwrap();
    }
}

/// Sends the same requests to both servers and compares the replies. Returns both servers.
fn compare(pintle: &Server, etcd: &Server, seed: u64, mix: RequestMix) -> (TestServer, TestServer) {
    let (mut ours, mut theirs) = (TestServer::start(pintle), TestServer::start(etcd));
    let mut generator = RequestGenerator::new(seed, mix);
    let count = 300 + Random::new(seed).below(300);
    let mut before = Vec::new();
    for number in 0..count {
        let request = generator.next_request();
        let expected = request.ask(&theirs.client);
        assert!(!expected.is_lost(), "{request:?}: {expected:?}\n{}", theirs.member.log_tail());
        let answer = request.ask(&ours.client);
        before.push(format!("{request:?}\n    {}", expected.text));
        assert!(
            answer == expected,
            "PINTLE_ROUND_SEED={seed}, request {number} of {count}; the last five, and etcd's answers:\n{}\n\
             pintle's answer, and its folder {}:\n    {}\netcd has {:?}\npintle has {:?}",
            before[before.len().saturating_sub(5)..].join("\n"),
            ours.temp_dir.path().display(),
            answer.text,
            theirs.client.call(&pintle_e2e::all_keys(0)),
            ours.client.call(&pintle_e2e::all_keys(0)),
        );
        generator.observe(&request, &answer);
        if is_logged_only_by_etcd(&request) {
            // AuthStatus adds a log entry in place of the grant, so the raft indexes stay equal.
            ours.client.call(&AuthStatusRequest {}).unwrap();
        }
        if number == count / 2 {
            ours.restart(pintle);
            theirs.restart(etcd);
        }
    }
    (ours, theirs)
}

/// Returns whether a request is an invalid grant, which pintle refuses without a log entry.
fn is_logged_only_by_etcd(request: &Request) -> bool {
    matches!(request, Request::RoleGrantPermission(grant)
        if pintle_state::check_granted_permission(grant.perm.as_ref()).is_err())
}

/// Compares data that clients cannot read by the hash of the whole db, after a finished compaction.
fn compare_files(ours: &TestServer, theirs: &TestServer, seed: u64) {
    let hashes = [ours, theirs].map(|server| {
        server.client.deactivate_alarms().unwrap();
        let put = PutRequest { key: "last".into(), ..PutRequest::default() };
        let revision = server.client.call(&put).unwrap().header.unwrap().revision;
        server.client.call(&CompactionRequest { revision, physical: true }).unwrap();
        let hash = server.client.call(&HashRequest {}).unwrap();
        let hash_kv = server.client.call(&HashKvRequest { revision: 0 }).unwrap();
        (hash, hash_kv)
    });
    assert_eq!(hashes[0], hashes[1], "seed {seed}: hash of the db");
}

/// Compares the log entries as `etcd-dump-logs` shows them.
fn compare_logs(mut ours: TestServer, mut theirs: TestServer, seed: u64) {
    let [actual, expected] = [&mut ours, &mut theirs].map(|server| {
        server.member.stop().unwrap();
        let mut entries = log_entries(&server.member.data_dir(), server.temp_dir.path());
        // A new member of etcd proposes its attributes and the cluster version concurrently.
        for entry in &mut entries[2..4] {
            *entry = entry.split_once("norm").expect("the entry is a request").1.to_owned();
        }
        entries[2..4].sort();
        entries
    });
    for (number, (actual, expected)) in actual.iter().zip(&expected).enumerate() {
        assert_eq!(actual, expected, "seed {seed}: entry {number} of the log");
    }
    assert_eq!(actual.len(), expected.len(), "seed {seed}: entries of the log");
}

//! `pintle ctl make-mirror` keeps a copy of a cluster in another one.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{
    Client, Cluster, CommandOutput, Member, RunningCommand, Server, TempDir, all_keys,
    member_flags, wait_until,
};
use pintle_proto::etcdserverpb::request_op::Request;
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, RequestOp, StatusRequest, TxnRequest,
};
use pintle_proto::mvccpb::KeyValue;

use crate::gateway::http::{Connection, HttpRequest};

const TIMEOUT: Duration = Duration::from_secs(120);
const FLAGS: [&str; 3] = ["--heartbeat-interval=10", "--election-timeout=100", "--unsafe-no-fsync"];
/// A destination with this flag grants no lease below 12 s. So a mirror that is delayed for some
/// seconds still counts as running.
const LONG_SESSIONS: &str = "--election-timeout=8000";
const POSITION: &str = "pintle-mirror/";

/// Two members, of which the second one is the destination.
struct Clusters {
    temp_dir: TempDir,
    pintle: Server,
    source: Member,
    target: Member,
    from: Client,
    to: Client,
}

impl Clusters {
    fn start(server: &Server, source_flags: &[&str], target_flags: &[&str]) -> Clusters {
        let temp_dir = TempDir::new("mirror");
        let flags = [&FLAGS, source_flags].concat();
        let source = Member::start(server, &temp_dir.join("source"), &flags).unwrap();
        let flags = [&FLAGS[..], &["--bcrypt-cost=4"], target_flags].concat();
        let target = Member::start(server, &temp_dir.join("target"), &flags).unwrap();
        let (from, to) = (Client::connect(&source).unwrap(), Client::connect(&target).unwrap());
        Clusters { temp_dir, pintle: Server::pintle(), source, target, from, to }
    }

    fn mirror(&self, arguments: &[&str]) -> RunningCommand {
        let mut command = Command::new(&self.pintle.path);
        command.args(["ctl", "--endpoints", &self.source.endpoint(), "make-mirror"]);
        command.arg("--dial-timeout=60s").args(arguments).arg(self.target.endpoint());
        RunningCommand::start(&mut command, "", self.temp_dir.path()).unwrap()
    }

    fn of_pintle() -> Clusters {
        Clusters::start(&Server::pintle(), &[], &[])
    }

    /// Runs `--drain`, which must end with this code and message.
    #[track_caller]
    fn drain(&self, arguments: &[&str], code: i32, message: &str) {
        expect(self.mirror(&[&["--drain"], arguments].concat()), code, message);
    }

    /// Runs pintle in the directory of the test.
    fn run(&self, line: &str) -> CommandOutput {
        let mut command = Command::new(&self.pintle.path);
        command.args(line.split_whitespace()).current_dir(self.temp_dir.path());
        let output = pintle_e2e::run(&mut command, "", self.temp_dir.path()).unwrap();
        assert_eq!(output.code, 0, "{line}: {}", output.stderr);
        output
    }

    fn ctl(&self, member: &Member, line: &str) -> String {
        let timeouts = "--dial-timeout=60s --command-timeout=60s";
        self.run(&format!("ctl {timeouts} --endpoints={} {line}", member.endpoint())).stdout
    }

    /// Restores the file `backup` into the data directory of a member.
    fn restore(&self, member: &Member, flags: &str) {
        let (dir, identity) = (member.data_dir(), member_flags().join(" "));
        let dir = dir.strip_prefix(self.temp_dir.path()).unwrap().display();
        self.run(&format!("utl snapshot restore backup --data-dir={dir} {identity} {flags}"));
    }

    /// Wipes the source, restores it if there are flags for that, and writes keys to it. A running
    /// mirror sees only the result.
    fn replace_source(&mut self, restore_flags: Option<&str>, keys: &[&str]) {
        self.source.kill().unwrap();
        self.source.wipe().unwrap();
        if let Some(flags) = restore_flags {
            self.restore(&self.source, flags);
        }
        let server = self.source.server().clone();
        let mut hidden = Member::start(&server, &self.temp_dir.join("source"), &FLAGS).unwrap();
        put_each(&Client::connect(&hidden).unwrap(), keys);
        hidden.kill().unwrap();
        self.source.restart(&server).unwrap();
        self.from = Client::connect(&self.source).unwrap();
    }

    #[track_caller]
    fn wait_for_names(&self, expected: &[&str]) {
        let names = || content(&self.to).into_keys().collect::<Vec<_>>();
        wait_until(TIMEOUT, || (names() == expected).then_some(()));
        assert_eq!(names(), expected);
    }

    /// Waits until the destination has the keys of the source and `others`.
    fn wait_for_equality(&self, others: &[&str]) {
        let equal = || {
            let mut copies = content(&self.to);
            copies.retain(|key, _| !others.iter().any(|other| *key == other.as_bytes()));
            (copies == content(&self.from)).then_some(())
        };
        if wait_until(TIMEOUT, equal).is_none() {
            assert_eq!(content(&self.to), content(&self.from));
        }
    }
}

/// Returns all keys with their values and leases, without the position of a mirror.
fn content(client: &Client) -> BTreeMap<Bytes, (Bytes, i64)> {
    let keys = client.call(&all_keys(0)).expect("the read succeeds").kvs.into_iter();
    let keys = keys.filter(|kv| !kv.key.starts_with(POSITION.as_bytes()));
    keys.map(|kv| (kv.key, (kv.value, kv.lease))).collect()
}

fn put(key: &str, value: &str, lease: i64) -> PutRequest {
    PutRequest {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
        lease,
        ..Default::default()
    }
}

fn put_each(client: &Client, keys: &[&str]) {
    for key in keys {
        client.call(&put(key, "1", 0)).expect("it succeeds");
    }
}

/// Waits until a command has ended with this code and message.
#[track_caller]
pub(crate) fn expect(command: RunningCommand, code: i32, message: &str) {
    let output = command.wait(TIMEOUT).unwrap();
    assert!(output.code == code && output.stderr.contains(message), "{output:?}");
}

/// Executes writes in one transaction.
fn put_together(client: &Client, puts: impl IntoIterator<Item = PutRequest>) {
    let operation = |put| RequestOp { request: Some(Request::RequestPut(put)) };
    let success = puts.into_iter().map(operation).collect();
    client.call(&TxnRequest { success, ..Default::default() }).expect("it succeeds");
}

fn delete(client: &Client, key: &str, range_end: &str) {
    let (key, range_end) = (key.to_owned().into(), range_end.to_owned().into());
    client.call(&DeleteRangeRequest { key, range_end, ..Default::default() }).expect("it succeeds");
}

/// Compacts all but the newest revision.
fn compact(client: &Client) {
    let revision = client.call(&all_keys(0)).unwrap().header.unwrap().revision;
    client.call(&CompactionRequest { revision, physical: false }).expect("it succeeds");
}

/// Writes and deletes keys, one after the other.
fn write_for_a_while(member: &Member) {
    let client = Client::connect(member).unwrap();
    for number in 0..150 {
        put_together(&client, ["w", "x"].map(|name| put(&format!("{name}{number}"), "1", 0)));
        if number % 3 == 0 {
            delete(&client, &format!("x{number}"), "");
        }
    }
}

#[test]
fn a_killed_mirror_continues_with_equal_keys() {
    kill_and_continue(&Server::pintle());
}

#[test]
#[ignore = "needs etcd"]
fn a_killed_mirror_of_etcd_continues_with_equal_keys() {
    kill_and_continue(&Server::etcd());
}

fn kill_and_continue(server: &Server) {
    let clusters = Clusters::start(server, &[], &[]);
    let Clusters { from, to, .. } = &clusters;
    for (id, ttl) in [(5, 6000), (6, 6000)] {
        from.call(&LeaseGrantRequest { id, ttl }).unwrap();
    }
    let first_put = |number| put(&format!("a{number}"), "1", if number % 10 == 0 { 5 } else { 0 });
    for hundred in 0..60 {
        put_together(from, (hundred * 100..hundred * 100 + 100).map(first_put));
    }
    to.call(&put("before", "of another client", 0)).unwrap();
    let mirror = clusters.mirror(&[]);
    wait_until(TIMEOUT, || (content(to).len() > 50).then_some(())).expect("keys are copied");
    // This kills it during the copy. The history that it needs is compacted.
    drop(mirror);
    delete(from, "a1", "a2");
    put_together(from, ["a5", "b"].map(|key| put(key, "2", 0)));
    compact(from);

    let mirror = clusters.mirror(&[]);
    clusters.wait_for_equality(&["before"]);
    from.call(&put("c", "1", 6)).unwrap();
    put_together(from, ["a7", "d1", "d2"].map(|key| put(key, "3", 0)));
    delete(from, "b", "");
    from.call(&LeaseRevokeRequest { id: 5 }).unwrap();
    clusters.wait_for_equality(&["before"]);
    let keys = to.call(&all_keys(0)).unwrap().kvs;
    let revision = |key: &str| {
        let has_name = |kv: &&KeyValue| kv.key == key.as_bytes();
        keys.iter().find(has_name).expect("it is copied").mod_revision
    };
    assert!(revision("a7") == revision("d1") && revision("d1") == revision("d2"));
    let lease = to.call(&LeaseTimeToLiveRequest { id: 6, keys: true }).unwrap();
    assert!(lease.ttl > 5000 && lease.keys == ["c"], "{lease:?}");
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_for_a_while(&clusters.source));
        let has_begun = || content(to).contains_key(&b"w30"[..]).then_some(());
        wait_until(TIMEOUT, has_begun).expect("the writes are copied");
        // This kills it while it copies changes.
        drop(mirror);
        writer.join().expect("all writes succeed");
    });

    // The lease has ended in the destination, and the source has changes.
    to.call(&LeaseRevokeRequest { id: 6 }).unwrap();
    delete(from, "a3", "a4");
    let drained = clusters.mirror(&["--drain"]).wait(TIMEOUT).unwrap();
    assert_eq!((drained.code, drained.stdout.as_str()), (0, ""), "{}", drained.stderr);
    assert!(!drained.stderr.contains("comparing all keys"), "{}", drained.stderr);
    clusters.wait_for_equality(&["before"]);
}

#[test]
fn a_second_mirror_ends_with_an_error() {
    let clusters = Clusters::start(&Server::pintle(), &[], &[LONG_SESSIONS]);
    clusters.from.call(&put("a/1", "1", 0)).unwrap();
    let mut first = clusters.mirror(&["--prefix=a/", "--dest-prefix=b/"]);
    let copied = || content(&clusters.to).contains_key(&b"b/1"[..]).then_some(());
    wait_until(TIMEOUT, copied).expect("the key is copied");
    let second = clusters.mirror(&["--prefix=a/", "--dest-prefix=b/"]).wait(TIMEOUT).unwrap();
    assert_eq!(second.code, 1);
    assert!(second.stderr.contains("another mirror writes to the same keys"), "{}", second.stderr);
    // Other keys of the same destination have another mirror.
    let other = clusters.mirror(&["--prefix=a/", "--drain"]).wait(TIMEOUT).unwrap();
    assert_eq!(other.code, 0, "{}", other.stderr);
    assert!(!first.has_ended());
    assert_eq!(first.interrupt().unwrap().code, 130);
    let names: Vec<_> = content(&clusters.to).into_keys().collect();
    assert_eq!(names, ["a/1", "b/1"]);
}

#[test]
fn v2_keys_can_be_the_source() {
    let clusters = Clusters::start(&Server::pintle(), &["--enable-v2"], &[]);
    let request = HttpRequest::new("/v2/keys/a/b?value=1", "").method("PUT");
    assert_eq!(Connection::new(clusters.source.address()).send(&request).status, 201);
    let mirror = clusters.mirror(&["--v2", "--prefix=/a", "--no-dest-prefix"]);
    let copied = || content(&clusters.to).contains_key(&b"/b"[..]).then_some(());
    wait_until(TIMEOUT, copied).expect("the key is copied");
    drop(mirror);
}

#[test]
fn a_running_mirror_stops_at_a_source_with_another_history() {
    let mut clusters = Clusters::of_pintle();
    put_each(&clusters.from, &["a", "b"]);
    // The flag covers only the source at the start.
    let mirror = clusters.mirror(&["--resync"]);
    clusters.wait_for_names(&["a", "b"]);
    clusters.replace_source(None, &["c", "b", "d"]);
    expect(mirror, 1, r#"differs from the copied one in the key "a""#);
    compact(&clusters.from);
    clusters.drain(&[], 1, "an earlier run has found that");
    clusters.wait_for_names(&["a", "b"]);
    clusters.drain(&["--resync"], 0, "");
    clusters.replace_source(None, &[]);
    clusters.drain(&[], 1, "its revision is 1, but 4 was copied");
    clusters.wait_for_names(&["b", "c", "d"]);
}

#[test]
fn a_compaction_does_not_hide_a_restore_or_a_wipe() {
    for restore_flags in [Some("--bump-revision=1000 --mark-compacted"), None] {
        let mut clusters = Clusters::of_pintle();
        put_each(&clusters.from, &["other", "a/1"]);
        clusters.ctl(&clusters.source, "snapshot save backup");
        put_each(&clusters.from, &["a/2"]);
        clusters.drain(&["--prefix=a/"], 0, "");
        clusters.replace_source(restore_flags, &["b"; 9]);
        compact(&clusters.from);
        clusters.drain(&["--prefix=a/"], 1, "wiped, restored or replaced");
        clusters.wait_for_names(&["a/1", "a/2"]);
    }
}

#[test]
fn a_new_history_with_the_same_first_keys_deletes_nothing() {
    let mut clusters = Clusters::of_pintle();
    put_each(&clusters.from, &["a", "b"]);
    clusters.drain(&[], 0, "");
    clusters.replace_source(None, &["a", "c", "c", "c"]);
    compact(&clusters.from);
    clusters.drain(&[], 1, r#"it lacks the key "b""#);
    clusters.wait_for_names(&["a", "b"]);
    clusters.drain(&["--resync"], 0, "");
    clusters.wait_for_names(&["a", "c"]);
}

#[test]
fn an_endpoint_that_accepts_connections_but_never_answers_is_skipped() {
    let clusters = Clusters::of_pintle();
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    put_each(&clusters.from, &["a"]);
    clusters.drain(&[&format!("--endpoints={}", frozen.local_addr().unwrap())], 0, "");
    clusters.wait_for_names(&["a"]);
}

#[test]
fn a_learner_and_a_cut_off_member_do_not_stop_a_mirror() {
    let pintle = Server::pintle();
    let flags = ["--strict-reconfig-check=false", "--unsafe-no-fsync"];
    let mut cluster = Cluster::start("mirror", &[&pintle; 3], &flags).unwrap();
    let learner = cluster.add_member(&pintle, true).unwrap();
    let endpoints = [learner, 0, 1, 2].map(|index| cluster.member(index).endpoint()).join(",");
    let mut command = Command::new(&pintle.path);
    command.args(["ctl", "--endpoints", &endpoints, "make-mirror"]);
    command.args(["--prefix=a/", "--dest-prefix=b/", &endpoints]);
    let mirror = RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap();
    let is_copied = |name: &str| {
        cluster.call(0, &put(&format!("a/{name}"), "1", 0)).ok()?;
        let keys = cluster.call(0, &all_keys(0)).ok()?.kvs;
        keys.into_iter().find(|kv| kv.key == format!("b/{name}"))
    };
    assert!(wait_until(TIMEOUT, || is_copied("1")).is_some(), "{}", mirror.stderr());
    cluster.isolate(2);
    let has_no_leader = || cluster.call(2, &StatusRequest {}).ok().filter(|it| it.leader == 0);
    wait_until(TIMEOUT, has_no_leader).expect("the member is cut off");
    assert!(wait_until(TIMEOUT, || is_copied("2")).is_some(), "{}", mirror.stderr());
    mirror.interrupt().unwrap();
    command.arg("--drain");
    expect(RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap(), 0, "");
}

#[test]
fn a_wiped_or_restored_destination_is_filled_again() {
    let mut clusters = Clusters::of_pintle();
    put_each(&clusters.from, &["a", "b"]);
    let _mirror = clusters.mirror(&[]);
    clusters.wait_for_equality(&[]);
    clusters.ctl(&clusters.target, "snapshot save backup");
    delete(&clusters.from, "a", "");
    clusters.from.call(&LeaseGrantRequest { id: 5, ttl: 600 }).unwrap();
    clusters.from.call(&put("c", "1", 5)).unwrap();
    clusters.wait_for_equality(&[]);
    for is_restored in [true, false] {
        clusters.target.kill().unwrap();
        clusters.target.wipe().unwrap();
        if is_restored {
            clusters.restore(&clusters.target, "");
        }
        clusters.target.restart(&clusters.pintle).unwrap();
        clusters.to = Client::connect(&clusters.target).unwrap();
        clusters.wait_for_equality(&[]);
    }
}

#[test]
fn drain_compares_keys_and_leases() {
    let clusters = Clusters::of_pintle();
    let Clusters { from, to, .. } = &clusters;
    put_each(from, &["a", "b"]);
    clusters.drain(&[], 0, "");
    delete(to, "a", "");
    to.call(&put("b", "2", 0)).unwrap();
    clusters.drain(&[], 1, r#"differs from the source in the key "b""#);
    assert_eq!(clusters.ctl(&clusters.target, "get a c"), "a\n1\nb\n2\n");
    from.call(&LeaseGrantRequest { id: 5, ttl: 6000 }).unwrap();
    to.call(&LeaseGrantRequest { id: 5, ttl: 600 }).unwrap();
    from.call(&put("c", "1", 5)).unwrap();
    clusters.drain(&["--resync"], 1, "a TTL of 600 s in the destination");
    to.call(&LeaseRevokeRequest { id: 5 }).unwrap();
    clusters.drain(&[], 0, "");
    assert_eq!(content(to), content(from));
}

#[test]
fn a_position_of_version_0_is_continued() {
    let clusters = Clusters::of_pintle();
    let Clusters { from, to, .. } = &clusters;
    put_each(from, &["a", "b", "c"]);
    delete(from, "b", "");
    let id = from.call(&all_keys(0)).unwrap().header.unwrap().cluster_id;
    let position = format!(
        r#"{{"cluster_id":"{id:x}","start":0,"revision":3,"lease":"1","written":[[2,2]]}}"#
    );
    put_each(to, &["a"]);
    put_together(to, [put("b", "1", 0), put(POSITION, &position, 0)]);
    clusters.drain(&[], 0, "copied all changes up to revision 5");
    assert_eq!(content(to), content(from));
    assert_eq!(to.call(&all_keys(0)).unwrap().kvs[0].mod_revision, 2, "it is not copied again");
}

#[test]
fn leases_are_renewed_while_the_source_is_silent() {
    let clusters = Clusters::of_pintle();
    let Clusters { from, to, .. } = &clusters;
    // The mirror takes over a short lease of the destination, whose renewals are soon visible.
    from.call(&LeaseGrantRequest { id: 5, ttl: 600 }).unwrap();
    let _mirror = clusters.mirror(&[]);
    put_each(from, &["a"]);
    clusters.wait_for_equality(&[]);
    to.call(&LeaseGrantRequest { id: 5, ttl: 21 }).unwrap();
    from.call(&put("lock", "1", 5)).unwrap();
    clusters.wait_for_equality(&[]);
    clusters.source.pause().unwrap();
    let mut lowest = i64::MAX;
    let is_renewed = || {
        let ttl = to.call(&LeaseTimeToLiveRequest { id: 5, keys: false }).unwrap().ttl;
        lowest = lowest.min(ttl);
        (ttl > lowest).then_some(())
    };
    wait_until(TIMEOUT, is_renewed).expect("the lease is renewed");
}

#[test]
fn the_largest_value_is_copied_to_the_root_after_a_compaction() {
    let clusters = Clusters::of_pintle();
    let flags = ["--prefix=a/", "--no-dest-prefix"];
    put_each(&clusters.from, &["a/1"]);
    clusters.drain(&flags, 0, "");
    clusters.from.call(&put("a/2", &"x".repeat((1536 << 10) - 40), 0)).unwrap();
    compact(&clusters.from);
    clusters.drain(&flags, 0, "comparing all keys");
    clusters.wait_for_names(&["1", "2"]);
}

#[test]
fn a_user_for_one_prefix_is_enough() {
    for access in ["readwrite", "write"] {
        let mut clusters = Clusters::of_pintle();
        let grant = format!("role grant-permission r --prefix {access} a/");
        let users = ["user add root:pw", "user add u:pw", "role add r", "user grant-role u r"];
        for line in users.into_iter().chain([&grant, "auth enable"]) {
            clusters.ctl(&clusters.target, line);
        }
        let mirror = clusters.mirror(&["--prefix=a/", "--dest-user=u:pw"]);
        for key in ["a/1", "a/2"] {
            put_each(&clusters.from, &[key]);
            let get = || clusters.ctl(&clusters.target, &format!("--user=root:pw get {key}"));
            let copied = wait_until(TIMEOUT, || (!get().is_empty()).then_some(()));
            assert!(copied.is_some(), "{}", mirror.stderr());
            clusters.target.restart(&clusters.pintle).unwrap();
        }
        assert!(mirror.stderr().contains("cannot store the position"), "{}", mirror.stderr());
    }
}

#[test]
fn copies_stay_known_while_others_write_to_other_prefixes() {
    let clusters = Clusters::of_pintle();
    let Clusters { from, to, .. } = &clusters;
    put_each(from, &["other"]);
    let mirror = clusters.mirror(&["--prefix=a/"]);
    let ranges = || {
        let position = to.call(&all_keys(0)).unwrap().kvs.pop().expect("there are keys").value;
        String::from_utf8_lossy(&position).matches("],[").count() + 1
    };
    // The mirror learns of the gaps with a delay.
    for number in (0..1000).take_while(|number| *number < 80 || ranges() > 32) {
        let key = format!("a/{number}");
        put_each(from, &[&key]);
        wait_until(TIMEOUT, || content(to).remove(key.as_bytes())).expect("it is copied");
        put_each(to, &[if number == 40 { "a/foreign" } else { "b" }]);
    }
    mirror.interrupt().unwrap();
    delete(from, "a/", "a0");
    put_each(from, &["other"]);
    compact(from);
    clusters.drain(&["--prefix=a/"], 0, "");
    clusters.wait_for_names(&["a/foreign", "b"]);
}

#[test]
fn two_clusters_can_be_copied_to_one_prefix() {
    let mut clusters = Clusters::start(&Server::pintle(), &[], &[LONG_SESSIONS]);
    put_each(&clusters.from, &["a"]);
    let mirror = clusters.mirror(&[]);
    clusters.wait_for_names(&["a"]);
    let flags = [&FLAGS[..], &["--initial-cluster-token=second"]].concat();
    let second =
        Member::start(&clusters.pintle, &clusters.temp_dir.join("second"), &flags).unwrap();
    clusters.ctl(&second, "put b 1");
    let _first = std::mem::replace(&mut clusters.source, second);
    clusters.drain(&[], 0, "");
    put_each(&clusters.from, &["c"]);
    clusters.wait_for_names(&["a", "b", "c"]);
    drop(mirror);
    clusters.ctl(&clusters.source, "del b");
    clusters.drain(&[], 0, "");
    clusters.wait_for_names(&["a", "c"]);
}

#[test]
fn an_ended_lease_does_not_stop_a_mirror_within_one_cluster() {
    let clusters = Clusters::of_pintle();
    let Clusters { to, target, .. } = &clusters;
    let drain = format!("make-mirror --drain --prefix=a/ --dest-prefix=b/ {}", target.endpoint());
    to.call(&LeaseGrantRequest { id: 5, ttl: 600 }).unwrap();
    to.call(&put("a/1", "1", 5)).unwrap();
    clusters.ctl(target, &drain);
    put_together(to, [put("a/2", "1", 5), put("a/3", "1", 0)]);
    to.call(&LeaseRevokeRequest { id: 5 }).unwrap();
    clusters.ctl(target, &drain);
    clusters.wait_for_names(&["a/3", "b/3"]);
}

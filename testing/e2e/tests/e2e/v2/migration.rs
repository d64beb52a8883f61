//! `v2-migration start` copies v2 keys of pintle and etcd to the v3 API.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{
    CertificateAuthority, Client, Cluster, CommandOutput, Member, RunningCommand, Server, TempDir,
    in_path, wait_until,
};
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthUserAddRequest, AuthUserGrantRoleRequest, LeaseTimeToLiveRequest,
    PutRequest, RangeRequest,
};
use pintle_proto::mvccpb::KeyValue;

use super::server::{FLAGS, ROOT};
use crate::gateway::http::{Connection, HttpRequest, Reply};
use crate::mirror::expect;
use crate::takeover::documented_commands::code_blocks;

const TIMEOUT: Duration = Duration::from_secs(120);

/// A member with v2 keys, which are copied to its own v3 keys.
struct Migration {
    pintle: Server,
    temp_dir: TempDir,
    member: Member,
    v2: Connection,
    v3: Client,
}

/// Makes two tests of each function: with pintle and with etcd as the source.
macro_rules! with_each_source {
    ($($test:ident,)*) => {$(
        mod $test {
            #[test]
            fn from_pintle() {
                super::$test(super::Migration::new(&pintle_e2e::Server::pintle()));
            }

            #[test]
            #[ignore = "needs etcd"]
            fn from_etcd() {
                super::$test(super::Migration::new(&pintle_e2e::Server::etcd_3(4)));
            }
        }
    )*};
}

with_each_source! {
    copies_a_tree_with_unusual_names_and_follows_its_changes,
    keys_with_a_ttl_get_a_lease_at_the_end,
    resumes_after_a_crash_and_leaves_keys_of_others_alone,
    others_may_write_many_keys_during_the_copy,
    compares_all_keys_if_the_source_has_dropped_events,
    copies_to_another_cluster_while_clients_write,
    a_dry_run_writes_nothing,
    known_hidden_keys_must_be_copied,
    ttls_of_the_prefix_and_above_are_copied,
    a_refresh_of_a_file_is_a_write,
    a_refresh_of_a_directory_is_a_write,
    a_write_of_a_hidden_key_is_noticed,
    a_wiped_destination_is_filled_again_and_a_wiped_source_deletes_nothing,
}

/// Encodes a key for a URL.
fn encode(key: &str) -> String {
    let encode = |byte: u8| match byte.is_ascii_alphanumeric() || b"/_".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    key.bytes().map(encode).collect()
}

impl Migration {
    fn new(source: &Server) -> Self {
        let temp_dir = TempDir::new("v2-migration");
        let member = Member::start(source, temp_dir.path(), &FLAGS).unwrap();
        let (v2, v3) = (Connection::new(member.address()), Client::connect(&member).unwrap());
        Self { pintle: Server::pintle(), temp_dir, member, v2, v3 }
    }

    fn request(&mut self, method: &str, key: &str, form: &str) -> Reply {
        let path = format!("/v2/keys{key}");
        let request = HttpRequest::new(path, form).method(method);
        let request = request.header("Content-Type", "application/x-www-form-urlencoded");
        let reply = self.v2.send(&request);
        assert!(reply.status < 300, "{method} {key} {form}: {}", reply.text());
        reply
    }

    fn set(&mut self, key: &str, value: &str) {
        self.request("PUT", &encode(key), &format!("value={}", encode(value)));
    }

    fn delete(&mut self, key: &str) {
        self.request("DELETE", &format!("{}?recursive=true", encode(key)), "");
    }

    /// Returns the v3 keys below a prefix.
    fn copies(&self, prefix: &str) -> Vec<KeyValue> {
        let (key, range_end) = (format!("{prefix}/").into(), format!("{prefix}0").into());
        let request = RangeRequest { key, range_end, ..RangeRequest::default() };
        self.v3.call(&request).expect("the read succeeds").kvs
    }

    /// Returns the v3 keys below a prefix, without the prefix, and their values.
    fn values(&self, prefix: &str) -> BTreeMap<String, String> {
        let text = |bytes: &Bytes| String::from_utf8(bytes.to_vec()).expect("valid UTF-8");
        let copies = self.copies(prefix).into_iter();
        copies.map(|kv| (text(&kv.key)[prefix.len()..].to_owned(), text(&kv.value))).collect()
    }

    fn put(&self, key: &str, value: &str) {
        let (key, value) = (key.to_owned().into(), value.to_owned().into());
        self.v3.call(&PutRequest { key, value, ..PutRequest::default() }).expect("it succeeds");
    }

    fn start(&self, arguments: &[&str]) -> RunningCommand {
        let mut command = Command::new(&self.pintle.path);
        command.args(["v2-migration", "start", "--endpoints", &self.member.endpoint()]);
        RunningCommand::start(command.args(arguments), "", self.temp_dir.path()).unwrap()
    }

    /// Starts a copy, and waits until it has stored its position and follows changes.
    fn follow(&self, arguments: &[&str]) -> RunningCommand {
        let command = self.start(arguments);
        let follows = wait_until(TIMEOUT, || command.stderr().find("following changes"));
        assert!(follows.is_some(), "{}", command.stderr());
        command
    }

    /// Asserts that `--finish` fails while a client repeats a write, 50 times per quiet time.
    fn assert_prevents_finish(&mut self, key: &str, form: &str) {
        let mut command = self.start(&["--finish", "--quiet-time=6s"]);
        wait_until(TIMEOUT, || {
            self.request("PUT", key, form);
            pintle_e2e::sleep(Duration::from_millis(100));
            command.has_ended().then_some(())
        });
        expect(command, 1, &format!("still write v2 keys, such as {key}:"));
    }

    fn finish(&self, arguments: &[&str]) -> CommandOutput {
        let arguments = [&["--finish", "--quiet-time=100ms"], arguments].concat();
        self.start(&arguments).wait(TIMEOUT).unwrap()
    }

    /// Waits until the v3 keys are these.
    fn wait_for(&self, prefix: &str, expected: &BTreeMap<String, String>) {
        let is_equal = || (self.values(prefix) == *expected).then_some(());
        if wait_until(TIMEOUT, is_equal).is_none() {
            assert_eq!(self.values(prefix), *expected);
        }
    }
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect()
}

fn copies_a_tree_with_unusual_names_and_follows_its_changes(mut migration: Migration) {
    let deep = "/x".repeat(300);
    let mut expected = map(&[
        ("/color", "blue"),
        ("/a b/100%/c+d", " 1 & 2=3\n"),
        ("/ü/☃?#", "ä%20+"),
        ("/config/web/port", "8080"),
        ("/config/web/host", ""),
        (&deep, "deep"),
    ]);
    for (key, value) in &expected {
        migration.set(key, value);
    }
    migration.request("PUT", "/empty", "dir=true");
    migration.set("/config/_hidden", "not listed");
    let command = migration.follow(&["--dest-prefix=/v2"]);
    migration.wait_for("/v2", &expected);

    migration.request("PUT", "/short", "value=1&ttl=1");
    migration.set("/short directory/a", "1");
    let expires = "dir=true&prevExist=true&ttl=1";
    migration.request("PUT", &encode("/short directory"), expires);
    migration.set("/color", "green");
    migration.set("/empty/no more", "1");
    migration.set("/config/_hidden", "still not listed");
    migration.delete("/config/web");
    migration.set("/config/web", "a file now");
    migration.delete("/x/x/x");
    migration.set("/x/y", "2");
    expected.retain(|key, _| !key.starts_with("/config/web/") && *key != deep);
    expected.extend(map(&[
        ("/color", "green"),
        ("/empty/no more", "1"),
        ("/config/web", "a file now"),
        ("/x/y", "2"),
    ]));
    migration.wait_for("/v2", &expected);

    let stopped = command.interrupt().unwrap();
    assert_eq!(stopped.stdout, "");
    assert_eq!(stopped.stderr, "copied 6 keys\nfollowing changes\n");
    let finished = migration.finish(&["--dest-prefix=/v2", "--skip-hidden"]);
    assert_eq!(finished.stdout, "equal: 6\nThe migration is complete.\n");
    assert_eq!((finished.code, finished.stderr.as_str()), (0, ""));
    assert_eq!(migration.values("/v2"), expected);
    assert_eq!(migration.copies("pintle-v2-migration").len(), 1);

    // The keys belong to the v3 clients now.
    migration.set("/color", "red");
    let again = migration.finish(&["--dest-prefix=/v2"]);
    assert!(again.code == 1 && again.stderr.contains("is already complete"), "{}", again.stderr);
    // A hidden directory can be copied by its name.
    migration.set("/config/_hidden", "file");
    let hidden = migration.finish(&["--prefix=/config/_hidden", "--dest-prefix=/hidden"]);
    assert!(hidden.stderr.contains("/config/_hidden is a file"), "{}", hidden.stderr);
    migration.set("/config/_secret/a", "1");
    let hidden = migration.finish(&["--prefix=/config/_secret", "--dest-prefix=/secret"]);
    assert_eq!((hidden.code, migration.values("/secret")), (0, map(&[("/a", "1")])));
}

fn keys_with_a_ttl_get_a_lease_at_the_end(mut migration: Migration) {
    migration.request("PUT", "/file", "value=1&ttl=5000");
    migration.request("PUT", "/directory", "dir=true&ttl=3000");
    migration.request("PUT", "/directory/long", "value=2&ttl=9000");
    migration.request("PUT", "/directory/permanent", "value=3");
    migration.request("PUT", "/permanent", "value=4");
    let command = migration.follow(&[]);
    migration.wait_for(
        "",
        &map(&[
            ("/file", "1"),
            ("/directory/long", "2"),
            ("/directory/permanent", "3"),
            ("/permanent", "4"),
        ]),
    );
    // No event tells about a refresh.
    migration.request("PUT", "/file", "ttl=7000&refresh=true&prevExist=true");
    command.interrupt().unwrap();
    let finished = migration.finish(&[]);
    assert_eq!(finished.stdout, "equal: 4\nThe migration is complete.\n");
    let ttl = |kv: &KeyValue| {
        let request = LeaseTimeToLiveRequest { id: kv.lease, ..Default::default() };
        let ttl = if kv.lease == 0 { 0 } else { migration.v3.call(&request).unwrap().ttl };
        (String::from_utf8_lossy(&kv.key).into_owned(), ttl)
    };
    let ttls: BTreeMap<String, i64> = migration.copies("").iter().map(ttl).collect();
    assert!((6000..=7000).contains(&ttls["/file"]), "{ttls:?}");
    assert!((2000..=3000).contains(&ttls["/directory/long"]), "{ttls:?}");
    assert!((2000..=3000).contains(&ttls["/directory/permanent"]), "{ttls:?}");
    assert_eq!(ttls["/permanent"], 0);
}

fn resumes_after_a_crash_and_leaves_keys_of_others_alone(mut migration: Migration) {
    let mut expected = BTreeMap::new();
    for number in 0..800 {
        let key = format!("/{}/{number}", number % 7);
        migration.set(&key, &number.to_string());
        expected.insert(key, number.to_string());
    }
    migration.put("/copy/0/other", "x");
    migration.put("/copy/0/7", "y");
    let command = migration.start(&["--dest-prefix=/copy"]);
    let has_begun = || (migration.copies("/copy").len() > 100).then_some(());
    wait_until(TIMEOUT, has_begun).expect("keys are copied");
    // This kills it.
    drop(command);

    for number in (0..800).step_by(3) {
        let key = format!("/{}/{number}", number % 7);
        migration.delete(&key);
        expected.remove(&key);
    }
    migration.set("/1/1", "changed");
    expected.insert("/1/1".to_owned(), "changed".to_owned());
    expected.extend(map(&[("/0/other", "x"), ("/0/7", "y")]));
    let command = migration.start(&["--dest-prefix=/copy"]);
    migration.wait_for("/copy", &expected);
    drop(command);

    // A directory is deleted while nothing follows, and a key is changed by a v3 client.
    migration.delete("/1");
    migration.put("/copy/1/8", "mine");
    expected.retain(|key, _| !key.starts_with("/1/") || key == "/1/8");
    expected.insert("/1/8".to_owned(), "mine".to_owned());
    let command = migration.start(&["--dest-prefix=/copy"]);
    migration.wait_for("/copy", &expected);
    drop(command);

    let refused = migration.finish(&["--dest-prefix=/copy"]);
    assert_eq!(refused.code, 1);
    let lines: Vec<_> = refused.stdout.lines().collect();
    assert_eq!(lines[1], "different, written by others: 1 (/0/7)");
    assert_eq!(lines[2], "only in v3, written by others: 2 (/0/other, /1/8)");
    migration.delete("/0/7");
    assert_eq!(migration.finish(&["--dest-prefix=/copy"]).code, 0);
    assert_eq!(migration.values("/copy"), expected);
}

fn others_may_write_many_keys_during_the_copy(mut migration: Migration) {
    const KEYS: usize = 1500;
    for number in 0..KEYS {
        migration.set(&format!("/{number:04}"), "1");
    }
    let command = migration.start(&[]);
    wait_until(TIMEOUT, || (!migration.copies("").is_empty()).then_some(()));
    // The copy meets these keys at its end.
    for number in (KEYS / 2..KEYS).rev() {
        migration.put(&format!("/{number:04}"), "2");
    }
    let follows = || command.stderr().contains("following changes").then_some(());
    wait_until(TIMEOUT, follows).expect("the copy ends");
    assert_eq!(migration.copies("").len(), KEYS);
}

fn compares_all_keys_if_the_source_has_dropped_events(mut migration: Migration) {
    migration.set("/deleted", "1");
    migration.set("/kept", "2");
    let command = migration.follow(&["--dest-prefix=/copy"]);
    migration.wait_for("/copy", &map(&[("/deleted", "1"), ("/kept", "2")]));
    drop(command);
    migration.delete("/deleted");
    for number in 0..1001 {
        migration.set("/busy", &number.to_string());
    }
    let command = migration.start(&["--dest-prefix=/copy"]);
    migration.wait_for("/copy", &map(&[("/busy", "1000"), ("/kept", "2")]));
    let stderr = command.interrupt().unwrap().stderr;
    assert!(stderr.contains("the source has dropped old events; comparing all keys"), "{stderr}");
}

#[test]
fn a_restarted_source_deletes_nothing_without_an_event() {
    let mut migration = Migration::new(&Server::pintle());
    migration.set("/a", "1");
    migration.set("/b", "1");
    let command = migration.follow(&[]);
    migration.wait_for("", &map(&[("/a", "1"), ("/b", "1")]));
    drop(command);
    migration.delete("/b");
    for _ in 0..1001 {
        migration.set("/a", "2");
    }
    migration.member.restart(&migration.pintle).unwrap();
    expect(migration.start(&["--finish"]), 1, "it lacks /b, the events are gone");
    assert_eq!(migration.finish(&["--resync"]).code, 0);
}

#[test]
fn a_copy_leaves_a_member_that_is_cut_off() {
    let pintle = Server::pintle();
    let cluster = Cluster::start("v2-migration", &[&pintle; 3], &["--enable-v2"]).unwrap();
    let endpoints = [0, 1, 2].map(|index| cluster.member(index).endpoint()).join(",");
    let mut command = Command::new(&pintle.path);
    command.args(["v2-migration", "start", "--endpoints", &endpoints]);
    let copy = RunningCommand::start(&mut command, "", cluster.temp_dir().path()).unwrap();
    wait_until(TIMEOUT, || copy.stderr().find("following changes")).expect("it starts");
    cluster.isolate(0);
    let put = HttpRequest::new("/v2/keys/a?value=1", "").method("PUT");
    let mut v2 = Connection::new(cluster.member(1).address());
    wait_until(TIMEOUT, || (v2.send(&put).status < 300).then_some(())).expect("there is a quorum");
    let get = RangeRequest { key: "/a".into(), ..RangeRequest::default() };
    let copied = wait_until(TIMEOUT, || cluster.call(1, &get).ok()?.kvs.pop());
    assert!(copied.is_some(), "{}", copy.stderr());
}

fn copies_to_another_cluster_while_clients_write(mut migration: Migration) {
    let target_dir = TempDir::new("v2-migration-target");
    let target =
        Member::start(&migration.pintle, target_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    migration.v3 = Client::connect(&target).unwrap();
    let target = format!("--dest-endpoints={}", target.endpoint());
    let command = migration.start(&[&target]);
    let mut expected = BTreeMap::new();
    for number in 0..1500 {
        let key = format!("/{}", number % 100);
        migration.set(&key, &number.to_string());
        expected.insert(key.clone(), number.to_string());
        if number % 5 == 0 {
            migration.delete(&key);
            expected.remove(&key);
        }
    }
    migration.wait_for("", &expected);
    drop(command);

    let busy = migration.start(&[&target, "--finish", "--quiet-time=1m"]);
    let written = wait_until(TIMEOUT, || {
        migration.set("/busy", "1");
        (!busy.stderr().is_empty()).then_some(())
    });
    written.expect("the command ends");
    let busy = busy.wait(TIMEOUT).unwrap();
    assert_eq!(busy.code, 1);
    assert!(busy.stderr.contains("clients still write v2 keys, such as /busy"), "{}", busy.stderr);
    assert_eq!(migration.finish(&[&target]).code, 0);
}

#[test]
#[ignore = "needs etcd"]
fn logs_in_to_both_sides_over_tls() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let temp_dir = TempDir::new("v2-migration-tls");
    let authority = CertificateAuthority::new(&temp_dir.join("certificates")).unwrap();
    authority.issue("server", 10).unwrap();
    let file = |name: &str| authority.file(name).display().to_string();
    let (cert, key) = (file("server.crt"), file("server.key"));
    let flags = [&format!("--cert-file={cert}"), &format!("--key-file={key}"), "--enable-v2"];
    let target = Member::start(&pintle, &temp_dir.join("target"), &flags).unwrap();
    let v3 = Client::connect(&target).unwrap();
    let (name, password) = ("root".to_owned(), "v3-password".to_owned());
    v3.call(&AuthUserAddRequest { name, password, ..Default::default() }).unwrap();
    let (user, role) = ("root".to_owned(), "root".to_owned());
    v3.call(&AuthUserGrantRoleRequest { user, role }).unwrap();
    v3.call(&AuthEnableRequest {}).unwrap();
    for source in [&pintle, &etcd] {
        let member = Member::start(source, &temp_dir.join(source.name), &flags).unwrap();
        let mut v2 = Connection::new(member.address());
        for (method, path, body) in [
            ("PUT", "/v2/keys/a?value=1", ""),
            ("PUT", "/v2/auth/users/root", r#"{"user":"root","password":"pw"}"#),
            ("PUT", "/v2/auth/enable", ""),
            ("DELETE", "/v2/auth/roles/guest", ""),
        ] {
            let request = HttpRequest::new(path, body).method(method).header(ROOT.0, ROOT.1);
            let reply = v2.send(&request);
            assert!(reply.status < 300, "{method} {path}: {}", reply.text());
        }
        let start = |arguments: &[&str]| {
            let mut command = Command::new(&pintle.path);
            command.args(["v2-migration", "start", "--finish", "--quiet-time=0s"]);
            command.args(["--endpoints", &member.tls_endpoint()]).args(arguments);
            command.args(["--dest-endpoints", &target.endpoint()]);
            command.arg(format!("--dest-prefix=/{}", source.name));
            command.env("PINTLE_DEST_PASSWORD", "v3-password");
            pintle_e2e::run(&mut command, "", temp_dir.path()).unwrap()
        };
        let ca = file("ca.crt");
        let tls = [format!("--cacert={ca}"), format!("--dest-cacert={ca}")];
        let denied = start(&[&tls[0], &tls[1], "--dest-user=root"]);
        assert!(denied.code == 1 && denied.stderr.contains("110: "), "{}", denied.stderr);
        let allowed = start(&[&tls[0], &tls[1], "--user=root:pw", "--dest-user=root"]);
        assert_eq!(allowed.stdout, "equal: 1\nThe migration is complete.\n", "{}", allowed.stderr);
    }
}

fn a_dry_run_writes_nothing(mut migration: Migration) {
    migration.request("PUT", "/a/b", "value=123&ttl=6000");
    migration.request("PUT", "/c", "value=4");
    migration.request("PUT", "/d/e", "dir=true");
    migration.put("/c", "other");
    let revision = |migration: &Migration| {
        let reply = migration.v3.call(&RangeRequest { key: "/".into(), ..Default::default() });
        reply.unwrap().header.unwrap().revision
    };
    let before = revision(&migration);
    let output = migration.start(&["--dry-run"]).wait(TIMEOUT).unwrap();
    assert_eq!(
        output.stdout,
        "/: 2 keys, 1 of them with a TTL, 4 bytes of values\n\
             to write: 1 (/a/b)\n\
             written by others, would stay as they are: 1 (/c)\n\
             empty directories, not copied: 1 (/d/e)\n"
    );
    assert_eq!((output.code, output.stderr.as_str()), (0, ""));
    assert_eq!(revision(&migration), before);
}

#[test]
#[ignore = "needs etcd and curl"]
fn the_documented_commands_migrate_all_keys() {
    in_path("curl");
    for source in [Server::pintle(), Server::etcd_3(4)] {
        let mut migration = Migration::new(&source);
        let target_dir = TempDir::new("v2-migration-target");
        let target =
            Member::start(&migration.pintle, target_dir.path(), &["--unsafe-no-fsync"]).unwrap();
        migration.v3 = Client::connect(&target).unwrap();
        migration.set("/a/b", "1");
        let dir = migration.temp_dir.path();
        std::os::unix::fs::symlink(&migration.pintle.path, dir.join("pintle")).unwrap();
        let blocks = code_blocks("operate/v2-migration.md");
        let start = |name: &str| {
            let text = |name: &str| {
                let info = format!("sh {name}");
                let block = blocks.iter().find(|(found, _)| *found == info);
                block.map(|(_, text)| text.clone()).expect("the page has the block")
            };
            let settings = text("settings")
                .replace("10.0.0.1:2379", &migration.member.endpoint())
                .replace("10.0.0.2:2379", &target.endpoint());
            let commands = text(name).replace("--finish", "--finish --quiet-time=100ms");
            // Signals go to the last command.
            let commands = format!("\n{commands}").replace("\npintle", "\nexec pintle");
            let script = format!("PATH=$PWD:$PATH\n{settings}{commands}");
            let mut command = Command::new("bash");
            command.args(["-euc", &script]).current_dir(dir);
            RunningCommand::start(&mut command, "", dir).unwrap()
        };
        let run = |name: &str| {
            let output = start(name).wait(TIMEOUT).unwrap();
            assert_eq!(output.code, 0, "{name}: {output:?}");
            output.stdout
        };
        assert!(run("preview").contains("to write: 1 (/a/b)"));
        let copy = start("copy");
        migration.wait_for("", &map(&[("/a/b", "1")]));
        copy.interrupt().unwrap();
        run("freeze");
        let put = HttpRequest::new("/v2/keys/a", "").method("PUT");
        assert_eq!(Connection::new(migration.member.address()).send(&put).status, 401);
        assert!(run("finish").contains("The migration is complete."));
        run("cancel");
        let reply = Connection::new(migration.member.address()).send(&put);
        assert_eq!(reply.status, 403, "the key is a directory");
    }
}

fn known_hidden_keys_must_be_copied(mut migration: Migration) {
    migration.set("/_gone", "1");
    migration.delete("/_gone");
    migration.set("/a/_b/c", "1");
    let refused = migration.finish(&[]);
    let is_named = refused.stdout.contains("hidden, not copied: 1 (/a/_b/c)");
    assert!(refused.code == 1 && is_named, "{refused:?}");
    assert_eq!(migration.finish(&["--prefix=/a/_b", "--dest-prefix=/a/_b"]).code, 0);
    assert_eq!(migration.finish(&[]).code, 0);
}

fn ttls_of_the_prefix_and_above_are_copied(mut migration: Migration) {
    migration.request("PUT", "/a", "dir=true&ttl=600");
    migration.set("/a/b/c", "1");
    for (prefix, copy) in [("/a", "/1"), ("/a/b", "/2")] {
        assert_eq!(migration.finish(&["--prefix", prefix, "--dest-prefix", copy]).code, 0);
        assert_ne!(migration.copies(copy)[0].lease, 0, "{prefix}");
    }
}

fn a_refresh_of_a_file_is_a_write(mut migration: Migration) {
    migration.request("PUT", "/locks/a", "value=1&ttl=600");
    migration.assert_prevents_finish("/locks/a", "ttl=600&refresh=true&prevExist=true");
}

fn a_refresh_of_a_directory_is_a_write(mut migration: Migration) {
    migration.request("PUT", "/a", "dir=true&ttl=600");
    migration.set("/a/b/c", "1");
    migration.assert_prevents_finish("/a", "dir=true&ttl=600&refresh=true&prevExist=true");
}

fn a_write_of_a_hidden_key_is_noticed(mut migration: Migration) {
    migration.set("/a", "1");
    migration.assert_prevents_finish("/_a", "value=1");
}

fn a_wiped_destination_is_filled_again_and_a_wiped_source_deletes_nothing(
    mut migration: Migration,
) {
    let wipe = |member: &mut Member| {
        member.kill().unwrap();
        member.wipe().unwrap();
        member.restart(&member.server().clone()).unwrap();
    };
    let dir = migration.temp_dir.join("target");
    let mut target = Member::start(&migration.pintle, &dir, &["--unsafe-no-fsync"]).unwrap();
    let flag = format!("--dest-endpoints={}", target.endpoint());
    let copied = map(&[("/a", "1"), ("/b", "1")]);
    migration.set("/a", "1");
    migration.set("/b", "1");
    let command = migration.follow(&[&flag]);
    migration.v3 = Client::connect(&target).unwrap();
    migration.wait_for("", &copied);
    wipe(&mut target);
    migration.v3 = Client::connect(&target).unwrap();
    migration.wait_for("", &copied);

    wipe(&mut migration.member);
    expect(command, 1, "wiped or restored: its index is");
    migration.v2 = Connection::new(migration.member.address());
    for key in ["/c", "/c", "/c", "/a"] {
        migration.set(key, "2");
    }
    expect(migration.start(&[&flag, "--finish"]), 1, "no event has deleted /b");
    assert_eq!(migration.values(""), copied);
    assert_eq!(migration.finish(&[&flag, "--resync"]).code, 0);
    assert_eq!(migration.values(""), map(&[("/a", "2"), ("/c", "2")]));
}

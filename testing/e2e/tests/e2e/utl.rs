//! `pintle utl` prints the same as etcdutl 3.7.1, and both servers start from the snapshots that it
//! restores. `pintle install-links` gives the programs the names of etcd's.

mod member_files;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir, free_port};
use pintle_proto::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, PutRequest, RangeResponse,
};

use crate::gateway::http::{Connection, HttpRequest};
use crate::timing::STABLE_LEADER;

const FLAGS: [&str; 2] = ["--heartbeat-interval=50", "--election-timeout=500"];

/// The name of the snapshot in each directory.
const SNAPSHOT: &str = "saved.db";

#[test]
#[ignore = "needs etcd"]
fn status_and_hash_of_snapshots_equal_those_of_etcdutl() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let tools = Tools::new(&pintle);
    for from in [&pintle, &etcd] {
        let saved = Saved::new(&pintle, from);
        for format in ["simple", "fields", "json", "table", "protobuf", "other"] {
            for command in ["snapshot status", "hashkv", "hashkv --rev 20", "hashkv --rev 2"] {
                tools.compare(&saved, &format!("{command} {SNAPSHOT} -w {format}"));
            }
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn both_servers_start_from_restored_snapshots() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    for from in [&pintle, &etcd] {
        let saved = Saved::new(&pintle, from);
        for (to, amount) in [(&pintle, 0), (&pintle, 1000), (&etcd, 0), (&etcd, 1000)] {
            let dir = saved.dir.join(&format!("{}-{amount}", to.name));
            let bump = ["--bump-revision=1000".to_owned(), "--mark-compacted".to_owned()];
            let bump = if amount == 0 { &[][..] } else { &bump };
            saved.restore(&pintle, &dir, &[&pintle_e2e::member_flags(), bump].concat());
            let flags: &[&str] = if to.name == "pintle" { &["--enable-v2"] } else { &[] };
            let member = Member::start(to, &dir, &[&FLAGS, flags].concat()).unwrap();
            let client = Client::connect(&member).unwrap();
            saved.check_keys(&client, amount);
            if amount > 0 {
                let error = client.call(&pintle_e2e::all_keys(saved.revision())).unwrap_err();
                assert!(error.message.contains("has been compacted"), "{error:?}");
            }
            if to.name == "pintle" {
                assert_eq!(v2_request(&member, "GET", "v2"), 404, "v2 keys are not in a snapshot");
            }
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn three_members_start_from_a_restored_snapshot() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let saved = Saved::new(&pintle, &pintle);
    for to in [&pintle, &etcd] {
        let urls = ["a", "b", "c"].map(|name| (name, format!("http://127.0.0.1:{}", free_port())));
        let cluster = urls.each_ref().map(|(name, url)| format!("{name}={url}")).join(",");
        let start = |name: &str, url: &str| {
            let dir = saved.dir.join(&format!("{}-{name}", to.name));
            let identity = [
                format!("--name={name}"),
                format!("--initial-advertise-peer-urls={url}"),
                format!("--initial-cluster={cluster}"),
            ];
            saved.restore(&pintle, &dir, &identity);
            let listen = format!("--listen-peer-urls={url}");
            let identity = identity.iter().chain([&listen]).map(String::as_str);
            let flags: Vec<_> = STABLE_LEADER.into_iter().chain(identity).collect();
            Member::start(to, &dir, &flags).unwrap()
        };
        let members = std::thread::scope(|scope| {
            let starting = urls.each_ref().map(|(name, url)| scope.spawn(|| start(name, url)));
            starting.map(|member| member.join().expect("the member starts"))
        });
        let clients = members.each_ref().map(|member| Client::connect(member).unwrap());
        for client in &clients {
            saved.check_keys(client, 0);
        }
        put(&clients[0], "new", 1);
        for client in &clients {
            let count = client.call(&pintle_e2e::all_keys(0)).unwrap().count;
            assert_eq!(count, saved.keys.count + 1, "{}", to.name);
        }
    }
}

#[test]
#[ignore = "needs etcd"]
fn errors_equal_those_of_etcdutl_and_leave_nothing_behind() {
    let pintle = Server::pintle();
    let tools = Tools::new(&pintle);
    let saved = Saved::new(&pintle, &pintle);
    let content = std::fs::read(saved.dir.join(SNAPSHOT)).unwrap();
    let write = |name: &str, content: &[u8]| std::fs::write(saved.dir.join(name), content).unwrap();
    let mut damaged = content.clone();
    damaged[9000] ^= 1;
    write("damaged.db", &damaged);
    write("no-checksum.db", &content[..content.len() - 32]);
    write("truncated.db", &content[..5000]);
    write("text.db", b"text");
    std::fs::create_dir_all(saved.dir.join("full/member")).unwrap();
    for arguments in [
        "snapshot restore damaged.db --data-dir new/data",
        "snapshot restore no-checksum.db --data-dir new/data",
        "snapshot restore truncated.db --data-dir new/data",
        "snapshot restore missing.db --data-dir new/data",
        "snapshot restore saved.db --data-dir full",
        "snapshot restore saved.db --data-dir text.db",
        "snapshot restore saved.db --data-dir new/data --wal-dir full",
        "snapshot restore saved.db --data-dir new/data --name other",
        "snapshot restore saved.db --data-dir new/data --initial-cluster default",
        "snapshot restore saved.db --data-dir new/data --bump-revision 5",
        "snapshot restore saved.db --data-dir new/data --mark-compacted",
        "snapshot restore saved.db --data-dir new/data --bump-revision x",
        "snapshot restore saved.db --data-dir new/data --nosuch",
        "snapshot restore --data-dir new/data",
        "snapshot restore saved.db saved.db --data-dir new/data",
        "snapshot status missing.db",
        "snapshot status",
        "snapshot nosuch",
        "hashkv missing.db",
        "hashkv",
        "hashkv saved.db --rev x",
        "hashkv saved.db --rev 100000",
        "hashkv saved.db --timeout x",
        "nosuch",
    ] {
        tools.compare(&saved, arguments);
    }
    // etcdutl names neither the file nor the remedy.
    for arguments in ["snapshot status truncated.db", "snapshot status text.db"] {
        let (ours, theirs) = tools.run(&saved, arguments);
        assert_eq!((ours.code, ours.stdout), (theirs.code, theirs.stdout), "{arguments}");
        assert!(ours.stderr.starts_with("Error: "), "{arguments}: {}", ours.stderr);
    }
}

#[test]
fn links_run_the_programs_and_replace_nothing() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("links");
    let (links, taken) = (temp_dir.join("links"), temp_dir.join("taken"));
    let install = |dir: &Path| {
        let mut command = Command::new(&pintle.path);
        pintle_e2e::run(command.arg("install-links").arg(dir), "", temp_dir.path()).unwrap()
    };
    let inodes = || {
        ["etcd", "etcdctl", "etcdutl"]
            .map(|name| std::fs::symlink_metadata(links.join(name)).expect("the link exists").ino())
    };
    let success = CommandOutput { code: 0, stdout: String::new(), stderr: String::new() };
    std::fs::create_dir(&links).unwrap();
    assert_eq!(install(&links), success);
    let first = inodes();
    assert_eq!(install(&links), success);
    assert_eq!(inodes(), first);
    for (name, argument, expected) in [
        ("etcd", "--version", "etcd Version: 3.7.1\n"),
        ("etcdctl", "version", "etcdctl version: 3.7.1\n"),
        ("etcdutl", "version", "etcdutl version: 3.7.1\n"),
    ] {
        let mut command = Command::new(links.join(name));
        let output = pintle_e2e::run(command.arg(argument), "", temp_dir.path()).unwrap();
        assert!(output.code == 0 && output.stdout.starts_with(expected), "{name}: {output:?}");
    }

    std::fs::create_dir(&taken).unwrap();
    std::fs::write(taken.join("etcdctl"), "a script").unwrap();
    let output = install(&taken);
    let error = "etcdctl exists and is not a link to this program: remove it first\n";
    assert!(output.code == 1 && output.stderr.ends_with(error), "{output:?}");
    assert_eq!(std::fs::read(taken.join("etcdctl")).unwrap(), b"a script");
    assert_eq!(std::fs::read_dir(&taken).unwrap().count(), 1, "there are all links or none");
}

/// A snapshot that `pintle ctl` has saved, in a directory of its own.
struct Saved {
    dir: TempDir,
    /// All keys of the member.
    keys: RangeResponse,
}

impl Saved {
    /// Saves a snapshot of a new member with a short history. Pintle has v2 keys too.
    fn new(pintle: &Server, from: &Server) -> Self {
        let dir = TempDir::new("utl");
        let v2: &[&str] = if from.name == "pintle" { &["--enable-v2"] } else { &[] };
        let flags = [&FLAGS, v2].concat();
        let member = Member::start(from, &dir.join("original"), &flags).unwrap();
        let client = Client::connect(&member).unwrap();
        for number in 0..30 {
            put(&client, &format!("key/{}", number % 20), number * 50);
        }
        let (key, range_end) = ("key/3".into(), "key/5".into());
        client.call(&DeleteRangeRequest { key, range_end, prev_kv: false }).unwrap();
        client.call(&CompactionRequest { revision: 10, physical: true }).unwrap();
        if from.name == "pintle" {
            assert_eq!(v2_request(&member, "PUT", "v2?value=1"), 201);
        }
        let keys = client.call(&pintle_e2e::all_keys(0)).unwrap();
        let mut command = Command::new(&pintle.path);
        command.args(["ctl", "--endpoints", &member.endpoint(), "snapshot", "save"]);
        let output = pintle_e2e::run(command.arg(dir.join(SNAPSHOT)), "", dir.path()).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
        Self { dir, keys }
    }

    fn revision(&self) -> i64 {
        self.keys.header.as_ref().expect("a reply has a header").revision
    }

    /// Restores the snapshot for a member in `dir`.
    fn restore(&self, pintle: &Server, dir: &Path, flags: &[String]) {
        let mut command = Command::new(&pintle.path);
        command.args(["utl", "snapshot", "restore"]).arg(self.dir.join(SNAPSHOT));
        command.arg("--data-dir").arg(dir.join("data")).args(flags);
        let output = pintle_e2e::run(&mut command, "", self.dir.path()).unwrap();
        assert!(output.code == 0 && output.stdout.is_empty(), "{output:?}");
    }

    /// Asserts that a restored member has all keys, at a revision that is higher by `amount`.
    fn check_keys(&self, client: &Client, amount: i64) {
        let found = client.call(&pintle_e2e::all_keys(0)).unwrap();
        assert_eq!(found.kvs, self.keys.kvs);
        assert_eq!(found.header.unwrap().revision, self.revision() + amount);
    }
}

/// Both offline tools.
struct Tools {
    pintle: PathBuf,
    etcdutl: PathBuf,
}

impl Tools {
    fn new(pintle: &Server) -> Self {
        Self { pintle: pintle.path.clone(), etcdutl: pintle_e2e::etcd_binary("etcdutl") }
    }

    /// Asserts that both tools print the same and end with the same exit code.
    fn compare(&self, saved: &Saved, arguments: &str) {
        let (ours, theirs) = self.run(saved, arguments);
        assert_eq!(ours, theirs, "{arguments}");
    }

    /// Runs both tools, each with its own copy of the files. Asserts that ours changes no file.
    fn run(&self, saved: &Saved, arguments: &str) -> (CommandOutput, CommandOutput) {
        let copies = TempDir::new("utl-copies");
        let run = |name: &str, mut command: Command| {
            let dir = copies.join(name);
            std::fs::create_dir_all(dir.join("full/member")).unwrap();
            for (file, content) in files(saved.dir.path()) {
                std::fs::write(dir.join(file), content).unwrap();
            }
            command.current_dir(&dir).args(arguments.split(' '));
            let output = pintle_e2e::run(&mut command, "", copies.path()).unwrap();
            (comparable(output), dir)
        };
        let mut ours = Command::new(&self.pintle);
        ours.arg("utl");
        let (ours, dir) = run("ours", ours);
        assert!(files(&dir) == files(saved.dir.path()), "{arguments} changes a file");
        assert!(!dir.join("new").exists(), "{arguments} leaves a directory behind");
        let (theirs, _) = run("theirs", Command::new(&self.etcdutl));
        (ours, theirs)
    }
}

/// Returns the names and contents of the db files in a directory.
fn files(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let names = names.map(|name| name.into_string().expect("the names are valid UTF-8"));
    let mut names: Vec<_> = names.filter(|name| name.ends_with(".db")).collect();
    names.sort();
    let read = |name: String| (name.clone(), std::fs::read(dir.join(name)).unwrap());
    names.into_iter().map(read).collect()
}

/// Removes the log, whose lines begin with the time, from the standard error. Descriptions and the
/// flags `--keep-revision` and `--safe` in help texts are pintle's own.
fn comparable(output: CommandOutput) -> CommandOutput {
    let is_log = |line: &str| line.starts_with("20") && line.contains('\t');
    let own_flags = ["      --keep-revision ", "      --safe "];
    let is_same = |line: &&str| !is_log(line) && !own_flags.iter().any(|it| line.starts_with(it));
    let stderr: String = output.stderr.split_inclusive('\n').filter(is_same).collect();
    CommandOutput {
        stdout: pintle_e2e::without_descriptions(&output.stdout),
        stderr: pintle_e2e::without_descriptions(&stderr),
        ..output
    }
}

fn put(client: &Client, key: &str, value_len: usize) {
    let (key, value) = (key.to_owned().into(), vec![b'v'; value_len].into());
    client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
}

/// Sends a request for a v2 key, and returns the status code.
fn v2_request(member: &Member, method: &str, path: &str) -> u16 {
    let request = HttpRequest::new(format!("/v2/keys/{path}"), "").method(method);
    Connection::new(member.address()).send(&request).status
}

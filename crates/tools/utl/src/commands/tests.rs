//! The texts were recorded from etcdutl 3.7.1.

use std::ffi::OsString;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use pintle_env::{Disk, RealDisk, SimDisk};
use pintle_testkit::TempDir;

use crate::fixture::Fixture;

const GLOBAL_FLAGS: &str = "Global Flags:
  --timeout duration  (default 10s)
  -w, --write-out string  (default \"simple\")
";

const HASHKV_USAGE: &str = "Usage:
  etcdutl hashkv <filename>
Flags:
  -h, --help
  --rev int
";

/// The result of a command. Help texts are without their descriptions.
#[derive(Debug, PartialEq, Eq)]
struct Outcome {
    code: u8,
    output: String,
    errors: String,
}

fn run(disk: &SimDisk, arguments: &str) -> Outcome {
    run_on(Arc::new(disk.clone()), arguments)
}

fn run_on(disk: Arc<dyn Disk>, arguments: &str) -> Outcome {
    let arguments: Vec<_> = arguments.split_whitespace().map(OsString::from).collect();
    let (mut output, mut errors) = (Vec::new(), Vec::new());
    let code = crate::run_with(&arguments, disk, &mut output, &mut errors);
    let text = |bytes| {
        pintle_testkit::without_descriptions(&String::from_utf8(bytes).expect("valid UTF-8"))
    };
    Outcome { code, output: text(output), errors: text(errors) }
}

fn success(output: &str) -> Outcome {
    Outcome { code: 0, output: output.to_owned(), errors: String::new() }
}

fn failure(code: u8, errors: &str) -> Outcome {
    Outcome { code, output: String::new(), errors: errors.to_owned() }
}

#[test]
fn prints_the_version_and_hashes() {
    let disk = Fixture::new().disk;
    let version = success("etcdutl version: 3.7.1\nAPI version: 3.7\n");
    assert_eq!(run(&disk, "version"), version);
    assert_eq!(run(&disk, "-w xx vers x"), version);
    assert_eq!(run(&disk, "hashkv /s.db"), success("977082260, 9, 5\n"));
    let json = "{\"hash\":1222858487,\"hashRevision\":7,\"compactRevision\":5}\n";
    assert_eq!(run(&disk, "hashkv --rev 7 -w json /s.db"), success(json));
    let status = run(&disk, "snapshot status /s.db --write-out=simple");
    assert!(status.output.starts_with("123f8c0c, 9, 5, ") && status.code == 0, "{status:?}");
    assert!(status.output.ends_with(" kB, 3.7.0\n"), "{status:?}");
}

#[test]
fn errors_have_the_texts_and_exit_codes_of_etcdutl() {
    let disk = Fixture::new().disk;
    for (arguments, code, text) in [
        ("snapshot status", 128, "snapshot status requires exactly one argument"),
        ("snapshot status a b", 128, "snapshot status requires exactly one argument"),
        ("snapshot restore", 128, "snapshot restore requires exactly one argument"),
        (
            "snapshot restore /s.db --bump-revision 5",
            128,
            "--mark-compacted required if --revision-bump > 0",
        ),
        (
            "snapshot restore /s.db --mark-compacted",
            128,
            "--mark-compacted required if --revision-bump > 0",
        ),
        (
            "snapshot restore /s.db --name x",
            1,
            "couldn't find local name \"x\" in the initial cluster configuration",
        ),
        (
            "snapshot restore /s.db --initial-cluster default=127.0.0.1:1",
            1,
            "parse \"127.0.0.1:1\": first path segment in URL cannot contain colon",
        ),
        ("snapshot status /s.db -w protobuf", 4, "protobuf not supported as output format"),
        ("snapshot status /s.db -w nope", 4, "unsupported output format"),
        ("hashkv /s.db --rev 4", 1, "mvcc: required revision has been compacted"),
        ("hashkv /s.db --rev 10", 1, "mvcc: required revision is a future revision"),
        (
            "migrate --data-dir x --target-version abc",
            128,
            "wrong target version format, expected \"X.Y\", got \"abc\"",
        ),
    ] {
        assert_eq!(
            run(&disk, arguments),
            failure(code, &format!("Error: {text}\n")),
            "{arguments}"
        );
    }
}

#[test]
fn the_usage_follows_errors_of_the_command_line() {
    let disk = Fixture::new().disk;
    let usage = format!("{HASHKV_USAGE}{GLOBAL_FLAGS}");
    assert_eq!(run(&disk, "hashkv -h"), success(&usage));
    assert_eq!(run(&disk, "help hashkv"), success(&usage));
    for (arguments, error) in [
        ("hashkv", "Error: accepts 1 arg(s), received 0"),
        ("hashkv a b", "Error: accepts 1 arg(s), received 2"),
        ("hashkv --x", "Error: unknown flag: --x"),
        ("hashkv -z", "Error: unknown shorthand flag: 'z' in -z"),
    ] {
        let text = format!("{error}\n{usage}{error}\n");
        assert_eq!(run(&disk, arguments), failure(1, &text), "{arguments}");
    }
    let error = "Error: unknown command \"nosuch\" for \"etcdutl\"\n";
    let text = format!("{error}Run 'etcdutl --help' for usage.\n{error}");
    assert_eq!(run(&disk, "nosuch"), failure(1, &text));
    let error = "Error: unknown command \"version1\" for \"etcdutl\"\n\nDid you mean this?\n\
                 \tversion\n\n";
    let text = format!("{error}Run 'etcdutl --help' for usage.\n{error}");
    assert_eq!(run(&disk, "version1"), failure(1, &text));
}

#[test]
fn each_command_has_valid_examples() {
    assert_eq!(super::PROGRAM.check_examples(), [""; 0]);
}

#[test]
fn completes_commands_in_each_shell() {
    let disk = Fixture::new().disk;
    let usage = "Usage:\n  etcdutl completion [bash|zsh|fish|powershell]\nFlags:\n  -h, --help\n";
    assert_eq!(run(&disk, "completion -h"), success(&format!("{usage}{GLOBAL_FLAGS}")));
    for shell in ["bash", "zsh", "fish", "powershell"] {
        let script = run(&disk, &format!("completion {shell}"));
        assert!(script.code == 0 && script.output.contains("restore"), "{script:?}");
    }
    let error = "Error: invalid argument \"zz\" for \"etcdutl completion\"";
    let text = format!("{error}\n{usage}{GLOBAL_FLAGS}{error}\n");
    assert_eq!(run(&disk, "completion zz"), failure(1, &text));
}

#[test]
fn restores_migrates_and_defragments_a_member() {
    let fixture = Fixture::new();
    fixture.restore(Path::new("/data"));
    let disk = &fixture.disk;
    for arguments in [
        "migrate --data-dir /data --target-version 3.6",
        "defrag --data-dir /data",
        "migrate --data-dir /data --target-version 3.7",
    ] {
        assert_eq!(run(disk, arguments), success(""), "{arguments}");
    }
    assert_eq!(run(disk, "hashkv /data/member/snap/db"), success("977082260, 9, 5\n"));
    let error = "Error: data-dir \"/data\" not empty or could not be read\n";
    assert_eq!(run(disk, "snapshot restore /s.db --data-dir /data"), failure(1, error));
    let member = pintle_bolt::Db::open(
        Arc::new(disk.clone()),
        Path::new("/data/member/snap/db"),
        pintle_bolt::Options::default(),
    );
    let member = member.expect("the db file is valid");
    let error = "Error: Failed to defragment etcd data[/data] (/data/member/snap/db is in use by \
                 another process: stop the member first)\n";
    assert_eq!(run(disk, "defrag --data-dir /data --timeout 1ms"), failure(1, error));
    drop(member);
}

#[test]
#[ignore = "needs etcd"]
fn etcdutl_reads_the_same_from_restored_files() {
    let dir = TempDir::new("utl");
    let (snapshot, data_dir) = (dir.join("s.db"), dir.join("new/data"));
    std::fs::write(&snapshot, Fixture::new().snapshot_bytes()).expect("the disk works");
    let run = |arguments: &str| run_on(Arc::new(RealDisk), arguments);
    let restore = format!(
        "snapshot restore {} --data-dir {} --bump-revision 1000 --mark-compacted",
        snapshot.display(),
        data_dir.display()
    );
    assert_eq!(run(&restore), success(""));
    let db = data_dir.join("member/snap/db");
    let hash = run(&format!("hashkv {}", db.display()));
    assert_eq!(hash, success("24119496, 1009, 1009\n"));
    let status = run(&format!("snapshot status {}", db.display()));
    let etcdutl = pintle_testkit::etcd_binary("etcdutl");
    for (command, ours) in [(&["snapshot", "status"][..], status), (&["hashkv"], hash)] {
        let theirs = Command::new(&etcdutl).args(command).arg(&db).output().expect("it runs");
        assert_eq!(String::from_utf8_lossy(&theirs.stdout), ours.output, "{command:?}");
    }
}

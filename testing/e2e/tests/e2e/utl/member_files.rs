//! `dump-logs` prints the same as etcd-dump-logs, and the remedies of `check` work.

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir};

use super::{FLAGS, put, v2_request};

/// Starts a member, writes some keys, and stops it.
fn stopped_member(server: &Server, dir: &Path) -> Member {
    let is_pintle = server.name == "pintle";
    let v2: &[&str] = if is_pintle { &["--enable-v2"] } else { &[] };
    let flags = [&FLAGS, v2, &["--snapshot-count=8"]].concat();
    let mut member = Member::start(server, dir, &flags).unwrap();
    let client = Client::connect(&member).unwrap();
    for number in 0..20 {
        put(&client, &format!("key/{}", number % 7), number);
    }
    if is_pintle {
        assert_eq!(v2_request(&member, "PUT", "v2?value=1"), 201);
    }
    member.stop().unwrap();
    member
}

fn utl(pintle: &Server, arguments: &[&str], data_dir: &Path) -> CommandOutput {
    let mut command = Command::new(&pintle.path);
    let temp_dir = TempDir::new("utl-output");
    pintle_e2e::run(command.arg("utl").args(arguments).arg(data_dir), "", temp_dir.path()).unwrap()
}

#[test]
#[ignore = "needs etcd"]
fn dump_logs_prints_the_same_as_etcd_dump_logs() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let dump_logs = pintle_e2e::etcd_binary("etcd-dump-logs");
    for server in [&pintle, &etcd] {
        let temp_dir = TempDir::new("dump-logs");
        let data_dir = stopped_member(server, temp_dir.path()).data_dir();
        for arguments in [&[][..], &["-entry-type", "IRRPut"], &["-entry-type=ConfigChange"]] {
            let mut theirs = Command::new(&dump_logs);
            let theirs =
                pintle_e2e::run(theirs.args(arguments).arg(&data_dir), "", temp_dir.path());
            let ours = utl(&pintle, &[&["dump-logs"], arguments].concat(), &data_dir);
            assert_eq!(ours.stdout, theirs.unwrap().stdout, "{} {arguments:?}", server.name);
        }
        let all = utl(&pintle, &["dump-logs", "-start-index=1", "--end-index=9"], &data_dir).stdout;
        assert!(all.contains("\nWAL entries: 8\nlastIndex=8\n"), "{all}");
    }
}

#[test]
fn a_member_starts_after_the_remedy_of_check() {
    let pintle = Server::pintle();
    let damages: [fn(&Path); 2] = [
        |wal_dir| std::fs::rename(wal_dir, wal_dir.with_extension("restore")).unwrap(),
        |wal_dir| {
            let segment = wal_dir.join("0000000000000000-0000000000000000.wal");
            let mut bytes = std::fs::read(&segment).unwrap();
            bytes[300] ^= 1;
            std::fs::write(&segment, bytes).unwrap();
        },
    ];
    for damage in damages {
        let temp_dir = TempDir::new("check");
        let mut member = stopped_member(&pintle, &temp_dir.join("old"));
        let data_dir = member.data_dir();
        let healthy = utl(&pintle, &["check"], &data_dir);
        assert_eq!(healthy.code, 0, "{healthy:?}");
        damage(&data_dir.join("member/wal"));
        member.restart(&pintle).expect_err("the log is damaged");
        let damaged = utl(&pintle, &["check"], &data_dir);
        assert_eq!(damaged.code, 1, "{damaged:?}");

        // The last command in the first line.
        let remedy = damaged.stdout.lines().next().and_then(|line| line.rsplit('`').nth(1));
        let program = format!("{} ", pintle.path.display());
        let new_dir = temp_dir.join("new");
        let to =
            format!("{} {}", new_dir.join("data").display(), pintle_e2e::member_flags().join(" "));
        let remedy = remedy.expect("there is a command").replace("pintle ", &program);
        let remedy = remedy.replace("NEW_DIR", &to);
        let mut shell = Command::new("sh");
        let output = pintle_e2e::run(shell.args(["-c", &remedy]), "", temp_dir.path()).unwrap();
        assert_eq!(output.code, 0, "{remedy}: {output:?}");
        if new_dir.exists() {
            member = Member::start(&pintle, &new_dir, &FLAGS).unwrap();
        } else {
            member.restart(&pintle).unwrap();
        }
        let keys = Client::connect(&member).unwrap().call(&pintle_e2e::all_keys(0)).unwrap();
        assert_eq!(keys.count, 7, "{remedy}");
        // `--safe` raises the revision.
        let revision = keys.header.expect("a reply has a header").revision;
        assert_eq!(revision > 1_000_000_000, new_dir.exists(), "{remedy}");
    }
}

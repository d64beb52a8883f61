//! Backups and offline commands in the scripts of operators: with pipes and links, on volumes, and
//! as root on the files of a service user.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, Cluster, CommandOutput, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{AlarmRequest, AlarmType};

use crate::timing::ETCDCTL_TIMEOUTS;

/// Runs a script in `dir`, with the commands `ctl` and `utl` and the member's directory in `$DATA`.
fn run(member: &Member, dir: &Path, script: &str) -> CommandOutput {
    let (endpoint, timeouts) = (member.endpoint(), ETCDCTL_TIMEOUTS.join(" "));
    let script = format!(
        "ctl() {{ \"$PINTLE\" ctl --endpoints={endpoint} {timeouts} \"$@\"; }}\n\
         utl() {{ \"$PINTLE\" utl \"$@\"; }}\n{script}"
    );
    let mut command = Command::new("bash");
    command.args(["-euo", "pipefail", "-c", &script]).current_dir(dir);
    command.env("PINTLE", Server::pintle().path).env("DATA", member.data_dir());
    pintle_e2e::run(&mut command, "", dir).unwrap()
}

fn run_ok(member: &Member, dir: &Path, script: &str) -> CommandOutput {
    let output = run(member, dir, script);
    assert_eq!(output.code, 0, "{script}: {output:?}");
    output
}

fn start(flags: &[&str]) -> (TempDir, Member) {
    let dir = TempDir::new("backups");
    let member = Member::start(&Server::pintle(), dir.path(), flags).unwrap();
    (dir, member)
}

#[test]
fn a_snapshot_is_saved_through_pipes_descriptors_and_links() {
    let (dir, member) = start(&[]);
    // The same link as `/dev/stdout`, which a bug would replace for the whole machine.
    run_ok(&member, dir.path(), "ln -s /proc/self/fd/1 out");
    for script in [
        "ctl snapshot save out | cat >s.db",
        "ctl snapshot save out >s.db",
        "ctl snapshot save /dev/fd/3 3>s.db | grep 'Snapshot saved'",
        "mkfifo pipe; timeout 200 cat pipe >s.db & ctl snapshot save pipe; test -p pipe; wait",
        "mkdir d; echo old >d/1.db; ln -s d/1.db s.db; ctl snapshot save s.db; grep -x old d/1.db",
        "ctl snapshot save s.db & ctl snapshot save s.db; wait $!",
    ] {
        run_ok(&member, dir.path(), &format!("{script}\nutl snapshot status s.db; rm s.db"));
    }
    for (script, reason) in [
        ("ctl snapshot save d", "is a directory"),
        ("ctl snapshot save out 2>&1 | cat >&2", "mixed into the snapshot"),
        ("echo old >s.db; ctl snapshot save out >>s.db", "not empty"),
        // `wait` fails if bash has noticed the end of the process before.
        ("exec 3> >(:); wait $! || :; ctl snapshot save out >&3", "broken pipe"),
        ("ln -s loop loop; ctl snapshot save loop", "symbolic links"),
    ] {
        let output = run(&member, dir.path(), script);
        assert!(output.code == 5 && output.stderr.contains(reason), "{script}: {output:?}");
    }
}

#[test]
#[ignore = "needs root"]
fn root_does_not_save_through_links_and_pipes_of_other_users() {
    let (dir, member) = start(&[]);
    pintle_e2e::ServiceUser::new(dir.path()).unwrap();
    let script = "echo old >file; ln -s file link; mkfifo pipe; chown -h 65534 link pipe
        ctl snapshot save link; utl snapshot status link; grep -x old file";
    run_ok(&member, dir.path(), script);
    let output = run(&member, dir.path(), "ctl snapshot save pipe");
    assert!(output.code == 5 && output.stderr.contains("another user"), "{output:?}");
}

/// Forwards one connection to a server, and changes the runs of `0` in its replies.
fn start_faulty_proxy(server: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || -> std::io::Result<()> {
        let (mut client, mut server) = (listener.accept()?.0, TcpStream::connect(server)?);
        let (mut from, mut to) = (client.try_clone()?, server.try_clone()?);
        std::thread::spawn(move || std::io::copy(&mut from, &mut to));
        let mut buffer = [0; 4096];
        while let len @ 1.. = server.read(&mut buffer)? {
            if let Some(at) = buffer[..len].windows(16).position(|run| run == [b'0'; 16]) {
                buffer[at + 8] = b'1';
            }
            client.write_all(&buffer[..len])?;
        }
        Ok(())
    });
    address
}

#[test]
fn a_snapshot_that_arrives_damaged_does_not_replace_the_backup() {
    let (dir, member) = start(&[]);
    run_ok(&member, dir.path(), "ctl put a $(printf %01000d 0); ctl snapshot save s.db");
    let (proxy, timeouts) = (start_faulty_proxy(member.address()), ETCDCTL_TIMEOUTS.join(" "));
    let script = format!("\"$PINTLE\" ctl --endpoints={proxy} {timeouts} snapshot save s.db");
    let output = run(&member, dir.path(), &script);
    assert!(output.code == 5 && output.stderr.contains("sha256 checksum"), "{output:?}");
    run_ok(&member, dir.path(), "utl snapshot status s.db; test s.db* = s.db");
}

#[test]
fn status_and_restore_warn_of_a_missing_checksum() {
    let (dir, member) = start(&[]);
    let run = |script| run_ok(&member, dir.path(), script).stderr;
    run("ctl snapshot save s.db; head -c -32 s.db >db");
    assert_eq!(run("utl snapshot status s.db"), "");
    for script in ["utl snapshot status db", "ctl snapshot status db"] {
        assert!(run(script).contains("needs --skip-hash-check"), "{script}");
    }
    assert!(run("utl snapshot restore db --skip-hash-check").contains("can lack the writes"));
}

#[test]
fn save_warns_of_v2_keys() {
    let (dir, member) = start(&["--enable-v2"]);
    let warns = || run_ok(&member, dir.path(), "ctl snapshot save s.db").stderr.contains("v2 API");
    assert!(!warns());
    let request = crate::gateway::http::HttpRequest::new("/v2/keys/a/b?value=1", "").method("PUT");
    assert_eq!(crate::gateway::http::Connection::new(member.address()).send(&request).status, 201);
    assert!(warns());
}

#[test]
fn a_member_on_fresh_volumes_accepts_writes_after_the_remedy_for_old_alarms() {
    let (dir, member) = start(&[]);
    for alarm in [AlarmType::Nospace, AlarmType::Corrupt] {
        let activate = AlarmRequest { action: 1, member_id: 42, alarm: alarm.into() };
        Client::connect(&member).unwrap().call(&activate).unwrap();
    }
    let script = format!(
        "ctl snapshot save s.db; mkdir -p new/{{data,log}}/lost+found
         utl snapshot restore s.db --data-dir new/data --wal-dir new/log {}",
        pintle_e2e::member_flags().join(" ")
    );
    let warnings = run_ok(&member, dir.path(), &script).stderr;
    assert_eq!(warnings.matches("`pintle alarm disarm`").count(), 2, "{warnings}");
    let wal_dir = format!("--wal-dir={}", dir.join("new/log").display());
    let restored = Member::start(&Server::pintle(), &dir.join("new"), &[&wal_dir]).unwrap();
    assert_eq!(run(&restored, dir.path(), "ctl put a 1").code, 1);
    run_ok(&restored, dir.path(), "ctl alarm disarm; ctl put a 1");
}

#[test]
fn migrate_warns_that_the_cluster_version_stays() {
    let (dir, mut member) = start(&[]);
    member.wait_for_storage_version().unwrap();
    member.stop().unwrap();
    for (version, warns) in [("3.6", true), ("3.7", false)] {
        let script = format!("utl migrate --data-dir \"$DATA\" --target-version {version}");
        let log = run_ok(&member, dir.path(), &script).stderr;
        assert_eq!(log.contains("`pintle downgrade enable`"), warns, "{log}");
    }
}

#[test]
#[ignore = "needs root"]
fn offline_commands_of_root_keep_owners_and_modes_or_name_the_chown() {
    let mut cluster = Cluster::start_as_service_user("owners", &[&Server::pintle()], &[]).unwrap();
    let dir = TempDir::new("backups");
    cluster.member(0).wait_for_storage_version().unwrap();
    run_ok(cluster.member(0), dir.path(), "ctl put a 1; ctl snapshot save s.db");
    cluster.stop(0).unwrap();
    let shell = |script: &str| run_ok(cluster.member(0), dir.path(), script);
    shell("ln -s \"$DATA\" data; chmod 640 data/member/snap/db; mkdir home; chown 7:8 home");
    let owners = || shell("find data/ -printf '%p %U:%G %m\\n' | sort").stdout;
    let before = owners();
    for command in [
        "utl defrag --data-dir data",
        "ctl defrag --data-dir data",
        "utl migrate --data-dir data --target-version 3.6",
        "utl hashkv data/member/snap/db; utl snapshot status data/member/snap/db",
        "utl check data; utl dump-logs data; utl dump-db hash data",
        "ctl takeover check --data-dir data",
    ] {
        shell(command);
        assert_eq!(owners(), before, "{command}");
    }
    for command in [
        "utl snapshot restore s.db --data-dir \"home/it's new/data\" --wal-dir home/logs/wal",
        "ctl snapshot restore s.db --data-dir home",
        "ETCDCTL_API=2 \"$PINTLE\" ctl backup --data-dir data --backup-dir home --with-v3",
    ] {
        let log = shell(command).stderr;
        let chown = log.split('`').find(|part| part.starts_with("chown -R 7:8 "));
        shell(chown.unwrap_or_else(|| panic!("{command}: {log}")));
        assert_eq!(shell("find home ! -uid 7; rm -r home/*").stdout, "", "{command}");
        assert_eq!(owners(), before, "{command}");
    }
    cluster.restart(0).unwrap();
    run_ok(cluster.member(0), dir.path(), "ctl get a | grep -x 1");
}

//! A full disk, and a limit of the file size.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use pintle_e2e::{Client, Member, Server, TempDir};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::timing::TIMEOUT;

/// The time limit of requests grows with this, so that a put does not fail for a slow sync.
const FLAGS: [&str; 1] = ["--election-timeout=30000"];
const VALUE_BYTES: usize = 512 * 1024;
/// More puts than fit on any of the disks.
const MAX_PUTS: usize = 400;

/// Returns a server that can write files of up to this size.
fn with_file_size_limit(server: &Server, temp_dir: &TempDir, mib: u64) -> Server {
    let path = temp_dir.join(&format!("limited-{mib}"));
    let script = format!(
        "#!/bin/sh\n# Else the signal would end it.\ntrap '' XFSZ\nulimit -f {}\nexec '{}' \"$@\"\n",
        mib * 2048,
        server.path.display()
    );
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    Server { name: server.name, path }
}

/// Puts until an error. Returns the number of acknowledged puts.
fn fill(member: &Member) -> usize {
    let Ok(client) = Client::connect(member) else { return 0 };
    for number in 0..MAX_PUTS {
        let value = vec![b'v'; VALUE_BYTES].into();
        let key = format!("key/{number:03}").into();
        if client.call(&PutRequest { key, value, ..PutRequest::default() }).is_err() {
            return number;
        }
    }
    panic!("the disk was never full\n{}", member.log_tail());
}

/// Asserts that all acknowledged puts are there, and that the member accepts another one.
fn verify(member: &Member, acknowledged: usize) {
    let client = Client::connect(member).unwrap();
    let keys_only = true;
    let request = RangeRequest { keys_only, ..pintle_e2e::all_keys(0) };
    let kvs = client.call(&request).unwrap().kvs;
    for number in 0..acknowledged {
        let key = format!("key/{number:03}");
        assert!(kvs.iter().any(|kv| kv.key == key.as_bytes()), "{key} of {acknowledged}");
    }
    client.call(&PutRequest { key: "more".into(), ..PutRequest::default() }).unwrap();
}

/// Asserts that the member has logged the cause, and has exited with code 1.
fn assert_failure_is_logged(member: &mut Member) {
    let ended = pintle_e2e::wait_until(TIMEOUT, || member.exit_status());
    let log = member.log();
    assert!(!log.contains("panicked at"), "{}", member.log_tail());
    assert_eq!(ended.and_then(|status| status.code()), Some(1), "{}", member.log_tail());
    let error = super::last_error(&log);
    assert!(error.contains("\"msg\":\"member failed\""), "{}", member.log_tail());
    let reasons = ["File too large", "No space left on device"];
    assert!(reasons.iter().any(|reasons| error.contains(reasons)), "{}", member.log_tail());
}

#[test]
fn a_member_does_not_start_without_room_for_the_log() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("no-log");
    let limited_server = with_file_size_limit(&pintle, &temp_dir, 10);
    let error = Member::start(&limited_server, temp_dir.path(), &FLAGS).unwrap_err().to_string();
    assert!(error.contains("File too large") && error.contains("wal"), "{error}");
    assert!(!error.contains("panicked at"), "{error}");
    let member = Member::start(&pintle, temp_dir.path(), &FLAGS).unwrap();
    verify(&member, 0);
}

#[test]
fn acknowledged_writes_survive_a_file_size_limit() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("no-db");
    let limited_server = with_file_size_limit(&pintle, &temp_dir, 70);
    let mut member = Member::start(&limited_server, temp_dir.path(), &FLAGS).unwrap();
    let acknowledged = fill(&member);
    assert_failure_is_logged(&mut member);
    assert!(acknowledged > 50, "{acknowledged}");
    crate::verdicts::assert_can_start(&member, true);
    member.restart(&pintle).unwrap();
    verify(&member, acknowledged);
}

/// A tmpfs mount of limited size.
struct Mount(PathBuf);

impl Mount {
    fn new(path: &Path, mib: u64) -> Self {
        fs::create_dir_all(path).unwrap();
        let mount = Self(path.to_owned());
        let is_mounted = mount.run(&["-t", "tmpfs", "-o", &format!("size={mib}m"), "tmpfs"]);
        pintle_testkit::require("the right to mount", is_mounted);
        mount
    }

    fn grow(&self, mib: u64) {
        assert!(self.run(&["-o", &format!("remount,size={mib}m")]));
    }

    fn run(&self, arguments: &[&str]) -> bool {
        let output = Command::new("mount").args(arguments).arg(&self.0).output();
        output.is_ok_and(|output| output.status.success())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // A mount that cannot be removed stays until the next boot.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).output();
    }
}

#[test]
#[ignore = "needs root"]
fn acknowledged_writes_survive_a_full_disk() {
    let pintle = Server::pintle();
    for mib in [100, 190] {
        let temp_dir = TempDir::new("full");
        // Only the data directory: on a full disk, the output of the member would be cut off.
        let mount = Mount::new(&temp_dir.join("data"), mib);
        let mut member = Member::start(&pintle, temp_dir.path(), &FLAGS).unwrap();
        let acknowledged = fill(&member);
        assert_failure_is_logged(&mut member);
        member.kill().unwrap();
        mount.grow(1000);
        member.restart(&pintle).unwrap();
        verify(&member, acknowledged);
        drop(member);
    }
}

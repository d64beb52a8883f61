//! Checks of data directories by the tools of etcd.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

use pintle_e2e::CommandOutput;

/// Asserts that `bbolt check` and `etcd-dump-logs` accept the files.
pub(crate) fn check_with_etcd_tools(data: &Path, folder: &Path, done: &str) {
    let mut command = Command::new(pintle_e2e::etcd_binary("bbolt"));
    let outcome =
        pintle_e2e::run(command.arg("check").arg(data.join("member/snap/db")), "", folder);
    let CommandOutput { code, stdout, stderr } = outcome.unwrap();
    assert!(code == 0 && stdout.contains("OK"), "bbolt, {done}:\n{stdout}{stderr}");
    if let Some(dump) = dump_logs(data, folder, done) {
        assert!(dump.contains("count is :"), "etcd-dump-logs, {done}:\n{dump}");
    }
}

/// Returns the log entries as `etcd-dump-logs` shows them: term, index, type and request, without
/// request IDs, which differ between servers.
pub(crate) fn log_entries(data: &Path, folder: &Path) -> Vec<String> {
    let dump = dump_logs(data, folder, "comparing logs").expect("the member was stopped cleanly");
    let (_, entries) = dump.split_once("type\tdata\n").expect("a dump has a heading");
    let (entries, _) = entries.split_once("\nEntry types").expect("a dump has an end");
    entries.lines().map(without_request_id).collect()
}

fn without_request_id(line: &str) -> String {
    match line.split_once("header:<ID:") {
        Some((before, after)) => {
            format!("{before}{}", after.trim_start_matches(|c: char| c.is_ascii_digit()))
        }
        None => line.to_owned(),
    }
}

/// Returns the output of `etcd-dump-logs`, which starts at the newest snapshot in the log.
fn dump_logs(data: &Path, folder: &Path, done: &str) -> Option<String> {
    let dump_logs = pintle_e2e::etcd_binary("etcd-dump-logs");
    let dump = |start: Option<&OsStr>| {
        let mut command = Command::new(&dump_logs);
        if let Some(name) = start {
            command.arg("-start-snap").arg(name);
        }
        pintle_e2e::run(command.arg(data), "", folder).unwrap()
    };
    let mut outcome = dump(None);
    if outcome.code != 0 && outcome.stderr.contains("snapshot not found") {
        // When a member is killed, the newest snapshot file may not be in the log yet, as in etcd.
        let files = std::fs::read_dir(data.join("member/snap")).unwrap();
        let mut names: Vec<_> = files.map(|file| file.unwrap().file_name()).collect();
        names.retain(|name| Path::new(name).extension().is_some_and(|end| end == "snap"));
        names.sort();
        // There is no older snapshot before the first one.
        let before = names.len().checked_sub(2)?;
        outcome = dump(Some(&names[before]));
    }
    let CommandOutput { code, stdout, stderr } = outcome;
    assert_eq!(code, 0, "etcd-dump-logs, {done}:\n{stdout}{stderr}");
    Some(stdout)
}

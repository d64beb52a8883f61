//! Sizes of prefixes, their quotas, and their export and import.

mod export;
mod promise;
mod quotas;

use std::process::Command;

use pintle_e2e::{CommandOutput, Member, Server, TempDir};

use crate::timing::ETCDCTL_TIMEOUTS;

/// Runs `ctl` with arguments that are separated by spaces.
pub(crate) fn run(member: &Member, arguments: &str, input: &str) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    command.env_clear().args(["ctl", "--endpoints", &member.endpoint()]).args(ETCDCTL_TIMEOUTS);
    pintle_e2e::run(command.args(arguments.split(' ')), input, TempDir::new("ctl").path()).unwrap()
}

#[track_caller]
pub(crate) fn ok(member: &Member, arguments: &str) -> String {
    let output = run(member, arguments, "");
    assert_eq!(output.code, 0, "{arguments}: {output:?}");
    output.stdout
}

#[track_caller]
fn assert_fails(output: CommandOutput, text: &str) {
    assert!(output.code != 0 && output.stderr.contains(text), "{output:?}");
}

/// Writes a quota file, and returns the flag for it.
pub(crate) fn quota_flag(dir: &TempDir, rules: &str) -> String {
    std::fs::write(dir.join("quotas.yaml"), rules).unwrap();
    format!("--quota-file={}", dir.join("quotas.yaml").display())
}

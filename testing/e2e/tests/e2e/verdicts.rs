//! The verdicts of `ctl diagnose` and `utl check`, for tests that cause faults.

use std::process::Command;

use pintle_e2e::{CommandOutput, Member, Server, TempDir};

use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

fn pintle(args: &[&str]) -> CommandOutput {
    let mut command = Command::new(Server::pintle().path);
    pintle_e2e::run(command.env_clear().args(args), "", TempDir::new("verdict").path()).unwrap()
}

/// Runs `diagnose` with the endpoint of a member.
pub(crate) fn diagnose(member: &Member, flags: &[&str]) -> CommandOutput {
    let command = ["ctl", "diagnose", "--endpoints", &member.endpoint()];
    pintle(&[&command[..], &ETCDCTL_TIMEOUTS, flags].concat())
}

/// Repeats `diagnose` with a short time limit until it has the expected result, since a busy
/// machine adds timeouts and elections of its own.
#[track_caller]
fn diagnose_until(member: &Member, is_expected: impl Fn(&CommandOutput) -> bool) -> String {
    let (mut last, mut seconds) = (None, 0);
    let found = pintle_e2e::wait_until(TIMEOUT, || {
        seconds += 1;
        let output = last.insert(diagnose(member, &[&format!("--command-timeout={seconds}s")]));
        eprintln!("diagnose, exit code {}:\n{}", output.code, output.stdout);
        is_expected(output).then(|| output.stdout.clone())
    });
    found.unwrap_or_else(|| panic!("{last:?}"))
}

/// Asserts that `diagnose` fails with an error that has all these parts. Returns the report.
#[track_caller]
pub(crate) fn assert_error(member: &Member, parts: &[&str]) -> String {
    diagnose_until(member, |output| {
        assert_eq!(output.code, 1, "{output:?}");
        assert!(!output.stdout.contains("NTP"), "{output:?}");
        let mut errors = output.stdout.lines().filter(|line| line.starts_with("error: "));
        errors.any(|line| parts.iter().all(|part| line.contains(part)))
    })
}

/// Asserts that `diagnose` comes to find a warning with all these parts.
#[track_caller]
pub(crate) fn assert_warning(member: &Member, parts: &[&str]) {
    diagnose_until(member, |output| {
        let mut warnings = output.stdout.lines().filter(|line| line.starts_with("warning: "));
        warnings.any(|line| parts.iter().all(|part| line.contains(part)))
    });
}

/// Asserts that `diagnose` comes to find no error, and never different data.
#[track_caller]
pub(crate) fn assert_recovers(member: &Member) {
    diagnose_until(member, |output| {
        assert!(!output.stdout.contains("different data"), "{output:?}");
        output.code == 0
    });
}

/// Runs `utl check` on the files of a stopped member.
pub(crate) fn check(member: &Member, flags: &[&str]) -> CommandOutput {
    pintle(&[&["utl", "check", &member.data_dir().to_string_lossy()], flags].concat())
}

/// Asserts the verdict of `utl check` on a stopped member.
#[track_caller]
pub(crate) fn assert_can_start(member: &Member, expected: bool) {
    let output = check(member, &[]);
    assert_eq!(output.code, i32::from(!expected), "{output:?}");
}

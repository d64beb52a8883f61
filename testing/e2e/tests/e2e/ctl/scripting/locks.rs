//! `lock` and `elect` report the loss of their key.

use pintle_e2e::RunningCommand;

use super::{Shell, wait_for};
use crate::timing::TIMEOUT;

/// A command that runs until the file `input` is deleted or `lock` has ended.
const JOB: &str = "sh -c 'echo started; while [ -e input ] && kill -0 $PPID; do sleep 0.05; done'";

fn assert_fails(command: RunningCommand, text: &str) {
    let output = command.wait(TIMEOUT).unwrap();
    assert!(output.code == 1 && output.stderr.contains(text), "{output:?}");
}

#[test]
fn a_loss_is_reported_while_the_command_runs() {
    let shell = Shell::new();
    let revoke = "key=$(ctl get --prefix --keys-only l/); ctl lease revoke ${key#l/}";
    for cause in [revoke, "ctl del --prefix l/"] {
        shell.write_input("");
        // No renewal is due during the test.
        let mut lock = shell.start(&format!("ctl lock --ttl=900 l -- {JOB}"));
        wait_for(&lock, "started");
        shell.ok(cause);
        wait_for(&lock, "lost the lock");
        assert!(!lock.has_ended());
        shell.ok("rm input");
        assert_fails(lock, "the lock was lost");
    }
}

#[test]
fn silence_for_the_time_of_the_lease_is_a_loss() {
    let shell = Shell::new();
    shell.write_input("");
    let with_command = shell.start(&format!("ctl lock --ttl=4 a -- {JOB}"));
    let without_command = shell.start("ctl lock --ttl=4 b");
    wait_for(&with_command, "started");
    wait_for(&without_command, "b/");
    shell.member.pause().unwrap();
    wait_for(&with_command, "has not renewed its lease");
    assert_fails(without_command, "session expired");
    shell.member.resume().unwrap();
    shell.ok("rm input");
    assert_fails(with_command, "the lock was lost");
}

#[test]
fn kill_on_loss_ends_a_child_that_outlives_sigterm() {
    let shell = Shell::new();
    shell.write_input(
        "trap 'echo ignored' TERM; echo started; for i in $(seq 99); do sleep 1; done",
    );
    // `cat` ends when the last process has closed the pipe.
    let lock = shell
        .start("{ (ctl lock --ttl=900 --kill-on-loss l -- sh -c 'sh input; :'); echo $?; } | cat");
    wait_for(&lock, "started");
    shell.ok("ctl del --prefix l/");
    let output = lock.wait(TIMEOUT).unwrap();
    assert_eq!((output.code, output.stdout.as_str()), (0, "started\nignored\n1\n"));
}

#[test]
fn kill_on_loss_passes_signals_on() {
    let shell = Shell::new();
    shell.write_input("trap 'exit 7' TERM; while kill $PPID; do sleep 0.05; done");
    assert_eq!(shell.run("ctl lock --ttl=900 --kill-on-loss l sh input").code, 7);
    assert_eq!(shell.ok("ctl get --prefix l/"), "");
}

#[test]
fn holders_and_waiters_without_a_key_fail() {
    let shell = Shell::new();
    for command in ["ctl lock --ttl=900 l", "ctl elect l proposal"] {
        let holder = shell.start(command);
        wait_for(&holder, "l/");
        let waiter = shell.start(command);
        let keys = || shell.ok("ctl get --prefix l/").matches("l/").count();
        pintle_e2e::wait_until(TIMEOUT, || (keys() == 2).then_some(())).unwrap();
        shell.ok("ctl del --prefix l/");
        assert_fails(holder, "session expired");
        assert_fails(waiter, "expired");
    }
}

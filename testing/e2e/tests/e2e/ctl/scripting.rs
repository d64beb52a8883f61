//! `pintle ctl` in scripts: its standard input, and the commands that it runs.

mod input;
mod locks;
mod watch;

use std::process::Command;

use pintle_e2e::{CommandOutput, Member, RunningCommand, Server, TempDir};

use crate::timing::{ETCDCTL_TIMEOUTS, TIMEOUT};

/// A member, and a directory in which shell scripts run.
struct Shell {
    member: Member,
    dir: TempDir,
}

impl Shell {
    fn new() -> Self {
        let dir = TempDir::new("ctl-scripting");
        let flags = ["--enable-v2", "--bcrypt-cost=4", "--unsafe-no-fsync"];
        Self { member: Member::start(&Server::pintle(), dir.path(), &flags).unwrap(), dir }
    }

    /// Starts a script, in which `ctl` and `ctl2` replace the shell by the client for v3 or v2.
    fn start(&self, script: &str) -> RunningCommand {
        let ctl = format!("\"$0\" ctl --endpoints=http://{}", self.member.address());
        let timeouts = ETCDCTL_TIMEOUTS.join(" ");
        let script = format!(
            r#"ctl() {{ exec {ctl} {timeouts} "$@"; }}
            ctl2() {{ exec env ETCDCTL_API=2 {ctl} --timeout=60s --total-timeout=60s "$@"; }}
            {script}"#
        );
        let mut command = Command::new("/bin/sh");
        command.env_clear().env("PATH", "/usr/bin:/bin").current_dir(self.dir.path());
        command.args(["-c", &script]).arg(&self.member.server().path);
        RunningCommand::start(&mut command, "", self.dir.path()).unwrap()
    }

    fn run(&self, script: &str) -> CommandOutput {
        self.start(script).wait(TIMEOUT).unwrap()
    }

    /// Runs a script that must succeed, and returns its output.
    fn ok(&self, script: &str) -> String {
        let output = self.run(script);
        assert_eq!(output.code, 0, "{script}: {output:?}");
        output.stdout
    }

    /// Writes the file `input`.
    fn write_input(&self, content: impl AsRef<[u8]>) {
        std::fs::write(self.dir.path().join("input"), content).unwrap();
    }
}

/// Waits until a command has printed a text, to standard output or error.
fn wait_for(command: &RunningCommand, text: &str) {
    let printed = || command.stdout() + &command.stderr();
    let found = pintle_e2e::wait_until(TIMEOUT, || printed().contains(text).then_some(()));
    assert!(found.is_some(), "{text:?} is missing in {:.2000}", printed());
}

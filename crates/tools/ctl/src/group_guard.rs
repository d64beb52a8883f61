//! Ends a process group: now, or if this process dies, even by `kill -9`.
//!
//! The guard is a `/bin/sh` that starts a moment after the command.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::time::{Instant, sleep};

/// The time between SIGTERM and SIGKILL, and the interval of checks for the end in between.
const KILL_DELAY: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The pipe ends without a line only if its writer has died. A lease outlasts its holder by more
/// than a second.
const SCRIPT: &str =
    r#"read -r line || { kill -s TERM -- "$1" && sleep 1; kill -s KILL -- "$1"; }"#;

/// Ends all processes of a group.
pub(crate) async fn end_group(group: Pid) {
    let deadline = Instant::now() + KILL_DELAY;
    // Signals fail if the group is empty.
    let _ = kill_process_group(group, Signal::TERM);
    while test_kill_process_group(group).is_ok() {
        if Instant::now() >= deadline {
            let _ = kill_process_group(group, Signal::KILL);
            return;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// A shell that waits for the end of this process. Dropping the guard leaves the group alone.
pub(crate) struct GroupGuard(Child);

impl GroupGuard {
    pub(crate) fn start(group: Pid) -> io::Result<Self> {
        Self::with_target(-group.as_raw_nonzero().get())
    }

    /// Guards one process, which shares its group with this one.
    pub(crate) fn of_process(pid: Pid) -> io::Result<Self> {
        Self::with_target(pid.as_raw_nonzero().get())
    }

    fn with_target(target: i32) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "guard", &target.to_string()]);
        shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        // A signal to the group of this process must not reach it.
        shell.process_group(0).spawn().map(Self)
    }
}

impl Drop for GroupGuard {
    fn drop(&mut self) {
        // Somebody may have killed the shell.
        let _ = self.0.stdin.take().map(|mut pipe| pipe.write_all(b"\n"));
        let _ = self.0.wait();
    }
}

//! Ends a process group if this process dies, even by `kill -9`.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use rustix::process::Pid;

/// The pipe ends without a line only if its writer has died. A lease outlasts its holder by more
/// than a second.
const SCRIPT: &str =
    r#"read -r line || { kill -s TERM -- "-$1" && sleep 1; kill -s KILL -- "-$1"; }"#;

/// A shell that waits for the end of this process. Dropping the guard leaves the group alone.
pub(crate) struct GroupGuard(Child);

impl GroupGuard {
    pub(crate) fn start(group: Pid) -> io::Result<Self> {
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", SCRIPT, "guard", &group.as_raw_nonzero().to_string()]);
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

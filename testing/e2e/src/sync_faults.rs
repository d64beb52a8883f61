//! Slow and stalled syncs of an unchanged program, without privileges.
//!
//! ```text
//!   member --fsync--> seccomp filter --> supervisor process <--socket--> thread of the test
//! ```
//!
//! The launcher `sync_faults/hold_syncs.c` sets this up. Unlike `LD_PRELOAD`, a filter also reaches
//! static programs such as etcd. Reads and writes are not delayed, and a held sync can be killed.

use std::io::{self, Read as _, Write as _};
use std::net::Shutdown;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::ensure;
use rustix::process::{Pid, WaitOptions, waitpid};

use crate::command::run;
use crate::data_files::Files;
use crate::time;

/// Compiles the launcher into `dir`, and returns its path.
pub(crate) fn build_launcher(dir: &Path) -> anyhow::Result<PathBuf> {
    let launcher = dir.join("hold_syncs");
    let mut cc = Command::new("cc");
    cc.args(["-std=c23", "-Wall", "-Wextra", "-x", "c", "-", "-o"]).arg(&launcher);
    let output = run(&mut cc, include_str!("sync_faults/hold_syncs.c"), dir)?;
    ensure!(output.code == 0, "compiling hold_syncs.c failed:\n{}", output.stderr);
    Ok(launcher)
}

/// The faults of one member's syncs. They outlast its process.
#[derive(Debug, Default)]
pub(crate) struct SyncFaults {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    delay: Option<(Files, Duration)>,
    /// The file of each waiting sync.
    held: Vec<PathBuf>,
    is_supervised: bool,
}

impl State {
    fn delay_of(&self, path: &Path) -> Option<Duration> {
        let (files, delay) = self.delay?;
        (self.is_supervised && files.contains(path)).then_some(delay)
    }
}

impl SyncFaults {
    /// Replaces the delay, also for the syncs that are waiting.
    pub(crate) fn set_delay(&self, delay: Option<(Files, Duration)>) {
        self.state().delay = delay;
        self.changed.notify_all();
    }

    /// Returns the file of a sync that the current delay holds.
    pub(crate) fn held_file(&self) -> Option<PathBuf> {
        let state = self.state();
        state.held.iter().find(|path| state.delay_of(path).is_some()).cloned()
    }

    /// Starts a command whose program is the launcher. An earlier supervisor must have ended.
    pub(crate) fn spawn(self: &Arc<Self>, mut command: Command) -> io::Result<(Child, Supervisor)> {
        let (socket, other_end) = UnixStream::pair()?;
        let (faults, served) = (self.clone(), socket.try_clone()?);
        let child = command.stdin(OwnedFd::from(other_end)).spawn()?;
        self.state().is_supervised = true;
        let thread = Some(std::thread::spawn(move || faults.serve(&served)));
        Ok((child, Supervisor { socket, thread }))
    }

    /// Answers a supervisor until it has exited.
    fn serve(&self, socket: &UnixStream) {
        // If the launcher fails, its message is in the log of the member.
        let Ok([pid]) = read_numbers(socket) else { return };
        std::thread::scope(|scope| {
            while let Ok([call, thread, descriptor]) = read_numbers(socket) {
                scope.spawn(move || {
                    // Both steps fail only if the member has ended.
                    if let Ok(path) = std::fs::read_link(format!("/proc/{thread}/fd/{descriptor}"))
                    {
                        self.hold(&path);
                    }
                    let mut socket = socket;
                    let _ = socket.write_all(&call.to_be_bytes());
                });
            }
            self.state().is_supervised = false;
            self.changed.notify_all();
        });
        let pid = i32::try_from(pid).ok().and_then(Pid::from_raw).expect("a process id");
        waitpid(Some(pid), WaitOptions::empty()).expect("the supervisor is a child of the test");
    }

    /// Blocks for as long as a sync of this file has to wait.
    fn hold(&self, path: &Path) {
        let began = time::now();
        let mut state = self.state();
        state.held.push(path.to_owned());
        while let Some(left) =
            state.delay_of(path).and_then(|delay| delay.checked_sub(time::now() - began))
        {
            state =
                self.changed.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
        }
        let own = state.held.iter().position(|held| held == path).expect("it was added above");
        state.held.swap_remove(own);
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read_numbers<const N: usize>(mut socket: &UnixStream) -> io::Result<[u64; N]> {
    let mut numbers = [[0; 8]; N];
    socket.read_exact(numbers.as_flattened_mut())?;
    Ok(numbers.map(u64::from_be_bytes))
}

/// The supervisor of one process. Dropping it ends it, after which that process cannot sync.
#[derive(Debug)]
pub(crate) struct Supervisor {
    socket: UnixStream,
    thread: Option<JoinHandle<()>>,
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        // An error means that the supervisor has already exited.
        let _ = self.socket.shutdown(Shutdown::Write);
        // A thread that panics prints its message.
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

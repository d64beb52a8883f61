//! Signals that ask the program to end, for commands that must clean up first.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::Error;

/// The exit codes of a shell after these signals.
const AFTER_INTERRUPT: u8 = 130;
const AFTER_TERMINATE: u8 = 143;

/// Receives SIGINT and SIGTERM, which from now on do not end the process.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    pub(crate) fn new() -> Result<Signals, Error> {
        let interrupt = signal(SignalKind::interrupt())?;
        Ok(Signals { interrupt, terminate: signal(SignalKind::terminate())? })
    }

    /// Waits for a signal, and returns the exit code that a shell would show after it.
    pub(crate) async fn next(&mut self) -> u8 {
        tokio::select! {
            _ = self.interrupt.recv() => AFTER_INTERRUPT,
            _ = self.terminate.recv() => AFTER_TERMINATE,
        }
    }
}

/// Returns the name of a signal as Go writes it.
pub(crate) fn signal_name(signal: i32) -> String {
    let name = match signal {
        1 => "hangup",
        2 => "interrupt",
        3 => "quit",
        4 => "illegal instruction",
        6 => "aborted",
        7 => "bus error",
        8 => "floating point exception",
        9 => "killed",
        11 => "segmentation fault",
        13 => "broken pipe",
        14 => "alarm clock",
        15 => "terminated",
        _ => return format!("signal {signal}"),
    };
    name.to_owned()
}

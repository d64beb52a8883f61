//! SIGINT and SIGTERM: stop the member, then end the process by the same signal.
//!
//! Process supervisors distinguish a service stopped by their signal from a failed one. So after an
//! orderly stop, the signal is raised again with its default action (a shell sees exit code 130 or
//! 143).

use std::io;

use pintle_logging::Logger;
use tokio::signal::unix::{SignalKind, signal};

/// The signal that stops the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Termination {
    /// SIGINT.
    Interrupt,
    /// SIGTERM.
    Terminate,
}

impl Termination {
    /// Returns the signal's name in Go.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Termination::Interrupt => "interrupt",
            Termination::Terminate => "terminated",
        }
    }

    fn number(self) -> i32 {
        match self {
            Termination::Interrupt => signal_hook::consts::SIGINT,
            Termination::Terminate => signal_hook::consts::SIGTERM,
        }
    }
}

/// Receives the signals from its creation on. A second signal has no effect.
#[derive(Debug)]
pub(crate) struct Signals {
    interrupt: tokio::signal::unix::Signal,
    terminate: tokio::signal::unix::Signal,
}

impl Signals {
    /// Installs the signal handlers. Requires a tokio runtime with I/O.
    pub(crate) fn listen() -> io::Result<Signals> {
        Ok(Signals {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
        })
    }

    /// Waits for a signal and logs it. Cancel safe.
    pub(crate) async fn wait(&mut self) -> Termination {
        let received = tokio::select! {
            _ = self.interrupt.recv() => Termination::Interrupt,
            _ = self.terminate.recv() => Termination::Terminate,
        };
        tracing::info!(signal = received.as_str(), "received signal; shutting down");
        received
    }
}

/// Ends the process by the signal. Process 1 exits instead, because the kernel does not kill it.
pub(crate) fn exit_by_signal(logger: &Logger, received: Termination) -> ! {
    logger.flush();
    if std::process::id() != 1 {
        // Returns only if the default action could not be restored.
        let _ = signal_hook::low_level::emulate_default_handler(received.number());
    }
    std::process::exit(0)
}

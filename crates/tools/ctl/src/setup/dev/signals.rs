//! The signals that end `dev`, or that it passes on to its command.

use std::io;

use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use tokio::time::sleep;

use super::POLL_INTERVAL;

/// The `si_code` of a signal that the terminal has caused.
const SI_KERNEL: i32 = 0x80;

pub(super) struct Received {
    pub(super) number: i32,
    /// Whether a key such as Ctrl-C has sent it, to all processes of this group.
    pub(super) is_from_key: bool,
}

pub(super) struct Signals {
    pending: SignalsInfo<WithRawSiginfo>,
    has_ctrl_c: bool,
}

impl Signals {
    /// Catches the signals from now on, except SIGHUP under `nohup`.
    pub(super) fn new() -> io::Result<Self> {
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
        let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
        let ignores_hangup = ignored.is_some_and(|mask| mask & (1 << (SIGHUP - 1)) != 0);
        let hangup = (!ignores_hangup).then_some(SIGHUP);
        let all = [SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2].into_iter().chain(hangup);
        Ok(Self { pending: SignalsInfo::new(all)?, has_ctrl_c: false })
    }

    /// Waits for a signal. Dropping the future loses none.
    pub(super) async fn next(&mut self) -> Received {
        loop {
            match self.take() {
                Some(signal) => return signal,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Returns whether Ctrl-C was pressed. It discards the signals that are pending.
    pub(super) fn has_ctrl_c(&mut self) -> bool {
        while self.take().is_some() {}
        self.has_ctrl_c
    }

    fn take(&mut self) -> Option<Received> {
        let info = self.pending.pending().next()?;
        let number = info.si_signo;
        let is_from_key = info.si_code == SI_KERNEL && number != SIGHUP;
        self.has_ctrl_c |= is_from_key && number == SIGINT;
        Some(Received { number, is_from_key })
    }
}

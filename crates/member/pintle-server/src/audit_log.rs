//! Writes the audit log: a thread takes lines from a queue and appends them to a file.
//!
//! Guarantee: a full or stalled disk blocks neither calls nor the stop of the member.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use pintle_api::{Audit, AuditFilter, AuditLine, Services};
use pintle_config::MemberConfig;
use pintle_env::RealClock;
use pintle_logging::RotatingFile;

/// Longest time until the thread notices that it has to stop.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Longest time to write the remaining lines when the member stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The thread that writes the audit log. Dropping it writes all queued lines and stops the thread.
#[derive(Debug)]
pub(crate) struct AuditLogWriter {
    stopping: Arc<AtomicBool>,
    /// Disconnected when the thread has ended.
    ended: Receiver<()>,
    thread: Option<JoinHandle<()>>,
    stop_timeout: Duration,
}

impl Drop for AuditLogWriter {
    fn drop(&mut self) {
        self.stopping.store(true, Ordering::Release);
        if self.ended.recv_timeout(self.stop_timeout) == Err(RecvTimeoutError::Timeout) {
            tracing::error!("the audit log's disk does not respond; the last lines are lost");
        } else {
            // The panic hook has reported any panic.
            let _ = self.thread.take().map(JoinHandle::join);
        }
    }
}

/// Fails if [`start`] could not write the audit log. Creates no file.
pub(crate) fn check(config: &MemberConfig) -> anyhow::Result<()> {
    let Some(log_config) = &config.audit_log else { return Ok(()) };
    let path = &log_config.path;
    RotatingFile::check_writable(path).with_context(|| format!("audit log {}", path.display()))
}

/// Opens the audit log if `--audit-log` is set. Fails if the file cannot be written.
pub(crate) fn start(
    config: &MemberConfig,
    services: &Services,
) -> anyhow::Result<Option<AuditLogWriter>> {
    let Some(log_config) = &config.audit_log else { return Ok(None) };
    let clock = Arc::new(RealClock::new());
    let mut file = RotatingFile::new(&log_config.path, log_config.rotation.clone(), clock);
    file.write(b"").with_context(|| format!("audit log {}", log_config.path.display()))?;
    let prefixes = log_config.prefixes.iter().map(|prefix| prefix.clone().into()).collect();
    let (audit, lines) = Audit::open(AuditFilter { methods: log_config.methods.clone(), prefixes });
    services.audit(audit);
    Ok(Some(AuditLogWriter::spawn(lines, move |line| file.write(line))?))
}

impl AuditLogWriter {
    fn spawn(
        lines: Receiver<AuditLine>,
        append: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let stopping = Arc::new(AtomicBool::new(false));
        let thread_stopping = Arc::clone(&stopping);
        let (running, ended) = channel();
        let thread = pintle_env::spawn_thread("audit", move || {
            write(append, &lines, &thread_stopping);
            drop(running);
        })?;
        Ok(AuditLogWriter { stopping, ended, thread: Some(thread), stop_timeout: STOP_TIMEOUT })
    }
}

fn write(
    mut append: impl FnMut(&[u8]) -> io::Result<()>,
    lines: &Receiver<AuditLine>,
    stopping: &AtomicBool,
) {
    let mut lost = 0;
    loop {
        // Read before the queue: lines that were queued before the stop are still written.
        let is_stopping = stopping.load(Ordering::Acquire);
        match lines.recv_timeout(POLL_INTERVAL).map(|line| append((line + "\n").as_bytes())) {
            Ok(Ok(())) => log_lost_lines(std::mem::take(&mut lost)),
            Ok(Err(error)) => {
                if lost == 0 {
                    tracing::error!(error = error.to_string(), "failed to write the audit log");
                }
                lost += 1;
            }
            Err(RecvTimeoutError::Timeout) if !is_stopping => {}
            Err(_) => return log_lost_lines(lost),
        }
    }
}

fn log_lost_lines(lines: u64) {
    if lines > 0 {
        tracing::warn!(lines, "the audit log lacks lines that could not be written");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_never_returns_does_not_block_the_stop() {
        let ((queue, lines), (_release, disk)) = (channel(), channel::<()>());
        queue.send(AuditLine::new()).expect("the receiver exists");
        let writer = AuditLogWriter::spawn(lines, move |_| disk.recv().map_err(io::Error::other));
        let mut writer = writer.expect("the thread starts");
        writer.stop_timeout = Duration::ZERO;
        drop(writer);
    }
}

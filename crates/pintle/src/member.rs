//! Runs a member as a service: with signals, systemd's notification and exit codes.

use std::io;
use std::process::ExitCode;

use pintle_config::options::Settings;
use pintle_logging::Logger;
use pintle_server::{Member, StopReason, program};

use crate::signals::{Signals, exit_by_signal};
use crate::{allocator, greeting, systemd};

/// Runs a member until it stops. The member logs its failures.
pub(crate) fn run(logger: &Logger, settings: Settings) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.and_then(|runtime| runtime.block_on(supervise(logger, settings))).unwrap_or_else(
        |error| {
            tracing::error!(fatal = true, %error, "failed to listen for signals");
            ExitCode::FAILURE
        },
    )
}

async fn supervise(logger: &Logger, settings: Settings) -> io::Result<ExitCode> {
    let mut signals = Signals::listen()?;
    let Ok(member) = program::start(settings.clone()) else { return Ok(ExitCode::FAILURE) };
    allocator::start_returning_memory();
    let reason = tokio::select! {
        biased;
        reason = notify_and_wait(logger, &member, &settings) => reason,
        signal = signals.wait() => {
            if program::is_opening(&member) {
                exit_by_signal(logger, signal);
            }
            match member.stop().await {
                StopReason::Requested => exit_by_signal(logger, signal),
                reason => reason,
            }
        }
    };
    Ok(if reason == StopReason::Removed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn notify_and_wait(logger: &Logger, member: &Member, settings: &Settings) -> StopReason {
    let greets = greeting::is_wanted(settings);
    if greets {
        logger.print_to_stderr(greeting::text(settings, member));
    }
    let ready = tokio::select! {
        ready = member.ready() => ready,
        never = systemd::extend_start_timeout() => match never {},
    };
    if ready.is_ok() {
        systemd::notify_ready();
        if greets {
            logger.print_to_stderr(greeting::READY.to_owned());
        }
    }
    member.stopped().await
}

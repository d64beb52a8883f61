//! `pintle grpc-proxy start`: serves the v3 API by forwarding requests to members.
//!
//! The proxy itself is the crate `proxy`; this module has its flags, listeners and shutdown.
//!
//! Files in reading order: `flags`, `check`, `members`, `listeners`.

mod check;
mod flags;
mod listeners;
mod members;

use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use pintle_api::{Keepalive, Server};
use pintle_cli::Flags;
use pintle_config::options::loggable;
use pintle_logging::{Level, LogConfig, Logger};
use pintle_net::SystemDns;
use pintle_proxy::{Options, Proxy, Registration};

use crate::command::CommandError;
use crate::signals::{Signals, Termination, exit_by_signal};
use crate::systemd;

pub(crate) use flags::COMMAND;
use listeners::ProxyListeners;

/// Longest time for calls in progress to finish when the proxy stops.
const STOP_GRACE: Duration = Duration::from_secs(5);

/// Runs `grpc-proxy`. `arguments` are those after the command's name.
pub(crate) fn run(logger: &Logger, arguments: &[OsString]) -> ExitCode {
    let flags = match COMMAND.parse_or_print(arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    logger.start_queues();
    match start(logger, &flags) {
        Ok(signal) => exit_by_signal(logger, signal),
        Err(error) => error.report(logger),
    }
}

fn start(logger: &Logger, flags: &Flags) -> Result<Termination, CommandError> {
    check::check(flags).map_err(CommandError::stderr)?;
    let level = if flags.bool("debug") { Level::Debug } else { Level::Info };
    logger.configure(&LogConfig::to_stderr(level)).map_err(CommandError::stderr)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(CommandError::stderr)?.block_on(serve(flags))
}

async fn serve(flags: &Flags) -> Result<Termination, CommandError> {
    let listeners = ProxyListeners::bind(flags)?;
    let members = members::channel_options(flags, &SystemDns).await?;
    let proxy = Proxy::start(Options {
        members,
        sync_interval: flags.duration("endpoints-auto-sync-interval").to_std(),
        namespace: flags.text("namespace").to_owned(),
        ordering: flags.bool("experimental-serializable-ordering"),
        advertise_client_url: flags.text("advertise-client-url").to_owned(),
        registration: registration(flags),
        keepalive: keepalive(flags),
        pprof: flags.bool("enable-pprof"),
        command_line: public_command_line(),
        metrics_tls: members::http_tls(flags)?,
    });
    let proxy = proxy.map_err(CommandError::stderr)?;
    let server = Server::start(&proxy, pintle_env::pool_threads()).map_err(CommandError::stderr)?;
    let mut signals = Signals::listen().map_err(CommandError::stderr)?;
    tokio::select! {
        signal = signals.wait() => return Ok(signal),
        () = proxy.ready() => {}
    }
    listeners.open(flags, &server)?;
    let address = flags.text("listen-addr");
    tracing::info!(address, "started gRPC proxy");
    systemd::notify_ready();
    let signal = signals.wait().await;
    // Calls in progress need this runtime until they finish.
    let (sender, stopped) = tokio::sync::oneshot::channel();
    let stop = move || {
        server.stop(STOP_GRACE);
        sender.send(())
    };
    pintle_env::spawn_thread("stop", stop).map_err(CommandError::stderr)?;
    stopped.await.map_err(CommandError::stderr)?;
    tracing::info!(address, "stop listening gRPC proxy client requests");
    Ok(signal)
}

/// Returns the command line without the passwords in URLs. No flag of the proxy is a secret itself.
fn public_command_line() -> Vec<String> {
    let public = |word: OsString| loggable("endpoints", &word.display().to_string());
    std::env::args_os().map(public).collect()
}

fn registration(flags: &Flags) -> Option<Registration> {
    let prefix = flags.text("resolver-prefix");
    let is_set = !prefix.is_empty();
    is_set.then(|| Registration { prefix: prefix.to_owned(), ttl: flags.int("resolver-ttl") })
}

fn keepalive(flags: &Flags) -> Keepalive {
    Keepalive {
        min_time: flags.duration("grpc-keepalive-min-time").to_std(),
        interval: flags.duration("grpc-keepalive-interval").to_std(),
        timeout: flags.duration("grpc-keepalive-timeout").to_std(),
    }
}

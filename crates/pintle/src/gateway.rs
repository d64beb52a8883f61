//! `pintle gateway start`: forwards TCP connections to members without interpreting the data.
//!
//! Files in reading order: `flags`, `endpoints`.

mod endpoints;
mod flags;

use std::collections::HashSet;
use std::ffi::OsString;
use std::net::IpAddr;
use std::process::ExitCode;

use pintle_cli::Flags;
use pintle_env::Random;
use pintle_goformat::os_error_text;
use pintle_logging::Logger;
use pintle_net::{DnsLookup, SystemDns};
use pintle_proxy::tcp_gateway::{Endpoint, TcpProxy};
use tokio::net::TcpListener;

use crate::command::CommandError;
use crate::run::log_command_line;
use crate::signals::{Signals, Termination, exit_by_signal};
use crate::systemd;
use endpoints::split_address;
pub(crate) use flags::COMMAND;

/// Runs `gateway`. `arguments` are those after the command's name.
pub(crate) fn run(logger: &Logger, command_line: &[OsString], arguments: &[OsString]) -> ExitCode {
    let flags = match COMMAND.parse_or_print(arguments) {
        Ok(flags) => flags,
        Err(code) => return code,
    };
    logger.start_queues();
    log_command_line(command_line);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => return CommandError::stderr(error).report(logger),
    };
    match runtime.block_on(serve(&flags)) {
        Ok(signal) => exit_by_signal(logger, signal),
        Err(error) => error.report(logger),
    }
}

/// Serves until a signal. Its default action would end the process before the log is written.
async fn serve(flags: &Flags) -> Result<Termination, CommandError> {
    let mut signals = Signals::listen().map_err(CommandError::stderr)?;
    tokio::select! {
        signal = signals.wait() => Ok(signal),
        ended = start(flags, &SystemDns) => match ended? {},
    }
}

async fn start<L: DnsLookup>(flags: &Flags, lookup: &L) -> Result<!, CommandError> {
    let endpoints = endpoints::resolve(flags, lookup).await?;
    check_for_loop(flags, &endpoints, lookup).await?;
    if endpoints.is_empty() {
        return Err(CommandError::Stdout("no endpoints found\n".to_owned()));
    }
    let listener = listen(flags.text("listen-addr")).await?;
    let random = Random::from_os();
    systemd::notify_ready();
    let proxy = TcpProxy::new(endpoints, flags.duration("retry-delay").to_std(), random);
    proxy.run(listener).await
}

/// Refuses endpoints that resolve to the gateway's own listen address: it would connect to itself.
async fn check_for_loop<L: DnsLookup>(
    flags: &Flags,
    endpoints: &[Endpoint],
    lookup: &L,
) -> Result<(), CommandError> {
    let listen = flags.text("listen-addr");
    let Some((host, listen_port)) = split_address(listen) else {
        return Err(CommandError::Stdout(format!("failed to validate listen address: {listen}\n")));
    };
    let Some(ours) = addresses(host, lookup).await else {
        return Err(CommandError::Stdout(format!("failed to resolve listen host: {host}\n")));
    };
    for Endpoint { host, port, .. } in endpoints {
        let Some(theirs) = addresses(host, lookup).await else {
            return Err(CommandError::Stdout(format!("failed to resolve endpoint host: {host}\n")));
        };
        if port.to_string() != listen_port {
            continue;
        }
        if let Some(same) = theirs.intersection(&ours).next() {
            return Err(CommandError::Stdout(format!(
                "SRV or endpoint ({host}:{port}->{same}:{port}) should not resolve to the gateway \
                 listen addr ({listen})\n"
            )));
        }
    }
    Ok(())
}

async fn addresses<L: DnsLookup>(host: &str, lookup: &L) -> Option<HashSet<IpAddr>> {
    let found = if host.is_empty() { None } else { lookup.addresses(host, 0).await.ok() };
    found.map(|found| found.iter().map(std::net::SocketAddr::ip).collect())
}

async fn listen(address: &str) -> Result<TcpListener, CommandError> {
    let (_, port) = split_address(address).unwrap_or_default();
    if port.parse::<u16>().is_err() {
        return Err(CommandError::stderr(format!("listen tcp: address {port}: invalid port")));
    }
    TcpListener::bind(address).await.map_err(|error| {
        let reason = os_error_text(&error);
        CommandError::stderr(format!("listen tcp {address}: bind: {reason}"))
    })
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::SocketAddr;

    use pintle_net::{DnsError, SrvRecord};

    use super::*;

    /// Resolves the host `here` and one SRV service.
    struct Names;

    impl DnsLookup for Names {
        async fn addresses(&self, host: &str, port: u16) -> io::Result<Vec<SocketAddr>> {
            match host {
                "here" | "127.0.0.1" => Ok(vec![SocketAddr::from(([127, 0, 0, 1], port))]),
                _ => Err(io::Error::other("no such host")),
            }
        }

        async fn services(&self, name: &str) -> Result<Vec<SrvRecord>, DnsError> {
            match name {
                "_etcd-client-x._tcp.example" => Ok(vec![SrvRecord {
                    priority: 1,
                    weight: 2,
                    port: 7,
                    target: "here".to_owned(),
                }]),
                _ => Err(DnsError::Name(name.to_owned())),
            }
        }
    }

    fn error(arguments: &[&str]) -> CommandError {
        let arguments = ["start"].iter().chain(arguments);
        let arguments: Vec<_> = arguments.map(OsString::from).collect();
        let flags = COMMAND.parse_or_print(&arguments).expect("the flags are valid");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let started = runtime.expect("the process starts").block_on(start(&flags, &Names));
        match started {
            Ok(infallible) => match infallible {},
            Err(error) => error,
        }
    }

    #[test]
    fn reports_configuration_errors_as_etcd_does() {
        for (arguments, text) in [
            (&["--listen-addr=nonsense"][..], "failed to validate listen address: nonsense\n"),
            (&["--listen-addr=there:1"], "failed to resolve listen host: there\n"),
            (&["--endpoints=a"], "error parsing endpoint \"a\""),
            (&["--endpoints=there:2"], "failed to resolve endpoint host: there\n"),
            (
                &["--endpoints=http://here:23790"],
                "SRV or endpoint (here:23790->127.0.0.1:23790) should not resolve to the gateway \
                 listen addr (127.0.0.1:23790)\n",
            ),
            (&["--endpoints="], "no endpoints found\n"),
            (
                &[
                    "--discovery-srv=example",
                    "--discovery-srv-name=x",
                    "--insecure-discovery",
                    "--listen-addr=here:7",
                ],
                "SRV or endpoint (here:7->127.0.0.1:7) should not resolve to the gateway listen \
                 addr (here:7)\n",
            ),
        ] {
            assert_eq!(error(arguments), CommandError::Stdout(text.to_owned()), "{arguments:?}");
        }
        let refused = error(&["--discovery-srv=nowhere"]);
        let text = "dns lookup errors: lookup _etcd-client-ssl._tcp.nowhere: not a domain name and \
                    lookup _etcd-client._tcp.nowhere: not a domain name\n";
        assert_eq!(refused, CommandError::Stderr(text.to_owned()));
        let refused = error(&["--listen-addr=127.0.0.1:99999"]);
        let text = "listen tcp: address 99999: invalid port\n";
        assert_eq!(refused, CommandError::Stderr(text.to_owned()));
    }
}

//! The program: a member with etcd's command line, log and exit codes, and all other commands.
//!
//! It adds to `pintle-server` what belongs to a process: the environment, the logger, the
//! allocator, signals and systemd's notification.
//!
//! Invariant: every failed start has a log line and an exit code that users of etcd know.
//!
//! Files in reading order: `main`, `command_line/`, `programs`, `run`, `member`, `greeting`,
//! `signals`, `systemd`, `allocator`, `check_config`, `empty_start`, `command/`, `gateway/`,
//! `grpc_proxy/`.

mod allocator;
mod check_config;
mod command;
mod command_line;
mod empty_start;
mod gateway;
mod greeting;
mod grpc_proxy;
mod member;
mod programs;
mod run;
mod signals;
mod systemd;

use std::process::ExitCode;

fn main() -> ExitCode {
    allocator::configure();
    let arguments: Vec<_> = std::env::args_os().collect();
    if let Some(exit_code) = command_line::run(arguments.get(1..).unwrap_or_default()) {
        return exit_code;
    }
    let arguments = programs::resolve_aliases(arguments);
    if let Some(exit_code) = programs::run(&arguments) {
        return exit_code;
    }
    run::run(&run::Invocation { arguments, variables: std::env::vars_os().collect() })
}

//! The server program: options, config file, logging, signals and startup.
//!
//! Installed as `pintle` or as `etcd`, it accepts the options and environment variables of etcd
//! 3.7.1, logs the same lines and has the same exit codes.
//!
//! ```text
//!  command line, environment, config file --options--> Settings --config--> MemberConfig
//!  MemberConfig --bootstrap--> Bootstrap --run_member--> a running member
//! ```
//!
//! Invariants: all options are in one table; an option that cannot take effect stops the start;
//! every failed start has a log line and an exit code that users of etcd know.
//!
//! This crate only configures and connects the crates below it.
//!
//! Files in reading order: `main`, `run`, `options/`, `option_sources`, `config/`, `check_config`,
//! `logging/`, `data_dir`, `mlock`, `certificates`, `listeners`, `bootstrap/`, `run_member`,
//! `audit_log`, `span_exporter`, `systemd`, `signals`, `version`, `command/`, `gateway/`,
//! `grpc_proxy/`, `programs`.

mod check_config;
mod command;
mod gateway;
mod grpc_proxy;
mod programs;
mod run;
mod run_member;
mod signals;
mod systemd;

use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let arguments = programs::resolve_aliases(std::env::args_os().collect());
    if let Some(exit_code) = programs::run(&arguments) {
        return exit_code;
    }
    run::run(&run::Invocation { arguments, variables: std::env::vars_os().collect() })
}

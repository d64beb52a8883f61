//! The other programs in this one: `etcdctl` and `etcdutl`, by the name that the program is called
//! by or by its first argument.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;

use pintle_env::RealClock;
use pintle_logging::{LogConfig, Logger};

use crate::run::print;

/// The names under which `pintle install-links` installs the program.
const LINKS: [&str; 3] = ["etcd", "etcdctl", "etcdutl"];
const LINKS_USAGE: &str = "usage: pintle install-links DIR\n";

/// Replaces the commands `help` and `version` by their flags: `pintle help ctl get` becomes
/// `pintle ctl get --help`. The client and the offline tool have such commands themselves.
pub(crate) fn resolve_aliases(mut arguments: Vec<OsString>) -> Vec<OsString> {
    let flag = match arguments.get(1).and_then(|command| command.to_str()) {
        _ if matches!(pintle_cli::program_name().as_str(), "etcdctl" | "etcdutl") => {
            return arguments;
        }
        Some("help") => "--help",
        Some("version") => "--version",
        _ => return arguments,
    };
    arguments.remove(1);
    // These two have no help of their own.
    if arguments.get(1).is_some_and(|topic| topic == "help" || topic == "version") {
        arguments.remove(1);
    }
    arguments.push(flag.into());
    arguments
}

/// Runs the client or the offline tool, if `arguments` (with the program's name) ask for it.
pub(crate) fn run(arguments: &[OsString]) -> Option<ExitCode> {
    let (program, rest) = arguments.split_first()?;
    match Path::new(program).file_name()?.to_str() {
        Some("etcdctl") => return Some(pintle_ctl::run(rest)),
        Some("etcdutl") => return Some(run_utl(rest)),
        _ => {}
    }
    let (command, rest) = rest.split_first()?;
    match command.to_str() {
        Some("ctl") => Some(pintle_ctl::run(rest)),
        Some("utl") => Some(run_utl(rest)),
        Some("install-links") => Some(install_links(rest)),
        _ => None,
    }
}

/// Runs the offline tool. As in etcd, its progress is logged to standard error.
fn run_utl(arguments: &[OsString]) -> ExitCode {
    install_logger(&LogConfig::console());
    pintle_utl::run(arguments)
}

/// Starts the log of a command that works on files.
pub(crate) fn install_logger(config: &LogConfig) {
    let logger = Logger::startup(Arc::new(RealClock::new()));
    if let Err(error) = logger.configure(config) {
        eprintln!("{error}");
    }
    logger.install();
}

/// Creates links to this program under the names of etcd's programs: all of them, or none if a name
/// is taken.
fn install_links(arguments: &[OsString]) -> ExitCode {
    let directory = match arguments {
        [directory] if !directory.as_encoded_bytes().starts_with(b"-") => Path::new(directory),
        [flag] if flag == "--help" => {
            print(LINKS_USAGE);
            return ExitCode::SUCCESS;
        }
        _ => {
            eprint!("{LINKS_USAGE}");
            return ExitCode::from(2);
        }
    };
    let target = match std::env::current_exe() {
        Ok(target) => target,
        Err(error) => return failed("cannot find this program", &error),
    };
    let mut missing = Vec::new();
    for link in LINKS.map(|name| directory.join(name)) {
        match std::fs::symlink_metadata(&link) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => missing.push(link),
            Err(error) => return failed(&format!("cannot create {}", link.display()), &error),
            // A link from an earlier call may stay. Anything else is not ours to replace.
            Ok(_) if std::fs::read_link(&link).is_ok_and(|existing| existing == target) => {}
            Ok(_) => {
                let link = link.display();
                eprintln!("{link} exists and is not a link to this program: remove it first");
                return ExitCode::FAILURE;
            }
        }
    }
    for link in missing {
        if let Err(error) = std::os::unix::fs::symlink(&target, &link) {
            return failed(&format!("cannot create {}", link.display()), &error);
        }
    }
    ExitCode::SUCCESS
}

fn failed(what: &str, error: &io::Error) -> ExitCode {
    eprintln!("{what}: {error}");
    ExitCode::FAILURE
}

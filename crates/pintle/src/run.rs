//! Runs the program: from the command line to the exit code.

use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;
use std::sync::Arc;

use pintle_cli::program_name;
use pintle_config::check::{ADVERTISE_MISSING, CheckResult, check};
use pintle_config::log_options;
use pintle_config::options::command_line::{Parsed, parse, unexpected_argument};
use pintle_config::options::{Finding, Settings, help, loggable, loggable_argument};
use pintle_config::sources::Sources;
use pintle_env::RealClock;
use pintle_goformat::json_list;
use pintle_logging::{LogConfig, Logger};
use pintle_server::version;

use crate::{check_config, empty_start, gateway, greeting, grpc_proxy, member};

/// The arguments and environment variables of the process.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// Including the program's name.
    pub(crate) arguments: Vec<OsString>,
    /// In the order of the environment.
    pub(crate) variables: Vec<(OsString, OsString)>,
}

const FAILURE: u8 = 1;
const USAGE_ERROR: u8 = 2;

/// Runs the program.
pub(crate) fn run(invocation: &Invocation) -> ExitCode {
    // This command belongs to the client, which has a subscriber of its own.
    if let [_, command, arguments @ ..] = &invocation.arguments[..]
        && command == "v2-migration"
    {
        return pintle_ctl::start_v2_migration(arguments);
    }
    let logger = Logger::startup(Arc::new(RealClock::new()));
    logger.install();
    let exit_code = run_with_logger(&logger, invocation);
    if exit_code == ExitCode::SUCCESS {
        logger.flush();
    } else {
        logger.flush_after_failure();
    }
    exit_code
}

fn run_with_logger(logger: &Logger, invocation: &Invocation) -> ExitCode {
    if !version::is_supported_arch(version::ARCH, &invocation.variables) {
        tracing::error!(
            arch = version::ARCH,
            "Refusing to run etcd on unsupported architecture since ETCD_UNSUPPORTED_ARCH is not \
             set"
        );
        return FAILURE.into();
    }
    if let Err(error) = pintle_net::raise_descriptor_limit() {
        tracing::warn!(%error, "failed to raise the soft limit of open files to the hard one");
    }
    let arguments = invocation.arguments.get(1..).unwrap_or_default();
    match arguments.first().and_then(|first| first.to_str()) {
        Some("gateway") => return gateway::run(logger, &invocation.arguments, &arguments[1..]),
        Some("grpc-proxy") => return grpc_proxy::run(logger, &arguments[1..]),
        _ => {}
    }
    match parse(arguments) {
        Parsed::Help => {
            eprintln!("{}", help::usage(&program_name()));
            print(&help::flag_list());
            ExitCode::SUCCESS
        }
        Parsed::Settings(settings, _) | Parsed::Invalid(settings) if settings.check_only => {
            check_config::run(*settings, arguments, &invocation.variables)
        }
        Parsed::Invalid(settings) => {
            let sources = Sources::read(*settings, &invocation.variables);
            for problem in check(&sources.settings).problems {
                eprintln!("{problem}");
            }
            match greeting::is_wanted(&sources.settings) {
                true => eprintln!("See \"pintle help\" and \"pintle help options\"."),
                false => eprintln!("{}", help::usage(&program_name())),
            }
            USAGE_ERROR.into()
        }
        Parsed::Settings(settings, rest) => {
            if rest.is_empty() && settings.flag("version") {
                print(&version::text());
                return ExitCode::SUCCESS;
            }
            logger.start_queues();
            match read_settings(logger, invocation, *settings, &rest) {
                Some(settings) => member::run(logger, settings),
                None => FAILURE.into(),
            }
        }
    }
}

/// Logs the version, and the arguments without secrets. Invalid UTF-8 is replaced.
pub(crate) fn log_command_line(arguments: &[OsString]) {
    let mut previous = String::new();
    let arguments = arguments.iter().map(|argument| {
        let text = argument.display().to_string();
        let previous = std::mem::replace(&mut previous, text.clone());
        let follows_flag = previous.starts_with('-') && !previous.contains('=');
        let text = if follows_flag { loggable(&previous, &text) } else { text };
        loggable_argument(&text)
    });
    tracing::info!(args = %json_list(arguments), "Running: ");
    tracing::info!(
        "pintle-version" = version::PINTLE,
        "git-sha" = version::GIT_SHA,
        "this is pintle"
    );
}

/// Adds the environment or the config file to the flags, and configures the log. Returns `None`
/// after logging the problems, if there are any.
fn read_settings(
    logger: &Logger,
    invocation: &Invocation,
    settings: Settings,
    rest: &[OsString],
) -> Option<Settings> {
    let (settings, mut result) = match unexpected_argument(&invocation.arguments, rest) {
        Some(problem) => {
            (settings, CheckResult { problems: vec![problem], ..CheckResult::default() })
        }
        None => {
            let sources = Sources::read(settings, &invocation.variables);
            if greeting::is_wanted(&sources.settings) {
                // A failure is reported below, at the second attempt.
                let _ = logger.configure(&LogConfig::terminal());
            }
            sources.log();
            let result = check(&sources.settings);
            if !sources.conflicts.is_empty() {
                log_problems(&result.problems);
                return None;
            }
            (sources.settings, result)
        }
    };
    let log = match greeting::is_wanted(&settings) {
        true => Ok(LogConfig::terminal()),
        false => log_options::read(&settings),
    };
    if let Err(problem) =
        log.and_then(|log| logger.configure(&log).map_err(|it| Finding::new(it.to_string())))
    {
        result.warnings.clear();
        result.problems.insert(0, problem);
    }
    if !result.problems.is_empty() && rest.is_empty() {
        result.problems.extend(check_config::startup_problems(&settings));
    }
    result.problems.extend(empty_start::check(&settings, &invocation.variables));
    result.log_warnings(&settings);
    if let (true, Some(path)) = (result.problems.is_empty(), &settings.path) {
        tracing::info!(
            path = path.display().to_string(),
            "loaded server configuration, other configuration command line flags and environment \
             variables will be ignored if provided"
        );
    }
    log_command_line(&invocation.arguments);
    log_problems(&result.problems);
    result.problems.is_empty().then_some(settings)
}

fn log_problems(problems: &[Finding]) {
    for Finding { text, line, advice, .. } in problems {
        tracing::warn!(error = text, line, advice, "failed to verify flags");
        if text == ADVERTISE_MISSING {
            tracing::warn!(error = text, "advertise client URLs are not set");
        }
    }
}

/// Prints what the user has asked for. It is no error if the reader has gone, as `head` does.
pub(crate) fn print(text: &str) {
    let _ = std::io::stdout().write_all(text.as_bytes());
}

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use pintle_cli::program::{Arguments, Request, Topic};
use pintle_env::{Disk, RealDisk};

use crate::DbOpener;
use crate::commands::{Context, Failure, PROGRAM, dump_logs, usage_of};

/// The time that commands wait for the lock of a db file without `--timeout`, which `ctl` lacks.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the program with the arguments after its name.
///
/// Progress is reported with `tracing`; the caller decides where it goes.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let disk = Arc::new(RealDisk);
    ExitCode::from(run_with(arguments, disk, &mut std::io::stdout(), &mut std::io::stderr()))
}

/// Runs the program with another disk and other streams, and returns the exit code.
pub fn run_with(
    arguments: &[OsString],
    disk: Arc<dyn Disk>,
    output: &mut dyn Write,
    errors: &mut dyn Write,
) -> u8 {
    // Without a reader there is nobody to tell that it has gone, so write errors are ignored here.
    let (run, arguments) = match PROGRAM.parse(&with_double_dashes(arguments)) {
        Request::Run(run, arguments) => (run, arguments),
        Request::Help(text) => {
            let _ = output.write_all(text.as_bytes());
            return 0;
        }
        Request::UnknownTopic(text) => {
            let _ = errors.write_all(text.as_bytes());
            return 0;
        }
        Request::UnknownCommand(text) | Request::Invalid(text) => {
            let _ = writeln!(errors, "{text}{}", error_of(&text));
            return 1;
        }
    };
    let opener = DbOpener { disk, lock_timeout: lock_timeout(&arguments) };
    let result = run(&mut Context { arguments, opener, is_pintle: false, output: &mut *output });
    let result = result.and_then(|()| output.flush().map_err(Failure::from));
    let Err(failure) = result else { return 0 };
    let _ = match &failure {
        Failure::Failed { text, .. } => writeln!(errors, "Error: {text}"),
        Failure::WrongUsage { command, text } => {
            let usage = usage_of(command);
            writeln!(errors, "Error: {text}\n{usage}\nError: {text}")
        }
    };
    failure.code()
}

/// Runs the command with this name, such as `snapshot status`, for a caller that has parsed its
/// arguments. With `is_pintle`, it has the defaults of `pintle COMMAND` and not those of etcdutl.
/// An error has the exit code.
pub fn run_parsed(
    name: &str,
    arguments: Arguments,
    is_pintle: bool,
    output: &mut dyn Write,
) -> Result<(), (u8, String)> {
    let mut command = Some(&PROGRAM.root);
    for name in name.split(' ') {
        command = command.and_then(|it| it.commands.iter().find(|it| it.name() == name));
    }
    let run = command.and_then(|command| command.run);
    let run = run.ok_or_else(|| (1, format!("there is no command {name:?}")))?;
    let opener = DbOpener { disk: Arc::new(RealDisk), lock_timeout: lock_timeout(&arguments) };
    let result = run(&mut Context { arguments, opener, is_pintle, output: &mut *output });
    let result = result.and_then(|()| output.flush().map_err(Failure::from));
    result.map_err(|failure| (failure.code(), failure.into_text()))
}

/// Returns the descriptions of all commands.
pub fn topics() -> Vec<Topic> {
    PROGRAM.topics()
}

fn lock_timeout(arguments: &Arguments) -> Option<Duration> {
    if !arguments.flags.is_given("timeout") {
        return Some(LOCK_TIMEOUT);
    }
    Some(arguments.flags.duration("timeout").to_std()).filter(|timeout| !timeout.is_zero())
}

/// Returns the error without the help text that follows it. etcdutl prints the error again at the
/// end.
fn error_of(text: &str) -> &str {
    let end = text.find("\nUsage:").or_else(|| text.find("\nRun '"));
    text.get(..end.unwrap_or(text.len())).unwrap_or(text)
}

/// Returns the arguments with a second dash in front of the flags of `dump-logs`, which
/// etcd-dump-logs accepts with one.
fn with_double_dashes(arguments: &[OsString]) -> Vec<OsString> {
    let has_command = arguments.iter().any(|argument| argument == "dump-logs");
    let is_flag = |argument: &OsString| {
        let name = argument.to_str().and_then(|argument| argument.strip_prefix('-'));
        let name = name.map(|name| name.split('=').next().unwrap_or(name));
        name.is_some_and(|name| dump_logs::FLAGS.iter().any(|flag| flag.name == name))
    };
    let fixed = arguments.iter().map(|argument| {
        let mut fixed = OsString::from(if has_command && is_flag(argument) { "-" } else { "" });
        fixed.push(argument);
        fixed
    });
    fixed.collect()
}

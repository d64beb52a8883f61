use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use pintle_cli::program::{Request, Topic};

use crate::commands::{PROGRAM, Run};
use crate::{Context, Error, Streams, v2, waiting_members};

/// Runs the program with the arguments after its name.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let variables = std::env::vars_os().collect();
    ExitCode::from(run_with(arguments, variables, Streams::of_process()))
}

/// Runs the program with the given environment variables and streams, and returns the exit code.
pub fn run_with(
    arguments: &[OsString],
    variables: Vec<(OsString, OsString)>,
    mut streams: Streams,
) -> u8 {
    if variables.iter().any(|(name, value)| name == "ETCDCTL_API" && value == "2") {
        return v2::run(arguments, variables, streams);
    }
    // Without a reader there is nobody to tell that it has gone, so write errors are ignored here.
    let (run, arguments) = match PROGRAM.parse(arguments) {
        Request::Run(run, arguments) => (run, arguments),
        Request::Help(text) => {
            let _ = streams.output.write_all(text.as_bytes());
            return 0;
        }
        Request::UnknownTopic(text) => {
            let _ = streams.errors.write_all(text.as_bytes());
            return 0;
        }
        Request::Invalid(text) | Request::UnknownCommand(text) => {
            let _ = streams.errors.write_all(text.as_bytes());
            return 1;
        }
    };
    let mut context = Context::new(arguments, variables, streams);
    let Err(error) = run_command(run, &mut context) else { return 0 };
    report(&mut context, &error);
    error.code
}

/// Prints an error after the problems with connections. Port and TLS are not blamed if a member
/// says that it waits for its cluster.
fn report(context: &mut Context, error: &Error) {
    let mut problems = context.connection_problems.list();
    let waiting = if error.is_lost || !problems.is_empty() {
        waiting_members::ask(context)
    } else {
        Vec::new()
    };
    let advice =
        |text: &str| if waiting.is_empty() { format!("; check {text}") } else { String::new() };
    let source = advice(context.address_source());
    problems.retain(|problem| matches!(problem, pintle_client::Error::Unreachable { .. }));
    let mut lines: Vec<_> = problems.iter().map(|problem| format!("{problem}{source}")).collect();
    if error.is_lost {
        lines
            .push(format!("Error: {error}{}", advice("the port, and whether the server uses TLS")));
    } else if !error.text.is_empty() {
        lines.push(format!("Error: {error}"));
    }
    for line in lines.iter().chain(&waiting) {
        let _ = context.write_error_line(line);
    }
}

/// Returns the descriptions of all commands.
pub fn topics() -> Vec<Topic> {
    PROGRAM.topics()
}

/// Runs a command, and writes the rest of its output.
pub(crate) fn run_command(run: &Run, context: &mut Context) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(run(context)).and_then(|()| context.flush());
    // A read from standard input may still be blocked.
    runtime.shutdown_background();
    result
}

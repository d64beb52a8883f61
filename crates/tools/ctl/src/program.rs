use std::ffi::OsString;
use std::io::Write as _;
use std::process::ExitCode;

use pintle_cli::program::{Program, Request, Topic};
use pintle_print::terminal::escape_if_terminal;

use crate::commands::{Command, KEY_VALUE, OWN_PROGRAM, PROGRAM, Run};
use crate::{Context, Error, Streams, setup, v2, waiting_members};

/// Runs the program with the arguments after its name.
pub fn run(arguments: &[OsString]) -> ExitCode {
    let variables = std::env::vars_os().collect();
    ExitCode::from(run_with(arguments, variables, Streams::of_process()))
}

/// Runs a command under the name `pintle`, which has further ones, and need not act as etcdctl
/// does. `name` is the first name of the command, and is among the arguments.
pub fn run_as_pintle(name: &str, arguments: &[OsString]) -> ExitCode {
    let mut streams = Streams::of_process();
    // These draw on the terminal, and quote the text of users themselves.
    if !["top", "check", "snapshot"].contains(&name) {
        streams.output = escape_if_terminal(std::io::stdout());
        streams.errors = escape_if_terminal(std::io::stderr());
    }
    let variables: Vec<_> = std::env::vars_os().collect();
    // The v2 API has its own commands for keys.
    let is_meant = |command: &Command| {
        command.name() == name && !(command.group == KEY_VALUE && uses_v2(&variables))
    };
    let has_command = |program: &&Program<Run>| program.root.commands.iter().any(is_meant);
    let program = [&OWN_PROGRAM, &setup::PROGRAM].into_iter().find(has_command).unwrap_or(&PROGRAM);
    ExitCode::from(run_program(program, true, arguments, variables, streams))
}

fn uses_v2(variables: &[(OsString, OsString)]) -> bool {
    variables.iter().any(|(name, value)| name == "ETCDCTL_API" && value == "2")
}

/// Runs the program with the given environment variables and streams, and returns the exit code.
pub fn run_with(
    arguments: &[OsString],
    variables: Vec<(OsString, OsString)>,
    streams: Streams,
) -> u8 {
    run_program(&PROGRAM, false, arguments, variables, streams)
}

/// Runs a command of `program`, or of the v2 API, and returns the exit code.
pub(crate) fn run_program(
    program: &'static Program<Run>,
    is_pintle: bool,
    arguments: &[OsString],
    variables: Vec<(OsString, OsString)>,
    mut streams: Streams,
) -> u8 {
    if uses_v2(&variables) && std::ptr::eq(program, &PROGRAM) {
        return v2::run(is_pintle, arguments, variables, streams);
    }
    // Without a reader there is nobody to tell that it has gone, so write errors are ignored here.
    let (run, arguments) = match program.parse(arguments) {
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
    context.is_pintle = is_pintle;
    let Err(error) = run_command(run, &mut context) else { return 0 };
    report(&mut context, &error);
    error.code
}

/// Prints an error after the problems with connections. Port and TLS are not blamed if a member
/// says that it waits for its cluster, or has no leader.
fn report(context: &mut Context, error: &Error) {
    let mut problems = context.connection_problems.list();
    let may_lack_leader = context.is_pintle && !error.text.is_empty();
    let waiting = if error.is_lost || may_lack_leader || !problems.is_empty() {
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

/// Returns the descriptions of the commands that only `pintle` has: those that call a cluster, and
/// those that set one up.
pub fn own_topics() -> [Vec<Topic>; 2] {
    [OWN_PROGRAM.topics(), setup::PROGRAM.topics()]
}

/// Runs a command, and writes the rest of its output.
pub(crate) fn run_command(run: &Run, context: &mut Context) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(run(context)).and_then(|()| context.flush());
    // A read from standard input may still be blocked.
    runtime.shutdown_background();
    result
}

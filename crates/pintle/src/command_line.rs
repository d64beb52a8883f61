//! The command line under the name `pintle`: all commands of `ctl` and `utl` without these words.
//!
//! The guarantee: arguments that start a member are never taken for a command, and a call that
//! could mean both a running cluster and the files of a stopped member is refused.
//!
//! Files in reading order: `table`, `find`, `output_flags`, `help`, `completion`, `man_page`,
//! `reference`.

mod completion;
mod find;
mod help;
mod man_page;
mod output_flags;
#[cfg(test)]
mod reference;
mod table;

use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::process::ExitCode;

use pintle_cli::program::Arguments;
use pintle_config::options::command_line::{Parsed, parse};
use pintle_logging::{Level, LogConfig};
use pintle_server::version;

use self::find::Call;
use self::table::{Command, Runner};
use crate::programs::install_logger;
use crate::run::print;

const PROGRAM: &str = "pintle";

/// Runs the command in the arguments after the program's name. Returns `None` if they are for a
/// member or for a command with a parser of its own, and under the names of etcd's programs.
pub(crate) fn run(arguments: &[OsString]) -> Option<ExitCode> {
    if pintle_cli::program_name().starts_with("etcd") {
        return None;
    }
    if arguments.first()? == completion::REQUEST {
        return Some(completion::answer(&table::commands(), &arguments[1..]));
    }
    let begins_with_flag = find::is_flag(arguments.first()?);
    match begins_with_flag.then(|| parse(arguments)) {
        Some(Parsed::Settings(_, rest)) if rest.is_empty() => return None,
        // Scripts search the output of `--help` for options, as they do with etcd.
        Some(Parsed::Help) if !std::io::stdout().is_terminal() => return None,
        Some(Parsed::Help) => return run(&["help".into()]),
        _ => {}
    }
    let commands = table::commands();
    let call = Call::find(&commands, arguments);
    let chosen = call.choose(&commands).ok().filter(|it| !it.topic.is_group);
    let runner = chosen.unwrap_or(call.commands[0]).runner;
    let uses_v2 = std::env::var_os("ETCDCTL_API").is_some_and(|version| version == "2");
    let is_unknown = call.path.is_empty();
    let name = call.path.first().copied().unwrap_or_default();
    if uses_v2 && (runner == Runner::Ctl || is_unknown && call.word.is_some()) {
        return Some(pintle_ctl::run_as_pintle(name, arguments));
    }
    if runner == Runner::OwnParser || is_unknown && begins_with_flag && !call.is_for_a_client() {
        return None;
    }
    run_call(&commands, &call, arguments).unwrap_or_else(|error| {
        let topic = call.commands[0].topic.full_name("pintle help");
        eprintln!("Error: {error}\nSee \"{topic}\".");
        Some(ExitCode::FAILURE)
    })
}

/// Runs a command or prints its help. The error describes a mistake in the arguments.
fn run_call(
    commands: &[Command],
    call: &Call<'_>,
    arguments: &[OsString],
) -> Result<Option<ExitCode>, String> {
    let Command { runner, topic } = call.choose(commands)?;
    let parsed = match runner {
        // Its words and flags are those of another command.
        Runner::Help => return Ok(help::answer(commands, &call.rest)?.map(|it| show(&it))),
        _ => topic.parse_flags(PROGRAM, &call.rest).map_err(|error| error.to_string())?,
    };
    let Some(parsed) = parsed.filter(|_| !topic.is_group) else {
        return Ok(Some(show(&help::of_call(commands, call))));
    };
    output_flags::check(topic, &parsed.flags)?;
    let word = parsed.text(0).unwrap_or_default().into_owned();
    Ok(match runner {
        Runner::Ctl | Runner::Setup => Some(pintle_ctl::run_as_pintle(topic.path[0], arguments)),
        Runner::Utl => Some(run_utl(&topic.path.join(" "), parsed)),
        Runner::Completion => Some(show(completion::script(&word))),
        Runner::ManPage => Some(show(&man_page::text(&word, commands))),
        Runner::Version if parsed.flags.text("write-out") == "json" => {
            let json = serde_json::json!({
                "pintle": version::PINTLE,
                "etcd": version::ETCD,
                "git_sha": version::GIT_SHA,
            });
            Some(show(&format!("{json}\n")))
        }
        Runner::Version => Some(show(&version::text())),
        Runner::Member | Runner::Help | Runner::OwnParser => None,
    })
}

fn show(text: &str) -> ExitCode {
    print(text);
    ExitCode::SUCCESS
}

fn run_utl(name: &str, arguments: Arguments) -> ExitCode {
    install_logger(&match std::io::stderr().is_terminal() {
        true => LogConfig { level: Level::Info, ..LogConfig::terminal() },
        false => LogConfig::console(),
    });
    let mut output = pintle_print::terminal::escape_if_terminal(std::io::stdout());
    let Err((code, text)) = pintle_utl::run_parsed(name, arguments, true, &mut output) else {
        return ExitCode::SUCCESS;
    };
    eprintln!("Error: {text}");
    code.into()
}

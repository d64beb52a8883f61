use pintle_cli::program::SHELLS;

use super::{Command, Context, Failure, PROGRAM};

pub(super) const COMMAND: Command = Command {
    usage: "completion [bash|zsh|fish|powershell]",
    short: "Prints a script with which a shell completes commands and flags",
    valid_arguments: SHELLS,
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let shell = context.arguments.text(0).unwrap_or_default();
    Ok(context.output.write_all(PROGRAM.completion(&shell).as_bytes())?)
}

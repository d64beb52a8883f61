use std::path::Path;

use super::{Command, Context, Failure};

pub(super) const COMMAND: Command = Command {
    usage: "status <filename>",
    short: "Checks a backup, and prints its hash, revision, number of keys and size",
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path] = context.arguments.words.as_slice() else {
        return Err(Failure::bad_arguments("snapshot status requires exactly one argument"));
    };
    let path = Path::new(path);
    context.opener.check_exists(path)?;
    let style = context.style()?;
    let status = crate::snapshot_status(&context.opener, path)?;
    context.print(style, &status)
}

use std::path::Path;

use pintle_cli::{FlagKind, flag};

use super::{Command, Context, Failure};

pub(super) const COMMAND: Command = Command {
    usage: "hashkv <filename>",
    short: "Shows a hash of the keys and history in a db file, to compare members",
    flags: &[flag(
        "rev",
        FlagKind::Int,
        "",
        "hash the history up to this revision; 0 is the current one",
    )],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [path] = context.arguments.words.as_slice() else {
        let text = format!("accepts 1 arg(s), received {}", context.arguments.words.len());
        return Err(Failure::WrongUsage { command: "hashkv", text });
    };
    let style = context.style()?;
    let revision = context.arguments.flags.int("rev");
    let hash = crate::hash_kv(&context.opener, Path::new(path), revision)?;
    context.print(style, &hash)
}

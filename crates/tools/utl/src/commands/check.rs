use std::path::Path;

use pintle_cli::{FlagKind, flag};
use pintle_print::finding::Findings;

use super::{Command, Context, Failure, WAL_DIR_FLAG};

pub(super) const COMMAND: Command = Command {
    usage: "check <data dir>",
    short: "Examines all files of a stopped member, and says how to repair them",
    flags: &[
        flag(
            "enable-v2",
            FlagKind::Bool,
            "",
            "whether the member runs with --enable-v2; if not given, its log decides",
        ),
        WAL_DIR_FLAG,
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [data_dir] = context.arguments.words.as_slice() else {
        return Err(Failure::failed("check requires exactly one argument, the data directory"));
    };
    let style = context.style()?;
    let wal_dir = context.wal_dir();
    let flags = &context.arguments.flags;
    let enable_v2 = flags.is_given("enable-v2").then(|| flags.bool("enable-v2"));
    let mut findings = crate::check::check_with(Path::new(data_dir), wal_dir, enable_v2);
    findings.extend(crate::check_takeover(Path::new(data_dir), wal_dir));
    let findings = Findings::new(findings);
    context.print(style, &findings)?;
    match findings.has_errors() {
        true => Err(Failure::failed("the member cannot start")),
        false => Ok(()),
    }
}

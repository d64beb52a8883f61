use std::path::Path;

use pintle_print::finding::Findings;

use super::{Command, Context, Failure, WAL_DIR_FLAG};
use crate::salvage::{SalvageOptions, Salvaged, salvage};

/// The exit code if the copy was written, but lacks records or could not be verified.
const INCOMPLETE: u8 = 2;

pub(super) const COMMAND: Command = Command {
    usage: "salvage <data dir> <new data dir>",
    short: "Copies a stopped member with what is intact in its db file, and lists what is lost",
    flags: &[WAL_DIR_FLAG],
    run: Some(run),
    is_newer: true,
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [data_dir, new_dir] = context.arguments.words.as_slice() else {
        return Err(Failure::bad_arguments(
            "salvage requires two arguments, the data directory and a new one",
        ));
    };
    let style = context.style()?;
    let options = SalvageOptions {
        data_dir: Path::new(data_dir).to_owned(),
        wal_dir: context.wal_dir().map(Path::to_owned),
        new_dir: Path::new(new_dir).to_owned(),
    };
    let Salvaged { findings, is_complete } = salvage(&context.opener, &options)?;
    context.print(style, &Findings::new(findings))?;
    let text = "the copy was written, but may lack records or have wrong ones".to_owned();
    if is_complete { Ok(()) } else { Err(Failure::Failed { code: INCOMPLETE, text }) }
}

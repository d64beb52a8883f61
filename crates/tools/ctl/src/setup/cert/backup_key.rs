//! `cert backup-key`: a new key for the backups, before the old ones.

use super::open;
use crate::commands::Command;
use crate::setup::steps;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "backup-key <dir>",
    short: "Adds a key that encrypts the backups from now on; the members need no restart",
    run: Some(|context| Box::pin(async { run(context) })),
    is_newer: true,
    ..Command::EMPTY
};

fn run(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "backup-key DIR")?;
    folder.merge_backup_keys(Vec::new())?;
    folder.add_backup_key()?;
    context.write_line(format_args!(
        "Give each host the new key. It keeps the old ones:\n{}\nUpdate your copy of {}.",
        steps::add_backup_keys(&folder)?,
        folder.word()
    ))
}

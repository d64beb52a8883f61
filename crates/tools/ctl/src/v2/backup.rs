//! `backup`.

use std::path::PathBuf;
use std::sync::Arc;

use pintle_cli::{FlagKind, flag};
use pintle_env::RealDisk;
use pintle_utl::{DbOpener, V2Backup, back_up_v2};

use super::refused;
use crate::commands::Command;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "backup  ",
    short: "Copies a data directory, for a start with --force-new-cluster",
    flags: &[
        flag("data-dir", FlagKind::Path, "", "the member's data directory"),
        flag(
            "wal-dir",
            FlagKind::Path,
            "",
            "the member's log directory, if it is not in --data-dir",
        ),
        flag("backup-dir", FlagKind::Path, "", "directory to create the copy in"),
        flag(
            "backup-wal-dir",
            FlagKind::Path,
            "",
            "directory for the copy's log, if it is not to be in --backup-dir",
        ),
        flag("with-v3", FlagKind::Bool, "", "also copy the keys of the v3 API"),
    ],
    run: Some(|context| Box::pin(async move { back_up(context) })),
    ..Command::EMPTY
};

fn back_up(context: &mut Context) -> Result<(), Error> {
    let flags = context.flags();
    let path =
        |name| Some(PathBuf::from(flags.path(name))).filter(|path| !path.as_os_str().is_empty());
    let required = |name| path(name).ok_or_else(|| refused(format!("--{name} is required")));
    let options = V2Backup {
        data_dir: required("data-dir")?,
        wal_dir: path("wal-dir"),
        backup_dir: required("backup-dir")?,
        backup_wal_dir: path("backup-wal-dir"),
        with_v3: flags.bool("with-v3"),
    };
    let opener =
        DbOpener { disk: Arc::new(RealDisk), lock_timeout: Some(std::time::Duration::ZERO) };
    match back_up_v2(&opener, &options).map_err(|error| refused(error.to_string()))? {
        Some(warning) => context.write_error_line(format_args!("Warning: {warning}")),
        None => Ok(()),
    }
}

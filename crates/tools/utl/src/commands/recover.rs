use std::path::PathBuf;

use pintle_cli::{FlagKind, Flags, flag};

use super::{Command, Context, Failure};
use crate::recover::{NewMember, RecoverOptions, Survey};

pub(super) const COMMAND: Command = Command {
    usage: "recover <data dir>... [--data-dir {new dir}]",
    short: "Shows what is left after a lost quorum, and makes a new cluster from the best of it",
    flags: &[
        flag(
            "bump-revision",
            FlagKind::Uint(64),
            "1000000000",
            "add this to the revision, so that clients never see it go back; 0 keeps the history",
        ),
        flag(
            "data-dir",
            FlagKind::Path,
            "",
            "directory for the first member of the new cluster; without it, nothing is written",
        ),
        flag("from", FlagKind::Path, "", "use this one of the directories instead of the best"),
        flag(
            "initial-advertise-peer-urls",
            FlagKind::Text,
            "",
            "peer URLs of the new member; those of the chosen member if empty",
        ),
        flag("name", FlagKind::Text, "", "name of the new member; that of the chosen one if empty"),
        flag(
            "source-wal-dir",
            FlagKind::List,
            "",
            "separate log of an old member, as DATA_DIR=WAL_DIR; may be repeated",
        ),
        flag("wal-dir", FlagKind::Path, "", "directory for the new log, if not in --data-dir"),
        flag("yes", FlagKind::Bool, "", "write the member even if acknowledged writes may be lost"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let (flags, style) = (&context.arguments.flags, context.style()?);
    let dirs: Vec<_> = context.arguments.words.iter().map(PathBuf::from).collect();
    if dirs.is_empty() {
        return Err(Failure::bad_arguments("recover requires the data directories that are left"));
    }
    let options = RecoverOptions { dirs, wal_dirs: wal_dirs(flags)?, from: path(flags, "from") };
    let new_member = new_member(flags)?;
    let survey = Survey::take(&context.opener, &options)?;
    // A format without this report must fail before anything is written.
    style.print(&survey.report(None))?;
    let written = match &new_member {
        Some(new_member) => survey.write(new_member).map(Some),
        None => survey.check_plan().map(|()| None),
    };
    context.print(style, &survey.report(written.as_ref().ok().and_then(Option::as_ref)))?;
    Ok(written.map(drop)?)
}

fn path(flags: &Flags, name: &str) -> Option<PathBuf> {
    Some(flags.path(name)).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn wal_dirs(flags: &Flags) -> Result<Vec<(PathBuf, PathBuf)>, Failure> {
    let pairs = flags.list("source-wal-dir").iter().map(|pair| match pair.split_once('=') {
        Some((dir, wal_dir)) => Ok((dir.into(), wal_dir.into())),
        None => Err(format!("bad --source-wal-dir {pair:?}: use DATA_DIR=WAL_DIR")),
    });
    pairs.collect::<Result<_, _>>().map_err(Failure::bad_arguments)
}

fn new_member(flags: &Flags) -> Result<Option<NewMember>, Failure> {
    let text = |name| Some(flags.text(name).to_owned()).filter(|text| !text.is_empty());
    let wal_dir = path(flags, "wal-dir");
    let Some(data_dir) = path(flags, "data-dir") else {
        let text = "--wal-dir is for the new member, and needs --data-dir. Name the log of an old \
                    member with --source-wal-dir DATA_DIR=WAL_DIR";
        return wal_dir.map_or(Ok(None), |_| Err(Failure::bad_arguments(text)));
    };
    Ok(Some(NewMember {
        data_dir,
        wal_dir,
        name: text("name"),
        peer_urls: text("initial-advertise-peer-urls"),
        bump_revision: flags.uint("bump-revision"),
        accepts_loss: flags.bool("yes"),
        segment_bytes: pintle_wal::Options::default().segment_bytes,
    }))
}

#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::path::{Path, PathBuf};

use pintle_cli::{FlagKind, Flags, flag};
use pintle_env::{Clock as _, RealClock};
use pintle_net::InitialCluster;
use pintle_print::progress::{Progress, Unit};
use pintle_restore::{RestoreOptions, Steps, copy_db, restore_with_db};

use super::{Command, Context, Failure};
use crate::Error;
use crate::recover::refuse_lagging_db;

pub(super) const COMMAND: Command = Command {
    usage: "restore <filename> --data-dir {output dir} [options]",
    short: "Makes the data directory of a new cluster's member from a backup",
    flags: &[
        flag(
            "bump-revision",
            FlagKind::Uint(64),
            "",
            "add this to the revision, so that clients never see it go back",
        ),
        flag("data-dir", FlagKind::Path, "", "directory to restore into; NAME.etcd if empty"),
        flag(
            "initial-advertise-peer-urls",
            FlagKind::Text,
            "http://localhost:2380",
            "URLs at which the other members reach this one, separated by commas",
        ),
        flag(
            "initial-cluster",
            FlagKind::Text,
            "default=http://localhost:2380",
            "all members of the new cluster, as NAME=PEER_URL separated by commas",
        ),
        flag(
            "initial-cluster-token",
            FlagKind::Text,
            "etcd-cluster",
            "text from which the new IDs are derived; use the same for all members",
        ),
        // It has no effect: the db file is not mapped into memory.
        flag(
            "initial-memory-map-size",
            FlagKind::Uint(64),
            "10737418240",
            "has no effect: the db file is not mapped into memory",
        ),
        flag(
            "keep-revision",
            FlagKind::Bool,
            "",
            "keep revision and history, although clients may have seen a later revision",
        ),
        flag(
            "mark-compacted",
            FlagKind::Bool,
            "",
            "make watchers read all keys again; goes together with --bump-revision",
        ),
        flag("name", FlagKind::Text, "default", "this member's name in --initial-cluster"),
        flag(
            "safe",
            FlagKind::Bool,
            "",
            "choose what Kubernetes and other clients need that watch or cache keys: \
             --mark-compacted, a large --bump-revision unless it is given, and new IDs. The \
             default of `pintle snapshot restore`, unless both of those flags or --keep-revision \
             are given",
        ),
        flag(
            "skip-hash-check",
            FlagKind::Bool,
            "",
            "accept a missing or wrong checksum; a plain copy of a db file has none",
        ),
        flag(
            "wal-dir",
            FlagKind::Path,
            "",
            "directory for the log, if it is not to be in --data-dir",
        ),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let [snapshot] = context.arguments.words.as_slice() else {
        return Err(Failure::bad_arguments("snapshot restore requires exactly one argument"));
    };
    let flags = &context.arguments.flags;
    let is_safe = is_safe(flags, context.is_pintle)?;
    let bump_revision = flags.uint("bump-revision");
    let options = read_options(snapshot.into(), bump_revision, flags)?;
    let line = RefCell::new(None);
    let on_copied = |copied: u64, total: u64| {
        // Log lines follow after the copy.
        let show = || Progress::new("Restoring", Unit::Bytes, Some(total));
        match copied < total {
            true => line.borrow_mut().get_or_insert_with(show).set(copied),
            false => *line.borrow_mut() = None,
        }
    };
    let safe_at = is_safe.then(|| RealClock::new().unix());
    let disk = &context.opener.disk;
    let make_db = |path: &Path| {
        if options.skip_hash_check {
            refuse_lagging_db(&**disk, &options.snapshot)?;
        }
        Ok((copy_db(disk, path, &options, &on_copied)?, None))
    };
    let steps = Steps { safe_at, ..Steps::default() };
    let warnings = restore_with_db::<Error>(disk, &options, steps, make_db)?;
    if bump_revision == 0 && !is_safe && !flags.bool("keep-revision") {
        tracing::warn!(
            "the revision is that of the snapshot again: clients that watch or cache keys, such as \
             Kubernetes, can miss changes without noticing it. --safe prevents this"
        );
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(())
}

/// Returns whether the restore is that of `--safe`. Fails if the flags for the revision conflict.
fn is_safe(flags: &Flags, is_pintle: bool) -> Result<bool, Failure> {
    let (is_bumped, is_marked) = (flags.uint("bump-revision") > 0, flags.bool("mark-compacted"));
    let keeps_revision = flags.bool("keep-revision");
    if keeps_revision && (is_bumped || is_marked || flags.bool("safe")) {
        let text = "--keep-revision conflicts with --safe, --bump-revision and --mark-compacted: \
                    leave out either the first or the others";
        return Err(Failure::bad_arguments(text));
    }
    // The other members may be restored by etcdutl with the same flags, and must get the same ids.
    let asks_for_result_of_etcd = keeps_revision || (is_bumped && is_marked);
    let is_safe = match flags.is_given("safe") {
        true => flags.bool("safe"),
        false => is_pintle && !asks_for_result_of_etcd,
    };
    if !is_safe && is_bumped != is_marked {
        return Err(Failure::bad_arguments("--mark-compacted required if --revision-bump > 0"));
    }
    Ok(is_safe)
}

fn read_options(
    snapshot: PathBuf,
    bump_revision: u64,
    flags: &Flags,
) -> Result<RestoreOptions, Failure> {
    let name = flags.text("name").to_owned();
    let path = |flag| Some(PathBuf::from(flags.path(flag))).filter(|it| !it.as_os_str().is_empty());
    let peer_urls = pintle_net::parse_urls(flags.text("initial-advertise-peer-urls"));
    let initial_cluster = InitialCluster::parse(flags.text("initial-cluster"));
    Ok(RestoreOptions {
        snapshot,
        data_dir: path("data-dir").unwrap_or_else(|| format!("{name}.etcd").into()),
        wal_dir: path("wal-dir"),
        peer_urls: peer_urls.map_err(Failure::failed)?,
        initial_cluster: initial_cluster.map_err(Failure::failed)?,
        cluster_token: flags.text("initial-cluster-token").to_owned(),
        skip_hash_check: flags.bool("skip-hash-check"),
        bump_revision,
        name,
    })
}

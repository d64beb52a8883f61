#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::path::PathBuf;

use pintle_cli::{FlagKind, Flags, flag};
use pintle_env::{Clock as _, RealClock};
use pintle_net::InitialCluster;
use pintle_print::progress::{Progress, Unit};
use pintle_restore::{RestoreOptions, Steps};

use super::{Command, Context, Failure};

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
             --mark-compacted, a large --bump-revision unless it is given, and new IDs",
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
    let bump_revision = bump_revision(flags)?;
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
    let safe_at = flags.bool("safe").then(|| RealClock::new().unix());
    let steps = Steps { on_copied: &on_copied, safe_at, ..Steps::default() };
    let warnings = pintle_restore::restore(&context.opener.disk, &options, steps)?;
    if bump_revision == 0 && safe_at.is_none() {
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

/// Returns the amount by which the revision is raised; 0 keeps it, or leaves it to `--safe`.
fn bump_revision(flags: &Flags) -> Result<u64, Failure> {
    let amount = flags.uint("bump-revision");
    if flags.bool("safe") {
        return Ok(amount);
    }
    if (amount > 0) != flags.bool("mark-compacted") {
        let text = "--mark-compacted required if --revision-bump > 0";
        return Err(Failure::bad_arguments(text));
    }
    Ok(amount)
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

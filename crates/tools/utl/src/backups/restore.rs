//! Restores a point of a backup, as the data directory of a new cluster or as a snapshot.
//!
//! The guarantee: after an error or a crash there is a complete result or none.
//!
//! With `--initial-cluster`, the raised revision is rounded up to a multiple of a billion. Of two
//! restores to one `--output-snapshot` that end at the same moment, one may replace the other's
//! file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use pintle_backup::{
    Catalog, DbFile, Error as BackupError, Plan, Point, Position, Replay, Restore, Routes, RunId,
    Store,
};
use pintle_env::{Access, Disk, Random};
use pintle_net::InitialCluster;
use pintle_print::backup::Report;
use pintle_print::finding::{Finding, Findings};
use pintle_print::json;
use pintle_print::progress::{Progress, Unit};
use pintle_restore::{
    CHUNK_BYTES, RestoreOptions, SAFE_BUMP, Steps, check_destination, chown_advice,
    restore_with_db, shared_revision, sync_dir,
};
use pintle_state::State;
use sha2::{Digest as _, Sha256};
use tracing::subscriber::{NoSubscriber, with_default};

use super::{Backup, describe_cluster, describe_dispute, describe_emptied, printed};
use crate::Error;

/// A restore, as the flags describe it.
#[derive(Debug)]
pub(crate) struct RestoreRequest {
    pub(crate) point: Point,
    pub(crate) run: Option<RunId>,
    pub(crate) destination: Destination,
    pub(crate) keeps_revision: bool,
    pub(crate) is_dry_run: bool,
    /// The given flags that describe the result, quoted for a shell.
    pub(crate) flags: String,
}

#[derive(Debug)]
pub(crate) enum Destination {
    Member(NewMember),
    /// A file that `snapshot restore` takes.
    Snapshot(PathBuf),
}

/// A member of the new cluster.
#[derive(Debug)]
pub(crate) struct NewMember {
    pub(crate) data_dir: PathBuf,
    pub(crate) wal_dir: Option<PathBuf>,
    pub(crate) name: String,
    /// Separated by commas.
    pub(crate) peer_urls: String,
    /// All members, as in `--initial-cluster`; empty if this is the only one.
    pub(crate) initial_cluster: String,
    pub(crate) cluster_token: String,
}

/// Restores a point. An object that is damaged, unreadable or pruned in the meantime is left out if
/// other ones also lead there.
pub(crate) fn restore(
    Backup { store, catalog, disk, restore_command }: Backup,
    request: &RestoreRequest,
    mut findings: Vec<Finding>,
) -> Result<Report, Error> {
    let restore_command = format!("{restore_command} {}", request.flags);
    let restore = Restore { store: &store, catalog, point: request.point, run: request.run };
    let cause_of: fn(&Error) -> Option<&pintle_backup::Error> =
        |error| if let Error::Backup(cause) = error { Some(cause) } else { None };
    let restored = restore.run(cause_of, |routes, plan| {
        let (revision, warning) = choose_revision(routes, request, plan)?;
        let mut notes = describe_other_data(routes, request, plan, &restore_command)?;
        // The log lines of a replay and of `snapshot restore` would only confuse.
        let write = || write(&disk, routes, request, plan, revision);
        notes.extend(warning.into_iter().chain(with_default(NoSubscriber::new(), write)?));
        Ok((plan.clone(), revision, notes))
    });
    let ((plan, revision, notes), warnings) = restored.map_err(|error| {
        ask_for_choice(&error, &store, request, &restore_command).unwrap_or(error)
    })?;
    findings.extend(warnings.into_iter().map(|text| Finding::warning(text, "")).chain(notes));
    Ok(report(request, &plan, revision, findings))
}

/// If an error asks for `--run`, returns one that has a line and a command for each choice.
fn ask_for_choice(
    error: &Error,
    store: &Store,
    RestoreRequest { point, run, .. }: &RestoreRequest,
    restore_command: &str,
) -> Option<Error> {
    let (Error::Backup(error), None) = (error, run) else { return None };
    let problem = match error {
        BackupError::Disputed(_) | BackupError::Ambiguous { .. } => {
            "several clusters have used this backup".to_owned()
        }
        BackupError::NotRestorable { has_other_runs: true, .. } => {
            format!("{point} is not certain to be in the data of the backup's owner")
        }
        _ => return None,
    };
    let catalog = Catalog::read(store).ok()?;
    let choices = Routes::find(store, &catalog).and_then(|routes| routes.choices(*point)).ok()?;
    let lines = choices.iter().map(|(cluster, point)| {
        let point = match point {
            Point::Newest => String::new(),
            Point::Revision(revision) => format!(" --to-revision={revision}"),
            Point::Time(time) => format!(" --to-time={time}"),
        };
        format!("\n  {cluster}: {restore_command} --run={}{point}", cluster.run)
    });
    let text = format!("{problem}; choose one with --run:{}", String::from_iter(lines));
    (!choices.is_empty()).then_some(Error::BadBackup(text))
}

/// Returns the revision of the new cluster. Its ids follow from that, so the uploads of its first
/// members must not change it for the others.
fn choose_revision(
    routes: &Routes<'_>,
    request: &RestoreRequest,
    plan: &Plan,
) -> Result<(i64, Option<Finding>), Error> {
    let highest = routes.highest_revision(None);
    let member = match &request.destination {
        _ if request.keeps_revision => return Ok((plan.end.revision, None)),
        Destination::Member(member) if !member.initial_cluster.is_empty() => member,
        _ => return Ok((highest.saturating_add_unsigned(SAFE_BUMP), None)),
    };
    let newest = routes.catalog.runs.iter().max_by_key(|run| run.end().map(|end| end.revision));
    let cluster_id = newest.map(|run| run.id.cluster_id);
    let before = shared_revision(routes.highest_revision(cluster_id));
    if cluster_id != Some(member.restore_options(plan, before)?.cluster_id()?) {
        return Ok((shared_revision(highest), None));
    }
    let text = format!(
        "the cluster that these flags describe has already run, up to revision {highest}, and this \
         member belongs to it"
    );
    let remedy = "if you restore all of its members again, give them a new --initial-cluster-token";
    Ok((before, Some(Finding::warning(text, remedy))))
}

/// Returns findings about data that the target shows, and that the result lacks although the user
/// may expect it there.
fn describe_other_data(
    routes: &Routes<'_>,
    request: &RestoreRequest,
    plan: &Plan,
    restore_command: &str,
) -> Result<Vec<Finding>, Error> {
    let mut findings = match request.run {
        None => describe_dispute(routes, restore_command)?,
        Some(_) => Vec::from_iter(describe_emptied(routes.catalog, plan.history)),
    };
    for other in routes.catalog.describe_higher(plan.history, request.point) {
        let subject = "another cluster with a higher revision";
        findings.push(describe_cluster(subject, &other, restore_command));
    }
    let choice = routes.catalog.describe_if_shared(plan.history).map(|chosen| {
        Finding::info(format!("of the clusters in this backup, this is that of the run {chosen}"))
    });
    let mut named = routes.catalog.runs.iter().filter(|run| run.label.is_some());
    let wants_newest =
        request.point == Point::Newest && named.all(|run| Some(run.id) != request.run);
    let newer = routes.runs_with_newer_data(plan).last().filter(|_| wants_newest);
    let newer = newer.map(|run| {
        Finding::warning(format!("the run {run} has newer data than this"), "see `backup list`")
    });
    let wants_time = matches!(request.point, Point::Time(_));
    let other = wants_time.then(|| routes.find_other_state_at_time(plan)).flatten();
    let other = other.map(|(run, Position { revision, .. })| {
        let options = format!("--to-revision {revision} --run {run}");
        let text = format!(
            "the run {run} has another state at this time: a clock was wrong, or its member \
             was behind"
        );
        Finding::warning(text, format!("its last readable point by then is {options}"))
    });
    let lost = wants_time.then(|| routes.find_lost_witness(plan)).flatten().map(|run| {
        let text = format!(
            "the log of the run {run} is lost or unreadable at this time. If the other members \
             were behind, this state is too old"
        );
        Finding::warning(text, "check the restored keys, or use --to-revision")
    });
    let lacks_entry = matches!(request.point, Point::Revision(_)) && plan.segments.is_empty();
    let later = lacks_entry.then(|| {
        let text = "only a base has this revision, so users, leases and v2 keys are those of";
        Finding::warning(format!("{text} {}", plan.end.time), "")
    });
    findings.extend([choice, newer, other, lost, later].into_iter().flatten());
    Ok(findings)
}

/// Writes the result with this revision, and returns the findings about it.
fn write(
    disk: &Arc<dyn Disk>,
    routes: &Routes<'_>,
    request: &RestoreRequest,
    plan: &Plan,
    revision: i64,
) -> Result<Vec<Finding>, Error> {
    let member = match &request.destination {
        Destination::Member(member) => member,
        Destination::Snapshot(path) => {
            check_absent(&**disk, path)?;
            return match request.is_dry_run {
                true => Ok(Vec::new()),
                false => write_snapshot(disk, routes.store, plan, path, revision),
            };
        }
    };
    let options = member.restore_options(plan, revision)?;
    if request.is_dry_run {
        check_destination(&**disk, &options)?;
        return Ok(Vec::new());
    }
    let advice = chown_advice(&**disk, &member.data_dir, member.wal_dir.as_deref());
    let has_v2_keys = std::cell::Cell::new(false);
    let make_db = |path: &Path| {
        let state = replay(disk, path, |db, progress| routes.restore_member(plan, db, progress))?;
        has_v2_keys.set(state.views().v2_tree.reader().has_client_nodes());
        Ok((state.views().backend.clone(), Some(state.views().v2_tree.clone())))
    };
    restore_with_db::<Error>(disk, &options, Steps::default(), make_db)?;
    let v2_advice = has_v2_keys.get().then(|| {
        Finding::warning("there are keys of the v2 API", "start all members with --enable-v2")
    });
    Ok(advice.map(|text| Finding::warning(text, "")).into_iter().chain(v2_advice).collect())
}

/// Runs a replay into a new db file, and shows its progress.
fn replay(
    disk: &Arc<dyn Disk>,
    path: &Path,
    run: impl FnOnce(DbFile<'_>, pintle_backup::Progress<'_>) -> Result<State, BackupError>,
) -> Result<State, Error> {
    let bar = Progress::new("Restoring objects", Unit::Items, Some(0));
    let progress = |done, total| {
        bar.set_total(total);
        bar.set(done);
    };
    Ok(run(DbFile { disk, path, is_scratch: false }, &progress)?)
}

fn write_snapshot(
    disk: &Arc<dyn Disk>,
    store: &Store,
    plan: &Plan,
    path: &Path,
    revision: i64,
) -> Result<Vec<Finding>, Error> {
    let suffix = format!("tmp-{:016x}.part", Random::from_os().next_u64());
    let part = path.with_added_extension(suffix);
    let replayed = replay(disk, &part, |db, progress| {
        Replay::begin(store, plan, db, progress)?.finish_without_alarms()
    });
    let disk = &**disk;
    let written = replayed.and_then(|state| {
        let backend = &state.views().backend;
        if revision > plan.end.revision {
            backend.raise_revision(revision);
        }
        backend.seal();
        backend.commit_sealed()?;
        let file = disk.open(&part, Access::ReadWrite).map_err(Error::file("open", &part))?;
        append_checksum(&*file, backend.db().size()).map_err(Error::file("write", &part))?;
        check_absent(disk, path)?;
        disk.rename(&part, path).map_err(Error::file("rename", &part))?;
        sync_dir(disk, pintle_datadir::parent(path))?;
        Ok(state.views().v2_tree.reader().has_client_nodes())
    });
    // The error of the restore says more than that of the removal.
    let has_v2_keys = written.inspect_err(|_| drop(disk.remove_file(&part)))?;
    let lacks =
        || Finding::warning("a snapshot has no keys of the v2 API", "use --data-dir for them");
    Ok(Vec::from_iter(has_v2_keys.then(lacks)))
}

fn check_absent(disk: &dyn Disk, path: &Path) -> Result<(), Error> {
    match disk.exists(path).map_err(Error::file("stat", path))? {
        true => Err(Error::BadBackup(format!("{} exists already", path.display()))),
        false => Ok(()),
    }
}

/// Cuts a db file to its used length, and appends its SHA-256 durably.
fn append_checksum(file: &dyn pintle_env::File, len: u64) -> std::io::Result<()> {
    let (mut hash, mut chunk) = (Sha256::new(), Vec::new());
    for offset in (0..len).step_by(CHUNK_BYTES as usize) {
        chunk.resize(CHUNK_BYTES.min(len - offset) as usize, 0);
        file.read_exact_at(&mut chunk, offset)?;
        hash.update(&chunk);
    }
    file.set_len(len)?;
    file.write_all_at(&hash.finalize(), len)?;
    file.sync_data()
}

impl NewMember {
    fn restore_options(&self, plan: &Plan, revision: i64) -> Result<RestoreOptions, Error> {
        let bad = |flags: &str, error: &dyn std::fmt::Display| {
            Error::BadBackup(format!("bad {flags}: {error}"))
        };
        let own_flags = "--name or --initial-advertise-peer-urls";
        let peer_urls =
            pintle_net::parse_urls(&self.peer_urls).map_err(|it| bad(own_flags, &it))?;
        let (initial_cluster, cluster_token) = if self.initial_cluster.is_empty() {
            let own: Vec<_> = peer_urls.iter().map(|url| format!("{}={url}", self.name)).collect();
            let cluster =
                InitialCluster::parse(&own.join(",")).map_err(|it| bad(own_flags, &it))?;
            (cluster, format!("restored-{:016x}", Random::from_os().next_u64()))
        } else {
            let cluster = InitialCluster::parse(&self.initial_cluster);
            let token = plan.cluster_token(&self.cluster_token, revision);
            (cluster.map_err(|it| bad("--initial-cluster", &it))?, token)
        };
        Ok(RestoreOptions {
            snapshot: PathBuf::new(),
            data_dir: self.data_dir.clone(),
            wal_dir: self.wal_dir.clone(),
            name: self.name.clone(),
            initial_cluster,
            cluster_token,
            peer_urls,
            skip_hash_check: true,
            bump_revision: revision.abs_diff(plan.end.revision),
        })
    }
}

fn report(
    request: &RestoreRequest,
    plan: &Plan,
    revision: i64,
    mut findings: Vec<Finding>,
) -> Report {
    let (Plan { base, end, .. }, run) = (plan, plan.last_run());
    let verb = if request.is_dry_run { "would restore" } else { "restored" };
    let path = match &request.destination {
        Destination::Member(member) => member.data_dir.display(),
        Destination::Snapshot(path) => path.display(),
    };
    findings.push(Finding::info(format!(
        "{verb} {end} to {path}, from the base of {} and {} entries of the run {run}",
        base.position.time,
        end.index - base.position.index
    )));
    if revision > end.revision {
        let text =
            format!("its revision is raised to {revision}: watchers must read their keys again");
        findings.push(Finding::info(text));
    }
    let fields = vec![
        ("point", printed(*end).json()),
        ("base", printed(base.position).json()),
        ("run", json::string(&run.to_string())),
        ("new_revision", revision.to_string()),
        ("dry_run", request.is_dry_run.to_string()),
    ];
    Report { fields, findings: Findings::new(findings) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_base_that_is_pruned_after_the_listing_gives_way_to_a_newer_one() {
        let dir = pintle_testkit::unpack_fixture("backup-v1.tar.gz", &[]);
        let url = dir.join("target").display().to_string();
        let mut backup =
            Backup::open(Arc::new(pintle_env::RealDisk), &url, &dir.join("key")).unwrap();
        let newest = *backup.catalog.runs[1].bases.last().unwrap();
        // The later ones were not there yet.
        backup.catalog.runs.truncate(1);
        let pruned = *backup.catalog.runs[0].bases.last().unwrap();
        std::fs::remove_dir_all(dir.join("target").join(pruned.directory())).unwrap();
        let request = RestoreRequest {
            point: Point::Newest,
            run: None,
            destination: Destination::Snapshot(dir.join("restored.db")),
            keeps_revision: true,
            is_dry_run: false,
            flags: String::new(),
        };
        let report = restore(backup, &request, Vec::new()).unwrap();
        assert!(report.fields.contains(&("base", printed(newest.position).json())));
    }
}

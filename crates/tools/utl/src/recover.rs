//! Makes the first member of a new cluster from the directories that a lost quorum has left.
//!
//! The guarantee: the sources are not changed, and the new member has every acknowledged write
//! unless the report says that some may be lost. This presumes that the sources are the latest
//! files of their members.
//!
//! ```text
//!   source: lock, verify, `stored_log`, `replay` in memory      for each directory
//!     |
//!   choice: the newest log, a db file that it continues, the possible loss ---> report
//!     |
//!   restore: a copy of the db file, `replay`, new ids, a raised revision
//! ```
//!
//! The whole log is applied, since a write is acknowledged before the members store that it is
//! committed. The ids are random, so that members with the old data cannot talk to the new cluster.
//!
//! Directories that are in use or belong to different clusters are refused. The copies in
//! `member/pintle/old-TIME` are examined too, but like damaged logs they cannot prove that no write
//! is lost. If all `.snap` files are missing, the v2 keys are lost. Writes that were lost through
//! `--unsafe-no-fsync` go unnoticed, and so can different histories whose differing writes are
//! compacted.

mod choice;
mod lagging_db;
mod replay;
mod report;
mod source;
mod stored_log;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use pintle_datadir::{PREPARED_MEMBER, prepared_wal_beside, prepared_wal_inside};
use pintle_env::{Disk, Random};
use pintle_mvcc::Backend;
use pintle_net::InitialCluster;
use pintle_restore::{RestoreOptions, Steps, chown_advice, copy_db, restore_with_db};
use pintle_state::{Member, State, V2Tree};
use tracing::subscriber::{NoSubscriber, with_default};

use crate::{DbOpener, Error, RecoverError};
use choice::{Candidate, Choice, Difference, Loss};
pub(crate) use lagging_db::refuse_lagging_db;
use replay::{Content, replay};
use source::{Source, SourceDirs};
use stored_log::StoredLog;

/// The directories to recover from.
#[derive(Debug, Default)]
pub(crate) struct RecoverOptions {
    pub(crate) dirs: Vec<PathBuf>,
    /// Those of the directories that have a separate one for the log, each with that.
    pub(crate) wal_dirs: Vec<(PathBuf, PathBuf)>,
    /// The directory to use in place of the best one.
    pub(crate) from: Option<PathBuf>,
}

/// The first member of the new cluster.
#[derive(Debug)]
pub(crate) struct NewMember {
    /// The data directory, which must be missing or empty.
    pub(crate) data_dir: PathBuf,
    pub(crate) wal_dir: Option<PathBuf>,
    /// The name; by default that of the member whose db file is used.
    pub(crate) name: Option<String>,
    /// The peer URLs, separated by commas; by default those of the same member.
    pub(crate) peer_urls: Option<String>,
    /// The amount by which the revision and the index of the v2 API are raised.
    pub(crate) bump_revision: u64,
    /// Whether to write it even if acknowledged writes may be lost.
    pub(crate) accepts_loss: bool,
    pub(crate) segment_bytes: u64,
}

/// A member that was written.
#[derive(Debug)]
pub(crate) struct Written {
    options: RestoreOptions,
    chown_advice: Option<String>,
}

/// The examined directories, which stay locked.
#[derive(Debug)]
pub(crate) struct Survey {
    opener: DbOpener,
    sources: Vec<Source>,
    /// One for each source.
    candidates: Vec<Candidate>,
    /// The pairs of sources that differ in what they have committed.
    contradictions: Vec<(usize, usize, Difference)>,
    plan: Result<Plan, RecoverError>,
}

/// The chosen files, and their result.
#[derive(Debug)]
struct Plan {
    choice: Choice,
    content: Content,
    loss: Loss,
}

impl Survey {
    /// Examines the directories, and those that their members have set aside. Changes nothing.
    pub(crate) fn take(opener: &DbOpener, options: &RecoverOptions) -> Result<Self, Error> {
        // The log lines of a replay would tell of changes that are not made.
        with_default(NoSubscriber::new(), || Self::take_silently(opener, options))
    }

    fn take_silently(opener: &DbOpener, options: &RecoverOptions) -> Result<Self, Error> {
        let (sources, candidates) = examine_all(opener, named_dirs(&*opener.disk, options)?)?;
        let from = options.from.as_ref().map(|from| {
            let found = sources.iter().position(|source| is_same(&source.dirs.path, from));
            found.ok_or_else(|| RecoverError::NotASource { flag: "--from", dir: from.clone() })
        });
        let from = from.transpose()?;
        let contradictions = choice::find_contradictions(&candidates);
        let plan = Err(RecoverError::NothingUsable);
        let mut survey = Self { opener: opener.clone(), sources, candidates, contradictions, plan };
        if from.is_none() && survey.has_different_histories() {
            survey.plan = Err(RecoverError::DifferentHistories);
        } else if let Some(choice) = choice::choose(&survey.candidates, from) {
            survey.plan = Ok(survey.make_plan(choice)?);
        }
        Ok(survey)
    }

    fn has_different_histories(&self) -> bool {
        let has_marker = self.sources.iter().any(|source| source.has_another_history);
        !self.contradictions.is_empty() || (has_marker && self.sources.len() > 1)
    }

    fn make_plan(&self, choice: Choice) -> Result<Plan, Error> {
        let source = &self.sources[choice.db];
        let content = match &source.content {
            Some(content) if choice.db == choice.log => content.clone(),
            _ => source.preview(&self.opener, &self.chosen_log(choice)?)?.1,
        };
        let chosen = &self.candidates[choice.log];
        let loss = choice::find_loss(&self.candidates, chosen, &content.configurations);
        Ok(Plan { choice, content, loss })
    }

    fn chosen_log(&self, choice: Choice) -> Result<StoredLog, Error> {
        let disk = &*self.opener.disk;
        let mut log = self.sources[choice.db].log(disk)?;
        if choice.log != choice.db {
            let later = self.sources[choice.log].log(disk)?.entries;
            log.entries.continue_with(&later, choice.common_index);
        }
        Ok(log)
    }

    /// Fails if no member can be made without another choice of the user.
    pub(crate) fn check_plan(&self) -> Result<(), Error> {
        self.plan().map(drop)
    }

    fn plan(&self) -> Result<&Plan, Error> {
        self.plan.as_ref().map_err(|error| error.clone().into())
    }

    /// Returns whether the new member is known to have all acknowledged writes.
    fn is_complete(&self) -> bool {
        self.plan.as_ref().is_ok_and(|plan| {
            // A doubtful source may have lost keys of the v2 API, or have wrong values.
            let is_db_intact = self.candidates[plan.choice.db].db > choice::DbCondition::Doubtful;
            plan.loss == Loss::None && is_db_intact && !self.has_different_histories()
        })
    }

    /// Returns the member that the new one stands for: the one whose db file is used.
    fn former_member(&self, plan: &Plan) -> Option<&Member> {
        self.sources[plan.choice.db].member(&self.candidates[plan.choice.db])
    }

    /// Writes the new member. After an error or a crash there is a complete member or none.
    pub(crate) fn write(&self, new: &NewMember) -> Result<Written, Error> {
        let (plan, disk) = (self.plan()?, &self.opener.disk);
        let options = self.restore_options(plan, new)?;
        self.check_sources_stay(new)?;
        if !self.is_complete() && !new.accepts_loss {
            return Err(RecoverError::LossNotAccepted.into());
        }
        let log = self.chosen_log(plan.choice)?;
        let chown_advice = chown_advice(&**disk, &new.data_dir, new.wal_dir.as_deref());
        let make_db = |path: &Path| {
            let backend = copy_db(disk, path, &options, &|_, _| {})?;
            let v2_tree = apply_log(&backend, &log)?;
            Ok((backend, Some(v2_tree)))
        };
        let steps = Steps { segment_bytes: new.segment_bytes, ..Steps::default() };
        // Its log lines and warnings are about a snapshot. The report has those that apply.
        with_default(NoSubscriber::new(), || {
            restore_with_db::<Error>(disk, &options, steps, make_db)
        })?;
        Ok(Written { options, chown_advice })
    }

    fn restore_options(
        &self,
        plan: &Plan,
        new: &NewMember,
    ) -> Result<RestoreOptions, RecoverError> {
        let former = self.former_member(plan);
        let or_former = |given: &Option<String>, flag, field: fn(&Member) -> String| {
            let value = given.clone().or_else(|| former.map(field));
            value.filter(|value| !value.is_empty()).ok_or(RecoverError::Missing(flag))
        };
        let name = or_former(&new.name, "--name", |member| member.name.clone())?;
        let urls = or_former(&new.peer_urls, "--initial-advertise-peer-urls", |it| {
            it.peer_urls.join(",")
        })?;
        let bad = |error: &dyn std::fmt::Display| RecoverError::BadMember(error.to_string());
        let peer_urls = pintle_net::parse_urls(&urls).map_err(|error| bad(&error))?;
        let entries: Vec<_> =
            peer_urls.iter().map(|url| format!("{name}={}", url.as_str())).collect();
        Ok(RestoreOptions {
            snapshot: self.sources[plan.choice.db].db_path.clone(),
            data_dir: new.data_dir.clone(),
            wal_dir: new.wal_dir.clone(),
            initial_cluster: InitialCluster::parse(&entries.join(",")).map_err(|it| bad(&it))?,
            cluster_token: format!("recovered-{:016x}", Random::from_os().next_u64()),
            name,
            peer_urls,
            skip_hash_check: true,
            bump_revision: new.bump_revision,
        })
    }

    /// Fails if a source is in a directory that would be removed as left over from an earlier run.
    fn check_sources_stay(&self, new: &NewMember) -> Result<(), RecoverError> {
        let wal_dir = new.wal_dir.as_deref().map(resolve);
        let wal_dirs =
            wal_dir.iter().flat_map(|dir| [prepared_wal_beside(dir), prepared_wal_inside(dir)]);
        let mut temporary = wal_dirs.chain([resolve(&new.data_dir).join(PREPARED_MEMBER)]);
        let dirs =
            || self.sources.iter().flat_map(|it| [it.dirs.member_dir.path(), &it.dirs.wal_dir]);
        let in_the_way = temporary.find(|it| dirs().any(|dir| resolve(dir).starts_with(it)));
        in_the_way.map_or(Ok(()), |dir| Err(RecoverError::SourceInTheWay(dir)))
    }
}

/// Checks the arguments, and returns their directories.
fn named_dirs(disk: &dyn Disk, options: &RecoverOptions) -> Result<Vec<SourceDirs>, Error> {
    for (dir, _) in &options.wal_dirs {
        if !options.dirs.iter().any(|named| is_same(named, dir)) {
            let (flag, dir) = ("--source-wal-dir", dir.clone());
            return Err(RecoverError::NotASource { flag, dir }.into());
        }
    }
    let mut all: Vec<SourceDirs> = Vec::new();
    for dir in &options.dirs {
        // A mistyped path or missing rights must not pass for a member without data.
        disk.list(dir).map_err(Error::file("open", dir))?;
        let wal_dir = options.wal_dirs.iter().find(|(named, _)| is_same(named, dir));
        let dirs = SourceDirs::new(disk, dir, wal_dir.map(|(_, wal_dir)| &**wal_dir));
        if is_among(&all, &dirs) {
            return Err(RecoverError::NamedTwice(dir.clone()).into());
        }
        all.push(dirs);
    }
    Ok(all)
}

fn is_among(all: &[SourceDirs], dirs: &SourceDirs) -> bool {
    all.iter().any(|known| is_same(known.member_dir.path(), dirs.member_dir.path()))
}

/// Examines the named directories, and then those that their members have set aside, unless these
/// are from an earlier cluster.
fn examine_all(
    opener: &DbOpener,
    named: Vec<SourceDirs>,
) -> Result<(Vec<Source>, Vec<Candidate>), Error> {
    let mut set_aside: Vec<_> =
        named.iter().flat_map(|it| it.find_set_aside(&*opener.disk)).collect();
    set_aside.retain(|dirs| !is_among(&named, dirs));
    let examined = named.into_iter().map(|dirs| Source::examine(opener, dirs));
    let mut all: (Vec<_>, Vec<_>) = examined.collect::<Result<_, _>>()?;
    let cluster_id = all.0.iter().find_map(|source| source.cluster_id);
    for dirs in set_aside {
        let (source, candidate) = Source::examine(opener, dirs)?;
        if cluster_id.zip(source.cluster_id).is_none_or(|(named, own)| named == own) {
            all.extend([(source, candidate)]);
        }
    }
    check_one_cluster(&all.0)?;
    Ok(all)
}

fn check_one_cluster(sources: &[Source]) -> Result<(), RecoverError> {
    let ids: Vec<_> =
        sources.iter().filter_map(|it| Some((it.cluster_id?, &it.dirs.path))).collect();
    if ids.iter().all(|(id, _)| *id == ids[0].0) {
        return Ok(());
    }
    let texts: Vec<_> =
        ids.iter().map(|(id, dir)| format!("{} to {id:x}", dir.display())).collect();
    Err(RecoverError::MixedClusters(texts.join(", ")))
}

/// Applies the log to the copy of the db file, durably. Returns the keys of the v2 API.
fn apply_log(backend: &Backend, log: &StoredLog) -> Result<V2Tree, Error> {
    let commit = |state: &mut State| {
        state.seal();
        Ok(backend.commit_sealed().map(drop)?)
    };
    let (mut state, _) = replay(backend.clone(), log, |state| {
        if backend.pending().bytes < pintle_env::bulk_buffer_bytes() {
            Ok(())
        } else {
            commit(state)
        }
    })?;
    commit(&mut state)?;
    Ok(state.views().v2_tree.clone())
}

/// Returns a path without symbolic links, if it exists, and without a slash at its end.
fn resolve(path: &Path) -> PathBuf {
    let resolved = std::fs::canonicalize(path).or_else(|_| std::path::absolute(path));
    resolved.as_deref().unwrap_or(path).components().collect()
}

fn is_same(one: &Path, other: &Path) -> bool {
    resolve(one) == resolve(other)
}

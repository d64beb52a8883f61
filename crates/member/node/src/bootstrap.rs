//! Starts a member from its data directory, or creates a new one there.

mod force_new_cluster;
mod log_tail;

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use pintle_datadir::MemberDir;
use pintle_env::{Random, RemovedFiles};
use pintle_goformat::json_list;
use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::Metadata;
use pintle_raft::{ConfState, LogIndex, MemStorage, NodeId, RawNode, SnapshotMeta};
use pintle_state::{Member, ReplayedState, State};
use pintle_wal::{RecoveredLog, SnapshotId, Wal};

use crate::context::lessor::SharedLessor;
use crate::context::member_status::MemberStatus;
use crate::context::request_ids::RequestIds;
use crate::context::tokens::SimpleTokens;
use crate::context::v2_members::V2Members;
use crate::context::{Context, Limits, StartTime};
use crate::log_memory::LogMemory;
use crate::observability::cpu_throttling::CpuThrottling;
use crate::observability::lifecycle_log::{self, MemberLog};
use crate::observability::slow_apply_log::SlowApplyLog;
use crate::raft_loop::log_writer::LogWriter;
use crate::raft_loop::{Parts, RaftLoop, RaftLoopOptions};
use crate::rejoin::PeerStatus;
use crate::storage::auto_compactor::AutoCompactor;
use crate::storage::damage::remove_checksums;
use crate::storage::founding::FoundingRecord;
use crate::storage::member_list::{self, node_id};
use crate::storage::removals::Removals;
use crate::storage::snapshot::Snapshots;
use crate::storage::state_opener::StateOpener;
use crate::storage::v2_keys_marker;
use crate::supervisor::{Settings, Supervisor};
use crate::transport::{Peer, PeersHandle};
use crate::wire::{self, Payload};
use crate::{Bootstrap, Environment, Fatal, Options};

/// A member whose raft loop is ready to run.
pub(crate) struct Bootstrapped {
    pub(crate) context: Arc<Context>,
    pub(crate) raft_loop: RaftLoop,
    /// Number of members with a wrong record in the db file, now corrected.
    pub(crate) corrected_members: usize,
}

/// The raft log and the state of raft, recovered or new.
struct Log {
    wal: Wal,
    raft: RawNode<Payload, MemStorage<Payload>>,
    cluster_id: u64,
    member_id: u64,
    snapshot_index: u64,
    /// The last entry that a snapshot must soon cover, see [`Snapshots`].
    last_v2_request: u64,
    corrected_members: usize,
}

struct Bootstrapper<'a> {
    environment: &'a Environment,
    options: &'a Options,
    member_dir: MemberDir,
    snap_dir: PathBuf,
    wal_dir: PathBuf,
    segment_bytes: u64,
    removed_files: Arc<RemovedFiles>,
    opener: StateOpener,
    first_status: PeerStatus,
}

/// Opens the member in the data directory, or creates a new one.
pub(crate) fn bootstrap(
    environment: &Environment,
    options: &Options,
) -> Result<Bootstrapped, Fatal> {
    bootstrap_with_segments(environment, options, pintle_wal::Options::default().segment_bytes)
}

/// The same as [`bootstrap`], with log segments of the given size.
pub(crate) fn bootstrap_with_segments(
    environment: &Environment,
    options: &Options,
    segment_bytes: u64,
) -> Result<Bootstrapped, Fatal> {
    let first_status = crate::rejoin::status_at_start(environment, options)?;
    let member_dir = MemberDir::of(&options.data_dir);
    let (snap_dir, wal_dir) =
        (member_dir.snap_dir(), member_dir.wal_dir(options.wal_dir.as_deref()));
    let removed_files = Arc::default();
    let opener = StateOpener::new(environment, options);
    let guard = opener.damage_guard().cloned();
    let started = Bootstrapper {
        environment,
        options,
        member_dir,
        snap_dir,
        wal_dir,
        segment_bytes,
        removed_files,
        opener,
        first_status,
    }
    .run();
    let Some(guard) = guard else { return started };
    if let Ok(Bootstrapped { context, .. }) = &started {
        let context = Arc::downgrade(context);
        guard.stop_with(move |failure| {
            if let Some(context) = context.upgrade() {
                context.fail(failure);
            }
        });
    }
    // Other errors follow from the damage.
    guard.failure().map_or(started, Err)
}

impl Bootstrapper<'_> {
    fn run(self) -> Result<Bootstrapped, Fatal> {
        let disk = &*self.environment.disk;
        self.create_durable_dir(&self.snap_dir)?;
        if let (Some(_), Some(parent)) = (&self.options.wal_dir, self.wal_dir.parent()) {
            self.create_durable_dir(parent)?;
        }
        self.remove_leftovers();
        let has_log =
            Wal::exists(disk, &self.wal_dir).map_err(Fatal::io("look into", &self.wal_dir))?;
        let (snapshot, unreadable) =
            if has_log { self.find_snapshot()? } else { Default::default() };
        let mut state = self.open_state(snapshot)?;
        let has_lost_v2_keys = unreadable.is_some();
        // Other members might copy its state without the keys.
        if let Some(error) = unreadable.filter(|_| state.views().members.list().len() > 1) {
            return Err(Fatal::V2Snapshot(error));
        }
        let revision = state.views().reader.current_revision();
        lifecycle_log::state_loaded(state.applied().index, revision);
        lifecycle_log::quota_set(self.options.storage.quota_bytes, state.views().quota().limit());
        let log =
            if has_log { self.restart(snapshot, &mut state)? } else { self.create_log(&state)? };
        StateOpener::keep_checksums(&state)?;
        self.mark_v2_keys(snapshot, &state, has_lost_v2_keys);
        let member_log = MemberLog { cluster_id: log.cluster_id, member_id: log.member_id };
        // With `--force-new-cluster`, the restart has already logged this.
        if !(has_log && self.options.force_new_cluster) {
            member_log.starting(has_log.then(|| log.raft.status().hard_state.commit.0));
        }
        member_log.started(state.views().members.cluster_version());
        let is_forced = self.options.force_new_cluster;
        let mut built = self.build(state, log);
        built.raft_loop.load_lost_position(is_forced || !has_log)?;
        built.raft_loop.check_history_marker()?;
        // A forced start follows a disaster, after which the old log may still be of use.
        if !is_forced {
            built.raft_loop.shorten_log_if_disk_full()?;
        }
        Ok(built)
    }

    /// Returns the newest snapshot of the log. With the v2 API or its keys, that is the newest one
    /// whose file is readable, because it has the only copy of keys whose log entries are gone. If
    /// there is none, this fails with `--enable-v2`, and otherwise also returns the reason.
    fn find_snapshot(&self) -> Result<(SnapshotId, Option<pintle_wal::Error>), Fatal> {
        let disk = &*self.environment.disk;
        let newest = Wal::newest_snapshot(disk, &self.wal_dir)?;
        let has_marker = v2_keys_marker::find_and_try_sync(disk, &self.member_dir);
        let needs_file = self.options.enable_v2 || has_marker;
        if !needs_file || newest.index == 0 {
            return Ok((newest, None));
        }
        let mut first_error = None;
        for snapshot in
            Wal::valid_snapshots(disk, &self.wal_dir)?.iter().rev().map(SnapshotId::from)
        {
            let path = self.snapshot_path(snapshot);
            let Err(error) = pintle_wal::snap::read(disk, &path) else {
                return Ok((snapshot, None));
            };
            tracing::warn!(path = %path.display(), %error, "cannot read a snapshot file");
            first_error.get_or_insert(error);
        }
        match first_error {
            Some(error) if self.options.enable_v2 => Err(Fatal::V2Snapshot(error)),
            error => Ok((newest, error)),
        }
    }

    fn snapshot_path(&self, snapshot: SnapshotId) -> PathBuf {
        self.snap_dir.join(pintle_wal::snap::file_name(snapshot.term, snapshot.index))
    }

    /// Marks the keys of the v2 API in a snapshot file that another program has written, or records
    /// that a sole member goes on without them.
    fn mark_v2_keys(&self, snapshot: SnapshotId, state: &State, are_lost: bool) {
        let disk = &*self.environment.disk;
        let has_file = || disk.exists(&self.snapshot_path(snapshot)).unwrap_or(false);
        if are_lost {
            tracing::warn!("the keys of the v2 API are lost, because no snapshot file can be read");
            v2_keys_marker::set(disk, &self.member_dir, false);
        } else if v2_keys_marker::has_v2_keys(state) && has_file() {
            v2_keys_marker::set(disk, &self.member_dir, true);
        }
    }

    /// Creates a directory and syncs its parents, so that it survives a power failure: a synced log
    /// in a lost directory is lost too. A directory that exists is synced as well, because the
    /// start that created it may have been interrupted.
    fn create_durable_dir(&self, dir: &Path) -> Result<(), Fatal> {
        let disk = &*self.environment.disk;
        // The data directory and its subdirectories, and each new directory above it.
        let data_parent = self.options.data_dir.parent();
        let mut names = Vec::new();
        for dir in dir.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
            let in_data_dir =
                data_parent.is_none_or(|parent| dir != parent && dir.starts_with(parent));
            if !in_data_dir && disk.exists(dir).map_err(Fatal::io("look for", dir))? {
                break;
            }
            names.push(dir);
        }
        disk.create_dir_all(dir).map_err(Fatal::io("create", dir))?;
        if self.options.storage.no_fsync {
            return Ok(());
        }
        for parent in names.into_iter().map(pintle_datadir::parent) {
            disk.sync_dir(parent).map_err(Fatal::io("sync", parent))?;
        }
        Ok(())
    }

    /// Removes temporary files of an interrupted run. They only use space, so an error is logged.
    fn remove_leftovers(&self) {
        let disk = &*self.environment.disk;
        // They belong to a running member if the db file is locked, which `open_db` will report.
        let db = disk.open(&self.member_dir.db(), pintle_env::Access::ReadWrite);
        if db.as_ref().is_ok_and(|db| db.try_lock_db().is_err()) {
            return;
        }
        match pintle_wal::snap::remove_temporary_files(disk, &self.snap_dir) {
            Ok(removed) if removed.is_empty() => {}
            Ok(removed) => tracing::info!(files = %json_list(&removed), "removed temporary files"),
            Err(error) => tracing::warn!(error = %error, "failed to remove temporary files"),
        }
    }

    fn open_state(&self, snapshot: SnapshotId) -> Result<State, Fatal> {
        let mut state = self.open_db()?;
        let consistent_index = state.applied().index;
        if snapshot.index <= consistent_index {
            return Ok(state);
        }
        if consistent_index == 0
            && member_list::is_before_v3(&*self.environment.disk, &self.snap_dir, snapshot)
        {
            tracing::info!("the data directory is that of etcd 2, which has no db file");
            state.apply_empty(pintle_state::EntryId { index: snapshot.index, term: snapshot.term });
            // etcd 3 does not start if the db file is older than the snapshot.
            state.seal();
            state.views().backend.commit_sealed().map_err(pintle_mvcc::Error::from)?;
            return Ok(state);
        }
        // The member has crashed after it received a db file and before it replaced its own.
        let received = self.snap_dir.join(pintle_wal::snap::db_file_name(snapshot.index));
        let disk = &*self.environment.disk;
        if !disk.exists(&received).map_err(Fatal::io("look for", &received))? {
            return Err(Fatal::DbBehindSnapshot {
                consistent_index,
                snapshot_index: snapshot.index,
            });
        }
        // The hard state that commits the snapshot may be only in the page cache. Opening the log
        // makes it durable, so that a power failure cannot leave the db file ahead of it.
        let log_disk = Arc::clone(&self.environment.disk);
        drop(Wal::open_with(log_disk, &self.wal_dir, snapshot, self.wal_options())?);
        drop(state);
        remove_checksums(disk, &self.member_dir);
        let replaced = self.removed_files.replace(disk, &received, &self.member_dir.db());
        replaced.map_err(Fatal::io("rename", &received))?;
        let state = self.open_db()?;
        let consistent_index = state.applied().index;
        if consistent_index < snapshot.index {
            return Err(Fatal::DbBehindSnapshot {
                consistent_index,
                snapshot_index: snapshot.index,
            });
        }
        Ok(state)
    }

    fn open_db(&self) -> Result<State, Fatal> {
        let path = self.member_dir.db();
        let begun = self.environment.clock.now();
        let state = self.opener.open_own(&path)?;
        lifecycle_log::db_opened(&path, self.environment.clock.now().saturating_sub(begun));
        Ok(state)
    }

    /// Creates the log of a new member.
    fn create_log(&self, state: &State) -> Result<Log, Fatal> {
        if state.applied().index > 0 {
            return Err(Fatal::DbWithoutLog(self.snap_dir.clone()));
        }
        let (cluster_id, member_id, raft) = match &self.options.bootstrap {
            Some(Bootstrap::New { members }) => {
                let local_id = self.find_local_member(members)?.id.0;
                (
                    pintle_state::cluster_id(ids(members)),
                    local_id,
                    self.create_raft_group(local_id, members)?,
                )
            }
            Some(Bootstrap::Join { cluster_id, member_id, .. }) => {
                // The leader sends the log, which begins with the members.
                let config = self.raft_config(node_id(*member_id)?);
                let raft = RawNode::new(config, MemStorage::new())?;
                (*cluster_id, *member_id, raft)
            }
            None => {
                return Err(Fatal::Bootstrap(format!(
                    "there is no log in {}, and nothing says how to begin one",
                    self.wal_dir.display()
                )));
            }
        };
        let metadata =
            Metadata { node_id: Some(member_id), cluster_id: Some(cluster_id) }.encode_to_vec();
        let disk = Arc::clone(&self.environment.disk);
        let wal = Wal::create_with(disk, &self.wal_dir, &metadata, self.wal_options())?;
        Ok(Log {
            wal,
            raft,
            cluster_id,
            member_id,
            snapshot_index: 0,
            last_v2_request: 0,
            corrected_members: 0,
        })
    }

    /// Creates the raft node of a new cluster. The first log entries add the members in the order
    /// of their ids, so that they are the same on every member.
    fn create_raft_group(
        &self,
        local_id: u64,
        members: &[Member],
    ) -> Result<RawNode<Payload, MemStorage<Payload>>, Fatal> {
        let mut members: Vec<_> = members.iter().collect();
        members.sort_by_key(|member| member.id);
        let mut first = Vec::new();
        for member in members {
            let context = Payload::from(bytes::Bytes::from(member.to_json()));
            first.push((node_id(member.id.0)?, Some(context)));
        }
        Ok(RawNode::bootstrap(self.raft_config(node_id(local_id)?), MemStorage::new(), first)?)
    }

    /// Returns the initial member that has the name of this one.
    fn find_local_member<'a>(&self, members: &'a [Member]) -> Result<&'a Member, Fatal> {
        let name = &self.options.name;
        members.iter().find(|member| member.name == *name).ok_or_else(|| {
            Fatal::Bootstrap(format!(
                "couldn't find local name {name:?} in the initial cluster configuration"
            ))
        })
    }

    /// Recovers the log of an existing member.
    fn restart(&self, snapshot: SnapshotId, state: &mut State) -> Result<Log, Fatal> {
        let disk = Arc::clone(&self.environment.disk);
        let (mut wal, recovered) =
            Wal::open_with(disk, &self.wal_dir, snapshot, self.wal_options())?;
        let metadata = Metadata::decode(recovered.metadata.clone())
            .map_err(|error| Fatal::Metadata(error.to_string()))?;
        let (cluster_id, member_id) = (metadata.cluster_id(), metadata.node_id());
        check_db_matches_log(snapshot, &recovered, state)?;
        state.set_applied_term(term_of(state.applied().index, snapshot, &recovered));
        let replayed = self.replay(snapshot, &recovered, state, cluster_id)?;
        let last_v2_request = match state.conf_state() {
            Some(_) => replayed.last_v2_request(),
            // The db file was created by etcd 3.4 or older.
            None => state.applied().index,
        };
        let corrected_members = member_list::complete(state, replayed);
        let conf_state = member_list::configure(state)?;
        self.warn_of_learners(state);
        // A member stores a term before it votes or accepts an entry.
        let is_unused =
            snapshot.index == 0 && recovered.hard_state.term() == 0 && state.applied().index == 0;
        let force_new = self.options.force_new_cluster;
        let raft = match &self.options.bootstrap {
            // The first start was interrupted before all of the log was synced.
            Some(Bootstrap::New { members }) if is_unused && !force_new => {
                let local = self.find_local_member(members)?;
                self.check_log_owner(local, members, cluster_id, member_id)?;
                self.create_raft_group(local.id.0, members)?
            }
            _ => {
                let mut tail = log_tail::load(recovered, snapshot, state, self.options)?;
                if force_new {
                    let member_log = MemberLog { cluster_id, member_id };
                    tail = tail.load_all()?;
                    tail.loaded = force_new_cluster::make_sole_member(
                        tail.loaded,
                        state,
                        member_log,
                        &mut wal,
                    )?;
                }
                let applied = LogIndex(state.applied().index);
                self.restore_raft(tail, conf_state, applied, node_id(member_id)?)?
            }
        };
        let snapshot_index = snapshot.index;
        Ok(Log {
            wal,
            raft,
            cluster_id,
            member_id,
            snapshot_index,
            last_v2_request,
            corrected_members,
        })
    }

    /// Returns members and keys of the v2 API at the index of the db file according to the snapshot
    /// file and the log. Without the snapshot file the start of the log is unknown, and the members
    /// of the db file are used.
    fn replay(
        &self,
        snapshot: SnapshotId,
        recovered: &RecoveredLog,
        state: &State,
        cluster_id: u64,
    ) -> Result<ReplayedState, Fatal> {
        let stored = state.views().members.membership();
        let disk = &*self.environment.disk;
        let history_len = self.options.v2_history_len;
        let found =
            member_list::at_snapshot(disk, &self.snap_dir, snapshot, cluster_id, history_len);
        let Some(mut replayed) = found else {
            let conf_state = state.conf_state();
            return Ok(ReplayedState::without_snapshot(
                stored,
                conf_state,
                cluster_id,
                history_len,
            ));
        };
        let (applied, now) = (state.applied().index, self.environment.v2_time());
        replayed.replay_all(
            recovered.entries.up_to(applied).read().map(|entry| entry.map_err(Fatal::from)),
            &stored,
            Some(self.options.max_learners),
            now,
        )?;
        Ok(replayed)
    }

    /// Warns of more learners than `--max-learners`. etcd refuses to start then. But members apply
    /// an addition with the limit in its log entry, so all voters could have such a list.
    fn warn_of_learners(&self, state: &State) {
        let learners = state.views().members.list().iter().filter(|it| it.is_learner).count();
        if learners > self.options.max_learners {
            tracing::warn!(
                learners,
                "max-learners" = self.options.max_learners,
                remedy = "unless they were removed meanwhile, raise --max-learners",
                "the data of this member lists more learners than it accepts"
            );
        }
    }

    /// Refuses an unused log that was created for another member or cluster: the ids in it would
    /// count from the next start on.
    fn check_log_owner(
        &self,
        local: &Member,
        members: &[Member],
        cluster_id: u64,
        member_id: u64,
    ) -> Result<(), Fatal> {
        if local.id.0 == member_id && pintle_state::cluster_id(ids(members)) == cluster_id {
            return Ok(());
        }
        Err(Fatal::Bootstrap(format!(
            "the log in {} was begun for member {member_id:x} of cluster {cluster_id:x}, not for \
             member {}: start with the URLs and the cluster token of that time, or remove the log, \
             which is empty",
            self.wal_dir.display(),
            local.id
        )))
    }

    fn restore_raft(
        &self,
        log_tail::LogTail { previous, loaded, unread }: log_tail::LogTail,
        conf_state: ConfState,
        applied: LogIndex,
        id: NodeId,
    ) -> Result<RawNode<Payload, MemStorage<Payload>>, Fatal> {
        let mut hard_state = wire::hard_state_from_pb(&loaded.hard_state);
        // The stored commit index may be behind: the log is not synced for it alone.
        hard_state.commit = hard_state.commit.max(applied);
        let mut storage = MemStorage::after_snapshot(SnapshotMeta { id: previous, conf_state });
        for entry in loaded.entries.into_iter().map(Ok).chain(unread.read()) {
            storage.append([wire::entry_from_pb(entry?)?])?;
        }
        storage.set_hard_state(hard_state);
        let config = pintle_raft::Config { applied, ..self.raft_config(id) };
        Ok(RawNode::new(config, storage)?)
    }

    fn raft_config(&self, id: NodeId) -> pintle_raft::Config {
        let defaults = pintle_raft::Config::new(id);
        let inflight_bytes = NonZeroU64::new(LogMemory::new(self.options).kept_bytes);
        pintle_raft::Config {
            election_tick: self.options.raft.election_ticks,
            pre_vote: self.options.raft.pre_vote,
            // Half of etcd's jitter, so that a split vote is repeated soon.
            election_jitter: Some((self.options.raft.election_ticks / 2).max(1)),
            request_overlap: self.options.protections.history_check,
            driver_has_old_entries: self.options.raft.catch_up_log_bytes != Some(0),
            reads_ask_only_voters: true,
            follower_confirms_reads: true,
            max_inflight_bytes: inflight_bytes.max(defaults.max_size_per_msg),
            seed: id.get() ^ self.environment.clock.unix().as_nanos() as u64,
            ..defaults
        }
    }

    /// Returns the members to connect to until the log has listed them.
    fn bootstrap_peers(&self, state: &State) -> Vec<Peer> {
        match &self.options.bootstrap {
            // Today's options may name a machine of an earlier cluster with the same ids, which
            // could tell this member that it was removed.
            Some(Bootstrap::New { .. }) if state.applied().index > 0 => Vec::new(),
            Some(Bootstrap::New { members } | Bootstrap::Join { members, .. }) => {
                members.iter().cloned().map(Peer::from).collect()
            }
            None => Vec::new(),
        }
    }

    fn wal_options(&self) -> pintle_wal::Options {
        pintle_wal::Options {
            sync: !self.options.storage.no_fsync,
            segment_bytes: self.segment_bytes,
        }
    }

    fn build(self, state: State, log: Log) -> Bootstrapped {
        let Log { wal, raft, cluster_id, member_id, corrected_members, .. } = log;
        let bootstrap_peers = self.bootstrap_peers(&state);
        let (now, unix) = (self.environment.clock.now(), self.environment.clock.unix());
        let (metrics, commit) = (Arc::default(), raft.status().hard_state.commit.0);
        let context = Arc::new(Context {
            environment: self.environment.clone(),
            start_time: StartTime { monotonic: now, unix },
            cluster_id,
            member_id,
            leader_priority: self.options.raft.leader_priority,
            member_dir: self.member_dir.clone(),
            limits: Limits::new(self.options),
            state_opener: self.opener,
            removed_files: Arc::clone(&self.removed_files),
            request_ids: RequestIds::new(member_id, unix, self.options.process_id),
            member_status: MemberStatus::default(),
            supervisor: Supervisor::new(Settings::new(member_id, self.options)).into(),
            lessor: SharedLessor::new(self.options),
            tokens: SimpleTokens::new(self.options.simple_token_ttl),
            slow_apply_log: SlowApplyLog {
                metrics: Arc::clone(&metrics),
                clock: Arc::clone(&self.environment.clock),
                threshold: self.options.warning_apply_duration,
            },
            metrics,
            peers: PeersHandle::default(),
            v2_members: V2Members::new(self.options.enable_v2),
            first_status: PeerStatus { cluster_id: Some(cluster_id), ..self.first_status },
            founding: FoundingRecord::read(Arc::clone(&self.environment.disk), &self.member_dir),
            removals: Removals::read(&*self.environment.disk, &self.member_dir, commit),
            cpu_throttling: CpuThrottling::default(),
            raft_thread: OnceLock::new(),
            expiry_observer: OnceLock::new(),
        });
        let random = Random::new(member_id ^ self.environment.clock.unix().as_nanos() as u64);
        let snapshots = Snapshots {
            metrics: Arc::clone(&context.metrics),
            disk: Arc::clone(&self.environment.disk),
            member_dir: self.member_dir,
            wal_dir: self.wal_dir,
            member_id,
            snapshot_count: self.options.raft.snapshot_count,
            max_snapshots: self.options.raft.max_snapshots,
            max_wals: self.options.raft.max_wals,
            last_index: log.snapshot_index,
            last_v2_request: log.last_v2_request,
            next_v2_snapshot: now,
            retry_at: now,
            is_writing: false,
            next_purge: now,
            removed_files: self.removed_files,
        };
        let compactor = AutoCompactor::new(self.options.compaction.auto, now);
        let log = LogWriter::new(Arc::clone(&context), wal);
        let parts = Parts { raft, log, state, compactor, snapshots, bootstrap_peers, random };
        let options = raft_loop_options(self.options, self.segment_bytes);
        let mut raft_loop = RaftLoop::new(Arc::clone(&context), parts, options, now);
        // Without pre-vote, a member whose connections take a while would depose a live leader.
        if self.options.raft.initial_election_tick_advance && self.options.raft.pre_vote {
            raft_loop.advance_election(self.options.raft.election_ticks);
        }
        Bootstrapped { context, raft_loop, corrected_members }
    }
}

/// Returns the options of the raft loop.
fn raft_loop_options(options: &Options, segment_bytes: u64) -> RaftLoopOptions {
    RaftLoopOptions {
        tick: options.raft.tick,
        election_timeout: options.raft.tick * options.raft.election_ticks,
        stall_timeout: options
            .protections
            .disk_stall_timeout
            .unwrap_or(Options::DISK_STALL_TIMEOUT),
        defers_commits: options.storage.defers_commits,
        batch_interval: options.storage.batch_interval,
        batch_limit: options.storage.batch_limit,
        pre_vote: options.raft.pre_vote,
        checkpoint_leases: options.is_feature_enabled("LeaseCheckpoint"),
        catchup_entries: options.raft.catchup_entries,
        catch_up_log_bytes: options.raft.catch_up_log_bytes,
        log_memory: LogMemory::new(options),
        write_buffer_bytes: options.write_buffer_bytes,
        prioritizes_revokes: options.is_feature_enabled("PriorityRequest"),
        keys_per_step: options.keys_per_step,
        segment_bytes,
        busy_entries: options.busy_entries,
        history_check: options.protections.history_check,
        auto_rejoin: options.rejoin.is_automatic,
    }
}

/// Refuses a db file that holds entries which the log does not have.
fn check_db_matches_log(
    snapshot: SnapshotId,
    recovered: &RecoveredLog,
    state: &State,
) -> Result<(), Fatal> {
    let applied = state.applied().index;
    let last = recovered.entries.last().map_or(snapshot.index, |(index, _)| index);
    if applied > last {
        return Err(Fatal::LogBehindDb { last, applied });
    }
    Ok(())
}

/// Returns the term of an entry of the log or of the last entry of the snapshot, otherwise 0.
fn term_of(index: u64, snapshot: SnapshotId, recovered: &RecoveredLog) -> u64 {
    if index == snapshot.index {
        return snapshot.term;
    }
    recovered.entries.term(index).unwrap_or(0)
}

fn ids(members: &[Member]) -> impl Iterator<Item = pintle_state::MemberId> {
    members.iter().map(|member| member.id)
}

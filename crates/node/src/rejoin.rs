//! Members that join a cluster by themselves, and replace themselves after a loss of data.
//!
//! Guarantee: while a quorum keeps its data, no acknowledged write is lost and no second cluster
//! forms, whichever members are wiped, damaged, cut off or killed between two steps.
//!
//! 1. A member that has lost data never uses its id again: it has forgotten votes and
//!    acknowledgements.
//! 2. A quorum of the others commits its removal. Without one, it waits.
//! 3. It removes or takes only the entry with its own name and peer URLs, and only if a quorum of
//!    the others looks for that member at this very process.
//! 4. Its old files are moved aside after the removal is committed. The newest copy is kept.
//! 5. Silence never means that there is no cluster: one is formed only if all initial members
//!    answer that they are empty.
//! 6. A member that an operator has removed stays out. One that finds its name and peer URLs under
//!    another id was replaced while its files were away, and joins again.
//! 7. It copies no data while a `CORRUPT` alarm names another member that may still run.
//!
//! ```text
//!   lost data --> Removing --> remove the old id --> move the files --> Joining --> add a learner
//!                                                                          |
//!                 no marker <-- promote <-- start with the learner's id <--'
//! ```
//!
//! The caller asks the other members, passes their answers to [`Rejoin::next_action`], and does
//! what that returns. Each step follows from the marker file and the member list alone, so a crash
//! or a lost reply only repeats one.
//!
//! Files in reading order: `answers`, `decision`, `marker`, `files`.

mod answers;
mod decision;
mod files;
mod marker;
#[cfg(test)]
mod tests;

use std::time::Duration;

use state::MemberId;

pub use answers::{Answer, Answers, DataState, MemberList, PeerStatus, Quorum, StreamRequest};
pub use decision::{Action, Policy};

use crate::context::Context;
use crate::storage::state_opener::StateOpener;
use crate::{Environment, Fatal, Options};
use decision::{Local, Step, decide};
use files::Files;
use marker::{Marker, Phase};

/// A member that is damaged this soon after a replacement exits: its disk is probably faulty.
const MIN_TIME_BETWEEN_DAMAGES: Duration = Duration::from_secs(3600);

/// The progress of a member towards its place in the cluster, with the files that record it.
pub struct Rejoin {
    environment: Environment,
    options: Options,
    files: Files,
    marker: Option<Marker>,
    /// The voter whose entry a quorum of the others has updated since this process began.
    updated: Option<MemberId>,
}

impl Rejoin {
    /// Reads the marker of a data directory, and deletes it if it is outdated.
    pub fn open(environment: &Environment, options: Options) -> Result<Self, Fatal> {
        let files = Files::new(environment, &options);
        let marker = files.read_current_marker(options.force_new_cluster)?;
        Ok(Self { environment: environment.clone(), options, files, marker, updated: None })
    }

    /// Returns whether the member has a log with which it may start. A db file without one counts
    /// as damage.
    pub fn can_restart(&mut self) -> Result<bool, Fatal> {
        if self.marker.as_ref().is_some_and(Marker::retires_id) {
            return Ok(false);
        }
        if self.files.has_log()? {
            return Ok(true);
        }
        match check_db_is_unused(&self.environment, &self.options) {
            Err(failure) if self.note_damage(&failure) => Ok(false),
            checked => checked.map(|()| false),
        }
    }

    /// Returns whether the member has begun to join or to replace itself, and has not finished. It
    /// must not write the first entries of a new cluster into a log that is still empty.
    pub fn is_in_progress(&self) -> bool {
        self.marker.is_some()
    }

    /// Returns the id of the member's cluster, if its files tell it.
    pub fn cluster_id(&self) -> Option<u64> {
        self.marker.as_ref().and_then(|marker| marker.cluster_id)
    }

    /// Returns the reason why the member replaces itself, if it does.
    pub fn reason(&self) -> Option<&str> {
        self.marker.as_ref().map(|marker| marker.reason.as_str()).filter(|it| !it.is_empty())
    }

    /// Returns the answer of this member to others while it does not run.
    pub fn data_state(&self) -> DataState {
        if self.is_in_progress() { DataState::Member } else { DataState::Empty }
    }

    /// Notes the failure that has stopped the member. Returns whether it replaces itself for that.
    ///
    /// Nothing is written yet: a restart finds the damage again, unless it has been repaired.
    pub fn note_damage(&mut self, failure: &Fatal) -> bool {
        if !self.options.auto_rejoin || self.options.force_new_cluster || !failure.is_damage() {
            return false;
        }
        let time = self.environment.clock.unix().as_secs();
        let is_recent = |then: &u64| time.abs_diff(*then) < MIN_TIME_BETWEEN_DAMAGES.as_secs();
        if self.files.old_copies().unwrap_or_default().iter().any(is_recent) {
            tracing::error!(
                remedy = "check its disk and memory, then move its data directory away",
                "this member is damaged again within an hour, and does not replace itself"
            );
            return false;
        }
        self.note_loss(failure.to_string());
        true
    }

    /// Notes that the cluster has removed the id of this member. Returns whether it joins again,
    /// because another id has run with its name and peer URLs since. An entry without a name may be
    /// meant for another machine.
    pub fn note_removal(&mut self, peer_urls: &[String], answers: &[Answer]) -> bool {
        let Some((cluster_id, old_id)) = self.files.ids_in_log() else { return false };
        let lists = answers.iter().filter_map(|answer| answer.list.as_ref());
        let lists = lists.filter(|list| list.cluster_id == cluster_id);
        let mut entries = lists.filter_map(|list| list.member_at(peer_urls));
        let newer = entries.find(|it| it.id.0 != old_id && it.name == self.options.name);
        let Some(newer) = newer.filter(|_| self.options.auto_rejoin) else { return false };
        self.note_loss(format!(
            "its files belong to the id {}, which the id {} has replaced",
            MemberId(old_id),
            newer.id
        ));
        true
    }

    fn note_loss(&mut self, reason: String) {
        let (cluster_id, old_id) = self.files.ids_in_log().unzip();
        let time = self.environment.clock.unix().as_secs();
        self.marker = Some(Marker { phase: Phase::Lost, cluster_id, old_id, time, reason });
    }

    /// Reads the marker again, which the raft loop writes when it finds its log rolled back.
    pub fn note_rollback(&mut self) -> Result<(), Fatal> {
        self.marker = self.files.read_current_marker(false)?;
        Ok(())
    }

    /// Takes the steps that change only the own files, and returns the next one that involves
    /// others.
    pub fn next_action(&mut self, policy: &Policy, answers: &Answers) -> Result<Action, Fatal> {
        loop {
            let local = Local {
                marker: self.marker.as_ref(),
                updated: self.updated,
                may_replace: self.options.auto_rejoin,
                now: self.environment.clock.unix(),
            };
            let marker = match decide(policy, &local, answers) {
                Step::Act(action) => {
                    // The member may acknowledge entries with this id before it asks again.
                    self.updated.take_if(|_| matches!(action, Action::Start(_)));
                    return Ok(action);
                }
                Step::Record(marker) => marker,
                Step::MoveFiles(marker) => self.files.move_aside(marker.time).map(|()| marker)?,
            };
            self.files.write_marker(&marker)?;
            self.marker = Some(marker);
        }
    }

    /// Notes that an [`Action::Update`] has succeeded.
    pub fn note_update(&mut self, id: MemberId) {
        self.updated = Some(id);
    }

    /// Deletes the marker of a member that has caught up and has its final role, and all old copies
    /// but the newest. Returns whether the member has replaced itself.
    pub fn finish(&mut self) -> Result<bool, Fatal> {
        // The raft loop may have replaced the marker.
        let marker = self.files.read_current_marker(false)?;
        let Some(marker) = marker.filter(|it| it.phase == Phase::Joining) else { return Ok(false) };
        self.files.delete_older_copies(marker.time)?;
        self.files.delete_marker()?;
        self.marker = None;
        Ok(marker.old_id.is_some())
    }
}

/// Checks that a member without a log has no db file with data.
fn check_db_is_unused(environment: &Environment, options: &Options) -> Result<(), Fatal> {
    let member_dir = datadir::MemberDir::of(&options.data_dir);
    let (snap_dir, path) = (member_dir.snap_dir(), member_dir.db());
    let exists = environment.disk.exists(&path);
    if !exists.map_err(|source| Fatal::Io { what: "look for", path: path.clone(), source })? {
        return Ok(());
    }
    match StateOpener::new(environment, options).open_own(&path)?.applied().index {
        0 => Ok(()),
        _ => Err(Fatal::DbWithoutLog(snap_dir)),
    }
}

/// Records that a running member has found its log rolled back, which a restart would hide.
pub(crate) fn record_rollback(context: &Context, reason: String) -> Result<(), Fatal> {
    let (cluster_id, old_id) = (Some(context.cluster_id), Some(context.member_id));
    let time = context.environment.clock.unix().as_secs();
    let marker = Marker { phase: Phase::Lost, cluster_id, old_id, time, reason };
    marker.write(&*context.environment.disk, &context.member_dir)
}

/// Fails if the member has begun to replace itself, so that its old id must not start again.
pub(crate) fn check_id_is_not_retired(
    environment: &Environment,
    options: &Options,
) -> Result<(), Fatal> {
    let files = Files::new(environment, options);
    match files.read_current_marker(options.force_new_cluster)? {
        Some(marker) if marker.retires_id() => Err(Fatal::Bootstrap(format!(
            "this member has lost data, and has begun to replace itself ({}; recorded in {}): \
             start it with --auto-rejoin, or replace it by hand",
            marker.reason,
            files.marker_path().display()
        ))),
        _ => Ok(()),
    }
}

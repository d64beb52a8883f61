//! Members that join a cluster by themselves, and replace themselves after a loss of data.
//!
//! Guarantee: while a quorum keeps its data, no acknowledged write is lost and no second cluster
//! forms, whichever members are wiped, damaged, cut off or killed between two steps.
//!
//! Where a member cannot be sure, it keeps its files, and names the command that resolves the
//! doubt. The simulation checks these rules:
//!
//! 1. **Intact data is given up only to a cluster that provably has all of it**
//!    (`decision/removal`). There is no such proof for a log that seems rolled back, or is on
//!    another volume than a db file that it does not fit.
//! 2. **An operator's removal stands.** Only an entry at the member's peer URLs brings it back, or
//!    a start with `--rejoin-if-removed` after the removal.
//! 3. **No cluster forms while there is any sign of an existing one.** All initial members, and all
//!    others that have called, must answer that they are empty (`decision/no_quorum`).
//! 4. **One outdated machine cannot harm healthy members.** A member removes or takes only the
//!    entry with its own name and peer URLs, and only if a quorum looks for that member at this
//!    very process. A copy with data stops (`raft_loop/lost_log`, `peer::copies`), and a safe
//!    restore gives new ids (`restore::safe`).
//! 5. **A member's role depends neither on the order of starts nor on today's options.** It is
//!    decided when the member first joins, and a replacement keeps it (`promotion`). With
//!    `--max-voters=0`, every learner that joins is meant to vote.
//!
//! A member that has lost data never uses its id again, because it has forgotten votes and
//! acknowledgements. It copies no data while a `CORRUPT` alarm names another member that may run.
//! A member that takes an added entry by peer URLs alone sees no alarms, and is as safe as in etcd.
//!
//! | stage | if | then | next stage |
//! |---|---|---|---|
//! | any | its files are damaged, or someone else removes it | | `Lost` |
//! | none | it is empty, and so are all others | it forms the cluster | none |
//! | none, `Joining` | it is empty and not listed | it adds a learner | the same |
//! | none, `Joining` | it is empty, and listed as an unused learner | it starts | `Unserved` |
//! | none | the same, but an operator has added it in etcd's way | it stays a learner | none |
//! | none, `Joining` | it is empty, and listed as an unused voter | it starts | `Joining` |
//! | none | it was added in etcd's way, and reaches only peer URLs | it starts as in etcd | none |
//! | none, `Joining` | it is empty, and its id has served | | `Removing` |
//! | `Lost` | its id is listed, or the rules 1 and 2 allow its return | | `Removing` |
//! | `Lost` | those who have confirmed its removal are wiped, or list it | it starts | that on its disk |
//! | `Removing` | its id is listed | it removes the id | the same |
//! | `Removing` | its id is gone | it moves its files aside | `Joining` |
//! | `Unserved` | it serves | | `Joining` |
//! | `Unserved` | its id may have served on another disk | it removes the id | `Removing` |
//! | `Joining` | it has its role | it deletes all old copies but the newest | none |
//!
//! The caller asks the other members, passes their answers to [`Rejoin::next_action`], and does
//! what that returns. Each step follows from the marker file and the member list, so a crash or a
//! lost reply only repeats one. `docs/reference/healing.md` has the limits.
//!
//! Files in reading order: `marker`, `answers`, `removal_evidence`, `decision`, `promotion`,
//! `files`.

mod answers;
mod decision;
mod files;
mod marker;
mod promotion;
mod removal_evidence;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use pintle_state::{Member, MemberId, State};

pub use answers::{
    Answer, Answers, DataState, MemberList, NoQuorum, PeerStatus, Quorum, StreamRequest,
    choose_cluster,
};
pub use decision::{Action, NotReplaceable, Policy, WaitKind, check_replaceable};
pub use promotion::{Promotion, PromotionDelay};

pub use crate::storage::founding::Founding;
use crate::storage::state_opener::StateOpener;
use crate::{Environment, Fatal, Options};
use decision::{Local, OldData, Step, decide};
use files::{Extent, Files};
use marker::{Loss, Marker, Role, Stage};
use removal_evidence::RemovalEvidence;

/// A member that is damaged this soon after a replacement exits: its disk is probably faulty.
const MIN_TIME_BETWEEN_DAMAGES: Duration = Duration::from_secs(3600);
/// The time before a cluster forms. Members of pintle and etcd call a missing one about every
/// second, or more often.
const LISTENING_TIME: Duration = Duration::from_secs(2);

/// The data of this member belongs to another cluster than the one that the others run.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} has data of the cluster {own:x}, but {url} serves {other:x}. It may be the only right \
     copy: stop that server if it is a drill or has the wrong data. To join it instead, move \
     this directory away",
    .data_dir.display()
)]
pub struct OtherCluster {
    data_dir: PathBuf,
    own: u64,
    other: u64,
    url: String,
}

/// The progress of a member towards its place in the cluster, with the files that record it.
pub struct Rejoin {
    environment: Environment,
    options: Options,
    files: Files,
    marker: Option<Marker>,
    /// The files as the member has last judged them.
    known_files: Extent,
    /// The voter whose entry a quorum of the others has updated since this process began.
    updated: Option<MemberId>,
    /// The last id that this process has had, or has seen at its peer URLs.
    own_id: Option<MemberId>,
    /// The last id whose removal this process has asked for.
    given_up_id: Option<MemberId>,
    /// Whether another member has said that the id in its usable files was removed.
    is_removed: bool,
    removal_evidence: RemovalEvidence,
    /// Whether the files of that id may have served.
    may_have_served: bool,
    /// The content of its db file, once a decision has needed that.
    old_data: Option<OldData>,
    /// Whether it has tried to read that content. A damaged file is read only once.
    has_read_db: bool,
    /// The last list that a quorum has confirmed.
    last_list: MemberList,
    /// The peer URLs of members that this process has seen.
    known_urls: BTreeSet<String>,
    /// Its state while it has no marker.
    data_state: DataState,
    /// The time of the first decision, by the monotonic clock.
    listens_since: Option<Duration>,
    /// Whether it has asked for the addition of a learner.
    has_added: bool,
    /// The end of `--rejoin-delay`, by the monotonic clock.
    delayed_until: Duration,
}

impl Rejoin {
    /// Reads the marker of a data directory, and deletes it if it is outdated.
    pub fn open(environment: &Environment, options: Options) -> Result<Self, Fatal> {
        let files = Files::new(environment, &options);
        let marker = files.read_current_marker(options.force_new_cluster)?;
        Ok(Self {
            environment: environment.clone(),
            options,
            known_files: files.extent(),
            files,
            marker,
            updated: None,
            own_id: None,
            given_up_id: None,
            is_removed: false,
            removal_evidence: RemovalEvidence::default(),
            may_have_served: false,
            old_data: None,
            has_read_db: false,
            last_list: MemberList::default(),
            known_urls: BTreeSet::new(),
            data_state: DataState::Listening,
            listens_since: None,
            has_added: false,
            delayed_until: Duration::ZERO,
        })
    }

    /// Returns whether the member has a log with which it may start without asking the others. A db
    /// file without one counts as damage.
    pub fn can_restart(&mut self) -> Result<bool, Fatal> {
        let has_usable_log = self.has_usable_log();
        self.known_files = self.files.extent();
        has_usable_log
    }

    fn has_usable_log(&mut self) -> Result<bool, Fatal> {
        if self.marker.as_ref().and_then(Marker::retired).is_some() {
            return Ok(false);
        }
        if self.files.has_log()? {
            if self.is_unserved() && matches!(self.read_old_data(), Ok(Some(_))) {
                // The member has served under etcd, or without the options of healing.
                self.mark_as_served()?;
            }
            return Ok(!self.is_unserved());
        }
        match check_db_is_unused(&self.environment, &self.options) {
            Err(failure) if self.note_damage(&failure) => Ok(false),
            checked => checked.map(|()| false),
        }
    }

    fn stage(&self) -> Option<&Stage> {
        self.marker.as_ref().map(|marker| &marker.stage)
    }

    fn is_unserved(&self) -> bool {
        matches!(self.stage(), Some(Stage::Unserved(_)))
    }

    /// Returns the id in the log, if that is of a learner that has not served.
    fn unserved_id(&self) -> Option<u64> {
        self.is_unserved().then(|| self.files.ids_in_log()).flatten().map(|(_, id)| id)
    }

    /// Reads the db file. Returns `None` if it is missing or damaged, or has never served.
    fn read_old_data(&self) -> Result<Option<OldData>, Fatal> {
        let state = match open_db(&self.environment, &self.options) {
            Err(failure) if failure.is_damage() => None,
            state => state?,
        };
        let Some(views) = state.as_ref().map(State::views) else { return Ok(None) };
        let id = self.files.ids_in_log().map(|(_, id)| MemberId(id));
        let has_served = match id.and_then(|id| views.members.member(id)) {
            Some(own) => !own.client_urls.is_empty(),
            None => !self.is_unserved() && id.is_none_or(|id| views.members.is_removed(id)),
        };
        let members = MemberList { members: views.members.list(), ..MemberList::default() };
        // The db file of a member that has crashed may be older than its first client.
        let counts =
            (self.is_removed && self.may_have_served) || (has_served && members.has_served());
        Ok(counts.then(|| OldData {
            members,
            revision: views.reader.current_revision(),
            has_another_history: self.files.has_another_history(),
        }))
    }

    /// Returns whether the member has begun to join or to replace itself, and has not finished. It
    /// must not write the first entries of a new cluster into a log that is still empty.
    pub fn is_in_progress(&self) -> bool {
        self.marker.is_some()
    }

    /// Returns the peer URLs to ask beside those in the options.
    pub fn known_urls(&self) -> impl Iterator<Item = String> {
        self.known_urls.union(self.removal_evidence.confirmers()).cloned()
    }

    /// Remembers the members, to ask them after this one has stopped.
    pub fn note_members(&mut self, list: &MemberList, own_id: MemberId) {
        // Until a new member has caught up, its list is empty or outdated.
        if self.known_urls.is_empty() || list.has(own_id) {
            self.known_urls =
                list.members.iter().flat_map(|member| member.peer_urls.clone()).collect();
        }
    }

    /// Returns the id of the cluster that the member has begun to join.
    pub fn cluster_id(&self) -> Option<u64> {
        self.marker.as_ref().and_then(|marker| marker.cluster_id)
    }

    /// Returns the ids that the member has had since it began to replace itself, as far as they are
    /// known.
    pub fn old_ids(&self) -> Vec<u64> {
        self.marker.iter().flat_map(Marker::old_ids).collect()
    }

    /// Returns the ids of the cluster and of the member in its files, if it needs to know whether
    /// that member was removed.
    pub fn ids_to_ask_about(&self) -> Option<(u64, u64)> {
        match self.stage() {
            Some(Stage::Lost(loss)) => self.cluster_id().zip(loss.id),
            _ => self.options.rejoin.if_removed.then(|| self.files.ids_in_log())?,
        }
    }

    /// Notes what the others answer before the member starts with its log. It learns of a removal
    /// only from the members that this log lists: a machine of an earlier cluster may know the same
    /// ids.
    pub fn note_answers_at_start(
        &mut self,
        (cluster_id, id): (u64, u64),
        peer_urls: &[String],
        answers: &[Answer],
    ) -> Result<(), OtherCluster> {
        if answers::all_voters_list(answers, MemberId(id)) {
            self.own_id = Some(MemberId(id));
        }
        match answers::other_cluster(answers, cluster_id, peer_urls) {
            Some((url, other)) if self.options.rejoin.strict_membership => Err(OtherCluster {
                data_dir: self.options.data_dir.clone(),
                own: cluster_id,
                other,
                url: url.to_owned(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns the reason why the member replaces itself, if it does.
    pub fn reason(&self) -> Option<&str> {
        Some(&self.marker.as_ref()?.loss()?.reason)
    }

    /// Returns the answer of this member to others while it does not run.
    pub fn status(&self, policy: &Policy) -> PeerStatus {
        PeerStatus {
            state: if self.is_in_progress() { DataState::Member } else { self.data_state },
            cluster_id: self.cluster_id().or(policy.initial_cluster_id()),
            ..common_status(&self.options, self.marker.as_ref())
        }
    }

    /// Notes the failure that has stopped the member. Returns whether it replaces itself for that.
    ///
    /// Nothing is written yet: a restart finds the damage again, unless it has been repaired.
    pub fn note_damage(&mut self, failure: &Fatal) -> bool {
        // A member that was wiped before it had served has taken its id again, but the leader
        // remembers its acknowledgements. Such a member has no data of its own.
        let has_used_id = matches!(failure, Fatal::RolledBack) && self.is_in_progress();
        let may_heal = self.options.rejoin.is_automatic && !self.options.force_new_cluster;
        if !may_heal || !(failure.is_damage() || has_used_id) {
            return false;
        }
        let lacks_fitting_file = matches!(
            failure,
            Fatal::DbWithoutLog(_)
                | Fatal::LogBehindDb { .. }
                | Fatal::DbBehindSnapshot { .. }
                | Fatal::V2Snapshot(pintle_wal::Error::Io { .. })
        );
        if lacks_fitting_file && self.options.wal_dir.is_some() {
            // One of the two volumes may be missing, and the other may hold the only copy.
            return false;
        }
        let time = self.environment.clock.unix().as_secs();
        let is_recent = |then: &u64| time.abs_diff(*then) < MIN_TIME_BETWEEN_DAMAGES.as_secs();
        if !has_used_id && self.files.old_copies().unwrap_or_default().iter().any(is_recent) {
            tracing::error!(
                remedy = "check its disk and memory, then move its data directory and any \
                          --wal-dir away",
                "this member is damaged again within an hour, and does not replace itself"
            );
            return false;
        }
        self.note_loss(failure.to_string());
        true
    }

    /// Notes that the member has published its client URLs, so that nobody takes its id any more,
    /// and a removal from now on is a new one. This must come before its promotion.
    pub fn note_serving(&mut self) -> Result<(), Fatal> {
        self.own_id = self.files.ids_in_log().map(|(_, id)| MemberId(id));
        self.mark_as_served()
    }

    fn mark_as_served(&mut self) -> Result<(), Fatal> {
        if let Some(mut marker) = self.marker.clone()
            && let Stage::Unserved(loss) = marker.stage
        {
            marker.stage = Stage::Joining(loss);
            self.files.write_marker(&marker)?;
            self.marker = Some(marker);
        }
        Ok(())
    }

    /// Notes that the cluster has removed the id of this member. Returns whether it asks the others
    /// if it has a place again, instead of exiting at once.
    pub fn note_removal(&mut self) -> bool {
        let may_join = self.options.rejoin.is_automatic || self.options.rejoin.if_removed;
        let Some((_, id)) = self.files.ids_in_log().filter(|_| may_join) else { return false };
        self.may_have_served = !self.is_unserved();
        self.note_loss(format!("its id {} was removed from the cluster", MemberId(id)));
        self.is_removed = true;
        true
    }

    /// Returns whether the member asks the others because its id was removed.
    pub fn is_removed(&self) -> bool {
        self.is_removed
    }

    fn note_loss(&mut self, reason: String) {
        let (cluster_id, id) = self.files.ids_in_log().unzip();
        let stage = Stage::Lost(Loss::new(id, reason, self.marker.as_ref()));
        self.marker = Some(Marker { stage, cluster_id, time: self.unused_time() });
    }

    /// Returns the Unix time in seconds, or the next one that names no old copy.
    fn unused_time(&self) -> u64 {
        let copies = self.files.old_copies().unwrap_or_default();
        let now = self.environment.clock.unix().as_secs();
        copies.into_iter().fold(now, |time, copy| time + u64::from(copy == time))
    }

    /// Returns whether the member replaces itself, and has had a vote.
    pub fn was_voter(&self) -> bool {
        self.marker.as_ref().is_some_and(|marker| marker.role() == Role::Voter)
    }

    /// Takes the steps that change only the own files, and returns the next one that involves
    /// others.
    pub fn next_action(&mut self, policy: &Policy, answers: &Answers) -> Result<Action, Fatal> {
        let added = policy.as_added(answers, self.unserved_id());
        let (policy, now) = (added.as_ref().unwrap_or(policy), self.environment.clock.now());
        let has_listened = now >= *self.listens_since.get_or_insert(now) + LISTENING_TIME;
        self.data_state = match answers.stranger_with_data() {
            None if answers.quorum.is_err() && has_listened => DataState::Empty,
            None if answers.quorum.is_err() => DataState::Listening,
            _ => DataState::Member,
        };
        self.note_strangers(policy, answers);
        let is_removal_void = self.is_removal_void(policy, answers);
        let mut has_voter_left = false;
        if let Ok(Quorum { list, .. }) = &answers.quorum {
            has_voter_left = self.last_list.voters().any(|voter| !list.has(voter.id));
            self.note_list(policy, list)?;
        }
        if !self.is_between_ids(policy) && self.files.extent().exceeds(self.known_files) {
            return Ok(Action::Refuse(format!(
                "files of {} have appeared since this member has looked for them: if a volume was \
                 mounted late, start the member again",
                self.options.data_dir.display()
            )));
        }
        loop {
            let local = Local {
                marker: self.marker.as_ref(),
                unserved_id: self.unserved_id(),
                updated: self.updated,
                may_replace: self.options.rejoin.is_automatic,
                may_return: self.options.rejoin.if_removed,
                is_wanted: self.is_wanted(),
                is_removed: self.is_removed,
                is_removal_void,
                given_up_id: self.given_up_id,
                kept_id: self.own_id.filter(|id| !self.has_given_up(*id)),
                old_data: self.old_data.as_ref(),
                founding: self.files.founding(),
                has_files: !self.known_files.is_empty(),
                is_forced: self.options.force_new_cluster,
                is_strict: self.options.raft.strict_reconfig_check,
                is_delayed: now < self.delayed_until,
                has_voter_left,
                has_listened,
                has_added: self.has_added,
                time: self.unused_time(),
            };
            let marker = match decide(policy, &local, answers) {
                Step::Act(action) => {
                    self.note_action(&action)?;
                    return Ok(action);
                }
                Step::Record(marker) => marker,
                Step::MoveFiles(marker) => {
                    self.files.move_aside(marker.time)?;
                    self.forget_removal();
                    marker
                }
            };
            self.files.write_marker(&marker)?;
            self.marker = Some(marker);
        }
    }

    fn note_action(&mut self, action: &Action) -> Result<(), Fatal> {
        match action {
            // The member may acknowledge entries with this id before it asks again.
            Action::Start(_) => {
                (self.updated, self.last_list) = (None, MemberList::default());
            }
            Action::Restart => {
                self.marker = self.files.read_current_marker(false)?;
                self.forget_removal();
            }
            Action::AddLearner => self.has_added = true,
            Action::Remove(own) => self.given_up_id = Some(*own),
            _ => {}
        }
        Ok(())
    }

    fn is_removal_void(&mut self, policy: &Policy, answers: &Answers) -> bool {
        let loss = self.marker.as_ref().and_then(Marker::loss).filter(|_| self.is_removed);
        let Some(id) = loss.and_then(|loss| loss.id) else { return false };
        let of_others =
            answers.at_urls.iter().filter(|answer| !policy.peer_urls.contains(&answer.url));
        self.removal_evidence.note(MemberId(id), &Vec::from_iter(of_others))
    }

    /// Forgets a removal, and what the member has read from its files for it.
    fn forget_removal(&mut self) {
        self.known_files = self.files.extent();
        self.removal_evidence.clear();
        (self.is_removed, self.old_data, self.has_read_db) = (false, None, false);
    }

    /// Returns whether the removal of the old id may be committed, and no new one is listed yet. A
    /// member that exits then counts as removed by an operator.
    fn is_between_ids(&self, policy: &Policy) -> bool {
        match self.stage() {
            Some(Stage::Removing(_)) => true,
            Some(Stage::Joining(Some(_))) => self.last_list.member_at(&policy.peer_urls).is_none(),
            _ => false,
        }
    }

    /// Returns whether this process was started after the removal, to bring the member back.
    fn is_wanted(&self) -> bool {
        let options = self.options.rejoin;
        let is_restart = options.delay_at_start && !options.delay.is_zero();
        options.if_removed && !is_restart && self.own_id.is_none()
    }

    fn has_given_up(&self, id: MemberId) -> bool {
        self.given_up_id == Some(id) || self.old_ids().contains(&id.0)
    }

    /// Notes the members that have called. Those of the very cluster that the options describe are
    /// asked for a place in it from now on.
    fn note_strangers(&mut self, policy: &Policy, answers: &Answers) {
        for Answer { url, list, .. } in answers.strangers.iter().flat_map(|(_, answer)| answer) {
            let is_own = |list: &MemberList| Some(list.cluster_id) == policy.initial_cluster_id();
            if list.as_ref().is_some_and(is_own) && !policy.has_password {
                self.known_urls.insert(url.clone());
            }
        }
    }

    /// Notes a list that a quorum has confirmed.
    fn note_list(&mut self, policy: &Policy, list: &MemberList) -> Result<(), Fatal> {
        // A member that has waited for a learner's place would otherwise add itself in the middle
        // of a scale-down, and stay behind when it is switched off.
        let is_other_learner =
            |member: &&Member| member.is_learner && Some(member.id) != self.own_id;
        if self.last_list.members.iter().filter(is_other_learner).any(|member| !list.has(member.id))
        {
            self.delayed_until = self.environment.clock.now() + self.options.rejoin.delay;
        }
        let entry = list.member_at(&policy.peer_urls);
        self.own_id = entry.map(|entry| entry.id).or(self.own_id);
        self.known_urls.extend(list.voters().flat_map(|voter| voter.peer_urls.clone()));
        self.last_list = list.clone();
        let may_give_up = matches!(self.stage(), Some(Stage::Lost(_)))
            && (entry.is_some() || self.is_wanted())
            && !self.files.extent().exceeds(self.known_files);
        if may_give_up && !self.has_read_db {
            (self.old_data, self.has_read_db) = (self.read_old_data()?, true);
            self.known_files = self.files.extent();
        }
        Ok(())
    }

    /// Returns the decision about the promotion of this learner, which now has this id. Without a
    /// limit, every learner that joins is meant to vote.
    pub fn promotion(&self, id: MemberId, max_voters: Option<usize>) -> Promotion {
        let max_voters = match self.marker.as_ref().map(Marker::role) {
            None => Some(0),
            Some(Role::Undecided) => max_voters,
            Some(Role::Learner) => max_voters.map(|_| 0),
            Some(Role::Voter) => None,
        };
        Promotion::new(id, max_voters)
    }

    /// Notes that an [`Action::Update`] has succeeded.
    pub fn note_update(&mut self, id: MemberId) {
        self.updated = Some(id);
    }

    /// Deletes the marker of a member that has caught up and has its final role, and all old copies
    /// but the newest. Returns whether the member has replaced itself.
    pub fn finish(&mut self) -> Result<bool, Fatal> {
        let Some(marker) = self.marker.clone().filter(|marker| marker.retired().is_none()) else {
            return Ok(false);
        };
        self.files.delete_older_copies(marker.time)?;
        self.files.delete_marker()?;
        self.marker = None;
        let own_id = self.files.ids_in_log().map(|(_, id)| id);
        Ok(marker.old_ids().any(|id| Some(id) != own_id))
    }
}

/// Returns the state in the db file of a member that does not run, if there is such a file.
fn open_db(environment: &Environment, options: &Options) -> Result<Option<State>, Fatal> {
    let path = pintle_datadir::MemberDir::of(&options.data_dir).db();
    let exists = environment.disk.exists(&path).map_err(Fatal::io("look for", &path))?;
    exists.then(|| StateOpener::new(environment, options).open_own(&path)).transpose()
}

/// Checks that a member without a log has no db file with data.
fn check_db_is_unused(environment: &Environment, options: &Options) -> Result<(), Fatal> {
    match open_db(environment, options)?.map_or(0, |state| state.applied().index) {
        0 => Ok(()),
        _ => Err(Fatal::DbWithoutLog(pintle_datadir::MemberDir::of(&options.data_dir).snap_dir())),
    }
}

/// Returns the parts of the status that are the same while a member waits and while it runs.
fn common_status(options: &Options, marker: Option<&Marker>) -> PeerStatus {
    let keeps_vote =
        |marker: &Marker| marker.role() == Role::Voter && !matches!(marker.stage, Stage::Lost(_));
    PeerStatus {
        process_id: options.process_id,
        priority: options.raft.leader_priority,
        max_learners: options.max_learners,
        auto_rejoin: options.rejoin.is_automatic,
        was_voter: marker.is_some_and(keeps_vote),
        ..PeerStatus::default()
    }
}

/// Returns the status of a member that starts. Fails if it has begun to replace itself, so that its
/// old id must not start again.
pub(crate) fn status_at_start(
    environment: &Environment,
    options: &Options,
) -> Result<PeerStatus, Fatal> {
    let files = Files::new(environment, options);
    let marker = files.read_current_marker(options.force_new_cluster)?;
    // An operator has removed an empty member, and may have added it again.
    let is_harmless =
        |marker: &Marker| matches!(marker.stage, Stage::Lost(_)) && files.extent().is_empty();
    match marker.as_ref().filter(|marker| !is_harmless(marker)).and_then(Marker::retired) {
        Some(loss) => Err(Fatal::Bootstrap(format!(
            "this member has lost data, and has begun to replace itself ({}; recorded in {}): \
             start it with --auto-rejoin, or replace it by hand",
            loss.reason,
            files.marker_path().display()
        ))),
        None => Ok(common_status(options, marker.as_ref())),
    }
}

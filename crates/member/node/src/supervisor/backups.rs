//! The decisions which member uploads to a target of backups, and when it prunes that.
//!
//! The guarantee: of the members that hear each other and can upload to a bucket, one does within a
//! few seconds, or within twenty if the uploads of another one hang. Nothing depends on there being
//! only one, since each has its own run. A member prunes nothing between a rehearsal that has
//! failed and one that has passed, unless it restarts.
//!
//! The health of a backup is the highest index that a restore reaches, beside the commit index.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::{Action, CHECK_INTERVAL, DiskState, Observations, Question, Supervisor};

/// The time for which no member must have uploaded before another one begins.
const QUIET_TIME: Duration = Duration::from_secs(3);
/// The time after its start for which a member leaves the uploads to others. Their buffers continue
/// the last run, and its own does not.
const START_TIME: Duration = Duration::from_secs(6);
/// The time beyond the log interval after which uploads count as hanging, if entries wait and the
/// target has taken nothing. It is the time limit of a request to a bucket.
const STALL_TIME: Duration = Duration::from_secs(15);
/// The same until a member has a base. A takeover would discard the parts that it has uploaded.
const STALL_TIME_WITHOUT_BASE: Duration = Duration::from_secs(300);
/// The number of commit indexes that are remembered with their times, one for each second.
const MAX_WAITING: usize = 600;

/// A target of backups, as the supervisor of one member knows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupTargetId(usize);

/// The part that a member plays for a target, as it tells the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupRole {
    /// It does not upload, and is ready to.
    Standby,
    /// It has uploaded since this time in milliseconds, and its last upload has succeeded.
    Shipping(u64),
    /// It has no data or no leader, has a stalled disk or an alarm, has just started, or its
    /// uploads fail or hang.
    Unable,
}

/// An event in the backups of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupEvent {
    /// Uploads fail, or still do. A full target may be the reason.
    UploadsFail,
    /// Uploads work again.
    UploadsWork,
    /// The uploads of this member have got further, or the target has lost some. They allow a
    /// restore up to this index.
    Restorable(Option<u64>),
    /// This member knows its cluster's data by this number in the target.
    History(u64),
    /// Objects may have expired, for example because a base is complete.
    PruneDue,
    /// A restore was rehearsed with success.
    RehearsalPassed,
    /// A restore was rehearsed, and has failed. Older bases may be the only good ones.
    RehearsalFailed,
}

/// The state of a backup, as one member knows it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BackupHealth {
    /// The highest index that a restore reaches, by the uploads of this member and the reports of
    /// those that share the target.
    pub restorable_index: Option<u64>,
    /// The time beyond the log interval for which a later entry has been committed.
    pub overdue: Duration,
    /// The highest number that another member has for the cluster's data in a shared target. It
    /// rises when the data is told from that of a clone, or of the time before a wipe.
    pub reported_history: Option<u64>,
}

#[derive(Debug)]
pub(super) struct BackupTarget {
    /// The name under which all members report their role.
    place: String,
    /// Whether one member uploads for all. Otherwise each one may have a target of its own.
    is_shared: bool,
    role: BackupRole,
    /// The wall clock in milliseconds at which this member has begun to upload, while it does.
    uploads_since: Option<u64>,
    /// The last time at which another member was seen to upload, the leader changed, or this member
    /// started.
    last_seen: Duration,
    /// The end of [`START_TIME`].
    ready_at: Duration,
    log_interval: Duration,
    /// The highest index that a restore reaches by the current uploads of this member.
    own_index: Option<u64>,
    /// The last time at which these got further, or had nothing to do. `None` until the next step.
    progress_at: Option<Duration>,
    /// Commit indexes that no restore reaches yet, each with the time since which it has waited.
    waiting: VecDeque<(u64, Duration)>,
    health: BackupHealth,
    history: Option<u64>,
    is_failing: bool,
    is_prune_due: bool,
    has_failed_rehearsal: bool,
    needs_new_run: bool,
}

impl Supervisor {
    pub(crate) fn add_backup_target(
        &mut self,
        now: Duration,
        place: String,
        is_shared: bool,
        log_interval: Duration,
    ) -> BackupTargetId {
        self.backups.push(BackupTarget {
            place,
            is_shared,
            role: BackupRole::Unable,
            uploads_since: None,
            last_seen: now,
            ready_at: now + START_TIME,
            log_interval,
            own_index: None,
            progress_at: None,
            waiting: VecDeque::new(),
            health: BackupHealth::default(),
            history: None,
            is_failing: false,
            is_prune_due: false,
            has_failed_rehearsal: false,
            needs_new_run: false,
        });
        BackupTargetId(self.backups.len() - 1)
    }

    pub(crate) fn note_backup_event(&mut self, target: BackupTargetId, event: BackupEvent) {
        let target = &mut self.backups[target.0];
        match event {
            BackupEvent::UploadsFail => (target.is_failing, target.is_prune_due) = (true, true),
            BackupEvent::UploadsWork => target.is_failing = false,
            BackupEvent::Restorable(index) => {
                (target.own_index, target.progress_at) = (index, None)
            }
            BackupEvent::History(number) => target.history = Some(number),
            BackupEvent::PruneDue => target.is_prune_due = true,
            BackupEvent::RehearsalPassed => target.has_failed_rehearsal = false,
            BackupEvent::RehearsalFailed => {
                (target.has_failed_rehearsal, target.needs_new_run) = (true, true);
            }
        }
    }

    /// Returns whether this member is to upload to a target.
    pub(crate) fn uploads(&self, target: BackupTargetId) -> bool {
        self.backups[target.0].uploads_since.is_some()
    }

    pub(crate) fn backup_health(&self, target: BackupTargetId) -> BackupHealth {
        self.backups[target.0].health
    }

    /// Returns for each place the highest index that the uploads of this member allow to restore.
    pub(crate) fn restorable_indexes(&self) -> BTreeMap<String, u64> {
        let known = |target: &BackupTarget| Some((target.place.clone(), target.own_index?));
        self.backups.iter().filter_map(known).collect()
    }

    /// Returns for each place the number of the cluster's history there.
    pub(crate) fn backup_histories(&self) -> BTreeMap<String, u64> {
        let known = |target: &BackupTarget| Some((target.place.clone(), target.history?));
        self.backups.iter().filter_map(known).collect()
    }

    /// Returns whether this member is to begin a new run. Each order is returned once.
    pub(crate) fn take_new_run(&mut self, target: BackupTargetId) -> bool {
        std::mem::take(&mut self.backups[target.0].needs_new_run)
    }

    /// Returns whether this member is to prune a target now. Each order is returned once.
    pub(crate) fn take_prune(&mut self, target: BackupTargetId) -> bool {
        let target = &mut self.backups[target.0];
        !target.has_failed_rehearsal && std::mem::take(&mut target.is_prune_due)
    }

    /// Returns the role of this member at each place.
    pub(crate) fn backup_roles(&self) -> BTreeMap<String, BackupRole> {
        self.backups.iter().map(|target| (target.place.clone(), target.role)).collect()
    }

    /// Begins the quiet time anew. No member reports its uploads without a leader, and the table of
    /// the peers has just forgotten their roles.
    pub(super) fn restart_quiet_time(&mut self, now: Duration) {
        self.backups.iter_mut().for_each(|target| target.last_seen = now);
    }

    /// Notes that there are no more steps, so that the others do not wait for this member.
    pub(crate) fn note_stop(&mut self) {
        let standing_by =
            self.backups.iter_mut().filter(|target| target.role == BackupRole::Standby);
        standing_by.for_each(|target| target.role = BackupRole::Unable);
    }

    pub(super) fn step_backups(&mut self, now: Duration, seen: &Observations<'_>) -> Vec<Action> {
        let ids = || seen.others.iter().map(|member| member.id.0);
        for target in &mut self.backups {
            let others = ids().filter_map(|id| {
                let (time, report) = self.peers.recent_report_with_time(id, now)?;
                let role = *report.backups.get(&target.place)?;
                let restorable_index = report.restorable_indexes.get(&target.place).copied();
                let history = report.backup_histories.get(&target.place).copied();
                Some(OtherRole { id, time: *time, role, restorable_index, history })
            });
            let others: Vec<_> = others.collect();
            let none_can =
                !others.is_empty() && others.iter().all(|other| other.role == BackupRole::Unable);
            if seen.has_leader && none_can {
                // All may have just started.
                target.ready_at = now;
            }
            target.update_health(now, seen, &others);
            target.update_role(now, seen);
            if !target.is_shared
                || (seen.is_listed && seen.others.is_empty())
                || target.has_turn(now, self.settings.id, &others)
            {
                let millis = u64::try_from(seen.wall_clock.as_millis()).unwrap_or(u64::MAX);
                target.uploads_since.get_or_insert(millis);
            } else {
                (target.uploads_since, target.own_index, target.is_failing) = (None, None, false);
            }
            target.update_role(now, seen);
        }
        if now < self.next_backup_check || !self.backups.iter().any(|target| target.is_shared) {
            return Vec::new();
        }
        self.next_backup_check = now + CHECK_INTERVAL;
        ids().map(|id| Action::Ask(Question::Report(id))).collect()
    }
}

/// The role that another member has reported, with the time at which it was asked.
struct OtherRole {
    id: u64,
    time: Duration,
    role: BackupRole,
    restorable_index: Option<u64>,
    history: Option<u64>,
}

impl BackupTarget {
    fn update_health(&mut self, now: Duration, seen: &Observations<'_>, others: &[OtherRole]) {
        let reported = others.iter().filter(|_| self.is_shared).map(|other| other.restorable_index);
        let restorable_index = reported.fold(self.own_index, Option::max);
        let is_restorable = |index: u64| restorable_index >= Some(index);
        self.waiting.retain(|(index, _)| !is_restorable(*index));
        if !is_restorable(seen.commit_index) {
            let is_full = self.waiting.len() == MAX_WAITING;
            match self.waiting.back_mut() {
                Some((index, since)) if is_full || now < *since + CHECK_INTERVAL => {
                    *index = seen.commit_index;
                }
                _ => self.waiting.push_back((seen.commit_index, now)),
            }
        }
        // Without a leader, it may be cut off from a member that uploads.
        let oldest = self.waiting.front().filter(|_| seen.has_leader);
        let waited = oldest.map_or(Duration::ZERO, |(_, since)| now - *since);
        let overdue = waited.saturating_sub(self.log_interval);
        let reported_history =
            others.iter().filter(|_| self.is_shared).filter_map(|other| other.history).max();
        self.health = BackupHealth { restorable_index, overdue, reported_history };
        if self.progress_at.is_none() || self.waiting.is_empty() || self.uploads_since.is_none() {
            self.progress_at = Some(now);
        }
    }

    fn update_role(&mut self, now: Duration, seen: &Observations<'_>) {
        let limit = if self.own_index.is_some() { STALL_TIME } else { STALL_TIME_WITHOUT_BASE };
        let hangs = self.progress_at.is_some_and(|at| now > at + self.log_interval + limit);
        let is_able = seen.is_listed
            && seen.has_leader
            && seen.disk != DiskState::Stalled
            && !seen.has_corrupt_alarm
            && !self.is_failing
            && !hangs;
        self.role = match self.uploads_since {
            _ if !is_able => BackupRole::Unable,
            Some(since) => BackupRole::Shipping(since),
            None if now < self.ready_at => BackupRole::Unable,
            None => BackupRole::Standby,
        };
    }

    /// Returns whether the member with this id is to upload to a shared target from now on.
    fn has_turn(&mut self, now: Duration, id: u64, others: &[OtherRole]) -> bool {
        let mut oldest = None;
        for other in others {
            if let BackupRole::Shipping(since) = other.role {
                self.last_seen = self.last_seen.max(other.time);
                oldest = oldest.into_iter().chain([(since, other.id)]).min();
            }
        }
        if let Some(oldest) = oldest {
            return matches!(self.role, BackupRole::Shipping(since) if (since, id) < oldest);
        }
        let is_next = others.iter().all(|other| other.role != BackupRole::Standby || other.id > id);
        let may_begin = self.role == BackupRole::Standby && now >= self.last_seen + QUIET_TIME;
        self.uploads_since.is_some() || (is_next && may_begin)
    }
}

#[cfg(test)]
mod tests {
    use pintle_state::{Member, MemberId};

    use super::BackupRole::{Shipping, Standby, Unable};
    use super::*;
    use crate::PeerReport;
    use crate::supervisor::Settings;

    const SECOND: Duration = Duration::from_secs(1);

    /// The member 2 of three, with one bucket.
    struct Case {
        supervisor: Supervisor,
        target: BackupTargetId,
        seconds: u64,
        disk: DiskState,
        is_listed: bool,
        reported_index: u64,
        commit_index: u64,
    }

    impl Case {
        fn new() -> Self {
            let mut supervisor = Supervisor::new(Settings::of_test(2));
            let target =
                supervisor.add_backup_target(Duration::ZERO, "place".to_owned(), true, SECOND);
            supervisor.backups[0].ready_at = Duration::ZERO;
            Self {
                supervisor,
                target,
                seconds: 0,
                disk: DiskState::Healthy,
                is_listed: true,
                reported_index: 0,
                commit_index: 0,
            }
        }

        /// Runs some seconds in which the others report these roles. Returns whether it uploads.
        fn run(&mut self, seconds: u64, roles: &[(u64, BackupRole)]) -> bool {
            let others = [1, 3].map(|id| Member { id: MemberId(id), ..Member::default() });
            for _ in 0..seconds {
                self.seconds += 1;
                let now = Duration::from_secs(self.seconds);
                for id in [1, 3] {
                    let report =
                        roles.iter().find(|entry| entry.0 == id).map(|(_, role)| PeerReport {
                            backups: ["place", "own"].map(|place| (place.to_owned(), *role)).into(),
                            restorable_indexes: ["place", "own"]
                                .map(|place| (place.to_owned(), self.reported_index))
                                .into(),
                            ..PeerReport::default()
                        });
                    self.supervisor.note_report(now, id, report);
                }
                let seen = Observations {
                    is_serving_learner: false,
                    serves: true,
                    has_leader: true,
                    commit_index: self.commit_index,
                    disk: self.disk,
                    has_corrupt_alarm: false,
                    wall_clock: now,
                    is_listed: self.is_listed,
                    others: &others,
                };
                self.supervisor.step(now, &seen);
            }
            self.supervisor.uploads(self.target)
        }

        fn note(&mut self, event: BackupEvent) {
            self.supervisor.note_backup_event(self.target, event);
        }
    }

    #[test]
    fn the_lowest_member_that_can_begins_after_a_quiet_time() {
        let begins = |seconds, disk, others: &[(u64, BackupRole)]| {
            let mut case = Case { disk, ..Case::new() };
            assert!(!case.run(10, &[(3, Shipping(1))]));
            case.run(seconds, others)
        };
        assert!(begins(3, DiskState::Healthy, &[(1, Unable), (3, Standby)]));
        assert!(!begins(2, DiskState::Healthy, &[]));
        assert!(!begins(9, DiskState::Healthy, &[(1, Standby)]));
        assert!(!begins(9, DiskState::Stalled, &[]));
    }

    #[test]
    fn a_member_that_has_just_started_lets_the_others_go_first() {
        let started = || {
            let mut case = Case::new();
            case.supervisor.backups.clear();
            case.supervisor.add_backup_target(Duration::ZERO, "place".to_owned(), true, SECOND);
            case
        };
        assert!(started().run(3, &[(1, Unable), (3, Unable)]));
        let mut case = started();
        assert!(!case.run(5, &[(3, Standby)]));
        assert_eq!(case.supervisor.backup_roles()["place"], Unable);
        assert!(case.run(1, &[(3, Standby)]));
    }

    #[test]
    fn after_an_election_a_member_asks_the_others_before_it_begins() {
        let mut case = Case::new();
        assert!(!case.run(10, &[(1, Standby)]));
        case.supervisor.note_leader(Duration::from_secs(10), 3);
        assert!(!case.run(2, &[]) && case.run(1, &[]));
    }

    #[test]
    fn a_member_that_has_no_data_yet_or_stops_leaves_the_uploads_to_the_others() {
        let mut case = Case { is_listed: false, ..Case::new() };
        assert!(!case.run(10, &[]));
        assert_eq!(case.supervisor.backup_roles()["place"], Unable);
        case.is_listed = true;
        assert!(!case.run(1, &[(3, Shipping(1))]));
        assert_eq!(case.supervisor.backup_roles()["place"], Standby);
        case.supervisor.note_stop();
        assert_eq!(case.supervisor.backup_roles()["place"], Unable);
    }

    #[test]
    fn of_two_uploaders_the_younger_or_failing_one_ends() {
        let goes_on = |event, other| {
            let mut case = Case::new();
            assert!(case.run(3, &[]));
            case.note(event);
            case.run(1, &[other])
        };
        let works = |other| goes_on(BackupEvent::UploadsWork, other);
        assert!(works((1, Shipping(3001))) && works((3, Shipping(3000))));
        assert!(!works((3, Shipping(2999))) && !works((1, Shipping(3000))));
        let fails = |other| goes_on(BackupEvent::UploadsFail, other);
        assert!(!fails((3, Shipping(9000))) && fails((1, Standby)));
    }

    #[test]
    fn the_restorable_index_is_the_highest_of_those_that_share_the_target() {
        let mut case = Case::new();
        let own =
            case.supervisor.add_backup_target(Duration::ZERO, "own".to_owned(), false, SECOND);
        assert!(case.run(3, &[]));
        case.note(BackupEvent::Restorable(Some(5)));
        for (reported, known) in [(3, 5), (9, 9), (7, 7)] {
            case.reported_index = reported;
            case.run(1, &[(1, Unable)]);
            assert_eq!(case.supervisor.backup_health(case.target).restorable_index, Some(known));
        }
        assert_eq!(case.supervisor.restorable_indexes(), [("place".to_owned(), 5)].into());
        assert_eq!(case.supervisor.backup_health(own).restorable_index, None);
    }

    #[test]
    fn a_backup_is_overdue_by_the_oldest_entry_that_no_restore_reaches() {
        let mut case = Case::new();
        let mut overdue_after = |seconds, commit_index, reported_index| {
            (case.commit_index, case.reported_index) = (commit_index, reported_index);
            case.run(seconds, &[(1, Shipping(1))]);
            case.supervisor.backup_health(case.target).overdue.as_secs()
        };
        assert_eq!(overdue_after(100, 5, 5), 0);
        assert_eq!(overdue_after(10, 6, 5), 8);
        assert_eq!(overdue_after(10, 7, 5), 18);
        assert_eq!(overdue_after(1, 7, 6), 9);
        assert_eq!(overdue_after(1000, 8, 6), 1009);
        assert_eq!(overdue_after(1, 8, 8), 0);
    }

    #[test]
    fn uploads_that_get_no_further_leave_the_turn_to_another_member() {
        let mut case = Case::new();
        assert!(case.run(3, &[]));
        let mut is_able_after = |seconds, commit_index, uploaded: Option<Option<u64>>| {
            uploaded.into_iter().for_each(|index| case.note(BackupEvent::Restorable(index)));
            case.commit_index = commit_index;
            assert!(case.run(seconds, &[]));
            case.supervisor.backup_roles()["place"] != Unable
        };
        assert!(is_able_after(290, 5, None) && !is_able_after(20, 5, None));
        assert!(is_able_after(290, 5, Some(None)), "a part of its first base was uploaded");
        assert!(is_able_after(1000, 5, Some(Some(5))), "it has nothing to upload");
        assert!(is_able_after(15, 6, None) && !is_able_after(5, 6, None));
        assert!(!case.run(1, &[(3, Shipping(u64::MAX))]));
    }

    #[test]
    fn nothing_is_pruned_from_a_failed_rehearsal_until_one_passes() {
        let mut case = Case::new();
        let mut prunes_after = |event| {
            case.note(event);
            case.supervisor.take_prune(case.target)
        };
        assert!(prunes_after(BackupEvent::PruneDue) && !prunes_after(BackupEvent::RehearsalPassed));
        assert!(!prunes_after(BackupEvent::RehearsalFailed));
        assert!(!prunes_after(BackupEvent::PruneDue) && !prunes_after(BackupEvent::UploadsFail));
        assert!(prunes_after(BackupEvent::RehearsalPassed));
    }
}

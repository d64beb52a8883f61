//! The next step of a member that has no data, or must not use it. This is pure.

mod no_quorum;
mod removal;

use pintle_state::{Member, MemberId};

use super::answers::{Answer, Answers, MemberList, NoQuorum, Quorum, count_unlisted_voters};
use super::marker::{Loss, Marker, Role, Stage};
use crate::Bootstrap;
use crate::quorum::quorum;
use crate::storage::founding::Founding;
pub(super) use removal::OldData;

/// The identity of a member, and the changes that its options allow.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Policy {
    /// The name of the member.
    pub name: String,
    /// Its advertised peer URLs.
    pub peer_urls: Vec<String>,
    /// The id that this process reports at its peer URLs.
    pub process_id: u64,
    /// Whether it adds itself to a cluster that does not list it.
    pub may_add: bool,
    /// The members of the cluster that it may form, including itself; `None` if it forms none.
    pub initial_members: Option<Vec<Member>>,
    /// The URLs of members in its options. Those in its files may be from a copied volume.
    pub given_urls: Vec<String>,
    /// Whether it forms that cluster from a snapshot or a backup.
    pub restores_snapshot: bool,
    /// The reason why it cannot get that data now.
    pub obstacle_to_forming: Option<String>,
    /// Whether it has a password, which a machine must not get just by calling it.
    pub has_password: bool,
    /// `--max-voters`; `None` for no limit.
    pub max_voters: Option<usize>,
    /// Whether it serves clients as a learner, and never asks for a vote.
    pub is_permanent_learner: bool,
    /// Whether it stays a learner if an operator has added it as one.
    pub keeps_added_role: bool,
}

impl Policy {
    /// Returns whether this member may form a cluster, and another one is not among its founders.
    pub fn is_stranger(&self, id: MemberId, url: &str) -> bool {
        let is_founder =
            |founder: &Member| founder.id == id || founder.peer_urls.iter().any(|own| own == url);
        self.initial_members.as_ref().is_some_and(|founders| !founders.iter().any(is_founder))
    }

    /// Returns the policy with the peer URLs of an entry that was added for this member in another
    /// spelling, such as a name for its address. All of them must lead to this very process. The
    /// entry must never have started, unless with the log that the member has.
    pub(super) fn as_added(&self, answers: &Answers, unserved_id: Option<u64>) -> Option<Policy> {
        if answers.lists().any(|list| list.member_at(&self.peer_urls).is_some()) {
            return None;
        }
        let leads_here = |url: &String| {
            let status = answers.status_at(std::slice::from_ref(url));
            status.is_some_and(|status| status.process_id == self.process_id)
        };
        let is_own = |entry: &&Member| {
            let is_free = !entry.is_started() || Some(entry.id.0) == unserved_id;
            is_free && !entry.peer_urls.is_empty() && entry.peer_urls.iter().all(leads_here)
        };
        let served = answers.lists().filter(|list| list.has_served());
        let entry = served.flat_map(|list| &list.members).find(is_own)?;
        Some(Policy { peer_urls: entry.peer_urls.clone(), ..self.clone() })
    }

    /// Returns the id of the cluster that this member may form.
    pub fn initial_cluster_id(&self) -> Option<u64> {
        let members = self.initial_members.as_ref()?;
        Some(pintle_state::cluster_id(members.iter().map(|member| member.id)))
    }
}

/// A step that involves other members, or the start.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Remove the old id of this member.
    Remove(MemberId),
    /// Add a learner with the peer URLs of this member.
    AddLearner,
    /// Set the peer URLs of this voter to those that it has. Once the others have committed that,
    /// a quorum of them has every entry that it may have acknowledged before it was wiped.
    Update(Member),
    /// Start the member.
    Start(Bootstrap),
    /// Start with this id, which an operator has added, if the checks of etcd's procedure pass.
    /// They need only peer URLs.
    StartAsAdded(MemberId),
    /// Begin again as after a start, because the removal of this member is void.
    Restart,
    /// Ask again later, for this reason.
    Wait(WaitKind, String),
    /// Exit with an error, for this reason.
    Refuse(String),
    /// Exit as a removed member, with this advice.
    Leave(String),
}

impl Action {
    fn wait(reason: String) -> Self {
        Self::Wait(WaitKind::Other, reason)
    }
}

/// The kinds of waits that an operator has to tell apart.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WaitKind {
    /// A new member would stay a learner, which `--max-learners` does not allow safely.
    WouldStayLearner,
    /// All places for learners are taken.
    NoPlaceForLearner,
    /// The member was removed, and nobody has asked for its return.
    StaysOut,
    /// Its files may have writes that the cluster lacks.
    KeepsFiles,
    /// It keeps its files because `--force-new-cluster` may have removed it.
    MayBeForcedOut,
    /// Any other reason.
    Other,
}

/// The state of the deciding member.
#[derive(Default)]
pub(super) struct Local<'a> {
    pub(super) marker: Option<&'a Marker>,
    /// The id in its log, if that is of a learner that has not served.
    pub(super) unserved_id: Option<u64>,
    /// The voter for which an [`Action::Update`] has succeeded.
    pub(super) updated: Option<MemberId>,
    /// Whether it replaces itself after a loss of data.
    pub(super) may_replace: bool,
    /// `--rejoin-if-removed`.
    pub(super) may_return: bool,
    /// Whether the start of this process is a sign that the member is wanted after a removal.
    pub(super) is_wanted: bool,
    /// Whether another member has said that the id in its usable files was removed.
    pub(super) is_removed: bool,
    /// Whether the members that have reported its removal are now empty, or list it again.
    pub(super) is_removal_void: bool,
    /// The last id that this process has seen at its URLs, unless it has asked for its removal.
    pub(super) kept_id: Option<MemberId>,
    /// The last id whose removal this process has asked for.
    pub(super) given_up_id: Option<MemberId>,
    pub(super) old_data: Option<&'a OldData>,
    /// The founding that its files have recorded.
    pub(super) founding: Option<Founding>,
    /// Whether it has a log or a db file.
    pub(super) has_files: bool,
    /// `--force-new-cluster`.
    pub(super) is_forced: bool,
    /// `--strict-reconfig-check`, which the others probably have too.
    pub(super) is_strict: bool,
    /// Whether it has seen a removal within `--rejoin-delay`.
    pub(super) is_delayed: bool,
    /// Whether a voter has left the list in this round, so that its answer may be from before.
    pub(super) has_voter_left: bool,
    /// Whether it has waited long enough for the calls of an existing cluster.
    pub(super) has_listened: bool,
    /// Whether this process has asked for the addition of a learner.
    pub(super) has_added: bool,
    /// The Unix time in seconds, or the next one that names no old copy of the files.
    pub(super) time: u64,
}

/// Any step.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    Act(Action),
    /// Write this marker.
    Record(Marker),
    /// Move the old files aside, then write this marker.
    MoveFiles(Marker),
}

/// The next step, or the action that ends this round early.
type Decision = Result<Step, Action>;

pub(super) fn decide(policy: &Policy, local: &Local<'_>, answers: &Answers) -> Step {
    Round { policy, local, answers }.decide().unwrap_or_else(Step::Act)
}

/// The reason why a member could not replace itself after a loss of its data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum NotReplaceable {
    #[error(transparent)]
    NoQuorum(NoQuorum),
    #[error("the other voters are too few for a quorum: add members")]
    TooFewVoters,
    /// It would wait or refuse to start, with this message.
    #[error("{0}")]
    WouldWait(String),
}

/// Checks that a member that runs could replace itself if it lost its data now. It takes the same
/// decision as then, from the answers that it gets now.
pub fn check_replaceable(policy: &Policy, answers: &Answers) -> Result<(), NotReplaceable> {
    let list =
        &answers.quorum.as_ref().map_err(|reason| NotReplaceable::NoQuorum(reason.clone()))?.list;
    let own = list.member_at(&policy.peer_urls);
    if list.voters().filter(|voter| Some(*voter) != own).count() < quorum(list.voters().count()) {
        return Err(NotReplaceable::TooFewVoters);
    }
    // It would wait then, and so list no members.
    let mut answers = answers.clone();
    let own_answers =
        answers.at_urls.iter_mut().filter(|answer| policy.peer_urls.contains(&answer.url));
    own_answers.for_each(|answer| answer.list = None);
    let local = Local { may_replace: true, ..Local::default() };
    match decide(policy, &local, &answers) {
        Step::Act(Action::Wait(_, reason) | Action::Refuse(reason)) => {
            Err(NotReplaceable::WouldWait(reason))
        }
        _ => Ok(()),
    }
}

struct Round<'a> {
    policy: &'a Policy,
    local: &'a Local<'a>,
    answers: &'a Answers,
}

impl Round<'_> {
    fn decide(&self) -> Decision {
        self.check_same_founding()?;
        self.check_wanted()?;
        self.check_no_other_process()?;
        match &self.answers.quorum {
            Ok(quorum) => self.with_quorum(quorum),
            Err(NoQuorum(reason)) => self.without_quorum(reason),
        }
    }

    fn with_quorum(&self, quorum: &Quorum) -> Decision {
        let Policy { name, peer_urls, .. } = self.policy;
        let list = &quorum.list;
        self.check_may_join(list)?;
        let entry = list.member_at(peer_urls);
        if let Some(namesake) =
            list.members.iter().find(|other| other.name == *name && Some(*other) != entry)
        {
            return Err(Action::Refuse(format!(
                "the name {name:?} is in use by the member {} at {}: set another --name, or remove \
                 that member. If it is this one, give that URL to --initial-advertise-peer-urls",
                namesake.id,
                namesake.peer_urls.join(",")
            )));
        }
        if let Some(id) = self.local.unserved_id {
            return self.resume(id, entry, quorum);
        }
        match (self.local.marker.map(|marker| &marker.stage), entry) {
            (Some(Stage::Lost(loss)), _) => self.give_up(loss, entry, quorum),
            (Some(Stage::Removing(loss)), _) => self.remove(loss, entry, quorum),
            (_, Some(entry)) if entry.client_urls.is_empty() => self.take(entry, quorum),
            (_, Some(entry)) => self.replace(entry, quorum, "it has no data"),
            (_, None) => self.add(quorum),
        }
    }

    fn loss(&self) -> Option<&Loss> {
        self.local.marker.and_then(Marker::loss)
    }

    fn new_loss(&self, id: u64, reason: &str) -> Loss {
        Loss::new(Some(id), reason.to_owned(), self.local.marker)
    }

    /// Returns the marker for a stage. Each decision to give files up names a new place for them.
    fn marker(&self, stage: Stage, list: &MemberList) -> Marker {
        let previous = self.local.marker.filter(|_| !matches!(stage, Stage::Removing(_)));
        let time = previous.map_or(self.local.time, |marker| marker.time);
        Marker { stage, cluster_id: Some(list.cluster_id), time }
    }

    fn record(&self, stage: Stage, list: &MemberList) -> Step {
        Step::Record(self.marker(stage, list))
    }

    /// Returns the step of a learner that was stopped before it had served with the id in its log.
    /// If that id has served since, another disk may have its votes and acknowledgements.
    ///
    /// As long as the id has no vote, the member begins its join again. Its log stays usable until
    /// the removal is committed, in case an operator promotes the id first.
    fn resume(&self, id: u64, entry: Option<&Member>, quorum: &Quorum) -> Decision {
        let reason = "its files have never served with their id";
        let has_asked_for_removal = self.loss().is_some_and(|loss| loss.id == Some(id));
        match entry.filter(|entry| entry.id.0 == id) {
            Some(own) if own.client_urls.is_empty() => self.take(own, quorum),
            Some(own) if own.is_learner => {
                self.check_replacement(own, quorum)?;
                self.check_voters_for_addition(&quorum.list)?;
                Ok(match has_asked_for_removal {
                    true => Step::Act(Action::Remove(own.id)),
                    false => {
                        self.record(Stage::Unserved(Some(self.new_loss(id, reason))), &quorum.list)
                    }
                })
            }
            Some(own) => self.replace(own, quorum, reason),
            None => {
                let reason = format!("its id {} was removed before it has served", MemberId(id));
                let is_own_removal = has_asked_for_removal && entry.is_none();
                let stage = if is_own_removal { Stage::Removing } else { Stage::Lost };
                Ok(self.record(stage(self.new_loss(id, &reason)), &quorum.list))
            }
        }
    }

    /// Checks that enough voters run for `--strict-reconfig-check` to accept a new learner. One
    /// that waits to replace itself counts too, because it may need the place of this learner.
    fn check_voters_for_addition(&self, list: &MemberList) -> Result<(), Action> {
        let voters = list.voters().count();
        let answering =
            list.voters().filter(|voter| self.answers.at(&voter.peer_urls).next().is_some());
        let has_enough = voters == 1 || answering.count() >= quorum(voters + 1);
        if has_enough || !self.local.is_strict {
            return Ok(());
        }
        Err(Action::wait(
            "this learner needs a new id, and too few voters run to add one: start the others. If \
             it has never run on another disk, you can instead start it once with the state \
             existing, and without --join, --auto-rejoin and --rejoin-if-removed"
                .to_owned(),
        ))
    }

    /// Decides whether the member gives up files whose id must not start again. They stay in their
    /// place until it is certain that the member can join.
    fn give_up(&self, loss: &Loss, entry: Option<&Member>, quorum: &Quorum) -> Decision {
        if let Some(own) = entry.filter(|entry| loss.id.is_none_or(|id| id == entry.id.0)) {
            if self.local.is_removed {
                let reason = "one member says that this one was removed, but a quorum lists it: \
                              stop the machine that was forced, or is from an earlier cluster";
                return Err(Action::Refuse(reason.to_owned()));
            }
            self.check_cluster_is_newer(quorum)?;
            return self.replace(own, quorum, &loss.reason);
        }
        self.check_cluster_has_data(loss, quorum)?;
        let mut loss = loss.clone();
        match entry {
            None => {
                self.check_options_lead_to(&quorum.list)?;
                self.check_no_delay()?;
                self.check_addition(quorum, &self.policy.peer_urls)?;
            }
            Some(newer) if newer.is_started() => {
                self.check_replacement(newer, quorum)?;
                // The newer id may not have got the vote back yet.
                let mut voters = self.local.old_data.iter().flat_map(|old| old.members.voters());
                if voters.any(|voter| Some(voter.id.0) == loss.id) {
                    loss.role = Role::Voter;
                }
            }
            Some(unused) => {
                self.check_unused(unused, quorum)?;
                if self.policy.keeps_added_role {
                    loss.role = loss.role.max(Role::Learner);
                }
            }
        }
        Ok(self.record(Stage::Removing(loss), &quorum.list))
    }

    /// Removes the old id, and then moves its files aside.
    fn remove(&self, loss: &Loss, entry: Option<&Member>, quorum: &Quorum) -> Decision {
        if let Some(own) = entry.filter(|entry| loss.id == Some(entry.id.0)) {
            self.check_replacement(own, quorum)?;
            return Ok(Step::Act(Action::Remove(own.id)));
        }
        Ok(Step::MoveFiles(self.marker(Stage::Joining(Some(loss.clone())), &quorum.list)))
    }

    fn check_no_delay(&self) -> Result<(), Action> {
        let reason = "a member was just removed, so this one waits for --rejoin-delay in case the \
                      cluster is being made smaller. To let it join now, restart it (in \
                      Kubernetes, delete its pod)";
        if self.local.is_delayed { Err(Action::wait(reason.to_owned())) } else { Ok(()) }
    }

    /// Begins to replace the entry of this member.
    fn replace(&self, entry: &Member, quorum: &Quorum, reason: &str) -> Decision {
        self.check_replacement(entry, quorum)?;
        let mut loss = self.new_loss(entry.id.0, reason);
        if !entry.is_learner {
            loss.role = Role::Voter;
        } else if entry.is_started() {
            loss.role = loss.role.max(Role::Learner);
        }
        Ok(self.record(Stage::Removing(loss), &quorum.list))
    }

    /// Checks that the entry is this member's, and that it could be added again afterwards.
    fn check_replacement(&self, entry: &Member, quorum: &Quorum) -> Result<(), Action> {
        let (id, Policy { name, peer_urls, .. }) = (entry.id, self.policy);
        let is_still_joining = entry.is_learner && self.local.unserved_id == Some(id.0);
        if !self.local.may_replace && !is_still_joining {
            return Err(Action::Refuse(format!(
                "member {id} has already been bootstrapped (it has lost its data directory, or was \
                 given another one: bring that back, or start it with --auto-rejoin)"
            )));
        }
        let has_own_urls = entry.peer_urls.iter().all(|url| peer_urls.contains(url));
        if !has_own_urls || (entry.is_started() && entry.name != *name) {
            return Err(Action::Refuse(format!(
                "a peer URL of this member belongs to the member {id} with the name {:?} and the \
                 URLs {}: use that name and these URLs to replace it, or other URLs",
                entry.name,
                entry.peer_urls.join(",")
            )));
        }
        self.check_addition(quorum, &entry.peer_urls)?;
        self.answers.check_reached(&quorum.list, entry).map_err(Action::wait)
    }

    fn add(&self, quorum: &Quorum) -> Decision {
        if let Some(id) = self.local.kept_id {
            let loss = self.new_loss(id.0, &format!("its id {id} was removed while it waited"));
            return Ok(self.record(Stage::Lost(loss), &quorum.list));
        }
        let was_member = self.loss().is_some();
        if !self.policy.may_add && !was_member {
            return Err(Action::Refuse(format!(
                "the cluster lists no member at the peer URLs {}: start this one with --join to add \
                 it",
                self.policy.peer_urls.join(",")
            )));
        }
        self.check_addition(quorum, &self.policy.peer_urls)?;
        if self.loss().is_none_or(|loss| loss.role != Role::Voter) {
            self.check_no_delay()?;
        }
        if !was_member && self.stays_learner(&quorum.list) {
            self.check_role_is_certain(&quorum.list)?;
            self.check_own_limit(&quorum.list)?;
            self.check_spare_place(&quorum.list)?;
        }
        if self.policy.keeps_added_role && self.local.marker.is_none() {
            // After a restart, this tells the own entry from one that an operator has added.
            return Ok(self.record(Stage::Joining(None), &quorum.list));
        }
        Ok(Step::Act(Action::AddLearner))
    }

    fn stays_learner(&self, list: &MemberList) -> bool {
        let voters = list.voters().count()
            + count_unlisted_voters(&self.answers.at_urls, list)
            + usize::from(self.local.has_voter_left);
        self.policy.is_permanent_learner || self.policy.max_voters.is_some_and(|max| voters >= max)
    }

    /// Checks that a new machine that finds no free vote is not the spare for a voter that is down.
    fn check_role_is_certain(&self, list: &MemberList) -> Result<(), Action> {
        let silent = list.voters().find(|voter| self.answers.at(&voter.peer_urls).next().is_none());
        match silent.filter(|_| !self.policy.is_permanent_learner) {
            Some(Member { id, name, .. }) => Err(Action::wait(format!(
                "the cluster has --max-voters voters, but {name} does not answer: start it, or \
                 give its vote to this member with `pintle member remove {id}`"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that a new member that will stay a learner accepts as many learners as the voters. It
    /// may be off when further ones are added, and would reject them later.
    fn check_own_limit(&self, list: &MemberList) -> Result<(), Action> {
        let own = self.answers.status_at(&self.policy.peer_urls);
        let lowest = self.answers.voter_statuses(list).map(|status| status.max_learners).min();
        match own.map(|own| own.max_learners).zip(lowest) {
            Some((own, lowest)) if own < lowest => Err(Action::Wait(
                WaitKind::WouldStayLearner,
                format!(
                    "this member would stay a learner with --max-learners={own}, but the voters have \
                 {lowest}: give all members the same value"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// Checks that a new member that will stay a learner leaves a place for one that heals.
    fn check_spare_place(&self, list: &MemberList) -> Result<(), Action> {
        if !self.local.may_replace
            && !self.answers.voter_statuses(list).any(|status| status.auto_rejoin)
        {
            return Ok(());
        }
        self.answers.check_learner_places(list, &self.policy.peer_urls, 2).map_err(|reason| {
            Action::Wait(
                WaitKind::WouldStayLearner,
                format!(
                    "this member would stay a learner, and a member that loses its data could not \
                 replace itself then. Beside this one, {reason}"
                ),
            )
        })
    }

    /// Checks that a learner with these URLs of this member can be added.
    fn check_addition(&self, quorum: &Quorum, urls: &[String]) -> Result<(), Action> {
        if self.answers.at(urls).next().is_none() {
            return Err(Action::wait(format!(
                "this member does not reach itself at {}: check --initial-advertise-peer-urls",
                urls.join(",")
            )));
        }
        check_no_obstacle(quorum)?;
        self.check_no_alarm(quorum)?;
        self.answers
            .check_learner_places(&quorum.list, urls, 1)
            .map_err(|reason| Action::Wait(WaitKind::NoPlaceForLearner, reason))
    }

    /// Checks that this member may have the id of an entry that has never served. The others must
    /// look for it here, or a copy of a machine would take the id that its original has just added.
    fn check_unused(&self, entry: &Member, quorum: &Quorum) -> Result<(), Action> {
        // A learner that goes on with its log changes no members, and already uses its disk space.
        if self.local.unserved_id.is_none() {
            check_no_obstacle(quorum)?;
        }
        self.check_no_alarm(quorum)?;
        self.answers.check_reached(&quorum.list, entry).map_err(Action::wait)
    }

    /// Starts with the id of an entry that has never served.
    fn take(&self, entry: &Member, quorum: &Quorum) -> Decision {
        self.check_unused(entry, quorum)?;
        // Others may have joined in the same moment, so that this one has got the last place.
        let is_first_id =
            self.local.marker.is_none_or(|marker| marker.stage == Stage::Joining(None));
        let is_new = self.local.has_added && is_first_id && entry.is_learner;
        let has_last_place =
            self.stays_learner(&quorum.list) && self.check_spare_place(&quorum.list).is_err();
        // A removal that it has asked for may still be committed.
        if is_new && (has_last_place || self.local.given_up_id == Some(entry.id)) {
            return Ok(Step::Act(Action::Remove(entry.id)));
        }
        if !entry.is_learner && self.local.updated != Some(entry.id) {
            return Ok(Step::Act(Action::Update(entry.clone())));
        }
        Ok(self.start_as(entry, &quorum.list))
    }

    fn start_as(&self, entry: &Member, list: &MemberList) -> Step {
        let is_unserved = entry.is_learner || self.local.unserved_id.is_some();
        let loss = self.loss().cloned();
        let stage = if is_unserved { Stage::Unserved(loss) } else { Stage::Joining(loss) };
        let needs_marker = match self.local.marker {
            Some(marker) => marker.stage != stage,
            // Without a marker, a learner starts as in etcd, and asks for no vote.
            None => !entry.is_learner || !self.policy.keeps_added_role,
        };
        if needs_marker {
            return self.record(stage, list);
        }
        let MemberList { cluster_id, members } = list.clone();
        Step::Act(Action::Start(Bootstrap::Join { cluster_id, member_id: entry.id.0, members }))
    }

    fn check_may_join(&self, list: &MemberList) -> Result<(), Action> {
        if self.local.is_forced {
            let reason = "--force-new-cluster is set, so this member would remove all others at \
                          its next start: remove the option to let it join";
            return Err(Action::Refuse(reason.to_owned()));
        }
        self.check_cluster_id(list)
    }

    fn check_cluster_id(&self, list: &MemberList) -> Result<(), Action> {
        match self.local.marker.and_then(|marker| marker.cluster_id) {
            Some(own) if own != list.cluster_id => Err(Action::Refuse(format!(
                "the files of this member belong to the cluster {own:x}, but the others form the \
                 cluster {:x}. The files may be the only copy of its data: to join the others, \
                 move the data directory and any --wal-dir away",
                list.cluster_id
            ))),
            _ => Ok(()),
        }
    }

    fn check_no_other_process(&self) -> Result<(), Action> {
        // As with etcd, the URL of a sole founder may still lead to the container that it replaces.
        let is_sole = self.policy.initial_members.as_ref().is_some_and(|all| all.len() == 1);
        let starts_empty = self.local.marker.is_none() && !self.policy.restores_snapshot;
        let has_others = self.answers.lists().any(|list| list.members.len() > 1);
        if is_sole && starts_empty && !has_others && self.answers.quorum.is_err() {
            return Ok(());
        }
        let is_own = |answer: &&Answer| {
            answer.status.as_ref().is_some_and(|status| status.process_id == self.policy.process_id)
        };
        match self.answers.at(&self.policy.peer_urls).find(|answer| !is_own(answer)) {
            Some(Answer { url, .. }) => Err(Action::Refuse(format!(
                "another process answers at {url}, the peer URL of this member: stop it, or correct \
                 --initial-advertise-peer-urls"
            ))),
            None => Ok(()),
        }
    }

    /// Checks that this member would get data that nobody doubts. Two equal copies of wrong data
    /// could outvote the last right one.
    fn check_no_alarm(&self, quorum: &Quorum) -> Result<(), Action> {
        // A member that waits, as this one does, has a status but no list.
        let waits = |member: &Member| {
            let answers = || self.answers.at(&member.peer_urls);
            answers().next().is_some()
                && answers().all(|answer| answer.status.is_some() && answer.list.is_none())
        };
        let may_run =
            |id| quorum.list.members.iter().any(|member| member.id == id && !waits(member));
        let may_send_data = |id: &&MemberId| id.0 == 0 || may_run(**id);
        match quorum.corrupt.iter().find(may_send_data) {
            Some(id) => Err(Action::wait(format!(
                "a CORRUPT alarm names the member {id}, so this one might copy wrong data: find \
                 the right data with `pintle diagnose`, then disarm the alarm"
            ))),
            None => Ok(()),
        }
    }
}

/// Checks that this member may change the members, and has room for the data.
fn check_no_obstacle(quorum: &Quorum) -> Result<(), Action> {
    quorum.obstacle.clone().map_or(Ok(()), |obstacle| Err(Action::wait(obstacle)))
}

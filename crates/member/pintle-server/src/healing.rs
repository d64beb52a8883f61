//! A member that joins its cluster and replaces itself. [`pintle_node::rejoin`] decides; this asks
//! the other members, and changes the member list through their client API, which etcd has too.
//!
//! Files in reading order: this one, `questions`, `admin`, `same_process`, `directories`,
//! `waiting_room`, `initial_data`, `initial_snapshot`, `initial_backup`, `mounts`, `final_role`,
//! `readiness`.

mod admin;
mod directories;
mod final_role;
mod initial_backup;
mod initial_data;
mod initial_snapshot;
mod mounts;
mod questions;
mod readiness;
mod same_process;
mod waiting_room;

use std::time::Duration;

use anyhow::{bail, ensure};
use pintle_config::{ClusterState, MemberConfig};
use pintle_node::rejoin::{
    Action, Answer, Answers, DataState, MemberList, Policy, Rejoin, WaitKind,
};
use pintle_node::{Bootstrap, Environment, Fatal, MemberId, Node};
use pintle_peer::Dialer;
use tokio::time::{Instant, sleep};

use crate::bootstrap::{self, ClusterSpec};
use crate::listeners::url_strings;
use crate::part_options::node_options;
use crate::start::BoundMember;
use admin::Admin;
use initial_data::InitialData;
use questions::{Questions, member_list};
use readiness::HealingMetrics;
use waiting_room::WaitingRoom;

/// The pause between two rounds of questions: short at first, and longer once a wait is logged.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
const LONG_PAUSE: Duration = Duration::from_secs(1);
/// Shorter waits are usual: members start at different times, and refuse changes for five seconds
/// after they have connected.
const USUAL_WAIT: Duration = Duration::from_secs(6);
const LOG_INTERVAL: Duration = Duration::from_secs(30);

/// The state that lasts while a member stops and starts again with another id.
pub(crate) struct Healer {
    rejoin: Rejoin,
    admin: Admin,
    process_id: u64,
    /// Serves the client URLs until the member does.
    waiting_room: Option<WaitingRoom>,
    metrics: HealingMetrics,
}

impl Healer {
    /// Returns `None` if the options ask for nothing of this.
    pub(crate) fn new(
        member: &BoundMember,
        environment: &Environment,
    ) -> anyhow::Result<Option<Self>> {
        let config = &member.config;
        if !config.healing.is_on() {
            return Ok(None);
        }
        directories::warn_of_linked_snap_dir(config);
        let wal_dir = directories::separate_wal_dir(&config.data_dir, config.wal_path());
        let options = pintle_node::Options { wal_dir, ..node_options(member, None) };
        Ok(Some(Self {
            admin: Admin::new(config, &member.listeners.peer_tls),
            rejoin: Rejoin::open(environment, options)?,
            process_id: member.process_id,
            waiting_room: None,
            metrics: HealingMetrics::new(),
        }))
    }

    /// Returns whether the member starts with its own log.
    pub(crate) fn can_restart(&mut self) -> Result<bool, Fatal> {
        self.rejoin.can_restart()
    }

    /// Returns whether the member has begun to join, so that it must form no cluster.
    pub(crate) fn is_joining(&self) -> bool {
        self.rejoin.is_in_progress()
    }

    /// Returns whether the member replaces itself for the failure that has stopped it.
    pub(crate) fn heals(&mut self, failure: &Fatal) -> bool {
        self.rejoin.note_damage(failure)
    }

    /// With `--rejoin-if-removed`, asks the others once before the member starts with its own log.
    /// With `--strict-membership` too, fails if they run another cluster without it.
    pub(crate) async fn ask_before_restart(
        &mut self,
        config: &MemberConfig,
        dialer: Dialer,
    ) -> anyhow::Result<()> {
        let Some(ids) = self.rejoin.ids_to_ask_about() else { return Ok(()) };
        let questions = Questions::new(config, dialer, urls_in_options(config).await.into_iter());
        let questions = questions.with_stand_in(MemberList::default());
        let answers = questions.ask_others(&self.admin).await;
        Ok(self.rejoin.note_answers_at_start(ids, &own_peer_urls(config), &answers)?)
    }

    /// Returns whether a member that has stopped for its removal asks if it has a place again.
    pub(crate) fn asks_after_removal(&mut self) -> bool {
        self.rejoin.note_removal()
    }

    /// Returns whether the member asks the others because its id was removed.
    pub(crate) fn is_removed(&self) -> bool {
        self.rejoin.is_removed()
    }

    /// Remembers the peer URLs of the members, to ask them after this one has stopped.
    pub(crate) fn remember_members(&mut self, node: &Node) {
        self.rejoin.note_members(&own_list(node), MemberId(node.member_id()));
    }

    /// Waits until the member has a place in a cluster. `cluster` is `None` with `--join`. Returns
    /// `None` if it starts with its own log. Fails with [`Fatal::Removed`] if it was removed and
    /// stays out.
    pub(crate) async fn find_place(
        &mut self,
        member: &BoundMember,
        cluster: Option<&ClusterSpec>,
        dialer: Dialer,
    ) -> anyhow::Result<Option<Bootstrap>> {
        let BoundMember { config, listeners, .. } = member;
        if config.healing.rejoin.is_automatic && !self.rejoin.is_removed() {
            mounts::check_mounted(config).map_err(anyhow::Error::msg)?;
        }
        let mut data = InitialData::of(config, cluster);
        let mut token = data.as_ref().map(InitialData::token);
        let mut policy = policy(member, cluster, token.as_ref(), self.is_joining()).await?;
        if let Some(reason) = self.rejoin.reason().filter(|_| !self.rejoin.is_removed()) {
            let message = "this member has lost data or its id, and replaces itself";
            tracing::warn!(error = %reason, "{message}");
        }
        self.leave_waiting_room();
        let room = WaitingRoom::open(listeners, self.rejoin.status(&policy))?;
        let mut log = WaitLog::new("waiting to join the cluster");
        loop {
            let questions = self.questions(config, cluster, dialer.clone())?;
            let mut answers = room.add_requests(questions.ask_all(&mut self.admin).await);
            let may_form = !self.is_joining() && policy.initial_members.is_some();
            if may_form && answers.quorum.is_err() {
                answers.strangers =
                    questions.ask_strangers(&self.admin, room.strangers(&policy)).await;
            }
            if let Some(InitialData::Backup(backup)) = &mut data
                && may_form
                && answers.quorum.is_err()
            {
                backup.refresh(config);
                if token != Some(backup.token()) {
                    token = Some(backup.token());
                    policy = self::policy(member, cluster, token.as_ref(), false).await?;
                }
                policy.obstacle_to_forming = backup.obstacle().map(str::to_owned);
            }
            let action = match self.rejoin.next_action(&policy, &answers)? {
                Action::StartAsAdded(id) => check_added(config, &dialer, id, &answers).await,
                action => action,
            };
            room.set_status(self.rejoin.status(&policy));
            let reason = match action {
                Action::Start(bootstrap) => {
                    log_start(&bootstrap, &answers);
                    self.waiting_room = Some(room.keep_client_urls());
                    if let Some(data) = data {
                        let forms_cluster = matches!(bootstrap, Bootstrap::New { .. });
                        data.restore_if(forms_cluster, config, dialer).await?;
                    }
                    return Ok(Some(bootstrap));
                }
                Action::Restart if self.starts_with_own_log()? => return Ok(None),
                Action::Restart => continue,
                Action::Refuse(reason) => bail!(reason),
                Action::Leave(reason) => bail!(stay_out(&reason)),
                Action::Wait(_, reason) => reason,
                change => match self.change_members(config, change).await {
                    Ok(()) => continue,
                    Err(reason) => reason,
                },
            };
            room.set_reason(&reason, may_form && questions.is_unformed(&answers).await);
            log.pause_at_most(longest_pause(&answers), reason).await;
        }
    }

    /// Announces that a removal is void. Returns whether the member's files allow it to start.
    fn starts_with_own_log(&mut self) -> Result<bool, Fatal> {
        tracing::warn!(
            "starting again, because no member confirms the removal of this one, and one is empty \
             or lists it"
        );
        self.rejoin.can_restart()
    }

    /// Returns whether the client URLs say that the member waits.
    pub(crate) fn has_waiting_room(&self) -> bool {
        self.waiting_room.is_some()
    }

    /// Ends the answers at the client URLs that say that the member waits.
    pub(crate) fn leave_waiting_room(&mut self) {
        self.waiting_room = None;
    }

    fn questions<'a>(
        &self,
        config: &'a MemberConfig,
        cluster: Option<&ClusterSpec>,
        dialer: Dialer,
    ) -> anyhow::Result<Questions<'a>> {
        let urls = given_urls(config, cluster).into_iter();
        let mut questions = Questions::new(config, dialer, urls.chain(self.rejoin.known_urls()));
        if self.is_removed() {
            ensure!(!questions.knows_no_other_member(), Fatal::Removed);
            questions = questions.with_stand_in(MemberList::default());
        }
        if questions.knows_no_other_member()
            && (config.healing.rejoin.is_automatic || !config.healing.join.is_empty())
        {
            bail!(
                "this member has no usable data ({}), and its options name no other member: set \
                 --join to the URLs of the others. To form a cluster of one, start it without \
                 --auto-rejoin and --join",
                self.rejoin.reason().unwrap_or("there is no log")
            );
        }
        let questions = questions.by_process(self.process_id).in_cluster(self.rejoin.cluster_id());
        Ok(questions.about_removal_of(self.rejoin.ids_to_ask_about()))
    }

    async fn change_members(
        &mut self,
        config: &MemberConfig,
        change: Action,
    ) -> Result<(), String> {
        match change {
            Action::Remove(id) => {
                self.admin.check_no_twin(id, &config.advertise.client).await?;
                self.admin.remove(id).await?;
                let reason = self.rejoin.reason().unwrap_or("it had the last place for a learner");
                tracing::warn!(
                    "removed-member-id" = %id,
                    reason,
                    "removed the old id of this member from the cluster"
                );
            }
            Action::AddLearner => {
                self.admin.add_learner(&own_peer_urls(config)).await?;
                tracing::info!("added this member to the cluster as a learner");
            }
            Action::Update(entry) => {
                self.admin.update(&entry).await?;
                self.rejoin.note_update(entry.id);
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the problems with the files that the options of joining name.
pub fn check_healing_files(config: &MemberConfig) -> Vec<String> {
    let admin = Admin::new(config, &config.tls.peer);
    let credentials = admin.check_tls().and_then(|()| admin.read_user());
    // A member that has data ignores the snapshot and the backup.
    let is_new = !config.member_dir().exists();
    let snapshot = config.healing.initial_snapshot.as_deref().filter(|_| is_new);
    let snapshot = snapshot.and_then(|path| initial_snapshot::verify_file(path).err());
    let backup = config.healing.initial_backup.as_ref().filter(|_| is_new);
    let backup = backup.and_then(|url| initial_backup::open_store(config, url).err());
    let credentials = credentials.err().filter(|_| config.healing.is_on());
    [credentials, snapshot, backup].into_iter().flatten().collect()
}

/// Returns the start of a member that an operator has added with this id, if it passes the checks
/// of etcd's procedure. Otherwise the member goes on waiting for the client URLs of the others.
async fn check_added(
    config: &MemberConfig,
    dialer: &Dialer,
    id: MemberId,
    answers: &Answers,
) -> Action {
    let checked = async {
        bootstrap::without_wal(config, dialer, &bootstrap::resolve_cluster(config).await?).await
    };
    let problem = match pintle_logging::silenced(checked).await {
        Ok(start @ Bootstrap::Join { member_id, .. }) if member_id == id.0 => {
            return Action::Start(start);
        }
        Ok(_) => "it leads to another entry".to_owned(),
        Err(error) => error.to_string(),
    };
    let no_quorum = answers.quorum.as_ref().err().map_or("", |reason| &reason.0);
    let reason = format!(
        "{no_quorum}. To join by peer URLs alone, it needs the --initial-cluster that `member add` \
         has printed ({problem})"
    );
    Action::Wait(WaitKind::Other, reason)
}

/// `restored_token` is the token of a cluster that is formed from a snapshot or a backup.
async fn policy(
    member: &BoundMember,
    cluster: Option<&ClusterSpec>,
    restored_token: Option<&String>,
    is_joining: bool,
) -> anyhow::Result<Policy> {
    let BoundMember { config, process_id, .. } = member;
    let state = config.bootstrap.state;
    let mut initial_members = None;
    let may_form = |cluster: &&ClusterSpec| match state {
        _ if is_joining => false,
        ClusterState::New => true,
        ClusterState::Auto => bootstrap::is_among(config, &cluster.members),
        ClusterState::Existing => false,
    };
    if let Some(cluster) = cluster.filter(may_form) {
        let token = restored_token.unwrap_or(&cluster.token);
        initial_members = Some(bootstrap::initial_members(config, cluster, token).await?);
    }
    Ok(Policy {
        may_add: cluster.is_none() || state == ClusterState::Auto,
        initial_members,
        given_urls: given_urls(config, cluster),
        restores_snapshot: restored_token.is_some(),
        ..identity(config, *process_id)
    })
}

/// Returns the URLs of the initial members, and those of `--join`.
fn given_urls(config: &MemberConfig, cluster: Option<&ClusterSpec>) -> Vec<String> {
    let initial = cluster.iter().flat_map(|cluster| cluster.members.members().values());
    initial.flatten().chain(&config.healing.join).map(ToString::to_string).collect()
}

/// Returns the policy of a member that neither forms a cluster nor is new to one.
fn identity(config: &MemberConfig, process_id: u64) -> Policy {
    Policy {
        name: config.name.clone(),
        peer_urls: own_peer_urls(config),
        process_id,
        has_password: config.healing.user.is_some(),
        max_voters: config.healing.max_voters,
        is_permanent_learner: config.healing.is_permanent_learner(),
        keeps_added_role: config.healing.keeps_added_role,
        ..Policy::default()
    }
}

fn own_peer_urls(config: &MemberConfig) -> Vec<String> {
    url_strings(&config.advertise.peer).into_iter().map(str::to_owned).collect()
}

fn own_list(node: &Node) -> MemberList {
    member_list(node.cluster_id(), node.membership().list())
}

/// Returns the URLs at which a member without data would look for the others.
async fn urls_in_options(config: &MemberConfig) -> Vec<String> {
    if !config.healing.join.is_empty() {
        return config.healing.join.iter().map(ToString::to_string).collect();
    }
    let cluster = pintle_logging::silenced(bootstrap::resolve_cluster(config)).await.ok();
    let members = cluster.iter().flat_map(|cluster| cluster.members.members().values());
    members.flatten().map(ToString::to_string).collect()
}

/// Returns a short pause while founders are about to form their cluster. One that misses the moment
/// has to join, for which it needs their client URLs.
fn longest_pause(answers: &Answers) -> Duration {
    let mut statuses = answers.at_urls.iter().flat_map(|answer| &answer.status);
    if statuses.any(|it| it.state == DataState::Listening) { SHORT_PAUSE } else { LONG_PAUSE }
}

fn stay_out(reason: &str) -> Fatal {
    tracing::warn!(reason, "this member was removed from the cluster, and stays out");
    Fatal::Removed
}

fn log_start(bootstrap: &Bootstrap, answers: &Answers) {
    match bootstrap {
        Bootstrap::New { .. } => {
            tracing::info!("forming a new cluster, because all initial members are empty");
            let serves = |it: &&Answer| it.list.as_ref().is_some_and(MemberList::has_served);
            if let Some(Answer { url, .. }) = answers.at_urls.iter().find(serves) {
                tracing::warn!(url, "another cluster answers at a peer URL of the new one");
            }
        }
        Bootstrap::Join { cluster_id, member_id, .. } => tracing::info!(
            "cluster-id" = format!("{cluster_id:x}"),
            "local-member-id" = format!("{member_id:x}"),
            "has-quorum" = answers.quorum.is_ok(),
            "joining the cluster"
        ),
    }
}

/// Logs the reason of a wait: at first as information, then as a warning at intervals.
struct WaitLog {
    message: &'static str,
    since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl WaitLog {
    fn new(message: &'static str) -> Self {
        Self { message, since: None, warned_at: None }
    }

    /// Logs the reason if that is due, and waits for the next attempt.
    async fn pause(&mut self, reason: String) {
        self.pause_at_most(LONG_PAUSE, reason).await;
    }

    async fn pause_at_most(&mut self, longest: Duration, reason: String) {
        if self.since.is_none() {
            tracing::info!(reason, "{}", self.message);
        }
        if self.since.get_or_insert_with(Instant::now).elapsed() < USUAL_WAIT {
            return sleep(SHORT_PAUSE).await;
        }
        if self.warned_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(reason, "{}", self.message);
        }
        sleep(longest).await;
    }
}

//! The part of healing while the member runs: its promotion, and whether it could replace itself.

use std::time::Duration;

use config::MemberConfig;
use logging::Logger;
use node::rejoin::{Answers, MemberList};
use node::{Fatal, Node};
use peer::Dialer;
use prometheus::{IntCounter, IntGauge};
use tokio::time::{Instant, sleep, timeout};

use super::directories::check_directories;
use super::questions::{Questions, member_list};
use super::{Healer, WaitLog};

/// A learner is promoted after it has kept up for this long. etcd's rule, 90% of the leader's log,
/// would let it be a million entries behind.
const STABLE_TIME: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval in which credentials that work are checked.
const CREDENTIALS_INTERVAL: Duration = Duration::from_secs(3600);
/// The pause after failed checks doubles up to this. Each leaves a warning in another member's log.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// A problem is logged after this time, as members start and join one after the other.
const QUIET_TIME: Duration = Duration::from_secs(30);

/// The metrics, which outlast the registry of one run of the member.
pub(super) struct HealingMetrics {
    rejoins: IntCounter,
    is_ready: IntGauge,
}

impl HealingMetrics {
    pub(super) fn new() -> Self {
        let rejoins = IntCounter::new(
            "pintle_member_rejoins_total",
            "The number of times that this process has replaced its member.",
        );
        let is_ready = IntGauge::new(
            "pintle_member_rejoin_ready",
            "Whether this member could replace itself after a loss of its data.",
        );
        let valid = "the name is valid";
        Self { rejoins: rejoins.expect(valid), is_ready: is_ready.expect(valid) }
    }
}

impl Healer {
    /// Waits until a member that serves clients has its final role.
    pub(crate) async fn settle(
        &mut self,
        config: &MemberConfig,
        logger: &Logger,
        node: &Node,
    ) -> Result<(), Fatal> {
        if config.healing.auto_rejoin {
            let HealingMetrics { rejoins, is_ready } = &self.metrics;
            api::register_metric(node.metrics_registry(), Ok(rejoins.clone()));
            api::register_metric(node.metrics_registry(), Ok(is_ready.clone())).set(0);
        }
        if config.healing.auto_promote && node.status().is_learner() {
            self.get_promoted(config, logger, node).await;
        }
        if self.rejoin.finish()? {
            self.metrics.rejoins.inc();
            logger.info("this member has replaced itself").send();
        }
        Ok(())
    }

    /// Ends when the member votes, or has found its log rolled back.
    async fn get_promoted(&mut self, config: &MemberConfig, logger: &Logger, node: &Node) {
        let election_timeout = Duration::from_millis(config.raft.election_timeout_ms);
        let mut log = WaitLog::new(logger, "waiting for the promotion of this learner");
        let mut stable_since = Instant::now();
        while node.status().is_learner() && !node.status().has_lost_log() {
            if timeout(election_timeout, node.read_barrier()).await != Ok(Ok(())) {
                log.pause("it does not keep up with the leader".to_owned()).await;
                stable_since = Instant::now();
            } else if stable_since.elapsed() < STABLE_TIME {
                sleep(POLL_INTERVAL).await;
            } else if let Err(reason) = self.ask_for_promotion(node).await {
                log.pause(reason).await;
            } else {
                logger.info("promoted this member to a voter").send();
                // Until the promotion is applied here, too.
                let _ = node.read_barrier().await;
            }
        }
        self.admin.disconnect();
    }

    async fn ask_for_promotion(&mut self, node: &Node) -> Result<(), String> {
        let list = self.connect_to_others(node).await?;
        let Err(reason) = self.admin.promote(node.member_id()).await else { return Ok(()) };
        // A follower cannot forward the request of a user that has a certificate and no token.
        self.admin.disconnect();
        let leader_id = node.status().response().leader;
        let leader = list.members.iter().filter(|member| member.id.0 == leader_id);
        self.admin.confirm_members(list.cluster_id, leader, &[]).await.map_err(|_| reason)?;
        self.admin.promote(node.member_id()).await
    }

    async fn connect_to_others(&mut self, node: &Node) -> Result<MemberList, String> {
        let list = own_list(node);
        let own = list.members.iter().find(|member| member.id.0 == node.member_id());
        let own_urls = own.map(|own| own.peer_urls.as_slice()).unwrap_or_default();
        self.admin.confirm_members(list.cluster_id, list.members.iter(), own_urls).await
    }

    /// Like [`Healer::watch`], before the member serves. A leader of etcd sends nothing more to a
    /// member that was rolled back, so that one would never get so far.
    pub(crate) async fn watch_start(
        &mut self,
        config: &MemberConfig,
        logger: &Logger,
        dialer: &Dialer,
        node: &Node,
    ) -> Result<(), Fatal> {
        while !node.status().has_lost_log() {
            sleep(POLL_INTERVAL).await;
        }
        self.watch(config, logger, dialer, node).await
    }

    /// Keeps `pintle_member_rejoin_ready` current. Returns when the member has found its log rolled
    /// back, and can replace itself. Until then it follows the leader, which may need it.
    pub(crate) async fn watch(
        &mut self,
        config: &MemberConfig,
        logger: &Logger,
        dialer: &Dialer,
        node: &Node,
    ) -> Result<(), Fatal> {
        if !config.healing.auto_rejoin {
            return std::future::pending().await;
        }
        let questions = Questions::new(config, dialer.clone(), std::iter::empty());
        let (mut credentials, mut next_check) = (Ok(()), Instant::now());
        let mut pause = CHECK_INTERVAL / 2;
        // The time at which the current problem is logged, once.
        let mut log_at = Some(Instant::now() + QUIET_TIME);
        loop {
            let (list, is_rolled_back) = (own_list(node), node.status().has_lost_log());
            self.remember_members(node);
            if Instant::now() >= next_check {
                credentials = self.check_credentials(node).await;
                pause = match credentials {
                    Ok(()) => CREDENTIALS_INTERVAL,
                    Err(_) => (pause * 2).min(MAX_RETRY_PAUSE),
                };
                next_check = Instant::now() + pause;
            }
            let ready = self.check_members(&questions, &list, node).await.and(credentials.clone());
            let ready = ready.and_then(|()| check_directories(config));
            if ready.is_ok() && is_rolled_back {
                return self.rejoin.note_rollback();
            }
            let ready = ready.and(check_options(config));
            self.metrics.is_ready.set(ready.is_ok().into());
            match ready {
                Ok(()) => log_at = Some(Instant::now() + QUIET_TIME),
                Err(reason) if log_at.take_if(|at| *at <= Instant::now()).is_some() => {
                    logger
                        .warn("this member could not replace itself")
                        .text("reason", reason)
                        .send();
                }
                Err(_) => {}
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Remembers the peer URLs of the members, to ask them after this one has stopped.
    pub(crate) fn remember_members(&mut self, node: &Node) {
        self.seen_urls = own_list(node).members.into_iter().flat_map(|it| it.peer_urls).collect();
    }

    /// Returns whether a member that the cluster has removed joins again.
    pub(crate) async fn rejoins_after_removal(
        &mut self,
        config: &MemberConfig,
        dialer: Dialer,
    ) -> bool {
        if !config.healing.auto_rejoin {
            return false;
        }
        let join_urls = config.healing.join.iter().map(ToString::to_string);
        let questions = Questions::new(config, dialer, join_urls.chain(self.seen_urls.clone()));
        let answers = questions.ask_others(&self.admin).await;
        let own_urls: Vec<_> = config.advertise.peer.iter().map(ToString::to_string).collect();
        self.rejoin.note_removal(&own_urls, &answers)
    }

    async fn check_credentials(&mut self, node: &Node) -> Result<(), String> {
        let checked = match self.connect_to_others(node).await {
            Ok(_) => self.admin.check_rights().await.map(drop),
            Err(reason) => Err(reason),
        };
        self.admin.disconnect();
        checked
    }

    /// Checks that the others could remove this member and add a learner. They are asked only if
    /// there is a learner, or the member is about to stop.
    async fn check_members(
        &self,
        questions: &Questions<'_>,
        list: &MemberList,
        node: &Node,
    ) -> Result<(), String> {
        let others = || list.members.iter().filter(|member| member.id.0 != node.member_id());
        let learners = others().filter(|member| member.is_learner).count();
        if !node.status().is_learner() && others().count() - learners < 2 {
            return Err("the other voters are too few for a quorum: add members".to_owned());
        }
        if learners == 0 && !node.status().has_lost_log() {
            return Ok(());
        }
        let (at_urls, _) = questions.ask(&self.admin, self.seen_urls.clone()).await;
        let answers = Answers { at_urls, quorum: Err(String::new()), stream_requests: Vec::new() };
        answers.check_learner_place(list, node.member_id())?;
        match answers.others_are_quorum(list, node.member_id()) {
            true => Ok(()),
            false => Err("too few of the other voters answer for a quorum: start them".to_owned()),
        }
    }
}

fn own_list(node: &Node) -> MemberList {
    member_list(node.cluster_id(), node.membership().list())
}

fn check_options(config: &MemberConfig) -> Result<(), String> {
    match crate::bootstrap::names_only_itself(config) {
        true => Err("its options name no other member: set --join".to_owned()),
        false => Ok(()),
    }
}

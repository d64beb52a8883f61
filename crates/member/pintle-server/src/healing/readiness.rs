//! The check of a running member whether it could replace itself.
//!
//! It asks the questions of a member that has lost its data, and takes that one's decision.
//!
//! A member with data sends its password to a client URL of `--join` only if that URL names the id
//! of its cluster. etcd 3.6 and older do not tell it without a login, so the check assumes that
//! such a URL is right. It also misses a URL that leads only to this member under another name,
//! because that looks like a load balancer.

use std::time::Duration;

use pintle_config::{ClusterState, MemberConfig};
use pintle_node::rejoin::{Answers, StreamRequest, check_replaceable};
use pintle_node::{MemberId, Node};
use pintle_peer::Dialer;
use prometheus::{IntCounter, IntGauge};
use tokio::time::{Instant, sleep};

use super::questions::Questions;
use super::{Healer, LONG_PAUSE, identity, own_list, urls_in_options};
use crate::bootstrap;

/// The interval of checks while they succeed, and members, alarms and connections stay the same.
const CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// The pause after failed checks doubles up to this. Each leaves a warning in another member's log.
const MAX_RETRY_PAUSE: Duration = Duration::from_secs(60);
/// A problem is logged after this time, as members start and join one after the other.
const QUIET_TIME: Duration = Duration::from_secs(30);

/// The metrics, which outlast the registry of one run of the member.
pub(super) struct HealingMetrics {
    pub(super) rejoins: IntCounter,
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

    pub(super) fn register(&self, node: &Node) {
        pintle_api::register_metric(node.metrics_registry(), Ok(self.rejoins.clone()));
        pintle_api::register_metric(node.metrics_registry(), Ok(self.is_ready.clone())).set(0);
    }
}

impl Healer {
    /// Keeps `pintle_member_rejoin_ready` current.
    pub(crate) async fn watch(&mut self, config: &MemberConfig, dialer: &Dialer, node: &Node) -> ! {
        if !config.healing.rejoin.is_automatic {
            std::future::pending::<!>().await;
        }
        let (mut ready, mut last_seen) = (Ok(()), None);
        let (mut next_check, mut pause) = (Instant::now(), LONG_PAUSE);
        // The time at which the current problem is logged, once.
        let mut log_at = Some(Instant::now() + QUIET_TIME);
        loop {
            self.remember_members(node);
            let (alarms, callers) = (node.status().alarms(), node.membership().callers());
            let seen = Some((own_list(node), alarms, callers));
            if seen != last_seen {
                (last_seen, next_check, pause) = (seen, Instant::now(), LONG_PAUSE / 2);
            }
            if Instant::now() >= next_check {
                ready = self.check_rejoin(config, dialer, node).await;
                pause = match ready {
                    Ok(()) => CHECK_INTERVAL,
                    Err(_) => (pause * 2).min(MAX_RETRY_PAUSE),
                };
                next_check = Instant::now() + pause;
                self.metrics.is_ready.set(ready.is_ok().into());
            }
            match &ready {
                Ok(()) => log_at = Some(Instant::now() + QUIET_TIME),
                Err(reason) if log_at.take_if(|at| *at <= Instant::now()).is_some() => {
                    tracing::warn!(reason, "this member could not replace itself");
                }
                Err(_) => {}
            }
            sleep(LONG_PAUSE).await;
        }
    }

    async fn check_rejoin(
        &mut self,
        config: &MemberConfig,
        dialer: &Dialer,
        node: &Node,
    ) -> Result<(), String> {
        if config.bootstrap.force_new_cluster {
            return Err("--force-new-cluster is still set: remove the option".to_owned());
        }
        let urls = urls_in_options(config).await;
        pintle_logging::silenced(check_initial_members(config))
            .await
            .map_err(|error| error.to_string())?;
        let questions = Questions::new(config, dialer.clone(), urls.into_iter());
        let questions = questions.in_cluster(Some(node.cluster_id())).with_stand_in(own_list(node));
        if questions.knows_no_other_member() {
            return Err("its options name no other member: set --join".to_owned());
        }
        let answers = questions.ask_all(&mut self.admin).await;
        // The next connection checks the credentials again.
        self.admin.disconnect();
        // After a wipe, the member would not know which of two clusters is its own.
        if let Some(problem) = questions.find_other_cluster(&answers.at_urls) {
            return Err(problem);
        }
        let (to, callers) = (MemberId(node.member_id()), node.membership().callers());
        let stream_requests = callers.into_iter().map(|from| StreamRequest { from, to }).collect();
        check_replaceable(
            &identity(config, self.process_id),
            &Answers { stream_requests, ..answers },
        )
        .map_err(|error| error.to_string())
    }
}

/// Checks `--initial-cluster`, as a member without data does before it asks anybody.
async fn check_initial_members(config: &MemberConfig) -> anyhow::Result<()> {
    if !config.healing.join.is_empty() || config.bootstrap.state == ClusterState::Existing {
        return Ok(());
    }
    let cluster = bootstrap::resolve_cluster(config).await?;
    if bootstrap::is_among(config, &cluster.members) {
        bootstrap::initial_members(config, &cluster, &cluster.token).await?;
    }
    Ok(())
}

//! The end of a join, while the member runs: its promotion, and the alarms of its old id.
//!
//! A learner refuses most calls, and many clients do not retry them. So a replaced voter waits for
//! its promotion before it answers clients, unless an operator has removed it. If it was restarted
//! in the middle of the replacement, only its metrics URLs answer probes during that wait.

use std::time::Duration;

use pintle_config::MemberConfig;
use pintle_node::rejoin::Promotion;
use pintle_node::{Fatal, MemberId, Node};
use pintle_peer::Dialer;
use prometheus::IntGauge;
use tokio::time::{Instant, sleep, timeout};

use super::questions::Questions;
use super::{Healer, SHORT_PAUSE, WaitLog, own_list};
use crate::Error;

/// How often the hashes are compared before a `CORRUPT` alarm is left to the operator. A voter may
/// miss a request while it restarts.
const MOST_COMPARISONS: u32 = 5;
/// The longest time for which a replaced voter keeps its clients away. A promotion that takes
/// longer is stuck, and `diagnose` needs the client URLs to find the reason.
const PROMOTION_TIME: Duration = Duration::from_secs(15);

impl Healer {
    /// Lets the member serve clients, and waits until it has its final role.
    ///
    /// A replaced voter first gets its vote back. Many clients would take the refusals of a learner
    /// as final.
    pub(crate) async fn serve_and_settle(
        &mut self,
        config: &MemberConfig,
        dialer: &Dialer,
        node: &Node,
        serve_clients: impl FnOnce() -> Result<(), Error>,
    ) -> Result<(), Error> {
        let (was_voter, room) = (self.rejoin.was_voter(), self.waiting_room.take());
        // This comes before the first client, because it decides how a learner refuses streams.
        let should_vote = config.healing.auto_promote || was_voter;
        node.status().set_wants_vote(should_vote && node.status().is_learner());
        let settling = async {
            self.settle(config, dialer, node).await.map_err(|fatal| Error::from_fatal(&fatal))
        };
        let serving = async {
            let deadline = Instant::now() + PROMOTION_TIME;
            // The pause is short, because `/readyz` at the metrics URLs passes with the promotion.
            while was_voter && node.status().refuses_clients() && Instant::now() < deadline {
                sleep(Duration::from_millis(1)).await;
            }
            drop(room);
            serve_clients()
        };
        tokio::try_join!(biased; serving, settling).map(drop)
    }

    async fn settle(
        &mut self,
        config: &MemberConfig,
        dialer: &Dialer,
        node: &Node,
    ) -> Result<(), Fatal> {
        self.rejoin.note_serving()?;
        if config.healing.rejoin.is_automatic {
            self.metrics.register(node);
        }
        let wants_vote = node.status().wants_vote();
        if wants_vote {
            self.get_promoted(config, dialer, node).await;
            node.status().set_wants_vote(false);
            self.admin.disconnect();
        }
        if node.status().has_lost_log() {
            return Ok(());
        }
        if node.membership().is_removed(node.member_id()) {
            // A removed member is no learner any more, but has no vote either. It is about to stop.
            return std::future::pending().await;
        }
        for old_id in self.rejoin.old_ids() {
            disarm_alarms(node, old_id).await;
        }
        if self.rejoin.finish()? {
            self.metrics.rejoins.inc();
            tracing::info!("this member has replaced itself");
        }
        if wants_vote && node.status().is_learner() {
            stay_learner(node);
        }
        warn_of_even_voters(node);
        Ok(())
    }

    /// Ends when the member votes, stays a learner, or has found its log rolled back.
    async fn get_promoted(&mut self, config: &MemberConfig, dialer: &Dialer, node: &Node) {
        let limit = Promotion::sync_limit(config.timeouts.election);
        let questions = Questions::new(config, dialer.clone(), std::iter::empty());
        let id = MemberId(node.member_id());
        let mut promotion = match config.healing.asks_others {
            true => self.rejoin.promotion(id, config.healing.max_voters),
            // An operator has added the learner, so no marker tells whether it is still joining.
            false => Promotion::new(id, config.healing.max_voters),
        };
        let mut log = WaitLog::new("waiting for the promotion of this learner");
        let start = Instant::now();
        while node.status().is_learner() && !node.status().has_lost_log() {
            if promotion.is_needless(&own_list(node)) {
                return;
            }
            let synced = timeout(limit, node.membership().sync_new_entry()).await;
            let is_stable = promotion.note_sync(start.elapsed(), synced == Ok(Ok(())));
            if synced != Ok(Ok(())) {
                let reason = "it does not sync new entries within two election timeouts: check \
                              its disk, and its connection to the leader";
                log.pause(reason.to_owned()).await;
            } else if !is_stable {
                sleep(SHORT_PAUSE).await;
            } else if let Err(reason) = self.ask_for_promotion(&questions, &promotion, node).await {
                log.pause(reason).await;
            } else {
                tracing::info!("promoted this member to a voter");
                // Until the promotion is applied here, too.
                let _ = node.read_barrier().await;
            }
        }
    }

    async fn ask_for_promotion(
        &mut self,
        questions: &Questions<'_>,
        promotion: &Promotion,
        node: &Node,
    ) -> Result<(), String> {
        let own = own_list(node);
        let rivals = own.members.iter().filter(|it| it.is_learner && it.id.0 != node.member_id());
        let mut urls: Vec<_> = rivals.flat_map(|rival| rival.peer_urls.clone()).collect();
        let is_unlisted = |url: &String| own.member_at(std::slice::from_ref(url)).is_none();
        urls.extend(self.rejoin.known_urls().filter(is_unlisted));
        let (answers, _) = questions.ask(&self.admin, urls).await;
        let entry = own.members.iter().find(|member| member.id.0 == node.member_id());
        let own_urls = entry.map(|entry| entry.peer_urls.as_slice()).unwrap_or_default();
        let peers = questions.peers(&own.members);
        let list = self.admin.confirm_members(own.cluster_id, peers, own_urls).await?.list;
        promotion.check_turn(&own, &answers, &list).map_err(|error| error.to_string())?;
        let Err(reason) = self.admin.promote(node.member_id()).await else { return Ok(()) };
        // A follower cannot forward the request of a user that has a certificate and no token.
        self.admin.disconnect();
        let leader_id = node.status().response().leader;
        let leader = list.members.iter().filter(|member| member.id.0 == leader_id);
        let quorum =
            self.admin.confirm_members(list.cluster_id, questions.peers(leader), &[]).await;
        promotion
            .check_turn(&own, &answers, &quorum.map_err(|_| reason)?.list)
            .map_err(|error| error.to_string())?;
        self.admin.promote(node.member_id()).await
    }
}

fn stay_learner(node: &Node) {
    node.status().stay_learner();
    let gauge = IntGauge::new(
        "pintle_member_stays_learner",
        "Whether this member stays a learner, because the cluster has --max-voters voters.",
    );
    pintle_api::register_metric(node.metrics_registry(), gauge).set(1);
    tracing::info!(
        voters = own_list(node).voters().count(),
        option = "--max-voters",
        remedy = format!("to give it a vote, run `pintle member promote {:x}`", node.member_id()),
        "this member stays a learner, because it was one before or the cluster has enough voters"
    );
}

/// Nobody else would disarm these alarms, and they keep the whole cluster from taking writes.
async fn disarm_alarms(node: &Node, old_id: u64) {
    let mut log = WaitLog::new("waiting to disarm an alarm of this member's old id");
    let mut alarms = node.status().alarms();
    alarms.retain(|alarm| alarm.member_id == old_id && node.membership().is_removed(old_id));
    let (reason, mut comparisons) = ("not all voters have answered with the same hash", 1);
    while let Some(alarm) = alarms.last() {
        match node.maintenance().disarm_alarm_of_old_id(*alarm).await {
            Ok(true) => tracing::warn!(
                "removed-member-id" = %MemberId(old_id),
                "disarmed an alarm of this member's old id"
            ),
            Ok(false) if comparisons < MOST_COMPARISONS => {
                comparisons += 1;
                log.pause(reason.to_owned()).await;
                continue;
            }
            Ok(false) => tracing::warn!(
                reason,
                remedy = "find the right data with `pintle diagnose`, then disarm it",
                "removed-member-id" = %MemberId(old_id),
                "the CORRUPT alarm of this member's old id stays"
            ),
            Err(error) => {
                log.pause(error.to_string()).await;
                continue;
            }
        }
        alarms.pop();
    }
}

fn warn_of_even_voters(node: &Node) {
    let voters = own_list(node).voters().count();
    if voters.is_multiple_of(2) {
        tracing::warn!(
            voters,
            remedy = "add or remove one",
            "the cluster has an even number of voters, and survives no more failures than with \
             one less"
        );
    }
}

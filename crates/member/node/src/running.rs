//! Starts and stops the threads of a member, and runs its periodic tasks.

#[cfg(test)]
mod tests;
mod threads;

use std::mem::DropGuard;
use std::sync::Arc;
use std::time::Duration;

use pintle_env::TimedDisk;
use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_proto::membershippb::{Attributes, ClusterMemberAttrSetRequest};
use pintle_state::MemberId;
use tokio::sync::watch;

use crate::bootstrap::{Bootstrapped, bootstrap};
use crate::driver::Driver;
use crate::driver::workers::Workers;
use crate::node::Node;
use crate::storage::vacuum::{MIN_FREE_BYTES, Vacuum};
use crate::{Environment, Fatal, Options, PeerTransport, monitor};
use threads::Threads;

/// Interval of checks of the cluster version.
const VERSION_INTERVAL: Duration = Duration::from_secs(4);

/// Pause before a proposal is repeated because there was no leader.
const LEADER_POLL: Duration = Duration::from_millis(5);

/// A running member. Dropping it is the same as [`Running::stop`], without the result.
pub struct Running {
    node: Node,
    options: Options,
    threads: Threads,
}

impl Running {
    /// Opens the data directory, replays the log, and starts the threads.
    pub fn start(environment: Environment, options: Options) -> Result<Self, Fatal> {
        let disk = Arc::new(TimedDisk::new(environment.disk, Arc::clone(&environment.clock)));
        let environment = Environment { disk, ..environment };
        let Bootstrapped { context, mut raft_loop, .. } = bootstrap(&environment, &options)?;
        context.metrics.set_member_info(context.member_id, &options.features);
        let (workers, states) =
            Workers::new(&context, &mut raft_loop, &options, Vacuum::new(MIN_FREE_BYTES));
        let driver = Arc::new(Driver::new(Arc::clone(&context), raft_loop, workers));
        let threads = Threads::start(Arc::clone(&driver), states, &options)?;
        Ok(Self { node: Node { context, driver }, options, threads })
    }

    /// Returns the handle for callers.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Sets the transport to the other members. To be called at most once; a member without one
    /// stays alone.
    pub fn connect(&self, peers: Arc<dyn PeerTransport>) {
        let Node { context, driver } = &self.node;
        context.peers.set(peers);
        driver.raft_loop().update_peers();
        context.wake();
    }

    /// Transfers the leadership before this member stops, so that no election timeout passes.
    pub async fn transfer_leadership(&self) {
        let (node, log) = (&self.node, self.node.context.member_log());
        if !node.status().is_leader() {
            return log.transfer_skipped_by_follower(node.context.member_status.leader.read());
        }
        if node.driver.views().members.membership().voters().count() == 1 {
            return log.transfer_skipped_by_single_voter();
        }
        // If most members are stopping, there is no quorum to answer.
        let election_timeout = self.options.raft.tick * self.options.raft.election_ticks;
        let transfer = async {
            let to = node.membership().successor_of(node.context.member_id).await;
            node.membership().move_leader(to.ok_or(crate::Error::Unhealthy)?).await
        };
        let transferred = tokio::time::timeout(election_timeout, transfer).await;
        if let Err(failure) = transferred.unwrap_or(Err(crate::Error::TransferTimeout)) {
            log.transfer_failed(&failure);
        }
    }

    /// Returns a receiver of the error that has stopped the member; `None` while there is none.
    pub fn failure(&self) -> watch::Receiver<Option<Arc<Fatal>>> {
        self.node.context.member_status.failure()
    }

    /// Publishes the name and the client URLs of this member to the cluster. Then it is ready to
    /// serve clients. A serving learner that is cut off does not wait for this if it has served
    /// before; [`Running::watch`] publishes them later.
    pub async fn publish(&self) -> Result<(), crate::Error> {
        tokio::select! {
            published = self.publish_attributes() => published,
            () = self.wait_until_cut_off_with_data() => Ok(()),
            never = self.node.membership().warn_without_leader() => match never {},
        }
    }

    fn has_served(&self) -> bool {
        let own = self.node.driver.views().members.member(MemberId(self.node.member_id()));
        own.is_some_and(|own| !own.client_urls.is_empty())
    }

    async fn wait_until_cut_off_with_data(&self) {
        let status = &self.node.context.member_status;
        // A learner that has never served may have only the first part of the log.
        loop {
            status.wait_for_cut_off(true).await;
            status.wait_until_applied().await;
            if self.has_served() {
                return;
            }
            status.wait_for_cut_off(false).await;
        }
    }

    async fn publish_if_missing(&self) {
        while !self.node.context.member_status.published.is_set() {
            if let Err(error) = self.publish_attributes().await {
                tracing::warn!(%error, "failed to publish local member to cluster through raft");
                tokio::time::sleep(self.options.request_timeout()).await;
            }
        }
    }

    async fn publish_attributes(&self) -> Result<(), crate::Error> {
        self.node.versions().wait_for_cluster_version().await?;
        let status = &self.node.context.member_status;
        // Its first client URLs tell the others that this member has stored entries of a leader.
        let applied = status.applied.read();
        while status.durable.read() < applied && !self.has_served() && !status.stopped.is_set() {
            tokio::time::sleep(LEADER_POLL).await;
        }
        if status.learner.is_set() && status.stays_learner.is_set() && !self.has_served() {
            self.node.membership().check_own_learner_limit().await?;
        }
        let member_id = self.node.context.member_id;
        let attributes = Attributes {
            name: self.options.name.clone(),
            client_urls: self.options.client_urls.clone(),
        };
        let set = ClusterMemberAttrSetRequest { member_id, member_attributes: Some(attributes) };
        self.propose(InternalRaftRequest {
            cluster_member_attr_set: Some(Box::new(set)),
            ..Default::default()
        })
        .await?;
        status.published.set(true);
        let timeout = self.options.request_timeout();
        self.node.context.member_log().published(
            &self.options.name,
            &self.options.client_urls,
            timeout,
        );
        if self.node.v2().is_used() {
            // Before the first client can send a v2 request.
            self.node.v2().check_support().await;
        }
        if self.node.status().is_leader() {
            self.node.versions().update_cluster_version_at_start().await
        } else {
            Ok(())
        }
    }

    /// Compares the data of this member with that of the others if `InitialCorruptCheck` is on.
    pub async fn check_corruption_at_start(&self) -> Result<(), crate::Error> {
        if self.options.initial_corrupt_check {
            self.node.maintenance().check_corruption_at_start().await
        } else {
            Ok(())
        }
    }

    /// Watches the disk for stalls and free space, and runs the supervisor, also before the member
    /// is ready. Never returns.
    pub async fn watch_disk(&self) {
        let (driver, protections) = (&self.node.driver, &self.options.protections);
        let _stop = DropGuard::new((), |()| driver.context.supervisor().note_stop());
        tokio::join!(
            monitor::watch_stalls(driver, protections.disk_stall_timeout),
            monitor::watch_space(driver, &self.options),
            driver.context.cpu_throttling.watch(&driver.context.metrics.cpu_throttled_seconds),
            monitor::answer_questions(driver),
        );
    }

    /// Runs the periodic tasks of a member that serves clients. Never returns.
    pub async fn watch(&self) {
        let Options { corrupt_check_interval, compact_hash_check_interval, .. } = self.options;
        self.node.context.member_status.serves.set(true);
        tokio::join!(
            self.publish_if_missing(),
            self.watch_versions(),
            self.node.v2().watch_support(),
            self.watch_downgrade(),
            self.node.membership().watch_learner_limits(),
            self.node.membership().warn_without_leader(),
            self.node.maintenance().monitor_hashes(corrupt_check_interval),
            self.node.maintenance().monitor_compaction_hashes(compact_hash_check_interval),
            self.node.maintenance().confirm_checksums(),
            self.node.auth().expire_tokens(),
            self.node.maintenance().monitor_quota(self.options.storage.disarm_when_space),
        );
    }

    /// Updates the cluster version while this member leads, at once after an election.
    async fn watch_versions(&self) {
        let mut leaders = self.node.context.member_status.leaders();
        self.node.versions().warn_if_above_max();
        let mut is_repeated = false;
        loop {
            if self.node.status().is_leader() && !is_repeated {
                is_repeated = self.node.versions().repeat_held_version().await.is_ok();
            }
            if self.node.status().is_leader()
                && let Err(failure) = self.node.versions().update_cluster_version().await
            {
                let error = failure.to_string();
                tracing::warn!(error, "failed to update cluster version");
            }
            let _ = tokio::time::timeout(VERSION_INTERVAL, leaders.changed()).await;
        }
    }

    /// Ends a downgrade once all members have the target version.
    async fn watch_downgrade(&self) {
        loop {
            tokio::time::sleep(self.options.downgrade_check_interval).await;
            if self.node.status().is_leader()
                && let Err(failure) = self.node.versions().end_downgrade_if_done().await
            {
                let error = failure.to_string();
                tracing::warn!(error, "failed to cancel downgrade");
            }
        }
    }

    /// Proposes a request, and repeats it as long as there is no leader or the leader is lost.
    async fn propose(&self, request: InternalRaftRequest) -> Result<(), crate::Error> {
        loop {
            match self.node.driver.propose(request.clone()).await {
                Err(
                    crate::Error::NoLeader
                    | crate::Error::LeaderLost
                    | crate::Error::NeverProposed
                    | crate::Error::Timeout,
                ) => {}
                other => return other.map(drop),
            }
            if self.node.context.member_status.stopped.is_set() {
                return Err(crate::Error::Stopped);
            }
            tokio::time::sleep(LEADER_POLL).await;
            self.node.context.member_status.wait_for_cut_off(false).await;
        }
    }

    /// Stops the transport, joins all threads, and commits everything applied to the db file. Files
    /// are closed and unlocked with the last clone of the [`Node`], so drop those before.
    pub fn stop(mut self) -> Result<(), Fatal> {
        self.threads.stop()
    }
}

//! The thread that uploads to a target, whenever it is this member's turn.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use backup::election::{Election, Role};
use backup::{Error, Shipper, ShipperOptions, ShipperStatus, Spool, UnixMillis};
use env::{Clock as _, Random, RealClock, RealDisk};
use node::{Image, Node, PendingImage};
use peer::{Dialer, member_status};
use proto::etcdserverpb::AlarmType;
use sha2::{Digest as _, Sha256};
use tokio::runtime::Runtime;
use tokio::task::JoinSet;

use super::{FLUSH_TIME, Signals, Target};

/// The interval in which the other members are asked for their roles.
const ELECTION_INTERVAL: Duration = Duration::from_secs(1);
/// The time for their answers. Uploads wait meanwhile.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const FLUSH_RETRY_PAUSE: Duration = Duration::from_millis(20);
const LOG_INTERVAL: Duration = Duration::from_secs(30);
const OBJECT_BYTES: NonZeroU64 = NonZeroU64::new(16 << 20).expect("it is not zero");
const MAX_LOG_BYTES: u64 = 1 << 30;

/// The member, as a shipper sees it.
struct Member<'a> {
    node: &'a Node,
    runtime: &'a Runtime,
    image: Option<PendingImage>,
}

/// The time during which this member ships.
struct Turn<'a> {
    target: &'a Target,
    shipper: Shipper,
    member: Member<'a>,
    since: UnixMillis,
    reported: ShipperStatus,
    /// Set while uploads fail: the time at which that was last logged.
    failure_logged_at: Option<Duration>,
}

pub(super) fn run(target: &Target, runtime: &Runtime, dialer: &Dialer) {
    let (clock, node) = (RealClock::new(), &target.node);
    // The status of a member is public to its peers, so it has no URL.
    let place: String =
        Sha256::digest(target.url.place())[..8].iter().map(|it| format!("{it:02x}")).collect();
    let mut election = Election::new(node.member_id(), clock.now());
    let (mut turn, mut next_election, mut pause) =
        (None::<Turn<'_>>, Duration::ZERO, Duration::ZERO);
    while let Signals { is_stopping: false, needs_new_run, .. } = target.pause(pause) {
        if needs_new_run {
            target.signal(|it| it.needs_new_run = false);
            turn.iter_mut().for_each(|turn| turn.flush(&clock));
            turn = turn.take().map(drop).map(|()| Turn::begin(target, runtime));
        }
        if clock.now() >= next_election {
            let role = role(node, turn.as_ref());
            node.backups().set_role(&place, serde_json::json!(role).to_string());
            let ships = !target.url.is_bucket() || node.membership().list().len() == 1 || {
                let others = runtime.block_on(ask_others(node, dialer, &place));
                election.decide(clock.now(), (role, turn.is_some()), &others)
            };
            turn = ships.then(|| turn.take().unwrap_or_else(|| Turn::begin(target, runtime)));
            next_election = clock.now() + ELECTION_INTERVAL;
        }
        pause = turn.as_mut().map_or(ELECTION_INTERVAL, |turn| turn.step(clock.now()));
    }
    turn.iter_mut().for_each(|turn| turn.flush(&clock));
}

fn role(node: &Node, turn: Option<&Turn<'_>>) -> Role {
    match turn {
        _ if !node.status().has_leader() || is_corrupt(node) => Role::Unable,
        Some(Turn { failure_logged_at: Some(_), .. }) => Role::Unable,
        Some(turn) => Role::Shipping(turn.since.0),
        None => Role::Standby,
    }
}

fn is_corrupt(node: &Node) -> bool {
    node.status().alarms().iter().any(|alarm| alarm.alarm() == AlarmType::Corrupt)
}

/// Returns the roles of the other members that have this target, and answer in time.
async fn ask_others(node: &Node, dialer: &Dialer, place: &str) -> Vec<(u64, Role)> {
    let mut asking = JoinSet::new();
    for member in node.membership().list().into_iter().filter(|it| it.id != node.member_id()) {
        for url in member.peer_urls {
            let (dialer, place, cluster_id) = (dialer.clone(), place.to_owned(), node.cluster_id());
            asking.spawn(async move {
                let roles =
                    member_status::fetch_backup_roles(&dialer, &url, ELECTION_TIMEOUT, cluster_id)
                        .await?;
                Some((member.id, serde_json::from_str(roles.get(&place)?).ok()?))
            });
        }
    }
    asking.join_all().await.into_iter().flatten().collect()
}

impl<'a> Turn<'a> {
    fn begin(target: &'a Target, runtime: &'a Runtime) -> Self {
        let Target { node, store, buffer, options, .. } = target;
        let options = ShipperOptions {
            cluster_id: node.cluster_id(),
            log_interval: options.log_interval,
            full_interval: options.full_interval,
            max_log_bytes: MAX_LOG_BYTES,
            object_bytes: OBJECT_BYTES,
            spool: Some(Spool { disk: Arc::new(RealDisk), path: target.scratch_dir.join("spool") }),
        };
        target.metrics.shipping.set(1.0);
        target.signal(|it| it.is_shipping = true);
        Self {
            target,
            shipper: Shipper::new(store.clone(), buffer.clone(), options, Random::from_os()),
            member: Member { node, runtime, image: None },
            since: UnixMillis::new(node.wall_clock()),
            reported: ShipperStatus::default(),
            failure_logged_at: None,
        }
    }

    /// Returns the time until the next step.
    fn step(&mut self, now: Duration) -> Duration {
        let stepped = self.shipper.step(&mut self.member);
        self.report_outcome(stepped.as_ref().err(), now);
        self.report_status();
        stepped.unwrap_or(RETRY_PAUSE)
    }

    /// Uploads the rest before the run ends. A target that has been failing gets one attempt.
    fn flush(&mut self, clock: &RealClock) {
        let deadline = clock.now() + FLUSH_TIME;
        while clock.now() < deadline {
            match self.shipper.flush(&mut self.member) {
                Ok(true) => return,
                Ok(false) => {}
                Err(_) if self.failure_logged_at.is_some() => break,
                Err(_) => self.member.runtime.block_on(async {
                    tokio::time::sleep(FLUSH_RETRY_PAUSE).await;
                }),
            }
        }
        let line = self.target.logger.warn("the backup run ends without the last entries");
        line.text("target", self.target.url.to_string()).send();
    }

    fn report_outcome(&mut self, error: Option<&Error>, now: Duration) {
        let Target { logger, metrics, url, .. } = self.target;
        metrics.failing.set(f64::from(error.is_some()));
        let Some(error) = error else {
            if self.failure_logged_at.take().is_some() {
                logger.info("the backup target works again").text("target", url.to_string()).send();
            }
            return;
        };
        metrics.failures.inc();
        if self.failure_logged_at.is_none_or(|at| now >= at + LOG_INTERVAL) {
            self.failure_logged_at = Some(now);
            self.target.signal(|it| it.outages += 1);
            logger
                .warn("cannot write the backup")
                .text("target", url.to_string())
                .error(error)
                .send();
        }
    }

    fn report_status(&mut self) {
        let Target { logger, metrics, url, .. } = self.target;
        let status = self.shipper.status();
        let before = std::mem::replace(&mut self.reported, status);
        if status.gaps > before.gaps {
            metrics.gaps.inc();
            let line =
                logger.warn("the backup has a gap: entries were missed, or its base is gone");
            line.text("target", url.to_string()).send();
        }
        if let Some(run) = status.run.filter(|run| before.run != Some(*run)) {
            let line = logger.info("began a backup run").text("target", url.to_string());
            line.text("run", run.to_string()).send();
        }
        if status.bases > before.bases {
            let line = logger.info("uploaded a full backup").text("target", url.to_string());
            line.text("db-size", cli::human_bytes(status.db_bytes)).send();
            self.target.signal(|it| (it.bases, it.db_bytes) = (it.bases + 1, status.db_bytes));
        }
        metrics.pending_bytes.set(status.pending_bytes as f64);
        if let Some(shipped) = status.shipped {
            metrics.last_timestamp.set(shipped.time.0 as f64 / 1000.0);
            metrics.last_revision.set(shipped.revision as f64);
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        let metrics = &self.target.metrics;
        for gauge in [&metrics.shipping, &metrics.failing, &metrics.pending_bytes] {
            gauge.set(0.0);
        }
        self.target.signal(|it| it.is_shipping = false);
    }
}

impl backup::Member for Member<'_> {
    fn applied(&self) -> u64 {
        self.node.backups().applied()
    }

    fn is_up_to_date(&mut self) -> bool {
        let barrier =
            async { tokio::time::timeout(BARRIER_TIMEOUT, self.node.read_barrier()).await };
        self.node.status().has_leader() && self.runtime.block_on(barrier) == Ok(Ok(()))
    }

    fn poll_image(&mut self) -> Option<Image> {
        if is_corrupt(self.node) {
            self.image = None;
            return None;
        }
        PendingImage::poll(&mut self.image, || self.node.backups().request_image())
    }
}

//! Leases of the target that follow those of the source. They have the same IDs, so clients can go
//! on renewing them after a switch to the target.
//!
//! A lease is renewed until the source says that it has ended. Renewals never wait for the source,
//! so a slow or lost source ends no lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use pintle_client::{Channel, ChannelOptions, ClusterClient, Error as CallError, Options};
use pintle_env::Unpoisoned as _;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveResponse,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::failure::Failure;
use super::source::read_lease;

/// The interval at which due renewals and checks are made.
const INTERVAL: Duration = Duration::from_millis(200);
/// The time after which a renewal is repeated, possibly with another member.
const RENEWAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The interval and the time limit of pings, which take a frozen member out of use.
const KEEPALIVE: Duration = Duration::from_secs(10);
/// Upper limit of concurrent calls.
const MAX_CALLS: usize = 256;
/// The TTL for a lease that has ended in the source before its keys are copied. Without a lease,
/// they would stay forever if the mirror stops before their deletion.
const ENDED_TTL: i64 = 5;
/// The time for which a lease is kept after it was needed for a write.
const WRITE_TIME: Duration = Duration::from_secs(30);

/// The leases of copied keys.
#[derive(Debug)]
pub(super) struct Leases {
    shared: Arc<Shared>,
    _tasks: JoinSet<()>,
}

#[derive(Debug)]
struct Shared {
    source: ClusterClient,
    target: ClusterClient,
    /// The time limit for a call to the target.
    request_timeout: Duration,
    followed: Mutex<BTreeMap<i64, Lease>>,
    has_lost_one: AtomicBool,
}

#[derive(Debug, Clone, Copy)]
struct Lease {
    /// It is known to exist in the target.
    is_confirmed: bool,
    next_renewal: Instant,
    /// The time at which to ask the source whether it has ended.
    next_check: Instant,
}

impl Leases {
    pub(super) fn new(source: ClusterClient, target: Options) -> Result<Leases, Failure> {
        let request_timeout = target.request_timeout;
        let channel = Channel::new(ChannelOptions {
            keepalive_time: KEEPALIVE,
            keepalive_timeout: KEEPALIVE,
            ..target.for_channel()
        })?;
        let target = ClusterClient::new(channel, target.user, None)?;
        let (followed, has_lost_one) = Default::default();
        let shared = Arc::new(Shared { source, target, request_timeout, followed, has_lost_one });
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shared).keep_renewing());
        tasks.spawn(Arc::clone(&shared).keep_checking());
        Ok(Leases { shared, _tasks: tasks })
    }

    /// Creates leases in the target if needed, and renews them from now on.
    pub(super) async fn follow(&self, mut ids: BTreeSet<i64>) -> Result<(), Failure> {
        ids.retain(|id| match self.shared.followed().get_mut(id) {
            Some(lease) => {
                lease.next_check = Instant::now() + WRITE_TIME;
                !lease.is_confirmed
            }
            None => true,
        });
        let ids = stream::iter(ids).map(Ok);
        ids.try_for_each_concurrent(MAX_CALLS, |id| self.shared.confirm(id)).await
    }

    /// Returns true if a lease of the target has ended although it was followed.
    pub(super) fn has_lost_one(&self) -> bool {
        self.shared.has_lost_one.load(Ordering::Relaxed)
    }

    /// Lets [`Leases::follow`] ask the target for each lease again.
    pub(super) fn confirm_again(&self) {
        self.shared.has_lost_one.store(false, Ordering::Relaxed);
        for lease in self.shared.followed().values_mut() {
            lease.is_confirmed = false;
        }
    }

    /// Renews all leases. Returns an error if one would end before that of the source.
    pub(super) async fn check_times(&self) -> Result<(), Failure> {
        let shared = &self.shared;
        let check = |id| async move {
            let lease = read_lease(&shared.source, id).await.map_err(Failure::Source)?;
            // An election adds time that no client was promised.
            let remaining = lease.ttl.min(lease.granted_ttl);
            match shared.renew(id, shared.request_timeout).await? {
                ..=0 => Err(Failure::LeaseLost),
                ttl if ttl < remaining => Err(Failure::Refused(format!(
                    "the lease {id:x} has {remaining} s left, but a TTL of {ttl} s in the \
                     destination: revoke it there, and run the command again"
                ))),
                _ => Ok(()),
            }
        };
        let ids = stream::iter(shared.select(|lease| lease.is_confirmed)).map(Ok);
        ids.try_for_each_concurrent(MAX_CALLS, check).await?;
        if self.has_lost_one() { Err(Failure::LeaseLost) } else { Ok(()) }
    }
}

impl Shared {
    fn followed(&self) -> MutexGuard<'_, BTreeMap<i64, Lease>> {
        self.followed.lock().unpoisoned()
    }

    fn select(&self, condition: impl Fn(&Lease) -> bool) -> Vec<i64> {
        self.followed().iter().filter(|(_, lease)| condition(lease)).map(|(id, _)| *id).collect()
    }

    /// Renews or creates a lease in the target, and adds it to the followed ones.
    async fn confirm(&self, id: i64) -> Result<(), Failure> {
        let start = Instant::now();
        let mut ttl = self.renew(id, self.request_timeout).await?;
        if ttl <= 0 {
            let lease = read_lease(&self.source, id).await.map_err(Failure::Source)?;
            ttl = if lease.granted_ttl > 0 { lease.granted_ttl } else { ENDED_TTL };
            let target = self.target.clone().with_deadline(Instant::now() + self.request_timeout);
            let request = LeaseGrantRequest { ttl, id };
            match target.write(&request).await {
                // Another mirror has just created it.
                Ok(_) | Err(CallError::Status { code: Code::FailedPrecondition, .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let (next_renewal, next_check) = (start + seconds(ttl) / 3, Instant::now() + WRITE_TIME);
        self.followed().insert(id, Lease { is_confirmed: true, next_renewal, next_check });
        Ok(())
    }

    /// Renews a lease of the target, and returns its time in seconds; 0 if it has ended.
    async fn renew(&self, id: i64, timeout: Duration) -> Result<i64, CallError> {
        let target = self.target.clone().with_deadline(Instant::now() + timeout);
        let request = LeaseKeepAliveRequest { id };
        Ok(target.read(&request).await?.ttl)
    }

    async fn keep_renewing(self: Arc<Self>) {
        loop {
            sleep(INTERVAL).await;
            let now = Instant::now();
            let due = stream::iter(self.select(|lease| lease.next_renewal <= now));
            due.for_each_concurrent(MAX_CALLS, |id| self.renew_due(id)).await;
        }
    }

    async fn renew_due(&self, id: i64) {
        let start = Instant::now();
        // After an error, the lease stays due.
        let Ok(ttl) = self.renew(id, RENEWAL_TIMEOUT).await else { return };
        let mut followed = self.followed();
        let Some(lease) = followed.get_mut(&id) else { return };
        lease.next_renewal = start + seconds(ttl) / 3;
        if ttl <= 0 {
            self.has_lost_one.fetch_or(lease.is_confirmed, Ordering::Relaxed);
            followed.remove(&id);
        }
    }

    async fn keep_checking(self: Arc<Self>) {
        loop {
            sleep(INTERVAL).await;
            let now = Instant::now();
            let due = stream::iter(self.select(|lease| lease.next_check <= now));
            due.for_each_concurrent(MAX_CALLS, |id| self.check_due(id, now)).await;
        }
    }

    /// Forgets a lease that has ended in the source. The mirror copies the deletion of its keys.
    async fn check_due(&self, id: i64, due: Instant) {
        let Ok(state) = read_lease(&self.source, id).await else { return };
        let mut followed = self.followed();
        // A write may have needed it in the meantime.
        let Some(lease) = followed.get_mut(&id).filter(|it| it.next_check <= due) else { return };
        lease.next_check = Instant::now() + seconds(state.ttl.max(1));
        if has_ended(&state) {
            followed.remove(&id);
        }
    }
}

/// Returns those of the leases that have ended in the source.
pub(super) async fn find_ended(
    source: &ClusterClient,
    ids: BTreeSet<i64>,
) -> Result<BTreeSet<i64>, Failure> {
    let states = stream::iter(ids).map(|id| read_lease(source, id)).buffer_unordered(MAX_CALLS);
    let states: Vec<_> = states.try_collect().await.map_err(Failure::Source)?;
    Ok(states.into_iter().filter(has_ended).map(|state| state.id).collect())
}

/// Returns true if a lease is revoked. One that is only overdue has a negative time, too.
fn has_ended(state: &LeaseTimeToLiveResponse) -> bool {
    state.ttl < 0 && state.granted_ttl == 0
}

fn seconds(ttl: i64) -> Duration {
    Duration::from_secs(ttl.clamp(0, i32::MAX.into()).unsigned_abs())
}

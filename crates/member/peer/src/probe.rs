//! Probes of another member: round-trip time, clock difference, whether it serves reads, and
//! whether its machine answers.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use pintle_goformat::{GoDuration, json_list};
use pintle_node::{PeerError, PeerHealth};
use serde::Deserialize;
use tokio::time::Instant;

use crate::cluster_info::get;
use crate::headers;
use crate::http_client::{ConnectionPool, RequestError};
use crate::remote_peer::RemotePeer;
use crate::transport::{Shared, peer_error};

const PROBE_INTERVAL: Duration = Duration::from_secs(4);
/// Clock difference above which a warning is logged.
const MAX_CLOCK_DRIFT: Duration = Duration::from_secs(1);
/// Upper limit of different errors that are logged for one outage.
const MAX_LOGGED_ERRORS: usize = 8;

/// The least number of round trips that a machine gets for a handshake.
const HANDSHAKE_ROUND_TRIPS: u32 = 4;

/// The number of probes whose median is recorded as the round-trip time.
const SMOOTHED_PROBES: usize = 5;

/// The last round-trip times. etcd records a moving average of them. A median keeps a slow probe
/// out of the histogram entirely, where an average spreads it over many later values.
#[derive(Debug, Default)]
pub(crate) struct RecentRoundTrips(VecDeque<Duration>);

impl RecentRoundTrips {
    /// Adds a time, and returns the median. Of two middle values it is the lower one.
    pub(crate) fn add(&mut self, time: Duration) -> Duration {
        self.0.truncate(SMOOTHED_PROBES - 1);
        self.0.push_front(time);
        let mut sorted = Vec::from(self.0.clone());
        sorted.sort();
        sorted[(sorted.len() - 1) / 2]
    }

    /// Returns the shortest time, which has waited least for a busy or paused process.
    pub(crate) fn shortest(&self) -> Option<Duration> {
        self.0.iter().min().copied()
    }
}

#[derive(Debug, Deserialize)]
struct ProbeResponse {
    #[serde(rename = "Now")]
    now: String,
}

/// Returns the member's clock from its response, as time since the Unix epoch.
fn parse_time(response: &[u8]) -> Option<Duration> {
    let response: ProbeResponse = serde_json::from_slice(response).ok()?;
    let now: jiff::Timestamp = response.now.parse().ok()?;
    now.as_duration().try_into().ok()
}

/// Returns the estimated difference of the clocks if it is certainly too high. The other member may
/// have read its clock at any time during the round trip, which has ended `now`.
fn high_clock_drift(now: Duration, peer_time: Duration, round_trip: Duration) -> Option<Duration> {
    let estimate = now.abs_diff(peer_time + round_trip / 2);
    (estimate > MAX_CLOCK_DRIFT + round_trip / 2).then_some(estimate)
}

/// Probes another member periodically. Until it responds again, each error is logged once. A clock
/// difference is also logged once until it has ended.
pub(crate) async fn probe(shared: Arc<Shared>, peer: Arc<RemotePeer>) {
    let mut logged_errors = Vec::new();
    let mut drift_is_logged = false;
    let mut recent_round_trips = RecentRoundTrips::default();
    loop {
        tokio::time::sleep(PROBE_INTERVAL).await;
        let started = Instant::now();
        let url = peer.url();
        let response = peer.pool.send(&url, || get("/raft/probing"), shared.identity.dial_timeout);
        let response = tokio::time::timeout(PROBE_INTERVAL, response)
            .await
            .unwrap_or(Err(RequestError::Timeout));
        let round_trip_time = started.elapsed();
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                peer.url_failed(&url);
                if logged_errors.len() < MAX_LOGGED_ERRORS && !logged_errors.contains(&error) {
                    log_unhealthy_peer(&peer, &error, round_trip_time);
                    logged_errors.push(error);
                }
                continue;
            }
        };
        logged_errors.clear();
        let round_trip = shared.metrics.round_trip.with_label_values(&[peer.id_text.as_str()]);
        round_trip.observe(recent_round_trips.add(round_trip_time).as_secs_f64());
        peer.note_round_trip(round_trip_time);
        let Some(node) = shared.node() else { return };
        let drift = parse_time(response.body())
            .and_then(|peer_time| high_clock_drift(node.wall_clock(), peer_time, round_trip_time));
        let was_logged = std::mem::replace(&mut drift_is_logged, drift.is_some());
        if let Some(drift) = drift.filter(|_| !was_logged) {
            tracing::warn!(
                "round-tripper-name" = "ROUND_TRIPPER_RAFT_MESSAGE",
                "remote-peer-id" = peer.id_text,
                "clock-drift" = %GoDuration::from_std(drift),
                rtt = %GoDuration::from_std(round_trip_time),
                remedy = "synchronize the clocks of both machines, for instance by NTP",
                "prober found high clock drift"
            );
        }
    }
}

/// Has the member at these URLs make a linearizable read, which pintle and etcd 3.5 or newer do for
/// `/downgrade/enabled`. Uses a new connection, whose task runs on the runtime of the caller.
pub(crate) async fn probe_read(
    shared: Arc<Shared>,
    urls: Vec<String>,
) -> Result<PeerHealth, PeerError> {
    let (identity, mut error) = (&shared.identity, PeerError::NotFound);
    let pool = ConnectionPool::new(&identity.dialer);
    for url in urls {
        match pool.send(&url, || get("/downgrade/enabled"), identity.dial_timeout).await {
            Ok(response) => {
                let found = response.headers();
                if headers::get_id(found, &headers::CLUSTER_ID) == Some(identity.cluster_id) {
                    return Ok(PeerHealth {
                        has_slow_disk: found.contains_key(headers::SLOW_DISK),
                    });
                }
            }
            Err(failure) => error = peer_error(failure),
        }
    }
    Err(error)
}

/// Asks for a TCP handshake at the address of a member's streams, without DNS or TLS. A member
/// without such an address counts as answering.
pub(crate) async fn probe_machine(
    shared: Arc<Shared>,
    member: u64,
    wait: Duration,
) -> Result<(), PeerError> {
    let Some((to, round_trip)) = shared.peer(member).and_then(|it| it.route()) else {
        return Ok(());
    };
    let wait = wait.max(round_trip * HANDSHAKE_ROUND_TRIPS);
    let from = shared.identity.dialer.local_address;
    pintle_net::machine_answers(from, to, wait).await.ok_or(PeerError::Timeout)
}

fn log_unhealthy_peer(peer: &RemotePeer, error: &RequestError, round_trip_time: Duration) {
    tracing::warn!(
        "round-tripper-name" = "ROUND_TRIPPER_RAFT_MESSAGE",
        "local-member-id" = peer.local_id_text,
        "remote-peer-id" = peer.id_text,
        "remote-peer-urls" = %json_list(peer.urls()),
        rtt = %GoDuration::from_std(round_trip_time),
        %error,
        remedy = "start that member, or find out why its peer URLs cannot be reached from here; \
                  replace a member that is lost for good by `pintle member remove` and \
                  `pintle member add`",
        "prober detected unhealthy status"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_response_is_not_a_clock_drift() {
        let ms = Duration::from_millis;
        let drift = |peer, round_trip| high_clock_drift(ms(10_000), ms(peer), ms(round_trip));
        assert_eq!([drift(7_000, 3_000), drift(10_000, 3_000)], [None; 2]);
        assert_eq!([drift(5_900, 3_000), drift(11_100, 3_000)], [Some(ms(2_600)); 2]);
        assert_eq!([drift(8_899, 2), drift(11_099, 2)], [Some(ms(1_100)); 2]);
    }

    #[test]
    fn single_slow_probes_are_not_recorded_but_a_slow_link_is() {
        let mut recent = RecentRoundTrips::default();
        let probes = [1, 900, 1, 1, 1, 1, 800, 700, 1, 1, 1, 200, 200, 200];
        let recorded = probes.map(|ms| recent.add(Duration::from_millis(ms)).as_millis());
        assert_eq!(recorded, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 200]);
    }
}

//! Reads the changes that a cluster has not compacted yet.

use std::time::Duration;

use pintle_proto::etcdserverpb::WatchCreateRequest;
use pintle_proto::mvccpb::Event;
use tokio::time::{Instant, timeout};

use crate::{ClusterClient, Error, Watcher, cancel_reason};

/// The interval in which the server is asked whether it has sent all events.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);
/// The least time for which a server may search its history without an answer.
const SEARCH_TIME: Duration = Duration::from_secs(60);

/// Passes on the events of a watch from the oldest revision that the cluster has, at least up to
/// the revision `until`. Returns the revision up to which it has compacted, or 0.
pub async fn read_past_events(
    client: &ClusterClient,
    watch: WatchCreateRequest,
    until: i64,
    mut on_event: impl FnMut(Event),
) -> Result<i64, Error> {
    let from = |start_revision| {
        let client = client.clone().with_call_timeout(None);
        Watcher::new(client, WatchCreateRequest { start_revision, ..watch.clone() })
    };
    let (mut watcher, mut compacted, mut answered_at) = (from(1), 0, Instant::now());
    loop {
        let Ok(response) = timeout(PROGRESS_INTERVAL, watcher.next()).await else {
            if answered_at.elapsed() > SEARCH_TIME {
                return Err(Error::Timeout);
            }
            watcher.request_progress();
            continue;
        };
        answered_at = Instant::now();
        if response.compact_revision > compacted {
            (compacted, watcher) = (response.compact_revision, from(response.compact_revision));
            continue;
        }
        if response.canceled {
            return Err(Error::Canceled(cancel_reason(&response)));
        }
        let last = response.events.last().and_then(|event| event.kv.as_ref());
        let header = response.header.unwrap_or_default();
        let reached = last.map_or(header.revision, |kv| kv.mod_revision);
        response.events.into_iter().for_each(&mut on_event);
        if reached >= until {
            return Ok(compacted);
        }
    }
}

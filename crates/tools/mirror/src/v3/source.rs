//! The cluster that is copied.

use std::time::Duration;

use bytes::Bytes;
use pintle_client::{ClusterClient, Error as CallError, HttpClient, PageReader, Stream, Watcher};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::watch_request::RequestUnion;
use pintle_proto::etcdserverpb::{
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, RangeRequest, RangeResponse, ResponseHeader,
    StatusRequest, StatusResponse, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use pintle_proto::key_range::with_prefix;
use pintle_proto::rpc;
use tokio::time::{Instant, sleep, timeout};

use super::failure::Failure;
use super::position::LogPosition;
use crate::source_processes::SourceProcesses;

/// The pause before a stream is opened at the next endpoint.
const CONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// The interval of messages that keep proxies from closing an idle stream.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The number of requests for a status with an index that fits its revision, and the pause between.
const STATUS_ATTEMPTS: usize = 3;
const STATUS_INTERVAL: Duration = Duration::from_millis(200);

/// The keys of a cluster with a prefix.
#[derive(Debug)]
pub struct Source {
    pub(super) client: ClusterClient,
    /// The first possible key, and the end of the range.
    pub(super) first_key: Bytes,
    range_end: Bytes,
    /// The time limit for finding out whether the cluster can be reached.
    timeout: Duration,
    pub(super) processes: SourceProcesses,
}

impl Source {
    /// Creates a source. `http` has the endpoints of `client`, and reads their metrics. `timeout`
    /// is the time limit for finding out whether the cluster can be reached.
    pub fn new(client: ClusterClient, http: HttpClient, prefix: &str, timeout: Duration) -> Source {
        // A member that is cut off then refuses calls, and the next one is asked.
        let client = client.requiring_leader();
        let (first_key, range_end) = with_prefix(prefix.to_owned().into());
        let processes = SourceProcesses::new(&http.with_response_timeout(timeout));
        Source { client, first_key, range_end, timeout, processes }
    }

    fn client_with_deadline(&self) -> ClusterClient {
        self.client.clone().with_deadline(Instant::now() + self.timeout)
    }

    /// Opens a watch stream at a voter that has a leader, for [`wait_for_disconnect`].
    pub(super) async fn connect(&self) -> Result<Stream<WatchRequest, WatchResponse>, Failure> {
        let deadline = Instant::now() + self.timeout;
        loop {
            match self.open_stream().await {
                Err(error)
                    if Instant::now() < deadline
                        && (error.is_from_learner() || !error.is_permanent()) =>
                {
                    sleep(CONNECT_INTERVAL).await;
                }
                result => return result.map_err(Failure::Source),
            }
        }
    }

    /// Opens a stream, and waits until the member has answered the request for a watcher.
    async fn open_stream(&self) -> Result<Stream<WatchRequest, WatchResponse>, CallError> {
        let mut stream = self.client_with_deadline().stream(rpc::WATCH).await?;
        let request = WatchCreateRequest { key: self.first_key.clone(), ..Default::default() };
        stream.send(&WatchRequest { request_union: Some(RequestUnion::CreateRequest(request)) })?;
        let response = timeout(self.timeout, stream.next()).await;
        response.unwrap_or(Err(CallError::Timeout))?;
        Ok(stream)
    }

    /// Reads the ID and the current revision of the cluster.
    pub(super) async fn read_header(&self) -> Result<ResponseHeader, Failure> {
        let client = self.client_with_deadline();
        let request =
            RangeRequest { key: self.first_key.clone(), count_only: true, ..Default::default() };
        let reply = client.read(&request).await;
        Ok(reply.map_err(Failure::Source)?.header.unwrap_or_default())
    }

    /// Reads keys of a revision, beginning with `key`.
    pub(super) async fn read_page(
        &self,
        key: Bytes,
        revision: i64,
        pages: &mut PageReader,
    ) -> Result<RangeResponse, Failure> {
        let range_end = self.range_end.clone();
        let range = RangeRequest { key, range_end, revision, ..Default::default() };
        pages.read(&self.client, &range).await.map_err(|error| match error {
            CallError::Status { code: Code::OutOfRange, .. } => Failure::Compacted,
            error => Failure::Source(error),
        })
    }

    /// Returns the status of a member; `None` if the user may not read it.
    async fn read_status(&self) -> Result<Option<StatusResponse>, Failure> {
        match self.client.read(&StatusRequest::default()).await {
            Err(error) if error.is_permanent() => Ok(None),
            result => result.map(Some).map_err(Failure::Source),
        }
    }

    /// Returns a raft index, and a revision that includes all entries up to it.
    pub(super) async fn read_log_position(&self) -> Result<Option<LogPosition>, Failure> {
        let Some(status) = self.read_status().await? else { return Ok(None) };
        let revision = self.read_header().await?.revision;
        Ok(Some(LogPosition { index: status.raft_index, revision }))
    }

    /// Returns true if the log has too few entries for the revisions since `earlier`.
    pub(super) async fn has_shorter_log(&self, earlier: LogPosition) -> Result<bool, Failure> {
        let mut revision = i64::MAX;
        // A member may report a revision shortly before the index of its entry.
        for _ in 0..STATUS_ATTEMPTS {
            let Some(status) = self.read_status().await? else { return Ok(false) };
            revision = revision.min(status.header.map_or(0, |header| header.revision));
            if earlier.can_precede(LogPosition { index: status.raft_index, revision }) {
                return Ok(false);
            }
            sleep(STATUS_INTERVAL).await;
        }
        Ok(true)
    }

    /// Watches the keys, beginning with this revision.
    pub(super) fn watch(&self, start_revision: i64) -> Watcher {
        let request = WatchCreateRequest {
            key: self.first_key.clone(),
            range_end: self.range_end.clone(),
            start_revision,
            progress_notify: true,
            ..Default::default()
        };
        Watcher::new(self.client.clone(), request).trying_other_members()
    }

    /// Returns true if the reply to a request for the progress of a watch comes after all events
    /// that it covers.
    pub(super) async fn has_ordered_progress(&self) -> bool {
        let status = self.read_status().await;
        matches!(status, Ok(Some(status)) if has_ordered_progress(&status.version))
    }
}

/// Waits for the end of a stream. Until then, its member has not been restarted.
pub(super) async fn wait_for_disconnect(
    mut stream: Stream<WatchRequest, WatchResponse>,
) -> Failure {
    let request_union = Some(RequestUnion::ProgressRequest(WatchProgressRequest::default()));
    let request = WatchRequest { request_union };
    let reason = loop {
        match timeout(IDLE_INTERVAL, stream.next()).await {
            Ok(Ok(Some(_))) => {}
            Ok(Ok(None)) => break "the server has ended the call".to_owned(),
            Ok(Err(CallError::Lost(reason))) => break reason,
            Ok(Err(error)) => break error.to_string(),
            // If the connection is broken, the next response is an error.
            Err(_) => drop(stream.send(&request)),
        }
    };
    Failure::Source(CallError::Lost(reason))
}

/// Returns true for etcd 3.4.25, 3.5.8 and later versions of each.
fn has_ordered_progress(version: &str) -> bool {
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    match (next(), next(), next()) {
        (3, 4, patch) => patch >= 25,
        (3, 5, patch) => patch >= 8,
        (major, minor, _) => (major, minor) >= (3, 6),
    }
}

/// Returns the state of a lease; its `ttl` is negative if it has ended.
pub(super) async fn read_lease(
    source: &ClusterClient,
    id: i64,
) -> Result<LeaseTimeToLiveResponse, CallError> {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    source.read(&request).await
}

#[cfg(test)]
mod tests {
    use super::has_ordered_progress;

    #[test]
    fn older_versions_report_progress_too_early() {
        for (version, expected) in [
            ("3.3.27", false),
            ("3.4.23", false),
            ("3.4.25", true),
            ("3.5.7", false),
            ("3.5.35", true),
            ("3.7.1", true),
            ("4.0.0", true),
            ("", false),
        ] {
            assert_eq!(has_ordered_progress(version), expected, "{version}");
        }
    }
}

//! The proof that a source still has the history that was copied, when its events are gone.
//!
//! Keys and revisions cannot tell a deleted key from a lost one. But no member keeps running with a
//! leader while its cluster is wiped, restored or forced.
//!
//! An endpoint whose `/metrics` lack `process_start_time_seconds` or `etcd_server_has_leader`
//! counts as restarted.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use http::Method;
use pintle_client::HttpClient;
use tokio::time::timeout;

/// The time to wait for further members once one has answered.
const OTHERS_TIMEOUT: Duration = Duration::from_millis(500);

/// The processes at the endpoints of a source. Each is identified by its start time.
#[derive(Debug)]
pub(crate) struct SourceProcesses(Vec<HttpClient>);

impl SourceProcesses {
    pub(crate) fn new(client: &HttpClient) -> SourceProcesses {
        SourceProcesses(client.per_endpoint())
    }

    /// Returns the start times of the members that have a leader and serve `/metrics`.
    pub(crate) async fn read(&self) -> Vec<String> {
        let mut replies: FuturesUnordered<_> = self.0.iter().map(read_start_time).collect();
        let (mut times, mut limit) = (Vec::new(), Duration::MAX);
        while let Ok(Some(time)) = timeout(limit, replies.next()).await {
            if let Some(time) = time {
                times.push(time);
                limit = OTHERS_TIMEOUT;
            }
        }
        times
    }

    /// Returns true if a member of an earlier [`SourceProcesses::read`] still runs with a leader.
    pub(crate) async fn has_any(&self, earlier: &[String]) -> bool {
        let replies: FuturesUnordered<_> = self.0.iter().map(read_start_time).collect();
        replies.any(|time| std::future::ready(time.is_some_and(|it| earlier.contains(&it)))).await
    }
}

async fn read_start_time(client: &HttpClient) -> Option<String> {
    let response = client.send(Method::GET, "/metrics", &[]).await.ok()?;
    let text = String::from_utf8_lossy(&response.body);
    let value = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    let time = value("process_start_time_seconds ").filter(|time| *time != "0")?;
    (value("etcd_server_has_leader ")? == "1").then(|| time.to_owned())
}

//! Calls that prepare and observe a measurement, and are not measured themselves.

use std::time::Duration;

use anyhow::Context;
use pintle_proto::Rpc;
use tokio::task::LocalSet;

use crate::grpc::Connection;
use crate::http1::HttpConnection;
use crate::server::runtime;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The limit of a request with its retries, and of a wait for a member.
const TIMEOUT: Duration = Duration::from_secs(900);

/// Makes a unary call, with [`retry`].
pub(crate) async fn call<R: Rpc>(connection: &Connection, request: &R) -> anyhow::Result<R::Reply> {
    retry(async || connection.unary(request).await).await.context(R::PATH)
}

/// Repeats an attempt until it succeeds, because a busy member rejects requests or lets them time
/// out. A broken connection ends the attempts.
pub(crate) async fn retry<T>(
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut last_error = anyhow::anyhow!("there is no response");
    let attempts = async {
        loop {
            match attempt().await {
                Err(error) if !error.is::<h2::Error>() => last_error = error,
                result => return result,
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    let result = tokio::time::timeout(TIMEOUT, attempts).await;
    result.map_err(|_| last_error.context(format!("given up after {TIMEOUT:?}")))?
}

/// Runs a future. Its tasks and connections end with it.
pub(crate) fn block_on<T>(future: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    LocalSet::new().block_on(&runtime()?, future)
}

/// Returns the sum of a counter of `/metrics` over all its labels.
pub(crate) async fn read_counter(endpoint: &str, name: &str) -> anyhow::Result<u64> {
    let mut connection = HttpConnection::open(endpoint).await?;
    let head = connection.send(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n").await?;
    Ok(sum_counter(&String::from_utf8_lossy(&connection.read_body(&head).await?), name))
}

fn sum_counter(metrics: &str, name: &str) -> u64 {
    let samples = metrics.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum::<f64>() as u64
}

#[cfg(test)]
mod tests {
    use super::sum_counter;

    #[test]
    fn a_counter_is_summed_over_its_labels() {
        let metrics = "# HELP sent 7\nsent{To=\"a\"} 1\nsent{To=\"b\"} 2\nsent_bytes 9\n";
        let sums = ["sent", "sent_bytes", "other"].map(|name| sum_counter(metrics, name));
        assert_eq!(sums, [3, 9, 0]);
    }
}

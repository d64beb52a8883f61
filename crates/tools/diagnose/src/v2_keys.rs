//! Finds the keys of the v2 API that a member has.
//!
//! The API does not list hidden keys, whose names start with `_`. A member that does not serve it
//! can have keys from earlier, which only its data directory shows.

use std::time::Duration;

use http::Method;
use pintle_client::{DialOptions, HttpClient, HttpOptions, V2Node, V2Response};

/// Returns the number of a member's v2 keys, without directories; `None` if it does not serve the
/// v2 API, does not let guests read, or does not answer in time. All keys are transferred.
pub(crate) async fn count(endpoint: &str, tls: DialOptions, time_limit: Duration) -> Option<usize> {
    let response = get_root(endpoint, tls, time_limit, &[("recursive", "true")]).await?;
    Some(keys_below(&response.event().ok()?.node))
}

/// Returns whether a member is known to have keys, directories or users of the v2 API. Only the top
/// level is read, since etcd blocks v2 writes while it collects a reply.
pub async fn is_in_use(endpoint: &str, tls: DialOptions, time_limit: Duration) -> bool {
    let Some(response) = get_root(endpoint, tls, time_limit, &[]).await else { return false };
    // Guests are refused only if the v2 API has users.
    response.status == 401 || response.event().is_ok_and(|root| !root.node.nodes.is_empty())
}

fn keys_below(dir: &V2Node) -> usize {
    dir.nodes.iter().map(|node| if node.dir { keys_below(node) } else { 1 }).sum()
}

async fn get_root(
    endpoint: &str,
    tls: DialOptions,
    time_limit: Duration,
    parameters: &[(&str, &str)],
) -> Option<V2Response> {
    let options = HttpOptions { tls, ..HttpOptions::default() };
    let client = HttpClient::new(vec![endpoint.to_owned()], options).ok()?;
    let request = client.send(Method::GET, "/v2/keys/", parameters);
    tokio::time::timeout(time_limit, request).await.ok()?.ok()
}

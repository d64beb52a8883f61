//! Requests for the member list, versions and downgrade status of a cluster. They need no running
//! member.

use std::time::Duration;

use http::{Method, Request};
use pintle_proto::etcdserverpb::Member;
use serde::{Deserialize, Serialize};

use crate::headers;
use crate::http_client::{self, ConnectionPool, Dialer, RequestError};

/// A member in the JSON of the peer URLs.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct MemberJson {
    #[serde(default)]
    id: u64,
    #[serde(default, rename = "peerURLs")]
    peer_urls: Option<Vec<String>>,
    #[serde(default, rename = "isLearner", skip_serializing_if = "is_false")]
    is_learner: bool,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
    #[serde(default, rename = "clientURLs", skip_serializing_if = "is_empty")]
    client_urls: Option<Vec<String>>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
fn is_false(flag: &bool) -> bool {
    !flag
}

fn is_empty(urls: &Option<Vec<String>>) -> bool {
    urls.as_ref().is_none_or(Vec::is_empty)
}

impl From<&Member> for MemberJson {
    fn from(member: &Member) -> Self {
        Self {
            id: member.id,
            peer_urls: Some(member.peer_urls.clone()),
            is_learner: member.is_learner,
            name: member.name.clone(),
            client_urls: Some(member.client_urls.clone()),
        }
    }
}

impl From<MemberJson> for Member {
    fn from(json: MemberJson) -> Self {
        Self {
            id: json.id,
            name: json.name,
            peer_urls: json.peer_urls.unwrap_or_default(),
            client_urls: json.client_urls.unwrap_or_default(),
            is_learner: json.is_learner,
        }
    }
}

/// The query of `/version` that asks whether the member serves the v2 API.
pub(crate) const ASK_FOR_V2: &str = "v2";

/// The response of `/version`.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct VersionJson {
    #[serde(default)]
    pub(crate) etcdserver: String,
    #[serde(default)]
    pub(crate) etcdcluster: String,
    /// `enabled` or `disabled`; missing in the response of etcd, and without [`ASK_FOR_V2`].
    #[serde(default)]
    pub(crate) v2: Option<String>,
}

/// The versions of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Versions {
    /// Version of the server, for example `3.7.1`.
    pub server: String,
    /// Version of the cluster, for example `3.7.0`, or `not_decided`.
    pub cluster: String,
}

pub(crate) fn get(path: &str) -> Request<http_client::Body> {
    let mut request = Request::new(http_client::empty_body());
    *request.method_mut() = Method::GET;
    *request.uri_mut() = path.parse().expect("the path is valid");
    request
}

pub(crate) async fn fetch(
    dialer: &Dialer,
    url: &str,
    path: &str,
    timeout: Duration,
) -> Result<http::Response<bytes::Bytes>, RequestError> {
    let pool = ConnectionPool::new(dialer);
    let response = pool.send(url, || get(path), timeout);
    tokio::time::timeout(timeout, response).await.unwrap_or(Err(RequestError::Timeout))
}

/// Returns the cluster id and the members of a cluster, from one URL.
pub async fn fetch_members_at(
    dialer: &Dialer,
    url: &str,
    timeout: Duration,
) -> Result<(u64, Vec<Member>), RequestError> {
    let response = fetch(dialer, url, "/members", timeout).await?;
    let cluster = headers::get_id(response.headers(), &headers::CLUSTER_ID)
        .ok_or_else(|| RequestError::Malformed("no cluster id".to_owned()))?;
    let members: Vec<MemberJson> = serde_json::from_slice(response.body())
        .map_err(|error| RequestError::Malformed(error.to_string()))?;
    Ok((cluster, members.into_iter().map(Member::from).collect()))
}

/// Returns whether the member at a URL says that its cluster has removed an id. That a member list
/// lacks the id would not show this: the list may be that of a founder that has lost its data.
pub async fn knows_removal(
    dialer: &Dialer,
    url: &str,
    (cluster_id, member_id): (u64, u64),
    timeout: Duration,
) -> bool {
    // A request for a stream that names no recipient is always refused, by etcd too.
    let request = || {
        let mut request = get(&format!("/raft/stream/message/{member_id:x}"));
        headers::insert_identity(request.headers_mut(), member_id, cluster_id, &[]);
        request
    };
    let pool = ConnectionPool::new(dialer);
    let response = tokio::time::timeout(timeout, pool.send(url, request, timeout)).await;
    matches!(response, Ok(Err(error)) if crate::rejection::is_removal(&error))
}

/// Returns the versions of the member at a URL.
pub async fn fetch_version(
    dialer: &Dialer,
    url: &str,
    timeout: Duration,
) -> Result<Versions, RequestError> {
    let response = fetch(dialer, url, "/version", timeout).await?;
    let versions: VersionJson = serde_json::from_slice(response.body())
        .map_err(|error| RequestError::Malformed(error.to_string()))?;
    Ok(Versions { server: versions.etcdserver, cluster: versions.etcdcluster })
}

/// Returns whether a downgrade is enabled in the cluster of the member at a URL.
pub async fn fetch_downgrade_enabled(
    dialer: &Dialer,
    url: &str,
    timeout: Duration,
) -> Result<bool, RequestError> {
    let response = fetch(dialer, url, "/downgrade/enabled", timeout).await?;
    let text = String::from_utf8_lossy(response.body());
    text.trim().parse().map_err(|_| RequestError::Malformed(text.into_owned()))
}

//! Headers of requests between members: sender, recipient, cluster and versions.

use http::header::{HeaderMap, HeaderName, HeaderValue};
use pintle_node::rejoin::StreamRequest;
use pintle_node::{MemberId, OutgoingStream};

use crate::rejection::Rejection;

/// The oldest version of members that this one can communicate with.
const MIN_SUPPORTED_VERSION: Version = Version { major: 3, minor: 0, patch: 0 };
/// [`MIN_SUPPORTED_VERSION`] as a header value.
pub(crate) const MIN_SUPPORTED_VERSION_TEXT: &str = "3.0.0";

pub(crate) const SERVER_FROM: HeaderName = HeaderName::from_static("x-server-from");
pub(crate) const RAFT_TO: HeaderName = HeaderName::from_static("x-raft-to");
pub(crate) const SERVER_VERSION: HeaderName = HeaderName::from_static("x-server-version");
pub(crate) const MIN_CLUSTER_VERSION: HeaderName = HeaderName::from_static("x-min-cluster-version");
pub(crate) const CLUSTER_ID: HeaderName = HeaderName::from_static("x-etcd-cluster-id");
pub(crate) const PEER_URLS: HeaderName = HeaderName::from_static("x-peerurls");
/// Only in pintle: the id of the sender's process.
pub(crate) const PROCESS: HeaderName = HeaderName::from_static("x-pintle-process");
/// Only in pintle: the sender drops a proposal that names another term than the one it leads.
pub(crate) const FENCE: HeaderName = HeaderName::from_static("x-pintle-fence");
/// Only in pintle: the member that responds has a slow or stalled disk.
pub(crate) const SLOW_DISK: HeaderName = HeaderName::from_static("x-pintle-slow-disk");

/// A version without its pre-release and build parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Version {
    pub(crate) major: u64,
    pub(crate) minor: u64,
    pub(crate) patch: u64,
}

impl Version {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let numbers = text.split(['-', '+']).next()?;
        let mut parts = numbers.split('.').map(|part| part.parse().ok());
        let (major, minor, patch) = (parts.next()??, parts.next()??, parts.next()??);
        parts.next().is_none().then_some(Self { major, minor, patch })
    }

    fn major_minor(self) -> (u64, u64) {
        (self.major, self.minor)
    }
}

/// Inserts the headers that identify the sender.
pub(crate) fn insert_identity(
    headers: &mut HeaderMap,
    member_id: u64,
    cluster_id: u64,
    urls: &[String],
) {
    insert_id(headers, SERVER_FROM, member_id);
    insert_id(headers, CLUSTER_ID, cluster_id);
    headers.insert(SERVER_VERSION, HeaderValue::from_static(pintle_node::SERVER_VERSION));
    headers.insert(FENCE, HeaderValue::from_static("1"));
    headers.insert(MIN_CLUSTER_VERSION, HeaderValue::from_static(MIN_SUPPORTED_VERSION_TEXT));
    if let Ok(urls) = HeaderValue::from_bytes(urls.join(",").as_bytes()) {
        headers.insert(PEER_URLS, urls);
    }
}

pub(crate) fn insert_id(headers: &mut HeaderMap, name: HeaderName, id: u64) {
    let value = HeaderValue::from_str(&format!("{id:x}"))
        .expect("hexadecimal digits are a valid header value");
    headers.insert(name, value);
}

/// Returns sender and addressee if this is a request for a stream.
pub fn stream_request<B>(request: &http::Request<B>) -> Option<StreamRequest> {
    let (_, from) = request.uri().path().strip_prefix("/raft/stream/")?.split_once('/')?;
    let from = MemberId(u64::from_str_radix(from, 16).ok()?);
    Some(StreamRequest { from, to: MemberId(get_id(request.headers(), &RAFT_TO)?) })
}

/// Returns the kind of stream that a request for one gets, by the program that has sent it.
pub(crate) fn requested_stream(headers: &HeaderMap) -> OutgoingStream {
    match (headers.contains_key(FENCE), headers.contains_key(PROCESS)) {
        (true, _) => OutgoingStream::ToPintle,
        (false, true) => OutgoingStream::WithoutFence,
        (false, false) => OutgoingStream::ToEtcd,
    }
}

pub(crate) fn get_id(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    u64::from_str_radix(get_text(headers, name)?, 16).ok()
}

pub(crate) fn get_text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    str::from_utf8(headers.get(name)?.as_bytes()).ok()
}

/// Returns the sender's peer URLs.
pub fn peer_urls(headers: &HeaderMap) -> Vec<String> {
    let urls = get_text(headers, &PEER_URLS).unwrap_or_default();
    urls.split(',').filter(|url| !url.is_empty()).map(str::to_owned).collect()
}

/// Checks that the sender has a compatible version and belongs to the same cluster.
pub(crate) fn check_compatibility(headers: &HeaderMap, cluster_id: u64) -> Result<(), Rejection> {
    // etcd 2.0 does not send these headers.
    let version = |name| get_text(headers, name).map_or(Version::parse("2.0.0"), Version::parse);
    let own = Version::parse(pintle_node::SERVER_VERSION);
    let is_compatible = match (version(&SERVER_VERSION), version(&MIN_CLUSTER_VERSION), own) {
        (Some(sender), Some(min_version), Some(own)) => {
            sender.major_minor() >= MIN_SUPPORTED_VERSION.major_minor()
                && min_version.major_minor() <= own.major_minor()
        }
        _ => false,
    };
    if !is_compatible {
        return Err(Rejection::Version);
    }
    match get_id(headers, &CLUSTER_ID) {
        Some(sender_cluster) if sender_cluster == cluster_id => Ok(()),
        _ => Err(Rejection::ClusterId),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(version: &str, min_version: &str, cluster_id: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            (SERVER_VERSION, version),
            (MIN_CLUSTER_VERSION, min_version),
            (CLUSTER_ID, cluster_id),
        ] {
            if !value.is_empty() {
                headers.insert(name, HeaderValue::from_str(value).expect("the value is valid"));
            }
        }
        headers
    }

    #[test]
    fn peer_urls_need_not_be_ascii() {
        let urls = ["http://a:2380", "unix://\u{e9}:2380"];
        let value = HeaderValue::from_bytes(urls.join(",").as_bytes()).expect("the value is valid");
        assert_eq!(peer_urls(&HeaderMap::from_iter([(PEER_URLS, value)])), urls);
    }

    #[test]
    fn refuses_incompatible_versions_and_other_clusters() {
        let check = |version, min_version, cluster_id| {
            check_compatibility(&headers(version, min_version, cluster_id), 0xabc)
        };
        let version_error = Err(Rejection::Version);
        assert_eq!(check("3.7.1", "3.0.0", "abc"), Ok(()));
        assert_eq!(check("3.5.26", "3.0.0", "abc"), Ok(()));
        assert_eq!(check("3.9.0-alpha.0", "3.7.0", "abc"), Ok(()));
        assert_eq!(check("3.9.0", "3.8.0", "abc"), version_error);
        assert_eq!(check("2.3.8", "2.1.0", "abc"), version_error);
        assert_eq!(check("", "", "abc"), version_error);
        assert_eq!(check("3.7", "3.0.0", "abc"), version_error);
        let cluster_error = Err(Rejection::ClusterId);
        assert_eq!(check("3.7.1", "3.0.0", "abf"), cluster_error);
        assert_eq!(check("3.7.1", "3.0.0", ""), cluster_error);
    }

    #[test]
    fn inserted_headers_are_accepted() {
        let mut headers = HeaderMap::new();
        insert_identity(
            &mut headers,
            7,
            0xabc,
            &["http://a:1".to_owned(), "http://b:2".to_owned()],
        );
        assert_eq!(check_compatibility(&headers, 0xabc), Ok(()));
        assert_eq!(get_id(&headers, &SERVER_FROM), Some(7));
        assert_eq!(peer_urls(&headers), ["http://a:1", "http://b:2"]);
    }
}

//! The keys that a discovery service has for a cluster, and the members that register there.
//!
//! ```text
//!   /_etcd/registry/TOKEN/_config/size    size of the cluster in decimal
//!   /_etcd/registry/TOKEN/members/ID      name=url,name=url of a member
//! ```
//!
//! Only the first `size` members that register belong to the cluster.

use std::collections::BTreeSet;

use pintle_net::{InitialCluster, UrlError};
use pintle_proto::mvccpb::KeyValue;

use super::discovery::DiscoveryError;

const REGISTRY: &str = "/_etcd/registry";

/// Returns the key of the cluster size.
pub(super) fn size_key(token: &str) -> String {
    registry_key(token, "_config/size")
}

/// Returns the common prefix of all member keys.
pub(super) fn members_prefix(token: &str) -> String {
    registry_key(token, "members")
}

/// Returns the key of a member.
pub(super) fn member_key(token: &str, id: &str) -> String {
    registry_key(token, &format!("members/{id}"))
}

fn registry_key(token: &str, rest: &str) -> String {
    pintle_urltext::clean_path(&format!("{REGISTRY}/{token}/{rest}")).into_owned()
}

/// Parses the size of a cluster.
pub(super) fn parse_size(text: &str) -> Result<usize, DiscoveryError> {
    let size = text.parse().ok().filter(|size| *size > 0);
    size.ok_or_else(|| DiscoveryError::Permanent("discovery: size key is bad".to_owned()))
}

/// Registered members, sorted by the revision of their registration.
#[derive(Debug, Default)]
pub(super) struct RegisteredMembers {
    members: Vec<RegisteredMember>,
    seen: BTreeSet<String>,
}

#[derive(Debug)]
struct RegisteredMember {
    key: String,
    urls: String,
    /// Create revision of the member's key.
    revision: i64,
}

impl RegisteredMembers {
    /// Adds a member from its key and value. The error is a log message that says why it is
    /// ignored.
    pub(super) fn add(&mut self, token: &str, kv: &KeyValue) -> Result<(), &'static str> {
        let (key, urls) = (trimmed_text(&kv.key), trimmed_text(&kv.value));
        if !key.starts_with(&members_prefix(token)) {
            return Err("invalid peer registry key");
        }
        if !urls.contains('=') {
            return Err("invalid peer info returned from discovery service");
        }
        match self.insert(key, urls, kv.create_revision) {
            true => Ok(()),
            false => Err("found duplicate peer from discovery service"),
        }
    }

    /// Adds a member. Returns false if its key is there already.
    pub(super) fn insert(&mut self, key: String, urls: String, revision: i64) -> bool {
        let is_new = self.seen.insert(key.clone());
        if is_new {
            self.members.push(RegisteredMember { key, urls, revision });
            self.members.sort_by_key(|member| member.revision);
        }
        is_new
    }

    pub(super) fn contains(&self, key: &str) -> bool {
        self.seen.contains(key)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(|member| member.key.as_str())
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether the first `size` members do not include the one with this key.
    pub(super) fn is_full_without(&self, key: &str, size: usize) -> bool {
        self.members.len() >= size && self.members.iter().take(size).all(|it| it.key != key)
    }

    /// Returns the first `size` members as a cluster.
    pub(super) fn cluster(&self, size: usize) -> Result<InitialCluster, UrlError> {
        let urls: Vec<&str> = self.members.iter().take(size).map(|it| it.urls.as_str()).collect();
        InitialCluster::parse(&urls.join(","))
    }
}

/// Returns a key or value as text without surrounding white space.
pub(super) fn trimmed_text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kv(key: &str, value: &str, create_revision: i64) -> KeyValue {
        KeyValue {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            create_revision,
            ..KeyValue::default()
        }
    }

    #[test]
    fn registry_keys_equal_etcds() {
        assert_eq!(size_key("t"), "/_etcd/registry/t/_config/size");
        assert_eq!(members_prefix("t"), "/_etcd/registry/t/members");
        assert_eq!(member_key("t/../u//v", "1f"), "/_etcd/registry/u/v/members/1f");
    }

    #[test]
    fn the_first_registered_members_form_the_cluster() {
        let mut registered = RegisteredMembers::default();
        let key = |id: &str| member_key("t", id);
        let mut add = |key: &str, value, revision| registered.add("t", &kv(key, value, revision));
        assert_eq!(add(&key("3"), " c=http://c:1 ", 9), Ok(()));
        assert_eq!(add(&key("1"), "a=http://a:1,a=http://a:2", 5), Ok(()));
        assert_eq!(add(&key("2"), "b=http://b:1", 7), Ok(()));
        let duplicate = add(&key("1"), "a=http://a:3", 5);
        assert_eq!(duplicate, Err("found duplicate peer from discovery service"));
        let invalid = add(&key("4"), "none", 1);
        assert_eq!(invalid, Err("invalid peer info returned from discovery service"));
        assert_eq!(add("/elsewhere", "x=http://x:1", 1), Err("invalid peer registry key"));
        assert_eq!(registered.len(), 3);
        let cluster = registered.cluster(2).expect("the text is valid").to_string();
        assert_eq!(cluster, "a=http://a:1,a=http://a:2,b=http://b:1");
        assert!(registered.is_full_without(&key("3"), 2));
        assert!(!registered.is_full_without(&key("2"), 2));
        assert!(!registered.is_full_without(&key("9"), 4));
        assert_eq!(registered.add("t", &kv(&key("0"), "bad=ftp://x", 2)), Ok(()));
        assert!(matches!(registered.cluster(1), Err(UrlError::Scheme(_))));
    }
}

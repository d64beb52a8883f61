use pintle_proto::etcdserverpb as pb;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::MemberId;
use crate::go_json;

/// A member of the cluster. Peer URLs and `is_learner` are set by conf changes; the member
/// publishes its name and client URLs when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Member {
    /// The member id.
    #[serde(default, with = "plain_id")]
    pub id: MemberId,
    /// The URLs for other members.
    #[serde(default, rename = "peerURLs", with = "go_list")]
    pub peer_urls: Vec<String>,
    /// Whether the member is a learner, which has no vote.
    #[serde(default, rename = "isLearner", skip_serializing_if = "is_false")]
    pub is_learner: bool,
    /// The name; empty until the member has started for the first time.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The URLs for clients.
    #[serde(
        default,
        rename = "clientURLs",
        deserialize_with = "go_list::deserialize",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub client_urls: Vec<String>,
}

impl Member {
    /// Returns whether the member has published its name, which it does when it first starts.
    pub fn is_started(&self) -> bool {
        !self.name.is_empty()
    }

    /// Encodes the member for the `members` bucket and for the context of a conf change.
    pub fn to_json(&self) -> Vec<u8> {
        go_json::to_vec(self)
    }

    /// Decodes the JSON of [`Member::to_json`] or of any etcd version. Missing fields get their
    /// defaults; unknown fields are skipped.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }

    /// Returns the JSON of the v2 store node `raftAttributes`.
    pub(super) fn raft_attributes_json(&self) -> String {
        go_json::to_string(&RaftAttributes {
            peer_urls: self.peer_urls.clone(),
            is_learner: self.is_learner,
        })
    }

    /// Returns the JSON of the v2 store node `attributes`.
    pub(super) fn attributes_json(&self) -> String {
        go_json::to_string(&Attributes {
            name: self.name.clone(),
            client_urls: self.client_urls.clone(),
        })
    }
}

impl From<&Member> for pb::Member {
    fn from(member: &Member) -> Self {
        Self {
            id: member.id.0,
            name: member.name.clone(),
            peer_urls: member.peer_urls.clone(),
            client_urls: member.client_urls.clone(),
            is_learner: member.is_learner,
        }
    }
}

/// The attributes of a member that conf changes set.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct RaftAttributes {
    /// The URLs for other members.
    #[serde(default, rename = "peerURLs", with = "go_list")]
    pub peer_urls: Vec<String>,
    /// Whether the member is a learner, which has no vote.
    #[serde(default, rename = "isLearner", skip_serializing_if = "is_false")]
    pub is_learner: bool,
}

/// The attributes that a member publishes when it starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Attributes {
    /// The name of the member.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub name: String,
    /// The URLs for clients.
    #[serde(
        default,
        rename = "clientURLs",
        deserialize_with = "go_list::deserialize",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub client_urls: Vec<String>,
}

/// The context of a conf change that adds a member or promotes a learner.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ConfChangeContext {
    /// The member to add; for a promotion only its id.
    #[serde(flatten)]
    pub member: Member,
    /// Whether the conf change promotes a learner.
    #[serde(default, rename = "isPromote", skip_serializing_if = "is_false")]
    pub is_promote: bool,
    /// The `--max-learners` of the member that has proposed a learner. It decides instead of the
    /// own option, which may have changed since. etcd neither writes nor reads this field.
    #[serde(default, rename = "maxLearners", skip_serializing_if = "Option::is_none")]
    pub max_learners: Option<usize>,
}

impl ConfChangeContext {
    /// Encodes the context for `ConfChange.context`.
    pub fn to_json(&self) -> Vec<u8> {
        go_json::to_vec(self)
    }

    /// Decodes a context. Missing fields get their defaults; unknown fields are skipped.
    pub fn from_json(json: &[u8]) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(json)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "the signature that serde asks for")]
fn is_false(value: &bool) -> bool {
    !value
}

/// Encoding of a member id as a JSON number.
mod plain_id {
    use super::{Deserialize, Deserializer, MemberId, Serializer};

    pub(super) fn serialize<S: Serializer>(id: &MemberId, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_u64(id.0)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<MemberId, D::Error> {
        u64::deserialize(from).map(MemberId)
    }
}

/// Encoding of a Go slice: `null` if it is empty.
mod go_list {
    use super::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(list: &[String], to: S) -> Result<S::Ok, S::Error> {
        if list.is_empty() { to.serialize_none() } else { list.serialize(to) }
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Vec<String>, D::Error> {
        Option::<Vec<String>>::deserialize(from).map(Option::unwrap_or_default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member() -> Member {
        Member {
            id: MemberId(7_026_481_039_975_517_645),
            peer_urls: vec!["http://127.0.0.1:14380".into()],
            name: "n1".into(),
            client_urls: vec!["http://127.0.0.1:14379".into()],
            ..Member::default()
        }
    }

    #[test]
    fn member_json_is_what_etcd_writes() {
        let json = concat!(
            r#"{"id":7026481039975517645,"peerURLs":["http://127.0.0.1:14380"],"#,
            r#""name":"n1","clientURLs":["http://127.0.0.1:14379"]}"#
        );
        assert_eq!(String::from_utf8_lossy(&member().to_json()), json);
        assert_eq!(Member::from_json(json.as_bytes()).expect("json"), member());
    }

    #[test]
    fn is_learner_is_between_peer_urls_and_name() {
        let learner = Member { is_learner: true, client_urls: vec![], ..member() };
        assert_eq!(
            String::from_utf8_lossy(&learner.to_json()),
            concat!(
                r#"{"id":7026481039975517645,"peerURLs":["http://127.0.0.1:14380"],"#,
                r#""isLearner":true,"name":"n1"}"#
            )
        );
    }

    #[test]
    fn a_promotion_has_null_peer_urls() {
        let promote = ConfChangeContext {
            member: Member { id: MemberId(5), ..Member::default() },
            is_promote: true,
            max_learners: None,
        };
        let json = br#"{"id":5,"peerURLs":null,"isPromote":true}"#;
        assert_eq!(promote.to_json(), json);
        assert_eq!(ConfChangeContext::from_json(json).expect("json"), promote);
    }

    #[test]
    fn conf_change_contexts_may_have_missing_and_unknown_fields() {
        let read = ConfChangeContext::from_json(br#"{"id":18446744073709551615,"new":[1]}"#);
        let read = read.expect("json");
        assert_eq!(read.member.id, MemberId(u64::MAX));
        assert!(!read.is_promote && read.member.peer_urls.is_empty());
        assert!(ConfChangeContext::from_json(b"").is_err());
    }
}

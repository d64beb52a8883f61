//! The members and the cluster version in the key tree of the v2 API. etcd up to 3.6 starts from
//! them; etcd up to 3.5 does not keep the buckets of the db file up to date.
//!
//! ```text
//!   /0/version                      3.5.0
//!   /0/members/<id>/raftAttributes  {"peerURLs":["http://..."]}
//!   /0/members/<id>/attributes      {"name":"m1","clientURLs":["http://..."]}
//!   /0/removed_members/<id>
//! ```

use std::collections::BTreeMap;

use pintle_v2store::{CLUSTER_DIRECTORY, DeleteScope, NewNode, Reader, Store, Ttl, UnixTime};

use super::{Attributes, Member, MemberChange, Membership, RaftAttributes};
use crate::{MemberId, Version};

const VERSION: &str = "/0/version";
const MEMBERS: &str = "/0/members/";
const REMOVED_MEMBERS: &str = "/0/removed_members/";
const RAFT_ATTRIBUTES: &str = "raftAttributes";
const ATTRIBUTES: &str = "attributes";

/// These nodes have no TTL, so the time does not matter.
const NO_TIME: UnixTime = UnixTime(0);

/// A file of the cluster cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {path} in the v2 store of the snapshot: {reason}")]
pub struct ClusterFileError {
    path: String,
    reason: String,
}

/// Reads the members, the removed ids and the cluster version.
pub fn read_membership(tree: &Reader) -> Result<Membership, ClusterFileError> {
    let mut members: BTreeMap<MemberId, Member> = BTreeMap::new();
    let (mut removed, mut version) = (Vec::new(), None);
    for (path, value) in tree.files(CLUSTER_DIRECTORY) {
        let failed = |reason: String| ClusterFileError { path: path.clone(), reason };
        let read_id = |id: &str| id.parse::<MemberId>().map_err(|error| failed(error.to_string()));
        if path == VERSION {
            version = Some(value.parse::<Version>().map_err(|error| failed(error.to_string()))?);
        } else if let Some(id) = path.strip_prefix(REMOVED_MEMBERS) {
            removed.push(read_id(id)?);
        } else if let Some((id, name)) =
            path.strip_prefix(MEMBERS).and_then(|it| it.split_once('/'))
        {
            let id = read_id(id)?;
            let member = members.entry(id).or_insert_with(|| Member { id, ..Member::default() });
            read_member_file(member, name, &value).map_err(failed)?;
        } else {
            return Err(failed("unknown file".to_owned()));
        }
    }
    Ok(Membership::new(members.into_values(), removed, version))
}

fn read_member_file(member: &mut Member, name: &str, json: &str) -> Result<(), String> {
    let failed = |error: serde_json::Error| error.to_string();
    if name == RAFT_ATTRIBUTES {
        let attributes: RaftAttributes = serde_json::from_str(json).map_err(failed)?;
        (member.peer_urls, member.is_learner) = (attributes.peer_urls, attributes.is_learner);
    } else if name == ATTRIBUTES {
        let attributes: Attributes = serde_json::from_str(json).map_err(failed)?;
        (member.name, member.client_urls) = (attributes.name, attributes.client_urls);
    } else {
        return Err("unknown file".to_owned());
    }
    Ok(())
}

/// Returns all files of the cluster. As in etcd since 3.6, members without client URLs have no
/// attributes.
fn files_of(membership: &Membership) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    for member in membership.members() {
        files.insert(member_file(member.id, RAFT_ATTRIBUTES), member.raft_attributes_json());
        if !member.client_urls.is_empty() {
            files.insert(member_file(member.id, ATTRIBUTES), member.attributes_json());
        }
    }
    files.extend(membership.removed().map(|id| (format!("{REMOVED_MEMBERS}{id}"), String::new())));
    files.extend(membership.cluster_version().map(|it| (VERSION.to_owned(), it.to_string())));
    files
}

fn member_file(id: MemberId, name: &str) -> String {
    format!("{MEMBERS}{id}/{name}")
}

/// Makes the files agree with the membership, without events.
pub(crate) fn correct(store: &mut Store, membership: &Membership) {
    let files = files_of(membership);
    let is_correct = read_membership(&store.reader()).is_ok_and(|it| files_of(&it) == files);
    if !is_correct {
        store.replace_cluster_files(files.iter().map(|(path, value)| (&**path, &**value)));
    }
}

/// Records a changed member, or one that was removed, with the same events as etcd.
pub(crate) fn record_change(store: &mut Store, change: &MemberChange, changed: Option<&Member>) {
    let json = changed.map(Member::raft_attributes_json).unwrap_or_default();
    // Nodes may be missing if the tree was lost. Then the next start corrects them.
    match change {
        MemberChange::Add(member) => {
            let path = member_file(member.id, RAFT_ATTRIBUTES);
            let _ = store.create(&path, NewNode::File(&json), None, NO_TIME);
        }
        MemberChange::Promote(id) | MemberChange::Update(id, _) => {
            let path = member_file(*id, RAFT_ATTRIBUTES);
            let _ = store.update(&path, &json, Ttl::default(), NO_TIME);
        }
        MemberChange::Remove(id) => {
            let _ = store.delete(&format!("{MEMBERS}{id}"), DeleteScope::Recursive, NO_TIME);
            let path = format!("{REMOVED_MEMBERS}{id}");
            let _ = store.create(&path, NewNode::File(""), None, NO_TIME);
        }
    }
}

/// Records the attributes that a member has published.
pub(crate) fn record_attributes(store: &mut Store, member: &Member) {
    set(store, &member_file(member.id, ATTRIBUTES), &member.attributes_json());
}

/// Records the cluster version.
pub(crate) fn record_version(store: &mut Store, version: Version) {
    set(store, VERSION, &version.to_string());
}

fn set(store: &mut Store, path: &str, value: &str) {
    // This fails only if there is a directory, which no version writes.
    let _ = store.set(path, NewNode::File(value), Ttl::default(), NO_TIME);
}

#[cfg(test)]
mod tests {
    use pintle_v2store::DEFAULT_HISTORY_LEN;

    use super::*;

    fn member(id: u64, name: &str) -> Member {
        let client_urls = if name.is_empty() { vec![] } else { vec!["http://<c>:1".to_owned()] };
        let peer_urls = vec![format!("http://m{id}:1")];
        let is_learner = id == 11;
        Member { id: MemberId(id), peer_urls, is_learner, name: name.to_owned(), client_urls }
    }

    fn store() -> Store {
        Store::new(DEFAULT_HISTORY_LEN)
    }

    #[test]
    fn reads_what_it_writes() {
        let members = [member(10, "a"), member(11, ""), member(u64::MAX, "z")];
        let membership = Membership::new(members, [MemberId(12)], Some(Version::new(3, 5)));
        let mut store = store();
        correct(&mut store, &membership);
        assert_eq!(read_membership(&store.reader()).expect("valid"), membership);
        assert_eq!(store.index(), 0);
        let files = store.reader().files(CLUSTER_DIRECTORY);
        let learner = files.get("/0/members/b/raftAttributes").map(|json| &**json);
        assert_eq!(learner, Some(r#"{"peerURLs":["http://m11:1"],"isLearner":true}"#));
    }

    #[test]
    fn changes_have_the_events_of_etcd() {
        let mut membership = Membership::default();
        let mut store = store();
        for change in [
            MemberChange::Add(member(10, "")),
            MemberChange::Add(member(11, "")),
            MemberChange::Promote(MemberId(11)),
            MemberChange::Update(MemberId(10), vec!["http://new:1".to_owned()]),
            MemberChange::Remove(MemberId(10)),
        ] {
            let changed = membership.apply_change(&change);
            record_change(&mut store, &change, changed.as_ref());
        }
        record_version(&mut store, Version::new(3, 4));
        membership.set_cluster_version(Version::new(3, 4));
        assert_eq!(store.index(), 7, "a removal has two events");
        assert_eq!(read_membership(&store.reader()).expect("valid"), membership);
        let before = store.snapshot().encode();
        correct(&mut store, &membership);
        assert_eq!(store.snapshot().encode(), before);
    }

    #[test]
    fn errors_name_the_file() {
        for (path, value) in [
            ("/0/members/x/raftAttributes", "{}"),
            ("/0/members/1/raftAttributes", ""),
            ("/0/members/1/other", ""),
            ("/0/removed_members/x", ""),
            ("/0/other", ""),
            ("/0/version", "x"),
        ] {
            let mut store = store();
            store.replace_cluster_files([(path, value)]);
            let error = read_membership(&store.reader()).expect_err("invalid").to_string();
            assert!(error.contains(path), "{error}");
        }
    }
}

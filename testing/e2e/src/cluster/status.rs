//! The leader, revisions and hashes of a cluster.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use pintle_proto::etcdserverpb::{
    HashKvRequest, HashKvResponse, RangeRequest, StatusRequest, StatusResponse,
};

use super::{Cluster, TIMEOUT, name_of};
use crate::rpc::all_keys;
use crate::time;

/// Time limit for a single request about the status of a member.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);

impl Cluster {
    /// Returns the status of a member, or `None` if it does not reply in time.
    pub fn status(&self, index: usize) -> Option<StatusResponse> {
        self.call_within(STATUS_TIMEOUT, index, None, &StatusRequest {}).ok()
    }

    /// Returns the member that considers itself the leader, in the newest term.
    pub fn leader(&self) -> Option<usize> {
        let mut newest = None;
        for index in self.running() {
            let Some(status) = self.status(index) else { continue };
            let own = status.header.map_or(0, |header| header.member_id);
            let is_leader = status.leader != 0 && status.leader == own;
            if is_leader && newest.is_none_or(|(term, _)| term < status.raft_term) {
                newest = Some((status.raft_term, index));
            }
        }
        newest.map(|(_, index)| index)
    }

    /// Waits until all running members agree on the leader.
    pub fn wait_for_leader(&self) -> anyhow::Result<usize> {
        self.wait_for_leader_among(&self.running())
    }

    /// Like [`Cluster::wait_for_leader`], but asks only these members.
    pub fn wait_for_leader_among(&self, members: &[usize]) -> anyhow::Result<usize> {
        let agreed = time::wait_until(TIMEOUT, || {
            let statuses: Option<Vec<_>> =
                members.iter().map(|index| self.status(*index)).collect();
            let statuses = statuses?;
            let first = statuses.first()?;
            let same = |status: &StatusResponse| {
                (status.leader, status.raft_term) == (first.leader, first.raft_term)
            };
            let is_leader = |status: &StatusResponse| {
                status.header.is_some_and(|header| header.member_id == first.leader)
            };
            let leader = members.get(statuses.iter().position(is_leader)?)?;
            statuses.iter().all(same).then_some(*leader)
        });
        agreed.with_context(|| {
            let known: Vec<_> =
                members.iter().map(|index| (name_of(*index), self.status(*index))).collect();
            format!("no leader within {TIMEOUT:?}: {known:?}")
        })
    }

    /// Returns the current revision of a member, which may lag behind the others.
    pub fn revision(&self, index: usize) -> anyhow::Result<i64> {
        let key = bytes::Bytes::from_static(b"no such key");
        let request = RangeRequest { key, serializable: true, ..RangeRequest::default() };
        let reply = self.call_within(STATUS_TIMEOUT, index, None, &request);
        let reply = reply.map_err(|status| anyhow::anyhow!("{status:?}"));
        let reply = reply.with_context(|| format!("asking {} for its revision", name_of(index)))?;
        Ok(reply.header.context("a reply has a header")?.revision)
    }

    /// Waits until these members have reached the newest revision that one of them has now.
    /// Compares their hashes at this revision and returns it.
    pub fn check_equal_hashes_among(&self, members: &[usize]) -> anyhow::Result<i64> {
        let revisions = members.iter().map(|index| self.wait_for_revision(*index));
        let revisions = revisions.collect::<anyhow::Result<Vec<_>>>()?;
        let revision = revisions.into_iter().max().context("no members to compare")?;
        if members.iter().any(|index| self.members[*index].member.name() == "etcd-3.2") {
            return self.check_equal_rows(members, revision);
        }
        let mut hashes = Ok(Vec::new());
        // A hash leaves out what is compacted, and a client may compact between two of the calls.
        time::wait_until(TIMEOUT, || {
            hashes = members.iter().map(|index| self.named_hash(*index, revision)).collect();
            let is_comparable = |all: &Vec<(String, HashKvResponse)>| {
                all.iter().all(|(_, hash)| hash.compact_revision == all[0].1.compact_revision)
            };
            hashes.as_ref().map_or(true, is_comparable).then_some(())
        });
        let hashes = hashes?;
        let same = hashes.iter().all(|(_, hash)| *hash == hashes[0].1);
        ensure!(same, "hashes at revision {revision} differ: {hashes:?}");
        Ok(revision)
    }

    /// Returns the name of a member and its hash, once it has reached this revision.
    fn named_hash(&self, index: usize, revision: i64) -> anyhow::Result<(String, HashKvResponse)> {
        let hash = time::wait_until(TIMEOUT, || {
            self.call_within(STATUS_TIMEOUT, index, None, &HashKvRequest { revision }).ok()
        });
        let hash = hash.with_context(self.context(index, "no hash of"))?;
        // etcd 3.5 does not return the revision of the hash.
        let hash_revision = if hash.hash_revision == 0 { revision } else { hash.hash_revision };
        Ok((name_of(index), HashKvResponse { header: None, hash_revision, ..hash }))
    }

    /// Compares the keys at a revision, for members without the HashKV RPC (etcd 3.2).
    fn check_equal_rows(&self, members: &[usize], revision: i64) -> anyhow::Result<i64> {
        let mut first = None;
        for index in members {
            let request = RangeRequest { serializable: true, ..all_keys(revision) };
            let rows = time::wait_until(TIMEOUT, || {
                self.call_within(STATUS_TIMEOUT, *index, None, &request).ok()
            });
            let rows = rows.with_context(self.context(*index, "no rows of"))?.kvs;
            let same = first.get_or_insert_with(|| rows.clone()) == &rows;
            ensure!(
                same,
                "{} has different rows at revision {revision}: {rows:?}",
                name_of(*index)
            );
        }
        Ok(revision)
    }

    /// Like [`Cluster::check_equal_hashes_among`], with all running members.
    pub fn check_equal_hashes(&self) -> anyhow::Result<i64> {
        self.check_equal_hashes_among(&self.running())
    }

    fn wait_for_revision(&self, index: usize) -> anyhow::Result<i64> {
        let revision = time::wait_until(TIMEOUT, || self.revision(index).ok());
        revision.with_context(self.context(index, "no revision of"))
    }
}

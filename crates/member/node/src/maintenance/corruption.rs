//! Detection of corrupt data, by comparing hashes of all keys between members.
//!
//! There are three checks: one at the start of a member, a periodic one of the current keys, and a
//! periodic one of the hashes that each member has computed during compactions. A single member
//! compares two hashes of its own, which differ if its disk or memory returns wrong data.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_goformat::{GoDuration, json_list};
use pintle_mvcc::HashKv;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType, InternalRaftRequest};
use pintle_state::MemberId;

use super::Maintenance;
use crate::Error;
use crate::status::Status;
use crate::transport::{PeerError, PeerHash};

impl Maintenance<'_> {
    /// Compares the keys of this member with those of the others, before it serves clients. Fails
    /// with [`Error::Inconsistent`] if they differ.
    pub async fn check_corruption_at_start(self) -> Result<(), Error> {
        let local_id = MemberId(self.context.member_id).to_string();
        let timeout = self.context.limits.request_timeout;
        tracing::info!(
            "local-member-id" = local_id,
            timeout = %GoDuration::from_std(timeout),
            "starting initial corruption check"
        );
        let own = self.hash_kv(0).await?;
        let mut mismatches = 0;
        for (id, answer) in self.peer_hashes(own.revision).await {
            let peer_hash = match answer {
                Ok(PeerHash { hash, .. }) => hash,
                Err(error) => {
                    let (peer, error) = (id.to_string(), error.to_string());
                    tracing::warn!(
                        "local-member-id" = local_id,
                        "remote-peer-id" = peer,
                        "local-member-revision" = own.revision,
                        error,
                        "cannot fetch hash from remote peer"
                    );
                    continue;
                }
            };
            if peer_hash.hash == own.hash {
                continue;
            }
            let same_history = peer_hash.compact_revision == own.compact_revision;
            mismatches += usize::from(same_history);
            let text = match same_history {
                true => "found different hash values from remote peer",
                false => "found different compact revision values from remote peer",
            };
            tracing::warn!(
                "local-member-id" = local_id,
                "local-member-revision" = own.revision,
                "local-member-compact-revision" = own.compact_revision,
                "local-member-hash" = own.hash,
                "remote-peer-id" = %id,
                "remote-peer-compact-revision" = peer_hash.compact_revision,
                "remote-peer-hash" = peer_hash.hash,
                "{text}"
            );
        }
        if mismatches > 0 {
            return Err(Error::Inconsistent(local_id));
        }
        tracing::info!(
            "local-member-id" = local_id,
            "initial corruption checking passed; no corruption"
        );
        Ok(())
    }

    /// Compares the current keys of all members, and raises the CORRUPT alarm for one that is
    /// inconsistent. All reads and writes of keys are then refused until an operator disarms the
    /// alarm. Only the leader calls this.
    pub(crate) async fn check_corruption(self) -> Result<(), Error> {
        let first = self.hash_kv(0).await?;
        let others = self.peer_hashes(first.revision).await;
        self.driver.read_barrier().await?;
        let second = self.hash_kv(0).await?;
        let leader = LeaderHashes {
            first,
            second,
            current_revision: Status::new(self.driver).header().revision,
        };
        let mut corrupt = None;
        if leader.has_hash_mismatch() {
            let LeaderHashes { first, second, .. } = &leader;
            tracing::warn!(
                "revision-1" = first.revision,
                "compact-revision-1" = first.compact_revision,
                "hash-1" = first.hash,
                "revision-2" = second.revision,
                "compact-revision-2" = second.compact_revision,
                "hash-2" = second.hash,
                "found hash mismatch"
            );
            corrupt = Some(MemberId(self.context.member_id));
        }
        let mut checked = 0;
        for (id, answer) in others {
            let Ok(peer_hash) = answer else { continue };
            checked += 1;
            for inconsistency in leader.inconsistencies(&peer_hash) {
                tracing::warn!(
                    "leader-revision" = leader.current_revision,
                    "leader-compact-revision" = leader.second.compact_revision,
                    "leader-hash" = leader.first.hash,
                    "follower-revision" = peer_hash.current_revision,
                    "follower-compact-revision" = peer_hash.hash.compact_revision,
                    "follower-hash" = peer_hash.hash.hash,
                    "follower-peer-id" = %id,
                    "{inconsistency}"
                );
                corrupt = corrupt.or(Some(id));
            }
        }
        // One alarm stops all members.
        if let Some(id) = corrupt {
            self.raise_corrupt_alarm(id).await?;
        }
        tracing::info!("number-of-peers-checked" = checked, "finished peer corruption check");
        Ok(())
    }

    /// Compares the newest hash that all members have computed during a compaction. Returns the
    /// revision up to which all members are known to be equal, at least `checked`. Different hashes
    /// are compared again next time: disarming the alarm does not repair the data.
    pub(crate) async fn check_compaction_hashes(self, checked: i64) -> Result<i64, Error> {
        let local_id = MemberId(self.context.member_id);
        tracing::info!("local-member-id" = %local_id, "starting compact hash check");
        let hashes = self.driver.views().reader.compaction_hashes();
        let unchecked = hashes.iter().rev().filter(|hash| hash.revision > checked);
        let mut compared = 0;
        let mut checked_revision = checked;
        for own in unchecked {
            let others = self.peer_hashes(own.revision).await;
            if others.is_empty() {
                break;
            }
            compared += 1;
            let same_history: Vec<_> = others
                .iter()
                .filter_map(|(id, answer)| Some((*id, answer.as_ref().ok()?)))
                .filter(|(_, peer_hash)| peer_hash.hash.compact_revision == own.compact_revision)
                .map(|(id, peer_hash)| (id, peer_hash.hash.hash))
                .collect();
            let corrupt = corrupt_members((local_id, own.hash), &same_history, others.len() + 1);
            if !corrupt.is_empty() {
                tracing::error!(
                    "leader-id" = %local_id,
                    "leader-revision" = own.revision,
                    "leader-compact-revision" = own.compact_revision,
                    "leader-hash" = own.hash,
                    "peer-ids" = %json_list(&corrupt),
                    "Detected compaction hash mismatch"
                );
                for id in corrupt {
                    self.raise_corrupt_alarm(id).await?;
                }
                break;
            }
            if same_history.len() == others.len() {
                tracing::info!(
                    "number-of-peers-checked" = same_history.len(),
                    revision = own.revision,
                    "compactRevision" = own.compact_revision,
                    "successfully checked hash on whole cluster"
                );
                checked_revision = own.revision;
                break;
            }
            tracing::warn!(
                "number-of-peers-checked" = same_history.len(),
                "number-of-peers" = others.len(),
                revision = own.revision,
                "skipped revision in compaction hash check; was not able to check all peers"
            );
        }
        tracing::info!("number-of-hashes-checked" = compared, "finished compaction hash check");
        Ok(checked_revision)
    }

    /// Requests the hash at a revision from all other members.
    async fn peer_hashes(self, revision: i64) -> Vec<(MemberId, Result<PeerHash, PeerError>)> {
        let members = self.driver.views().members.list().into_iter().map(|member| member.id);
        let others: Vec<_> = members.filter(|id| id.0 != self.context.member_id).collect();
        self.hashes_of(&others, revision).await
    }

    /// Requests the hash at a revision from these members.
    pub(super) async fn hashes_of(
        self,
        members: &[MemberId],
        revision: i64,
    ) -> Vec<(MemberId, Result<PeerHash, PeerError>)> {
        let Some(transport) = self.context.peers.get() else { return Vec::new() };
        let requests: Vec<_> =
            members.iter().map(|id| (*id, transport.hash_kv(id.0, revision))).collect();
        let mut hashes = Vec::new();
        for (id, request) in requests {
            hashes.push((id, request.await));
        }
        hashes
    }

    /// Disarms an alarm of an id that this member has replaced. Returns whether it has done so.
    ///
    /// A `CORRUPT` alarm stays unless all other voters have the hash of this member. It may have
    /// named the only right copy that was compared.
    pub async fn disarm_alarm_of_old_id(self, alarm: AlarmMember) -> Result<bool, Error> {
        let AlarmMember { member_id, alarm } = alarm;
        if alarm == AlarmType::Corrupt as i32 && !self.all_voters_agree().await? {
            return Ok(false);
        }
        let alarm = AlarmRequest { action: AlarmAction::Deactivate as i32, member_id, alarm };
        self.driver
            .propose(InternalRaftRequest { alarm: Some(alarm), ..Default::default() })
            .await?;
        Ok(true)
    }

    async fn all_voters_agree(self) -> Result<bool, Error> {
        let own = self.hash_kv(0).await?;
        let members = self.driver.views().members.list();
        let is_voter = |id: &MemberId| members.iter().any(|it| it.id == *id && !it.is_learner);
        let mut answers = self.peer_hashes(own.revision).await;
        answers.retain(|(id, _)| is_voter(id));
        Ok(answers
            .iter()
            .all(|(_, answer)| answer.as_ref().is_ok_and(|it| it.hash.hash == own.hash)))
    }

    async fn raise_corrupt_alarm(self, id: MemberId) -> Result<(), Error> {
        let alarm = AlarmRequest {
            action: AlarmAction::Activate as i32,
            member_id: id.0,
            alarm: AlarmType::Corrupt as i32,
        };
        let request = InternalRaftRequest { alarm: Some(alarm), ..Default::default() };
        self.driver.propose(request).await.map(drop)
    }

    /// Calls [`Self::check_corruption`] periodically while this member leads. Never returns; does
    /// nothing without an interval.
    pub(crate) async fn monitor_hashes(self, interval: Option<Duration>) {
        let Some(interval) = interval else { return std::future::pending().await };
        let local_id = format!("{:x}", self.context.member_id);
        tracing::info!(
            "local-member-id" = local_id,
            interval = %GoDuration::from_std(interval),
            "enabled corruption checking"
        );
        loop {
            tokio::time::sleep(interval).await;
            if Status::new(self.driver).is_leader()
                && let Err(failure) = self.check_corruption().await
            {
                tracing::warn!(error = failure.to_string(), "failed to check hash KV");
            }
        }
    }

    /// Calls [`Self::check_compaction_hashes`] periodically while this member leads. Never returns;
    /// does nothing without an interval.
    pub(crate) async fn monitor_compaction_hashes(self, interval: Option<Duration>) {
        let Some(interval) = interval else { return std::future::pending().await };
        let mut checked = 0;
        loop {
            tokio::time::sleep(interval).await;
            if Status::new(self.driver).is_leader() {
                match self.check_compaction_hashes(checked).await {
                    Ok(revision) => checked = revision,
                    Err(failure) => {
                        let error = failure.to_string();
                        tracing::warn!(error, "failed to check compaction hashes");
                    }
                }
            }
        }
    }
}

/// Hashes of the leader's own keys, before and after it has requested those of the others.
struct LeaderHashes {
    first: HashKv,
    second: HashKv,
    current_revision: i64,
}

impl LeaderHashes {
    /// Returns whether both hashes cover the same revisions, but differ.
    fn has_hash_mismatch(&self) -> bool {
        let Self { first, second, .. } = self;
        let same_history =
            first.revision == second.revision && first.compact_revision == second.compact_revision;
        same_history && first.hash != second.hash
    }

    /// Returns the log messages for all values of a follower that are impossible. The follower has
    /// answered before the leader's second hash, so it cannot be ahead of that.
    fn inconsistencies(&self, follower: &PeerHash) -> Vec<&'static str> {
        let PeerHash { hash, current_revision } = follower;
        let other_keys =
            hash.compact_revision == self.first.compact_revision && hash.hash != self.first.hash;
        [
            (
                *current_revision > self.current_revision,
                "revision from follower must be less than or equal to leader's",
            ),
            (
                hash.compact_revision > self.second.compact_revision,
                "compact revision from follower must be less than or equal to leader's",
            ),
            (other_keys, "same compact revision then hashes must match"),
        ]
        .into_iter()
        .filter_map(|(is_inconsistent, text)| is_inconsistent.then_some(text))
        .collect()
    }
}

/// Returns the members whose hash differs from that of a majority. If hashes differ and no majority
/// agrees, it is unknown whose data is corrupt; the result is then member 0, which stands for all.
fn corrupt_members(
    own: (MemberId, u32),
    others: &[(MemberId, u32)],
    members: usize,
) -> Vec<MemberId> {
    let mut by_hash: BTreeMap<u32, Vec<MemberId>> = BTreeMap::new();
    for (id, hash) in std::iter::once(&own).chain(others) {
        by_hash.entry(*hash).or_default().push(*id);
    }
    if by_hash.len() == 1 {
        return Vec::new();
    }
    let quorum = members / 2 + 1;
    let Some((right, _)) = by_hash.iter().find(|(_, ids)| ids.len() >= quorum) else {
        return vec![MemberId(0)];
    };
    let right = *right;
    by_hash.into_iter().filter(|(hash, _)| *hash != right).flat_map(|(_, ids)| ids).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hash(hash: u32, compact_revision: i64, revision: i64) -> HashKv {
        HashKv { hash, compact_revision, revision }
    }

    #[test]
    fn only_hashes_of_the_same_revisions_are_compared() {
        let mismatch =
            |first, second| LeaderHashes { first, second, current_revision: 9 }.has_hash_mismatch();
        assert!(mismatch(hash(1, 2, 9), hash(3, 2, 9)));
        assert!(!mismatch(hash(1, 2, 9), hash(1, 2, 9)));
        assert!(!mismatch(hash(1, 2, 9), hash(3, 2, 10)), "other revisions after a write");
        assert!(!mismatch(hash(1, 2, 9), hash(3, 4, 9)), "other revisions after a compaction");
    }

    #[test]
    fn followers_ahead_of_the_leader_or_with_another_hash_are_inconsistent() {
        let first = hash(1, 2, 9);
        let leader = LeaderHashes { first, second: hash(5, 4, 12), current_revision: 12 };
        let answer = |hash, current_revision| {
            let inconsistencies = leader.inconsistencies(&PeerHash { hash, current_revision });
            inconsistencies
                .into_iter()
                .map(|text| text.split(' ').next().expect("the text has words"))
                .collect::<Vec<_>>()
        };
        assert_eq!(answer(hash(1, 2, 9), 9), [""; 0], "equal");
        assert_eq!(answer(hash(1, 2, 9), 12), [""; 0], "ahead of the first hash only");
        assert_eq!(answer(hash(1, 2, 9), 13), ["revision"]);
        assert_eq!(answer(hash(7, 4, 9), 12), [""; 0], "compacted like the leader");
        assert_eq!(answer(hash(7, 5, 9), 12), ["compact"]);
        assert_eq!(answer(hash(7, 2, 9), 9), ["same"]);
        assert_eq!(answer(hash(7, 5, 9), 13), ["revision", "compact"]);
    }

    #[test]
    fn members_that_differ_from_the_majority_are_corrupt() {
        let id = MemberId;
        assert_eq!(corrupt_members((id(1), 7), &[(id(2), 7), (id(3), 7)], 3), []);
        assert_eq!(corrupt_members((id(1), 7), &[(id(2), 7), (id(3), 8)], 3), [id(3)]);
        assert_eq!(corrupt_members((id(1), 7), &[(id(2), 8), (id(3), 8)], 3), [id(1)]);
        assert_eq!(corrupt_members((id(1), 7), &[(id(2), 8), (id(3), 9)], 3), [id(0)]);
        assert_eq!(
            corrupt_members((id(1), 7), &[(id(3), 8)], 3),
            [id(0)],
            "one member has not answered"
        );
        assert_eq!(corrupt_members((id(1), 7), &[(id(3), 7)], 3), []);
    }
}

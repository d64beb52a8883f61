//! Comparison with the other members, after checksums were computed from a db file as it was found.
//! They then prove nothing about damage from before.
//!
//! Guarantee: the member stops only if, twice in a row, a majority of the voters has one hash of
//! the keys and this member another, for the same revision and compaction. It raises no alarm.
//! While a `CORRUPT` alarm stands, nobody is outvoted: the others may have copied from each other.
//!
//! Members of etcd are never asked, because they apply nothing while they compute a hash. So the
//! comparison waits until most voters run pintle.
//!
//! The comparison misses a member that was restored from a newer backup than the others.
//! `pintle diagnose` finds such a member.

use std::time::Duration;

use pintle_mvcc::HashKv;
use pintle_proto::etcdserverpb::AlarmType;
use pintle_state::MemberId;

use super::Maintenance;
use crate::Error;
use crate::membership::cluster_version::Versions;
use crate::quorum::quorum;
use crate::storage::blocking;

/// The time between two looks whether a received db file needs a comparison, and the first pause
/// after a comparison without a result.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The time between two looks whether enough voters run pintle.
const VOTERS_PAUSE: Duration = Duration::from_secs(4);
/// The longest pause between two comparisons. Each has all members read all their keys.
const MAX_PAUSE: Duration = Duration::from_secs(3600);

/// The result of a comparison.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    /// A majority of the voters has the hash of this member.
    Equal,
    /// A majority of the voters has another hash.
    Outvoted { revision: i64 },
    /// Hashes differ, and none has a majority.
    Disputed { revision: i64 },
    /// Too few voters answer as members of pintle, so no hash was computed.
    TooFewVoters,
    /// Too few hashes can be compared.
    Unknown,
}

impl Maintenance<'_> {
    /// Compares hashes whenever the checksums of the db file are not confirmed. Returns only
    /// when it has stopped the member.
    pub(crate) async fn confirm_checksums(self) {
        let Some(guard) = self.context.state_opener.damage_guard() else {
            return std::future::pending().await;
        };
        let (mut pause, mut was_outvoted) = (MIN_PAUSE, false);
        loop {
            let state = self.driver.views().backend.db().checksum_state();
            let verdict = match state.is_none_or(|state| state.is_confirmed) {
                true => Verdict::Equal,
                false => self.compare_with_voters().await.unwrap_or(Verdict::Unknown),
            };
            if let Verdict::Outvoted { revision } | Verdict::Disputed { revision } = verdict {
                tracing::warn!(
                    revision,
                    "the keys of this member differ from those of another one; compare all \
                     members with `pintle diagnose`"
                );
            }
            pause = match verdict {
                Verdict::Outvoted { revision } if was_outvoted => {
                    return guard.report(&format!(
                        "at revision {revision}, the keys differ from those of most members"
                    ));
                }
                Verdict::Equal | Verdict::Outvoted { .. } => MIN_PAUSE,
                Verdict::TooFewVoters => VOTERS_PAUSE,
                Verdict::Disputed { .. } | Verdict::Unknown => (pause * 2).min(MAX_PAUSE),
            };
            was_outvoted = matches!(verdict, Verdict::Outvoted { .. });
            tokio::time::sleep(pause).await;
        }
    }

    /// Compares the keys with those of the voters, and confirms the checksums if they are equal.
    async fn compare_with_voters(self) -> Result<Verdict, Error> {
        self.driver.read_barrier().await?;
        let views = self.driver.views();
        let local_id = MemberId(self.context.member_id);
        let members = views.members.list();
        let voters: Vec<_> = members.iter().filter(|it| !it.is_learner).map(|it| it.id).collect();
        let verdict = if voters == [local_id] {
            // There is no other copy that could prove this one wrong.
            Verdict::Equal
        } else {
            let asked = self.other_voters_of_pintle().await;
            if asked.len() + usize::from(voters.contains(&local_id)) < quorum(voters.len()) {
                return Ok(Verdict::TooFewVoters);
            }
            let own = self.hash_kv(views.reader.current_revision()).await?;
            let others = self.hashes_of(&asked, own.revision).await.into_iter();
            let others = others.filter_map(|(id, answer)| Some((id, answer.ok()?.hash)));
            let hashes: Vec<_> = others.chain([(local_id, own)]).collect();
            let reader = views.reader.clone();
            let has_keys = blocking(move || Ok(reader.has_keys_at(own.revision)?)).await?;
            let has_alarm = !views.alarms.get(AlarmType::Corrupt).is_empty();
            judge(own, has_keys, has_alarm, &hashes, &voters)
        };
        if verdict == Verdict::Equal {
            blocking(move || {
                views.backend.db().confirm_checksums();
                Ok(())
            })
            .await?;
            tracing::info!("confirmed the checksums of the db file");
        }
        Ok(verdict)
    }

    /// Returns the other voters that answer now, and run pintle.
    async fn other_voters_of_pintle(self) -> Vec<MemberId> {
        let mut found = Vec::new();
        for (member, request) in Versions::new(self.driver).request_versions() {
            if let Some(request) = request.filter(|_| !member.is_learner)
                && request.await.is_ok_and(|version| version.v2_enabled.is_some())
            {
                found.push(member.id);
            }
        }
        found
    }
}

/// Judges the own hash by those of all members that have answered, including this one.
fn judge(
    own: HashKv,
    has_keys: bool,
    has_alarm: bool,
    hashes: &[(MemberId, HashKv)],
    voters: &[MemberId],
) -> Verdict {
    let comparable = hashes
        .iter()
        .filter(|(id, hash)| voters.contains(id) && hash.compact_revision == own.compact_revision);
    let comparable: Vec<u32> = comparable.map(|(_, hash)| hash.hash).collect();
    let count = |hash: u32| comparable.iter().filter(|other| **other == hash).count();
    match comparable.iter().find(|hash| count(**hash) > voters.len() / 2) {
        Some(hash) if *hash == own.hash => Verdict::Equal,
        // Without any key, etcd's hash depends on the progress of its compaction.
        _ if !has_keys => Verdict::Unknown,
        Some(_) if has_alarm => Verdict::Disputed { revision: own.revision },
        Some(_) => Verdict::Outvoted { revision: own.revision },
        None if count(own.hash) < comparable.len() => Verdict::Disputed { revision: own.revision },
        None => Verdict::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges member 1 by the hash and the compaction of each member from 1 on.
    fn verdict(has_keys: bool, answers: &[(u32, i64)], voters: &[u64]) -> Verdict {
        let hash = |&(hash, compact_revision)| HashKv { hash, compact_revision, revision: 9 };
        let hashes: Vec<_> = (1..).map(MemberId).zip(answers.iter().map(hash)).collect();
        let voters: Vec<_> = voters.iter().copied().map(MemberId).collect();
        judge(hashes[0].1, has_keys, false, &hashes, &voters)
    }

    #[test]
    fn nobody_is_outvoted_while_a_corrupt_alarm_stands() {
        let hash = |hash| HashKv { hash, compact_revision: 2, revision: 9 };
        let voters = [1, 2, 3].map(MemberId);
        let hashes = [(voters[0], hash(7)), (voters[1], hash(8)), (voters[2], hash(8))];
        assert_eq!(judge(hash(7), true, true, &hashes, &voters), Verdict::Disputed { revision: 9 });
        assert_eq!(judge(hash(8), true, true, &hashes, &voters), Verdict::Equal);
    }

    #[test]
    fn only_a_majority_of_voters_with_the_same_compaction_outvotes_a_member() {
        use Verdict::{Equal, Unknown};
        let (outvoted, disputed) =
            (Verdict::Outvoted { revision: 9 }, Verdict::Disputed { revision: 9 });
        let (a, b, c, three) = ((7, 2), (8, 2), (9, 2), &[1, 2, 3]);
        assert_eq!(verdict(true, &[a, b, b], three), outvoted);
        assert_eq!(verdict(true, &[a, a, b], three), Equal);
        assert_eq!(verdict(true, &[a, a], three), Equal, "one member is down");
        assert_eq!(verdict(true, &[a], three), Unknown);
        assert_eq!(verdict(true, &[a, b], three), disputed);
        assert_eq!(verdict(true, &[a, b, c], three), disputed);
        assert_eq!(verdict(true, &[a, b], &[1, 2]), disputed, "either of two may be wrong");
        assert_eq!(verdict(true, &[a, b, b], &[1, 2, 3, 4, 5]), disputed);
        assert_eq!(verdict(true, &[a, (8, 5), (8, 5)], three), Unknown, "another compaction");
        assert_eq!(verdict(true, &[a, b, b], &[1, 2]), disputed, "a learner has no vote");
        assert_eq!(verdict(true, &[a, b], &[2]), outvoted, "this member is a learner");
        assert_eq!(verdict(false, &[a, b, b], three), Unknown, "there are no keys");
        assert_eq!(verdict(false, &[a, a, b], three), Equal);
    }
}

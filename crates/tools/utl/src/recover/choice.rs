//! The choice among the sources, and what it can lose. This is pure code.

use std::collections::BTreeSet;

use pintle_mvcc::Revision;
use pintle_state::{EntryId, MemberId};

/// The term of a log entry, and a checksum of its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EntryDigest {
    pub(super) term: u64,
    pub(super) crc: u32,
}

/// The condition of a db file. The best is the last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DbCondition {
    #[default]
    Unusable,
    /// It can be read, but a finding tells why an intact one is better.
    Doubtful,
    /// Its structure is valid, but it has no checksums.
    Unverified,
    Intact,
}

/// The facts about a source on which the choice depends.
#[derive(Debug, Clone, Default)]
pub(super) struct Candidate {
    /// `None` without a log.
    pub(super) member: Option<MemberId>,
    /// The committed entry after which `entries` begin.
    pub(super) start: EntryId,
    pub(super) entries: Vec<EntryDigest>,
    /// The highest index that is known to be committed, from `start` to the last entry.
    pub(super) commit: u64,
    /// Whether the log has all entries that its member has acknowledged to a leader.
    pub(super) is_log_intact: bool,
    pub(super) db: DbCondition,
    /// `start` and `entries` with the older entries that the files still have.
    pub(super) whole_log: Option<(EntryId, Vec<EntryDigest>)>,
    /// The checksums of the committed records of keys, by ascending revision.
    pub(super) records: Vec<(Revision, u32)>,
}

/// A place at which two sources differ although both have committed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Difference {
    Entry { index: u64 },
    Record { revision: i64 },
}

/// The sources of the new member, by their positions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Choice {
    /// The source of the db file, and of the entries up to `common_index`.
    pub(super) db: usize,
    /// The source of all later entries. It is another one if its own db file is damaged.
    pub(super) log: usize,
    pub(super) common_index: u64,
}

/// The acknowledged writes that a choice can lose.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Loss {
    None,
    /// These voters, whose intact logs were not seen, may have committed later entries.
    UnseenVoters(BTreeSet<MemberId>),
    /// This source has later entries, which may have been committed.
    NewerLog(usize),
    /// This source has committed entries that the chosen log lacks.
    Committed(usize),
}

impl Candidate {
    pub(super) fn last(&self) -> EntryId {
        let term = self.entries.last().map_or(self.start.term, |entry| entry.term);
        EntryId { index: self.start.index + self.entries.len() as u64, term }
    }

    /// Returns the key by which raft compares logs in an election.
    fn recency(&self) -> (u64, u64) {
        (self.last().term, self.last().index)
    }

    fn entry(&self, index: u64) -> Option<EntryDigest> {
        let position = index.checked_sub(self.start.index)?.checked_sub(1)?;
        self.entries.get(usize::try_from(position).ok()?).copied()
    }

    pub(super) fn term_at(&self, index: u64) -> Option<u64> {
        let start = (index == self.start.index).then_some(self.start.term);
        start.or_else(|| Some(self.entry(index)?.term))
    }

    /// Returns whether this log has all entries that the other source knows to be committed.
    fn has_commits_of(&self, other: &Self) -> bool {
        other.commit <= self.commit || self.term_at(other.commit) == other.term_at(other.commit)
    }

    /// Returns the last entry that both logs have, if this one is committed no further.
    fn common_index(&self, other: &Self) -> Option<u64> {
        let mut indexes = (self.commit.max(other.start.index)..=self.last().index).rev();
        indexes.find(|index| self.term_at(*index) == other.term_at(*index))
    }

    /// Returns the longest known log of this source, without its other facts.
    fn with_whole_log(&self) -> Self {
        let own = || (self.start, self.entries.clone());
        let (start, entries) = self.whole_log.clone().unwrap_or_else(own);
        Self { start, entries, commit: self.commit, ..Self::default() }
    }

    /// Returns a revision of which both sources have a record, but not the same one. This also
    /// works where the logs no longer overlap, and finds damage in db files without checksums.
    fn find_other_record(&self, other: &Self) -> Option<Difference> {
        let is_different = |(revision, checksum): &&(Revision, u32)| {
            let found = other.records.binary_search_by_key(revision, |(revision, _)| *revision);
            found.is_ok_and(|at| other.records[at].1 != *checksum)
        };
        let (revision, _) = self.records.iter().find(is_different)?;
        Some(Difference::Record { revision: revision.main })
    }

    /// Returns an index at which the committed entries of the two sources cannot be the same.
    fn find_other_entry(&self, other: &Self) -> Option<Difference> {
        let (behind, ahead) =
            if self.commit <= other.commit { (self, other) } else { (other, self) };
        if behind.commit < ahead.start.index {
            // The logs do not overlap, but terms never decrease.
            let is_newer = behind.term_at(behind.commit)? > ahead.start.term;
            return is_newer.then_some(Difference::Entry { index: behind.commit });
        }
        let index = (behind.start.index.max(ahead.start.index)..=behind.commit).find(|index| {
            let entries = behind.entry(*index).zip(ahead.entry(*index));
            behind.term_at(*index) != ahead.term_at(*index)
                || entries.is_some_and(|(one, other)| one != other)
        })?;
        Some(Difference::Entry { index })
    }
}

/// Returns each pair of sources that differ, with the first such place.
pub(super) fn find_contradictions(all: &[Candidate]) -> Vec<(usize, usize, Difference)> {
    let logs: Vec<_> = all.iter().map(Candidate::with_whole_log).collect();
    let with_logs = || (0..all.len()).filter(|at| all[*at].member.is_some());
    let pairs = with_logs().flat_map(|one| with_logs().map(move |other| (one, other)));
    let differences = pairs.filter(|(one, other)| one < other).filter_map(|(one, other)| {
        let entry = logs[one].find_other_entry(&logs[other]);
        Some((one, other, entry.or_else(|| all[one].find_other_record(&all[other]))?))
    });
    differences.collect()
}

/// Returns the newest log for which there is a usable db file, or the files of the source `from`.
/// A db file without a log is only taken on request: its cluster is unknown.
pub(super) fn choose(all: &[Candidate], from: Option<usize>) -> Option<Choice> {
    let alone = |at: usize| Choice { db: at, log: at, common_index: all[at].last().index };
    let is_usable = |at: &usize| all[*at].db != DbCondition::Unusable;
    if from.is_some() {
        return from.filter(is_usable).map(alone);
    }
    // Of equal ones, the last is taken, which is the first argument.
    let with_logs = || (0..all.len()).rev().filter(|at| all[*at].member.is_some());
    let choices = with_logs().filter(is_usable).flat_map(|db| {
        let newer = with_logs().filter(move |log| all[*log].recency() > all[db].recency());
        let joined = newer.filter_map(move |log| {
            Some(Choice { db, log, common_index: all[db].common_index(&all[log])? })
        });
        joined.chain([alone(db)])
    });
    choices.max_by_key(|choice| {
        let log = &all[choice.log];
        // An entry of a higher term may have lost to an older one (figure 8 of the raft paper).
        let commits = all.iter().filter(|other| log.has_commits_of(other));
        let commit = commits.map(|other| other.commit).max();
        (commit, log.recency(), all[choice.db].db, choice.db == choice.log)
    })
}

/// Returns what the chosen log can lose. `configurations` has each set of voters that may have been
/// in effect at its end.
///
/// A committed entry is in the logs of a quorum. If the voters whose logs were not seen are no
/// quorum, one of the seen logs has the entry, and so has the newest of them.
pub(super) fn find_loss(
    all: &[Candidate],
    chosen: &Candidate,
    configurations: &[BTreeSet<MemberId>],
) -> Loss {
    let lacking = (0..all.len()).filter(|at| !chosen.has_commits_of(&all[*at]));
    if let Some(at) = lacking.max_by_key(|at| all[*at].commit) {
        return Loss::Committed(at);
    }
    if let Some(at) = all.iter().position(|other| other.recency() > chosen.recency()) {
        return Loss::NewerLog(at);
    }
    let seen: BTreeSet<_> =
        all.iter().filter(|it| it.is_log_intact).filter_map(|it| it.member).collect();
    let mut unseen = configurations.iter().rev().map(|voters| (voters - &seen, voters.len()));
    match unseen.find(|(unseen, voters)| unseen.len() > voters / 2 || *voters == 0) {
        Some((unseen, _)) => Loss::UnseenVoters(unseen),
        None => Loss::None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an intact source whose entries, from index 1 on, have these terms.
    fn log(member: u64, terms: &[u64], commit: u64) -> Candidate {
        Candidate {
            member: Some(MemberId(member)),
            start: EntryId::default(),
            entries: terms.iter().map(|term| EntryDigest { term: *term, crc: 0 }).collect(),
            commit,
            is_log_intact: true,
            db: DbCondition::Intact,
            ..Candidate::default()
        }
    }

    fn after_snapshot(index: u64, term: u64, log: Candidate) -> Candidate {
        Candidate { start: EntryId { index, term }, commit: index + log.commit, ..log }
    }

    fn voters(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    #[test]
    fn the_higher_term_wins_unless_its_entries_are_known_to_have_lost() {
        let chosen = |all: &[Candidate]| choose(all, None).map(|choice| choice.log);
        assert_eq!(chosen(&[log(1, &[1, 2, 2, 2], 1), log(2, &[1, 3], 1)]), Some(1));
        assert_eq!(chosen(&[log(1, &[1, 2, 2, 2], 2), log(2, &[1, 3], 1)]), Some(0));
        assert_eq!(chosen(&[log(1, &[1, 2], 2), log(2, &[1, 2, 2], 1)]), Some(1));
        assert_eq!(chosen(&[log(1, &[1, 2], 2), log(2, &[1, 2], 1)]), Some(0));
    }

    #[test]
    fn the_log_of_a_damaged_member_continues_another_db_file_if_the_logs_meet() {
        let damaged = Candidate { db: DbCondition::Unusable, ..log(2, &[1, 2, 3, 3], 3) };
        let all = [log(1, &[1, 2, 2], 1), damaged.clone()];
        assert_eq!(choose(&all, None), Some(Choice { db: 0, log: 1, common_index: 2 }));
        assert_eq!(choose(&all, Some(1)), None);
        let all = [log(1, &[1, 1], 1), after_snapshot(5, 1, damaged)];
        assert_eq!(choose(&all, None), Some(Choice { db: 0, log: 0, common_index: 2 }));
        assert_eq!(find_loss(&all, &all[0], &[voters(&[1, 2, 3])]), Loss::Committed(1));
    }

    #[test]
    fn nothing_is_lost_only_if_the_unseen_voters_are_no_quorum_in_any_configuration() {
        let loss = |seen: &[u64], configurations: &[&[u64]]| {
            let all: Vec<_> = seen.iter().map(|id| log(*id, &[1], 1)).collect();
            let configurations: Vec<_> = configurations.iter().map(|ids| voters(ids)).collect();
            find_loss(&all, &all[0], &configurations)
        };
        let unseen = |ids| Loss::UnseenVoters(voters(ids));
        assert_eq!(loss(&[1], &[&[1, 2]]), Loss::None);
        assert_eq!(loss(&[1, 2], &[&[1, 2, 3]]), Loss::None);
        assert_eq!(loss(&[1, 2, 3], &[&[1, 2, 3, 4, 5]]), Loss::None);
        assert_eq!(loss(&[1, 2], &[&[1, 2, 3, 4, 5]]), unseen(&[3, 4, 5]));
        assert_eq!(loss(&[1, 1, 9], &[&[1, 2, 3]]), unseen(&[2, 3]), "a copy and a learner");
        assert_eq!(loss(&[3, 4], &[&[1, 2, 3], &[1, 2, 3, 4]]), unseen(&[1, 2]));
        assert_eq!(loss(&[1], &[&[]]), unseen(&[]));
    }

    #[test]
    fn only_committed_entries_contradict_each_other() {
        let find = |one, other| match find_contradictions(&[one, other])[..] {
            [(0, 1, Difference::Entry { index })] => Some(index),
            _ => None,
        };
        assert_eq!(find(log(1, &[1, 2, 2], 3), log(2, &[1, 3], 1)), None);
        assert_eq!(find(log(1, &[1, 2, 2], 3), log(2, &[1, 3], 2)), Some(2));
        let mut other_request = log(2, &[1, 2], 2);
        other_request.entries[1].crc = 7;
        assert_eq!(find(log(1, &[1, 2, 2], 3), other_request), Some(2));
        let old = || after_snapshot(1000, 4, log(1, &[4], 1));
        assert_eq!(find(old(), log(2, &[1, 4], 2)), None);
        assert_eq!(find(old(), log(2, &[1, 5], 2)), Some(2), "a wiped cluster with a higher term");
    }

    #[test]
    fn records_are_compared_where_both_sources_have_them() {
        let with = |records: &[(i64, u32)]| Candidate {
            records: records.iter().map(|(main, crc)| (Revision::new(*main, 0), *crc)).collect(),
            ..log(1, &[1], 1)
        };
        let all = [with(&[(2, 2), (3, 3)]), with(&[(3, 3), (4, 4)]), with(&[(2, 2), (4, 0)])];
        assert_eq!(find_contradictions(&all), [(1, 2, Difference::Record { revision: 4 })]);
    }
}

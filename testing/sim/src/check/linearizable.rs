//! Checks the linearizability of requests on keys, including txns.
//!
//! Every answer of etcd contains a revision, so the order of all answered requests is known. It
//! only has to agree with their times, and with the answers of a store that executes one request at
//! a time. The search (by Wing and Gong, with Lowe's memory of failed states) is needed only for
//! revisions without an answer: each was created by an unanswered request or by an expired lease.
//!
//! The keys are not checked separately: that would find fewer errors, and the search seldom goes
//! back further than the next read.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use pintle_proto::etcdserverpb::compare::CompareTarget;
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest, RequestOp, TxnRequest};
use pintle_proto::mvccpb::KeyValue;

use super::kv_store::{Change, KvStore};
use super::{Answer, History, Operation, Outcome, Request, Rule, RuleViolation, Timestamp, ensure};

/// Number of requests that the search may try for each operation of the history.
const MAX_TRIES_PER_OPERATION: u64 = 1000;

/// A history in the order in which a single store would execute it.
#[derive(Debug, Clone)]
pub struct Replay {
    /// All changes in order.
    pub changes: Vec<Change>,
    /// The revision before the first change.
    pub first_revision: i64,
    /// The last known revision.
    pub revision: i64,
    /// The highest revision of all compaction requests.
    pub compacted: i64,
    /// The time when the request that created a revision was sent. Not set for expired leases.
    pub called: BTreeMap<i64, Timestamp>,
    /// The number of unanswered requests that were applied.
    pub unanswered_done: usize,
}

/// Finds a valid order of a history, or returns the violated rule.
pub fn check_linearizable(history: &History) -> Result<Replay, RuleViolation> {
    let operations: Vec<&Operation> = history.operations.iter().collect();
    let min_revisions = min_revisions(&operations, history);
    let mut search = Search::new(history, &operations, min_revisions)?;
    search.check_time()?;
    search.run()?;
    Ok(search.into_replay(history.compacted))
}

/// Returns for each operation the highest revision that any client knew before the operation
/// started.
fn min_revisions(operations: &[&Operation], history: &History) -> Vec<i64> {
    let events = history.events.iter();
    let mut answered: Vec<(Timestamp, i64)> =
        events.map(|event| (event.at, event.kv.mod_revision)).collect();
    for operation in operations {
        if let Outcome::Answered { returned, answer } = &operation.outcome {
            answered.push((*returned, answer.revision()));
        }
    }
    let called: Vec<Timestamp> = operations.iter().map(|operation| operation.called).collect();
    newest_known(&called, answered)
}

/// Returns for each request, from its time, the highest revision known before. `answered` has the
/// times at which clients learned of revisions.
pub(super) fn newest_known(called: &[Timestamp], mut answered: Vec<(Timestamp, i64)>) -> Vec<i64> {
    answered.sort_unstable();
    let mut request_order: Vec<usize> = (0..called.len()).collect();
    request_order.sort_by_key(|at| called[*at]);
    let (mut known, mut newest, mut next) = (vec![0; called.len()], 0, 0);
    for at in request_order {
        while let Some((returned, revision)) = answered.get(next)
            && *returned < called[at]
        {
            newest = newest.max(*revision);
            next += 1;
        }
        known[at] = newest;
    }
    known
}

/// The facts known about a revision.
#[derive(Debug, Default)]
struct RevisionFacts<'a> {
    /// The request that created it.
    write: Option<usize>,
    /// Lease revocations. Each may have created the revision, or found no keys to delete.
    revokes: Vec<usize>,
    /// Requests that read it and changed nothing.
    reads: Vec<usize>,
    /// Later reads of this revision.
    past: Vec<(usize, &'a RangeRequest, &'a Answer)>,
    /// Key-value pairs seen with this revision, and whether they are deletions.
    seen: Vec<(&'a KeyValue, bool)>,
}

/// A request that may have created a revision without an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Candidate {
    Operation(usize),
    Expired(i64),
}

/// A revision without an answer.
#[derive(Debug)]
struct Gap {
    /// The previous revision, and the number of changes up to it.
    revision: i64,
    changes: usize,
    candidates: Vec<Candidate>,
    next: usize,
    chosen: Option<Candidate>,
}

struct Search<'a> {
    operations: &'a [&'a Operation],
    min_revisions: Vec<i64>,
    facts: BTreeMap<i64, RevisionFacts<'a>>,
    /// Unanswered requests in the order of their start, except for the known writers.
    unanswered: Vec<usize>,
    /// The only request that can have written a value seen at a revision, by revision.
    known_writers: BTreeMap<i64, usize>,
    /// For each key and each revision at which it was seen: create revision and version. In between
    /// it was not deleted.
    seen_versions: HashMap<&'a [u8], BTreeMap<i64, (i64, i64)>>,
    /// Set if any txn compares values, since unseen values then matter, too.
    compares_values: bool,
    first: i64,
    last: i64,
    keys: KvStore,
    used: BTreeSet<usize>,
    gaps: Vec<Gap>,
    failed: HashSet<(i64, u64, u64)>,
    furthest_error: Option<(i64, String)>,
    tries: u64,
}

impl<'a> Search<'a> {
    fn new(
        history: &'a History,
        operations: &'a [&'a Operation],
        min_revisions: Vec<i64>,
    ) -> Result<Self, RuleViolation> {
        let first = history.revision.max(1);
        let mut search = Self {
            operations,
            min_revisions,
            facts: BTreeMap::new(),
            unanswered: Vec::new(),
            known_writers: BTreeMap::new(),
            seen_versions: HashMap::new(),
            compares_values: operations.iter().any(|operation| compares_values(&operation.request)),
            first,
            last: first,
            keys: KvStore::new(first, history.rows.iter().cloned()),
            used: BTreeSet::new(),
            gaps: Vec::new(),
            failed: HashSet::new(),
            furthest_error: None,
            tries: 0,
        };
        for (at, operation) in operations.iter().enumerate() {
            match &operation.outcome {
                Outcome::Answered { answer, .. } => search.add_answer(at, operation, answer)?,
                Outcome::Unknown => search.unanswered.push(at),
            }
        }
        for event in &history.events {
            search.add_seen_row(&event.kv, event.deleted);
        }
        search.unanswered.sort_by_key(|at| operations[*at].called);
        search.find_known_writers();
        search.last = search.facts.keys().next_back().copied().unwrap_or(first).max(first);
        Ok(search)
    }

    fn add_answer(
        &mut self,
        at: usize,
        operation: &'a Operation,
        answer: &'a Answer,
    ) -> Result<(), RuleViolation> {
        let revision = answer.revision();
        ensure(revision >= self.first, Rule::Linearizable, || {
            format!("{operation:?} has a revision before {}", self.first)
        })?;
        let facts = self.facts.entry(revision).or_default();
        if matches!(operation.request, Request::LeaseRevoke(_)) {
            facts.revokes.push(at);
        } else if answer.is_change() {
            let before = facts.write.replace(at);
            ensure(before.is_none(), Rule::Linearizable, || {
                let before = before.map(|before| self.operations[before]);
                format!("two requests created revision {revision}: {before:?} and {operation:?}")
            })?;
        } else {
            facts.reads.push(at);
        }
        let mut shown = Vec::new();
        past_ranges(&operation.request, answer, &mut shown);
        for (range, answer) in shown {
            if range.revision >= self.first {
                self.facts.entry(range.revision).or_default().past.push((at, range, answer));
            }
        }
        if !hides_values(&operation.request) {
            answer.kvs().into_iter().for_each(|kv| self.add_seen_row(kv, false));
        }
        Ok(())
    }

    fn add_seen_row(&mut self, kv: &'a KeyValue, deleted: bool) {
        if !deleted {
            let seen_versions = self.seen_versions.entry(&kv.key).or_default();
            seen_versions.insert(kv.mod_revision, (kv.create_revision, kv.version));
        }
        if kv.mod_revision > self.first {
            self.facts.entry(kv.mod_revision).or_default().seen.push((kv, deleted));
        }
    }

    /// Finds the requests that must have created a revision, from the values seen at it.
    fn find_known_writers(&mut self) {
        let mut writers: HashMap<(&[u8], &[u8]), Vec<usize>> = HashMap::new();
        for (at, operation) in self.operations.iter().enumerate() {
            for put in puts(&operation.request) {
                writers.entry((&put.key, &put.value)).or_default().push(at);
            }
        }
        for (revision, facts) in self.facts.iter().filter(|(_, facts)| facts.write.is_none()) {
            for (kv, _) in facts.seen.iter().filter(|(_, deleted)| !deleted) {
                let writers = writers.get(&(kv.key.as_ref(), kv.value.as_ref()));
                if let Some([writer]) = writers.map(|writers| &writers[..]) {
                    self.known_writers.insert(*revision, *writer);
                }
            }
        }
        let known_writers: BTreeSet<usize> = self.known_writers.values().copied().collect();
        self.unanswered.retain(|at| !known_writers.contains(at));
    }

    /// Checks that no answer has an older revision than one known before its request.
    fn check_time(&self) -> Result<(), RuleViolation> {
        for (at, operation) in self.operations.iter().enumerate() {
            let Outcome::Answered { answer, .. } = &operation.outcome else { continue };
            // A change creates a new revision, which no client can have known before.
            let revision = answer.revision() - i64::from(answer.is_change());
            let stale = matches!(&operation.request, Request::Range(range) if range.serializable);
            ensure(stale || revision >= self.min_revisions[at], Rule::RealTime, || {
                format!("revision {} was known before {operation:?}", self.min_revisions[at])
            })?;
        }
        Ok(())
    }

    fn run(&mut self) -> Result<(), RuleViolation> {
        loop {
            let result = self.apply_known();
            match result {
                Ok(true) => return Ok(()),
                Ok(false) => self.open_gap(),
                Err(what) => {
                    let is_further = |(revision, _): &(i64, String)| *revision < self.keys.revision;
                    if self.furthest_error.as_ref().is_none_or(is_further) {
                        self.furthest_error = Some((self.keys.revision, what));
                    }
                }
            }
            while !self.choose_next() {
                if self.gaps.pop().is_none() {
                    let what = self.furthest_error.take().map(|(_, what)| what).unwrap_or_default();
                    return Err(RuleViolation { rule: Rule::Linearizable, what });
                }
            }
            let limit = MAX_TRIES_PER_OPERATION * (self.operations.len() as u64 + 100);
            ensure(self.tries < limit, Rule::Undecided, || {
                format!("tried {} requests, came to {:?}", self.tries, self.furthest_error)
            })?;
        }
    }

    /// Applies answered requests as far as possible. Returns true at the end, and false at a
    /// revision without an answer.
    fn apply_known(&mut self) -> Result<bool, String> {
        loop {
            let revision = self.keys.revision;
            self.check_reads(revision)?;
            if revision == self.last {
                return Ok(true);
            }
            let Some(write) = self.facts.get(&(revision + 1)).and_then(|facts| facts.write) else {
                return Ok(false);
            };
            self.tries += 1;
            let operation = self.operations[write];
            let Outcome::Answered { answer, .. } = &operation.outcome else { continue };
            let expected = self.keys.apply(&operation.request, &|_| None);
            let same = |expected| agrees(&operation.request, answer, expected);
            if !expected.as_ref().is_some_and(same) {
                return Err(format!("{operation:?}, expected {expected:?}"));
            }
            self.check_seen()?;
        }
    }

    /// Checks all reads of the current revision.
    fn check_reads(&mut self, revision: i64) -> Result<(), String> {
        let Some(facts) = self.facts.get(&revision) else { return Ok(()) };
        for &at in &facts.reads {
            self.tries += 1;
            let operation = self.operations[at];
            let Outcome::Answered { answer, .. } = &operation.outcome else { continue };
            let before = self.keys.changes.len();
            let expected = self.keys.apply(&operation.request, &|_| None);
            let same = |expected| agrees(&operation.request, answer, expected);
            let unchanged = self.keys.changes.len() == before;
            self.keys.revert(before, revision);
            if !unchanged || !expected.as_ref().is_some_and(same) {
                return Err(format!("{operation:?}, expected {expected:?}"));
            }
        }
        for (at, range, answer) in &facts.past {
            let expected = super::kv_store::read(&self.keys.rows, range, answer.revision());
            if !range_agrees(range, answer, &expected) {
                let operation = self.operations[*at];
                return Err(format!("{operation:?}, expected {expected:?} for {range:?}"));
            }
        }
        for &at in facts.revokes.iter().filter(|at| !self.used.contains(at)) {
            let operation = self.operations[at];
            let Request::LeaseRevoke(lease) = operation.request else { continue };
            let keys = super::kv_store::keys_of_lease(&self.keys.rows, lease);
            if !keys.is_empty() {
                return Err(format!("{operation:?} has left {keys:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the current revision contains all pairs seen at it.
    fn check_seen(&self) -> Result<(), String> {
        let revision = self.keys.revision;
        let Some(facts) = self.facts.get(&revision) else { return Ok(()) };
        let made = self.keys.changes.iter().rev();
        let made = made.take_while(|change| change.kv.mod_revision == revision);
        let made: Vec<&Change> = made.collect();
        for (kv, deleted) in &facts.seen {
            let same = |change: &&&Change| change.deleted == *deleted && change.kv == **kv;
            if made.iter().find(same).is_none() {
                return Err(format!("{kv:?} was seen, but revision {revision} contains {made:?}"));
            }
        }
        made.into_iter().try_for_each(|change| self.check_versions(change))
    }

    /// Checks that a change is consistent with the next version seen of its key.
    fn check_versions(&self, change: &Change) -> Result<(), String> {
        let Change { deleted, kv, .. } = change;
        let seen_versions = self.seen_versions.get(kv.key.as_ref());
        let later =
            seen_versions.and_then(|seen_versions| seen_versions.range(kv.mod_revision..).next());
        let Some((seen, (created, version))) = later else { return Ok(()) };
        let between = seen - kv.mod_revision;
        let is_right = if *created > kv.mod_revision {
            // The key must be deleted and created again in between.
            *deleted || *created > kv.mod_revision + 1
        } else {
            let left = version - kv.version;
            !deleted && kv.create_revision == *created && (0..=between).contains(&left)
        };
        match is_right {
            true => Ok(()),
            false => {
                Err(format!("{change:?} does not lead to version {version} of {created} at {seen}"))
            }
        }
    }

    /// Collects the candidates for the next revision, unless the search has failed from the same
    /// state before.
    fn open_gap(&mut self) {
        let revision = self.keys.revision;
        let mut hasher = DefaultHasher::new();
        self.used.hash(&mut hasher);
        if !self.failed.insert((revision, self.keys.checksum(), hasher.finish())) {
            return;
        }
        let candidates = self.candidates(revision);
        let changes = self.keys.changes.len();
        self.gaps.push(Gap { revision, changes, candidates, next: 0, chosen: None });
    }

    /// Returns the candidates for the revision after this one.
    fn candidates(&self, revision: i64) -> Vec<Candidate> {
        let open = |at: &usize| self.min_revisions[*at] <= revision && !self.used.contains(at);
        if let Some(known_writers) = self.known_writers.get(&(revision + 1)) {
            return Some(*known_writers)
                .filter(open)
                .into_iter()
                .map(Candidate::Operation)
                .collect();
        }
        let revokes = self.facts.get(&(revision + 1)).map_or(&[][..], |facts| &facts.revokes);
        let mut seen_requests = HashSet::new();
        let open_requests = revokes.iter().chain(&self.unanswered).copied().filter(open);
        // Puts of unseen values are interchangeable.
        let open_requests = open_requests.filter(|at| match &self.operations[*at].request {
            Request::Put(put) if !self.compares_values && !put.ignore_value => {
                seen_requests.insert((&put.key, &put.key[..0], put.lease, put.ignore_lease))
            }
            Request::DeleteRange(delete) => {
                seen_requests.insert((&delete.key, &delete.range_end[..], -1, false))
            }
            _ => true,
        });
        let mut candidates: Vec<Candidate> = open_requests.map(Candidate::Operation).collect();
        // Try requests with the fewest valid positions first.
        candidates.sort_by_key(|candidate| match candidate {
            Candidate::Operation(at) => !matches!(self.operations[*at].request, Request::Txn(_)),
            Candidate::Expired(_) => true,
        });
        let leases: BTreeSet<i64> = self.keys.rows.values().map(|kv| kv.lease).collect();
        candidates.extend(leases.into_iter().filter(|id| *id != 0).map(Candidate::Expired));
        candidates
    }

    /// Tries the next candidate for the last gap. Returns false if there is none left.
    fn choose_next(&mut self) -> bool {
        loop {
            let Some(gap) = self.gaps.last_mut() else { return false };
            self.keys.revert(gap.changes, gap.revision);
            if let Some(Candidate::Operation(at)) = gap.chosen.take() {
                self.used.remove(&at);
            }
            let Some(&candidate) = gap.candidates.get(gap.next) else { return false };
            gap.next += 1;
            gap.chosen = Some(candidate);
            let (revision, expired);
            let request = match candidate {
                Candidate::Operation(at) => {
                    self.used.insert(at);
                    &self.operations[at].request
                }
                Candidate::Expired(id) => {
                    expired = Request::LeaseRevoke(id);
                    &expired
                }
            };
            self.tries += 1;
            revision = gap.revision;
            let done = self.keys.apply(request, &|_| None).is_some();
            if done && self.keys.revision == revision + 1 && self.check_seen().is_ok() {
                return true;
            }
        }
    }

    fn into_replay(self, compacted: i64) -> Replay {
        let mut called = BTreeMap::new();
        for (revision, facts) in &self.facts {
            if let Some(at) = facts.write {
                called.insert(*revision, self.operations[at].called);
            }
        }
        for gap in &self.gaps {
            if let Some(Candidate::Operation(at)) = gap.chosen {
                called.insert(gap.revision + 1, self.operations[at].called);
            }
        }
        Replay {
            changes: self.keys.changes,
            first_revision: self.first,
            revision: self.last,
            compacted,
            called,
            unanswered_done: self.used.len(),
        }
    }
}

/// Returns all puts in a request, whether they are executed or not.
fn puts(request: &Request) -> Vec<&PutRequest> {
    match request {
        Request::Put(put) => vec![put],
        Request::Txn(txn) => puts_of(txn),
        _ => Vec::new(),
    }
}

fn puts_of(txn: &TxnRequest) -> Vec<&PutRequest> {
    let ops = txn.success.iter().chain(&txn.failure);
    let puts = ops.flat_map(|op| match &op.request {
        Some(Op::RequestPut(put)) => vec![put],
        Some(Op::RequestTxn(nested)) => puts_of(nested),
        _ => Vec::new(),
    });
    puts.collect()
}

fn compares_values(request: &Request) -> bool {
    matches!(request, Request::Txn(txn) if txn_compares_values(txn))
}

fn txn_compares_values(txn: &TxnRequest) -> bool {
    let nested = txn.success.iter().chain(&txn.failure).any(
        |op| matches!(&op.request, Some(Op::RequestTxn(nested)) if txn_compares_values(nested)),
    );
    nested || txn.compare.iter().any(|compare| compare.target == CompareTarget::Value as i32)
}

/// Returns whether the answer contains pairs without their values.
fn hides_values(request: &Request) -> bool {
    let op_hides_values = |op: &RequestOp| match &op.request {
        Some(Op::RequestRange(range)) => range.keys_only,
        // A nested txn may contain such a range.
        Some(Op::RequestTxn(_)) => true,
        _ => false,
    };
    match request {
        Request::Range(range) => range.keys_only,
        Request::Txn(txn) => txn.success.iter().chain(&txn.failure).any(op_hides_values),
        _ => false,
    }
}

/// Collects the ranges at older revisions in a request, with their answers.
fn past_ranges<'a>(
    request: &'a Request,
    answer: &'a Answer,
    shown: &mut Vec<(&'a RangeRequest, &'a Answer)>,
) {
    match (request, answer) {
        (Request::Range(range), _) if range.revision != 0 => shown.push((range, answer)),
        (Request::Txn(txn), Answer::Txn { succeeded, ops, .. }) => {
            past_ranges_of(if *succeeded { &txn.success } else { &txn.failure }, ops, shown);
        }
        _ => {}
    }
}

fn past_ranges_of<'a>(
    branch: &'a [RequestOp],
    ops: &'a [Answer],
    shown: &mut Vec<(&'a RangeRequest, &'a Answer)>,
) {
    for (op, answer) in branch.iter().zip(ops) {
        match (&op.request, answer) {
            (Some(Op::RequestRange(range)), _) if range.revision != 0 => {
                shown.push((range, answer));
            }
            (Some(Op::RequestTxn(txn)), Answer::Txn { succeeded, ops, .. }) => {
                past_ranges_of(if *succeeded { &txn.success } else { &txn.failure }, ops, shown);
            }
            _ => {}
        }
    }
}

/// Returns whether an answer matches the expected one. Ignores the revisions in the headers of a
/// txn's operations, and ranges at older revisions, which are checked at those revisions.
fn agrees(request: &Request, answer: &Answer, expected: &Answer) -> bool {
    if answer.revision() != expected.revision() {
        return false;
    }
    match request {
        Request::Range(range) => range.revision != 0 || range_agrees(range, answer, expected),
        Request::Txn(txn) => txn_agrees(&txn.success, &txn.failure, answer, expected),
        _ => answer == expected,
    }
}

fn txn_agrees(
    success: &[RequestOp],
    failure: &[RequestOp],
    answer: &Answer,
    expected: &Answer,
) -> bool {
    let (
        Answer::Txn { succeeded, ops, .. },
        Answer::Txn { succeeded: compare_holds, ops: expected_ops, .. },
    ) = (answer, expected)
    else {
        return false;
    };
    let branch = if *compare_holds { success } else { failure };
    succeeded == compare_holds
        && ops.len() == expected_ops.len()
        && branch.len() == ops.len()
        && branch.iter().zip(ops.iter().zip(expected_ops)).all(|(op, (answer, expected))| match &op
            .request
        {
            Some(Op::RequestRange(range)) => {
                range.revision != 0 || range_agrees(range, answer, expected)
            }
            Some(Op::RequestTxn(txn)) => txn_agrees(&txn.success, &txn.failure, answer, expected),
            _ => op_agrees(answer, expected),
        })
}

fn op_agrees(answer: &Answer, expected: &Answer) -> bool {
    match (answer, expected) {
        (Answer::Put { prev_kv, .. }, Answer::Put { prev_kv: expected, .. }) => prev_kv == expected,
        (
            Answer::Delete { deleted, prev_kvs, .. },
            Answer::Delete { deleted: expected_deleted, prev_kvs: expected_kvs, .. },
        ) => deleted == expected_deleted && prev_kvs == expected_kvs,
        _ => answer == expected,
    }
}

/// Compares ranges without their revision. Releases of etcd differ in whether a pair without its
/// value contains its lease.
fn range_agrees(range: &RangeRequest, answer: &Answer, expected: &Answer) -> bool {
    let (
        Answer::Range { count, more, kvs, .. },
        Answer::Range { count: expected_count, more: expected_more, kvs: expected_kvs, .. },
    ) = (answer, expected)
    else {
        return false;
    };
    let same = |(kv, expected): (&KeyValue, &KeyValue)| match range.keys_only {
        true => KeyValue { lease: 0, ..kv.clone() } == KeyValue { lease: 0, ..expected.clone() },
        false => kv == expected,
    };
    count == expected_count
        && more == expected_more
        && kvs.len() == expected_kvs.len()
        && kvs.iter().zip(expected_kvs).all(same)
}

#[cfg(test)]
mod tests;

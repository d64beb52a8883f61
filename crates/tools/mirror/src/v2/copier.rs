//! Copies a v2 tree to v3 keys: all files at first, then each change.
//!
//! The source decides which keys exist until the migration is finished. So the copies have no
//! leases before that: a TTL that ends, or is refreshed, is a matter of the source.

mod finish;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use pintle_client::V2Error;
use tokio::time::timeout;

use super::history::Evidence;
use super::names::{count, examples};
use super::source::{
    ChangeKind, Changes, EVENTS_CLEARED, Source, SourceChange, SourceTree, is_hidden,
};
use super::target::{Action, Copies, KeyCopy, Position, Target, Write};
use super::{Failure, Report};
use crate::position_key::TRANSACTION_BYTES;

/// Upper limit of keys in a transaction. Each needs two operations, and etcd allows 128.
const MAX_WRITES: usize = 50;
/// The interval at which the position is read while there are no changes.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
const DROPPED_EVENTS: &str = "the source has dropped old events; comparing all keys";

/// A copy of a v2 tree in progress.
#[derive(Debug)]
pub(super) struct Copier {
    source: Arc<Source>,
    target: Target,
    position: Position,
    report: Box<dyn Report>,
    /// The number of writes and deletions.
    written: u64,
    /// The next copy of all files rewrites them, whatever the history of the source is.
    resync: bool,
}

/// The required state of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Change<'a> {
    Write { value: &'a str, index: u64, lease: i64 },
    Delete,
}

/// The change that a key of the target needs.
#[derive(Debug, PartialEq, Eq)]
enum Decision<'a> {
    Nothing,
    Write(Action<'a>),
    /// Leave the key alone, because another client has written it, and forget its record if there
    /// is one.
    Foreign {
        forget: bool,
    },
}

/// The writes of the next transaction.
#[derive(Debug, Default)]
struct Batch<'a> {
    /// The number of changes that are covered.
    changes: usize,
    writes: Vec<Write<'a>>,
    foreign: Vec<&'a str>,
}

/// The differences between the source and the target.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub equal: usize,
    pub missing: Vec<String>,
    pub different: Vec<String>,
    /// Keys of other clients that the source does not have.
    pub others: Vec<String>,
    /// Hidden files that are known to exist, and have no equal v3 key.
    pub hidden: Vec<String>,
}

/// The size of the source, and the keys that a migration would change.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Preview {
    /// The directory of the source.
    pub directory: String,
    /// The number of its files.
    pub files: usize,
    pub files_with_ttl: usize,
    /// The size of all values.
    pub size_bytes: usize,
    /// Directories without files, which have no copy.
    pub empty_directories: Vec<String>,
    pub write: Vec<String>,
    pub delete: Vec<String>,
    /// Keys of other clients that would stay.
    pub foreign: Vec<String>,
}

impl Comparison {
    /// Returns true if the target has all files of the source.
    pub fn is_equal(&self) -> bool {
        self.missing.is_empty() && self.different.is_empty() && self.hidden.is_empty()
    }
}

/// Returns the changes that make the target equal to the tree.
fn tree_changes<'a>(tree: &'a SourceTree, copies: &'a Copies) -> Vec<(&'a str, Change<'a>)> {
    let files = tree.files.iter().map(|(path, file)| {
        (path.as_str(), Change::Write { value: &file.value, index: file.index, lease: 0 })
    });
    let deleted = copies.iter().filter(|(path, copy)| {
        copy.record_revision != 0 && !tree.files.contains_key(path.as_str())
    });
    files.chain(deleted.map(|(path, _)| (path.as_str(), Change::Delete))).collect()
}

/// Decides about a key, given its state in the target.
fn decide(change: Change<'_>, copy: KeyCopy) -> Decision<'_> {
    match change {
        Change::Write { .. } if copy.is_foreign() => Decision::Foreign { forget: false },
        Change::Write { index, lease: 0, .. } if copy.is_current(index) => Decision::Nothing,
        Change::Write { value, index, lease } => {
            Decision::Write(Action::Put { value, index, lease })
        }
        Change::Delete if copy.record_revision == 0 => Decision::Nothing,
        Change::Delete if copy.is_foreign() => Decision::Foreign { forget: true },
        Change::Delete => Decision::Write(Action::Delete),
    }
}

impl<'a> Batch<'a> {
    /// Takes changes until the transaction is full. `reread` has newer states than `copies`.
    fn next(changes: &[(&'a str, Change<'a>)], copies: &Copies, reread: &Copies) -> Batch<'a> {
        let mut batch = Batch::default();
        let mut bytes = 0;
        for &(path, change) in changes {
            let copy = reread.get(path).or(copies.get(path)).copied().unwrap_or_default();
            let action = match decide(change, copy) {
                Decision::Nothing => None,
                Decision::Write(action) => Some(action),
                Decision::Foreign { forget } => {
                    batch.foreign.push(path);
                    forget.then_some(Action::Forget)
                }
            };
            if let Some(action) = action {
                bytes += if let Action::Put { value, .. } = action { value.len() } else { 0 };
                let is_full = batch.writes.len() == MAX_WRITES || bytes > TRANSACTION_BYTES;
                if is_full && !batch.writes.is_empty() {
                    break;
                }
                batch.writes.push(Write { path, expected_revision: copy.key_revision, action });
            }
            batch.changes += 1;
        }
        batch
    }
}

impl Copier {
    /// Connects to both sides and takes over from an earlier run.
    pub(super) async fn open(
        source: Arc<Source>,
        mut target: Target,
        report: Box<dyn Report>,
        resync: bool,
    ) -> Result<Copier, Failure> {
        let current = source.read_index().await?;
        let stored = target.read_position().await?;
        let directory = source.directory().to_owned();
        let mut position = Position::new(current.cluster_id, directory);
        if let Some(stored) = stored {
            if stored.finished {
                // An interruption may have left them.
                target.delete_records().await?;
                return Err(Failure::Finished(target.records().to_owned()));
            }
            if !resync || position.directory != stored.directory {
                position.check_source(&stored, target.records())?;
                position.index = stored.index;
                position.processes = stored.processes;
            }
            position.diverged = stored.diverged || resync;
        }
        let mut copier = Copier { source, target, position, report, written: 0, resync };
        copier.commit_position().await?;
        Ok(copier)
    }

    /// Copies all files that differ, and then each change. Ends only with an error.
    pub(super) async fn follow(&mut self) -> Result<!, Failure> {
        let mut has_gap = false;
        loop {
            let processes = self.source.processes.read().await;
            let tree = self.source.read().await?;
            // The source may forget these changes while the files are compared and copied.
            let changes = Changes::read(&self.source, tree.index);
            let is_first = self.position.index.is_none();
            self.check_history(&tree, has_gap).await?;
            self.store_processes(processes).await?;
            self.copy_tree(&tree).await?;
            if is_first || has_gap {
                self.report(&format!("copied {}", count(tree.files.len())));
            }
            drop(tree);
            self.report("following changes");
            match self.apply_changes(changes).await {
                Err(Failure::Source(V2Error::Api { code: EVENTS_CLEARED, .. })) => {
                    self.report(DROPPED_EVENTS);
                    has_gap = true;
                }
                result => return result,
            }
        }
    }

    /// Returns an error if the tree does not come from the history that was copied. `was_connected`
    /// is true if only dropped events have interrupted this process since the last check.
    async fn check_history(
        &mut self,
        tree: &SourceTree,
        was_connected: bool,
    ) -> Result<(), Failure> {
        let copies = self.target.read_copies("").await?;
        if self.resync || copies.values().all(|copy| copy.record_revision == 0) {
            return Ok(());
        }
        let different = self.compare(tree).await?.different;
        let evidence = Evidence { tree, copies: &copies, different, position: &self.position };
        let mut reason = evidence.contradiction();
        let vanished = evidence.vanished();
        if reason.is_none() && !vanished.is_empty() {
            let mut never_removed = None;
            if let Some(index) = self.position.index.filter(|_| !was_connected) {
                never_removed = self.source.find_never_removed(vanished, index, tree.index).await?;
                if never_removed.is_none() {
                    self.report(DROPPED_EVENTS);
                }
            }
            reason = match never_removed {
                Some(paths) if paths.is_empty() => None,
                Some(paths) => Some(format!("no event has deleted {}", examples(&paths))),
                None => evidence.doubt(
                    was_connected || self.source.processes.has_any(&self.position.processes).await,
                ),
            };
        }
        let Some(reason) = reason else { return Ok(()) };
        // Later runs may no longer have the evidence.
        self.position.diverged = true;
        self.commit_position().await?;
        Err(Failure::Diverged(reason))
    }

    /// Makes the target equal to a tree whose history was checked. Until the end, the position
    /// keeps its index, so that the check can be repeated.
    async fn copy_tree(&mut self, tree: &SourceTree) -> Result<(), Failure> {
        let mut copies = self.target.read_copies("").await?;
        if std::mem::take(&mut self.resync) {
            // The same index means another change in another history.
            for copy in copies.values_mut() {
                copy.index = 0;
            }
        }
        self.apply(&tree_changes(tree, &copies), &copies, Some(tree.index)).await?;
        if std::mem::take(&mut self.position.diverged) {
            self.commit_position().await?;
        }
        Ok(())
    }

    /// Stores the processes that were read before a tree whose history was checked.
    async fn store_processes(&mut self, processes: Vec<String>) -> Result<(), Failure> {
        self.position.processes = processes;
        self.commit_position().await
    }

    async fn commit_position(&mut self) -> Result<(), Failure> {
        match self.target.commit(&[], &self.position).await? {
            true => Ok(()),
            false => Err(Failure::TakenOver),
        }
    }

    async fn apply_changes(&mut self, mut changes: Changes) -> Result<!, Failure> {
        loop {
            match timeout(IDLE_INTERVAL, changes.next(MAX_WRITES)).await {
                Ok(batch) => self.apply_batch(batch?).await?,
                Err(_) => self.target.check_position().await?,
            }
        }
    }

    /// Applies changes of the source, the last one of each key only.
    async fn apply_batch(&mut self, batch: Vec<SourceChange>) -> Result<(), Failure> {
        let mut latest = BTreeMap::new();
        let mut last_index = self.position.index;
        for SourceChange { index, path, kind } in &batch {
            let index = *index;
            match kind {
                ChangeKind::Written(value) => {
                    latest.insert(path.as_str(), (index, Change::Write { value, index, lease: 0 }));
                }
                ChangeKind::Removed { .. } => {
                    latest.insert(path.as_str(), (index, Change::Delete));
                }
                ChangeKind::DirectoryRemoved { .. } => {
                    self.apply_latest(std::mem::take(&mut latest), last_index).await?;
                    let copies = self.target.read_copies(path).await?;
                    let older = copies.iter().filter(|(_, copy)| copy.index <= index);
                    let deleted: Vec<_> =
                        older.map(|(path, _)| (path.as_str(), Change::Delete)).collect();
                    self.apply(&deleted, &copies, Some(index)).await?;
                }
            }
            last_index = Some(index);
        }
        self.apply_latest(latest, last_index).await
    }

    /// Applies changes with their indexes, except those that are older than the copies: a
    /// transaction before an interruption may have covered them.
    async fn apply_latest(
        &mut self,
        latest: BTreeMap<&str, (u64, Change<'_>)>,
        last_index: Option<u64>,
    ) -> Result<(), Failure> {
        let paths: Vec<&str> = latest.keys().copied().collect();
        let copies = self.target.read_single_copies(&paths).await?;
        let is_newer = |path: &str, index| copies.get(path).is_none_or(|it| it.index <= index);
        let changes = latest.into_iter().filter(|(path, (index, _))| is_newer(path, *index));
        let changes: Vec<_> = changes.map(|(path, (_, change))| (path, change)).collect();
        self.apply(&changes, &copies, last_index).await
    }

    /// Writes changes to the target. `index` is the position after the last of them.
    async fn apply(
        &mut self,
        changes: &[(&str, Change<'_>)],
        copies: &Copies,
        index: Option<u64>,
    ) -> Result<(), Failure> {
        let mut reread = Copies::new();
        let mut done = 0;
        let mut foreign = Vec::new();
        loop {
            let batch = Batch::next(changes.get(done..).unwrap_or_default(), copies, &reread);
            let is_last = done + batch.changes == changes.len();
            let mut position = self.position.clone();
            if is_last {
                position.index = index;
            }
            let is_needed = !batch.writes.is_empty() || position != self.position;
            if is_needed && !self.commit(&batch.writes, &position).await? {
                // Another client has written one of the keys since they were read.
                let paths: Vec<_> = batch.writes.iter().map(|write| write.path).collect();
                reread.extend(self.target.read_single_copies(&paths).await?);
                continue;
            }
            self.position = position;
            self.written += batch.writes.len() as u64;
            foreign.extend(batch.foreign);
            done += batch.changes;
            self.show_progress(done, changes.len());
            if is_last {
                break;
            }
        }
        if !foreign.is_empty() {
            let names = examples(&foreign);
            self.report(&format!("not overwritten, since others wrote them: {names}"));
        }
        Ok(())
    }

    /// Shows a message that stays.
    pub(super) fn report(&self, text: &str) {
        self.report.line(text);
    }

    fn show_progress(&self, done: usize, total: usize) {
        self.report.set_written(self.written);
        // The changes of a single transaction are those that are followed.
        if total > MAX_WRITES {
            self.report.set_compared(done, total);
        }
    }

    /// Commits writes. A value that is too large for the target is reported with its key.
    async fn commit(&mut self, writes: &[Write<'_>], position: &Position) -> Result<bool, Failure> {
        let result = self.target.commit(writes, position).await;
        let (Err(Failure::Target(error @ pintle_client::Error::Status { .. })), [write]) =
            (&result, writes)
        else {
            return result;
        };
        match write.action {
            Action::Put { value, .. } if value.len() > TRANSACTION_BYTES => {
                let (path, bytes) = (write.path, value.len());
                Err(Failure::Refused(format!("cannot write {path} with {bytes} bytes: {error}")))
            }
            _ => result,
        }
    }

    /// Compares all values.
    async fn compare(&mut self, tree: &SourceTree) -> Result<Comparison, Failure> {
        let mut comparison = Comparison::default();
        let mut missing: BTreeSet<&String> = tree.files.keys().collect();
        let compare = |path: &[u8], value: &[u8]| {
            let path = String::from_utf8_lossy(path).into_owned();
            missing.remove(&path);
            match tree.files.get(&path) {
                Some(file) if file.value.as_bytes() == value => comparison.equal += 1,
                Some(_) => comparison.different.push(path),
                None if is_hidden(&path) => {}
                None => comparison.others.push(path),
            }
        };
        self.target.for_each_value(compare).await?;
        comparison.missing = missing.into_iter().cloned().collect();
        Ok(comparison)
    }
}

/// Returns what a migration would do, without writing anything.
pub(super) async fn preview(
    directory: &str,
    tree: &SourceTree,
    target: &mut Target,
) -> Result<Preview, Failure> {
    let copies = target.read_copies("").await?;
    let mut preview = Preview {
        directory: directory.to_owned(),
        files: tree.files.len(),
        files_with_ttl: tree.files.values().filter(|file| file.ttl.is_some()).count(),
        size_bytes: tree.files.values().map(|file| file.value.len()).sum(),
        empty_directories: tree.empty_directories.clone(),
        ..Preview::default()
    };
    for (path, change) in tree_changes(tree, &copies) {
        let names = match decide(change, copies.get(path).copied().unwrap_or_default()) {
            Decision::Nothing => continue,
            Decision::Foreign { .. } => &mut preview.foreign,
            Decision::Write(Action::Put { .. }) => &mut preview.write,
            Decision::Write(_) => &mut preview.delete,
        };
        names.push(path.to_owned());
    }
    let others = copies.into_iter().filter(|(path, copy)| {
        copy.record_revision == 0 && !is_hidden(path) && !tree.files.contains_key(path)
    });
    preview.foreign.extend(others.map(|(path, _)| path));
    Ok(preview)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(key_revision: i64, record_revision: i64, index: u64) -> KeyCopy {
        KeyCopy { key_revision, record_revision, index }
    }

    fn write(index: u64, lease: i64) -> Change<'static> {
        Change::Write { value: "v", index, lease }
    }

    #[test]
    fn keys_of_other_clients_are_left_alone() {
        let put = |index, lease| Decision::Write(Action::Put { value: "v", index, lease });
        for (change, copy, expected) in [
            (write(5, 0), copy(0, 0, 0), put(5, 0)),
            (write(5, 0), copy(9, 9, 4), put(5, 0)),
            (write(5, 0), copy(9, 9, 5), Decision::Nothing),
            (write(5, 7), copy(9, 9, 5), put(5, 7)),
            // An interrupted `finish` has attached a lease.
            (write(5, 0), copy(9, 9, 0), put(5, 0)),
            // Its lease has expired, or another client has deleted it.
            (write(5, 0), copy(0, 9, 5), put(5, 0)),
            (write(5, 0), copy(9, 0, 0), Decision::Foreign { forget: false }),
            (write(5, 0), copy(10, 9, 5), Decision::Foreign { forget: false }),
            (Change::Delete, copy(9, 9, 5), Decision::Write(Action::Delete)),
            (Change::Delete, copy(0, 9, 5), Decision::Write(Action::Delete)),
            (Change::Delete, copy(10, 9, 5), Decision::Foreign { forget: true }),
            (Change::Delete, copy(9, 0, 0), Decision::Nothing),
        ] {
            assert_eq!(decide(change, copy), expected, "{change:?} {copy:?}");
        }
    }

    #[test]
    fn transactions_have_a_limited_size() {
        let names: Vec<_> = (0..61).map(|number| format!("/{number}")).collect();
        let equal = names.iter().take(60).map(|name| (name.clone(), copy(9, 9, 1))).collect();
        for (count, len, copies, expected) in [
            (60, 1, &Copies::new(), (MAX_WRITES, MAX_WRITES)),
            (3, TRANSACTION_BYTES / 2, &Copies::new(), (2, 2)),
            (3, TRANSACTION_BYTES * 2, &Copies::new(), (1, 1)),
            (61, 1, &equal, (61, 1)),
        ] {
            let value = "v".repeat(len);
            let change = Change::Write { value: &value, index: 1, lease: 0 };
            let changes: Vec<_> =
                names.iter().take(count).map(|name| (name.as_str(), change)).collect();
            let batch = Batch::next(&changes, copies, &Copies::new());
            assert_eq!((batch.changes, batch.writes.len()), expected, "{count} * {len}");
        }
    }
}

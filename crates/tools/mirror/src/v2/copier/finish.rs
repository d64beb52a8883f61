//! The end of a migration.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_client::V2Error;
use tokio::time::{Instant, timeout_at};

use super::{Change, Comparison, Copier};
use crate::v2::Failure;
use crate::v2::names::examples;
use crate::v2::source::{Changes, EVENTS_CLEARED, SourceChange, SourceTree};

impl Copier {
    /// Copies the last changes and compares all keys. If they are equal and no client writes for
    /// `quiet_time`, keys with a TTL get leases, and the migration is complete.
    pub(in crate::v2) async fn finish(
        &mut self,
        quiet_time: Duration,
        skips_hidden: bool,
    ) -> Result<Comparison, Failure> {
        let processes = self.source.processes.read().await;
        let first = self.source.read().await?;
        // The source may forget these changes during the comparison.
        let changes = Changes::read(&self.source, first.index);
        self.check_history(&first, false).await?;
        self.store_processes(processes).await?;
        self.copy_tree(&first).await?;
        let comparison = self.compare(&first).await?;
        if !comparison.is_equal() {
            return Ok(comparison);
        }
        self.check_quiet(changes, quiet_time).await?;
        let hidden = if skips_hidden { Vec::new() } else { self.find_hidden(first.index).await? };
        // Some keys may have expired, and v3 clients may have written.
        let tree = self.read_unchanged(&first).await?;
        drop(first);
        self.copy_tree(&tree).await?;
        let comparison = Comparison { hidden, ..self.compare(&tree).await? };
        if !comparison.is_equal() {
            return Ok(comparison);
        }
        self.attach_leases(&tree).await?;
        if let Err(error) = self.read_unchanged(&tree).await {
            // The v2 keys stay the valid ones, so the copies must not expire.
            self.copy_tree(&tree).await?;
            return Err(error);
        }
        self.position.finished = true;
        self.commit_position().await?;
        self.target.delete_records().await?;
        if !tree.unreadable_parents.is_empty() {
            let names = examples(&tree.unreadable_parents);
            self.report(&format!("the user may not read {names}: a TTL there is not copied"));
        }
        if !skips_hidden {
            self.report(
                "the v2 API does not list hidden keys (_name): if there are any, copy them by \
                 their names",
            );
        }
        Ok(comparison)
    }

    /// Returns an error if clients have made changes, or make one within `quiet_time`.
    async fn check_quiet(&self, mut changes: Changes, quiet_time: Duration) -> Result<(), Failure> {
        let deadline = Instant::now() + quiet_time;
        while let Ok(next) = timeout_at(deadline, changes.next(1)).await {
            let written = match next {
                Ok(next) => next.into_iter().find(SourceChange::is_write).map(|it| it.path),
                Err(V2Error::Api { code: EVENTS_CLEARED, .. }) => Some("/".to_owned()),
                Err(error) => return Err(error.into()),
            };
            if let Some(path) = written {
                return Err(Failure::StillWritten(self.source.key(&path)));
            }
        }
        Ok(())
    }

    /// Reads the tree again. Returns an error if it has changed, except by expiry.
    async fn read_unchanged(&self, earlier: &SourceTree) -> Result<SourceTree, Failure> {
        let tree = self.source.read().await?;
        if tree.index < earlier.index {
            return Err(Failure::Diverged(format!("its index has gone back to {}", tree.index)));
        }
        match earlier.find_write(&tree, &self.source) {
            Some(key) => Err(Failure::StillWritten(key)),
            None => Ok(tree),
        }
    }

    /// Returns the known hidden files without an equal v3 key. It is an error if one was written
    /// after the index `quiet_since`.
    async fn find_hidden(&mut self, quiet_since: u64) -> Result<Vec<String>, Failure> {
        let mut left_out = Vec::new();
        let last = self.source.read_index().await?.index;
        for (path, index) in self.source.find_hidden(last).await? {
            if index > quiet_since {
                return Err(Failure::StillWritten(self.source.key(&path)));
            }
            if let Some(value) = self.source.read_file(&path).await?
                && self.target.read_value(&path).await?.is_none_or(|copy| copy != value)
            {
                left_out.push(path);
            }
        }
        Ok(left_out)
    }

    /// Gives all keys with a TTL a lease. Keys that expire in the same second share one.
    async fn attach_leases(&mut self, tree: &SourceTree) -> Result<(), Failure> {
        let mut by_ttl = BTreeMap::<_, Vec<_>>::new();
        for (path, file) in &tree.files {
            if let Some(ttl) = file.ttl {
                by_ttl.entry(ttl.max(1)).or_default().push((path.as_str(), file.value.as_str()));
            }
        }
        let copies = self.target.read_copies("").await?;
        // Each lease is used at once, since a short one could expire while others are granted.
        for (ttl, files) in by_ttl.into_iter().rev() {
            let lease = self.target.grant_lease(ttl).await?;
            // With this index, another run copies the key again, without the lease.
            let change = |(path, value)| (path, Change::Write { value, index: 0, lease });
            let changes: Vec<_> = files.into_iter().map(change).collect();
            self.apply(&changes, &copies, Some(tree.index)).await?;
        }
        Ok(())
    }
}

//! The steps of a mirror that read all keys: check, repair, copy, and the end of a drain.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use pintle_client::PageReader;
use pintle_proto::etcdserverpb::{RequestOp, ResponseHeader};
use pintle_proto::txn::{delete, put};

use super::super::comparison::{Comparison, Pair};
use super::super::failure::Failure;
use super::super::target::{is_position, split};
use super::Mirror;
use crate::position_key::TRANSACTION_BYTES;

/// The state of a pass over the keys of one revision.
struct Cursor {
    next: Option<Bytes>,
    revision: i64,
    pages: PageReader,
    reads_copies: bool,
}

impl Mirror<'_> {
    fn cursor(&self, revision: i64) -> Cursor {
        let next = Some(self.source.first_key.clone());
        Cursor { next, revision, pages: PageReader::default(), reads_copies: true }
    }

    /// Reads the next keys with their copies, and follows their leases.
    async fn read_pairs(&mut self, cursor: &mut Cursor) -> Result<Option<Vec<Pair>>, Failure> {
        let Some(first) = cursor.next.take() else { return Ok(None) };
        let page = self.source.read_page(first.clone(), cursor.revision, &mut cursor.pages).await?;
        cursor.next = PageReader::next_key(&page);
        // Leases come first, so that no copy expires after it was read.
        let copied = page.kvs.iter().filter(|kv| kv.mod_revision >= self.position.start);
        let ended_leases = self.follow_leases(copied).await?;
        let names = &self.target.names;
        let first_pending = self.position.next_key.as_ref().map(|key| names.copy_of(key));
        let pair = |name: Bytes, key| {
            let is_pending = first_pending.as_ref().is_some_and(|first| name >= *first);
            (name.clone(), Pair { name, key, copy: None, is_pending })
        };
        let keys = page.kvs.into_iter().filter(|kv| !is_position(&kv.key));
        let keys = keys.filter(|kv| !ended_leases.contains(&kv.lease));
        let mut pairs: BTreeMap<_, _> =
            keys.map(|kv| pair(names.copy_of(&kv.key), Some(kv))).collect();
        if cursor.reads_copies {
            let needs_value = |name: &Bytes| pairs.contains_key(name);
            let copies = self.target.read_between(&first, cursor.next.as_deref(), needs_value);
            for copy in copies.await? {
                let (name, alone) = pair(copy.key.clone(), None);
                pairs.entry(name).or_insert(alone).copy = Some(copy);
            }
        }
        Ok(Some(pairs.into_values().collect()))
    }

    /// Compares the target with a revision of the source. Writes no key.
    async fn compare(&mut self, revision: i64) -> Result<Comparison, Failure> {
        if let Some(leases) = &self.leases {
            leases.confirm_again();
        }
        let (mut comparison, mut foreign) = (Comparison::default(), BTreeSet::new());
        let mut cursor = self.cursor(revision);
        while let Some(pairs) = self.read_pairs(&mut cursor).await? {
            for pair in pairs {
                comparison.add(&pair, &self.position, revision);
                let written = pair.copy.map(|copy| copy.mod_revision);
                foreign.extend(written.filter(|it| !self.position.written.contains(*it)));
            }
        }
        if self.target.is_readable {
            self.position.written.close_gaps(&foreign);
        }
        Ok(comparison)
    }

    /// Checks that the source has the history that was copied, and copies keys that are missing. If
    /// the position is compacted, it prepares a copy of all keys.
    pub(super) async fn check_history(&mut self, header: &ResponseHeader) -> Result<(), Failure> {
        let (cluster_id, revision) = (format!("{:x}", header.cluster_id), self.position.revision);
        if cluster_id != self.position.cluster_id {
            let copied = &self.position.cluster_id;
            return Err(Failure::Diverged(format!("its ID is {cluster_id} instead of {copied}")));
        }
        if revision < self.position.start {
            // Nothing is copied yet, and the start revision may be in the future.
            return Ok(());
        }
        if header.revision < revision {
            let reason = format!("its revision is {}, but {revision} was copied", header.revision);
            return Err(self.store_divergence(reason).await);
        }
        let (mut comparison, is_compacted) = match self.compare(revision).await {
            Err(Failure::Compacted) => {
                self.report.line(
                    "the source has compacted changes before they were copied; comparing all keys",
                )?;
                (self.compare(header.revision).await?, true)
            }
            result => (result?, false),
        };
        if comparison.has_unexplained_changes() {
            if let Some(log) = self.position.log {
                comparison.has_shorter_log = self.source.has_shorter_log(log).await?;
            }
            comparison.has_kept_running =
                self.was_connected || self.source.processes.has_any(&self.position.processes).await;
        }
        if let Some(reason) = comparison.divergence(&self.position) {
            return Err(self.store_divergence(reason).await);
        }
        self.position.diverged = false;
        if is_compacted {
            self.start_copy(header);
            return Ok(());
        }
        let Comparison { overwritten, missing, .. } = comparison;
        if overwritten.count > 0 {
            self.report.line(&format!("others have overwritten {overwritten}"))?;
        }
        if missing.count > 0 {
            self.report.line(&format!("copying what the destination lacks: {missing}"))?;
            self.copy_missing().await?;
        }
        Ok(())
    }

    /// Tells later runs about another history, since a compaction can remove the evidence.
    async fn store_divergence(&mut self, reason: String) -> Failure {
        self.position.diverged = true;
        // The reason matters more than an error of this write.
        let _ = self.store_position().await;
        Failure::Diverged(reason)
    }

    /// Copies the keys that should have a copy, such as those whose leases have expired in the
    /// target while no mirror ran.
    async fn copy_missing(&mut self) -> Result<(), Failure> {
        let mut cursor = self.cursor(self.position.revision);
        while let Some(mut pairs) = self.read_pairs(&mut cursor).await? {
            pairs.retain(|pair| pair.is_missing(&self.position));
            let copy = |pair: Pair| pair.key.map(|key| put(pair.name, key.value, key.lease));
            if !pairs.is_empty() {
                let operations = pairs.into_iter().filter_map(copy).collect();
                self.write_page(operations, self.position.next_key.clone()).await?;
            }
        }
        Ok(())
    }

    /// Prepares a copy of all keys of the current revision.
    pub(super) fn start_copy(&mut self, header: &ResponseHeader) {
        self.position.start = 0;
        self.position.revision = header.revision;
        self.position.next_key = Some(self.source.first_key.to_vec());
    }

    /// Makes the copies equal to the revision of the position, from its next key on.
    pub(super) async fn copy(&mut self, has_copies: bool) -> Result<(), Failure> {
        let (revision, next) = (self.position.revision, self.position.next_key.clone());
        let mut cursor = Cursor {
            next: next.map(Bytes::from),
            reads_copies: has_copies,
            ..self.cursor(revision)
        };
        let mut foreign = 0;
        while let Some(pairs) = self.read_pairs(&mut cursor).await? {
            let mut operations = Vec::new();
            for Pair { name, key, copy, .. } in pairs {
                let own = copy.filter(|copy| self.position.written.contains(copy.mod_revision));
                match (key, own) {
                    (Some(key), Some(own)) if own.value == key.value && own.lease == key.lease => {}
                    (Some(key), _) => operations.push(put(name, key.value, key.lease)),
                    (None, Some(_)) => operations.push(delete(name)),
                    (None, None) => foreign += 1,
                }
            }
            self.write_page(operations, cursor.next.as_deref().map(<[u8]>::to_vec)).await?;
        }
        self.report.line(&format!("copied all keys of revision {revision}"))?;
        if foreign > 0 {
            self.report.line(&format!(
                "{foreign} keys that the source does not have stay, since others wrote them"
            ))?;
        }
        Ok(())
    }

    /// Executes operations that need not be in one transaction, and stores the next key to copy.
    async fn write_page(
        &mut self,
        operations: Vec<RequestOp>,
        next_key: Option<Vec<u8>>,
    ) -> Result<(), Failure> {
        // This leaves room for the position.
        let max_operations = self.target.max_operations.saturating_sub(1).max(1);
        let mut transactions = split(operations, max_operations, TRANSACTION_BYTES);
        let last = transactions.pop().unwrap_or_default();
        for operations in transactions {
            self.commit(operations).await?;
        }
        self.position.next_key = next_key;
        self.commit(last).await
    }

    /// Returns an error unless the target has all keys and leases of the position's revision.
    pub(super) async fn check_drained(&mut self) -> Result<(), Failure> {
        if self.position.revision < self.position.start {
            return Ok(());
        }
        let Comparison { conflicts, missing, overwritten, foreign, .. } =
            self.compare(self.position.revision).await?;
        if !self.target.is_readable {
            let text = "cannot compare the keys: the destination's user needs the permission read";
            return Err(Failure::Refused(text.to_owned()));
        }
        if let Some(keys) = [conflicts, missing, overwritten].iter().find(|keys| keys.count > 0) {
            return Err(Failure::Differs(keys.to_string()));
        }
        if foreign.count > 0 && !self.target.stores_position() {
            return Err(Failure::Refused(format!(
                "only the destination has {foreign}. Without a stored position, these may be \
                 copies of deleted keys: delete them, and run the command again"
            )));
        }
        if foreign.count > 0 {
            self.report.line(&format!("only the destination has {foreign}"))?;
        }
        match &self.leases {
            Some(leases) => leases.check_times().await,
            None => Ok(()),
        }
    }
}

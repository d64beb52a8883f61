//! Copies all keys, and then each change.

mod all_keys;

use std::collections::BTreeSet;
use std::time::Duration;
use std::{fmt, io};

use pintle_client::cancel_reason;
use pintle_proto::etcdserverpb::{RequestOp, ResponseHeader, WatchResponse};
use pintle_proto::mvccpb::event::EventType;
use pintle_proto::mvccpb::{Event, KeyValue};
use pintle_proto::txn::{delete, put};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep};

use super::failure::Failure;
use super::leases::{Leases, find_ended};
use super::position::{Position, VERSION};
use super::session::{Session, wait_for_end};
use super::source::{Source, read_lease, wait_for_disconnect};
use super::target::{Target, is_position, split};
use crate::retry::RETRY_INTERVAL;

/// The interval at which the progress is determined while there are no changes.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which the position is stored with a new raft index of the source.
const STORE_INTERVAL: Duration = Duration::from_secs(60);

/// The revisions to copy.
#[derive(Debug, Clone, Copy)]
pub struct Goal {
    /// The first revision to copy; 0 for all keys.
    pub start: i64,
    /// End when all changes are copied that exist at the start.
    pub drain: bool,
    /// Copy all keys of the source at the start, whatever its history is.
    pub resync: bool,
}

/// The receiver of the messages and the progress of a mirror. An error stops the mirror.
pub trait Report: fmt::Debug {
    /// Shows a message.
    fn line(&mut self, text: &str) -> io::Result<()>;

    /// Reports the first revision that has too many changes for one transaction.
    fn split_revision(
        &mut self,
        revision: i64,
        changes: usize,
        transactions: usize,
    ) -> io::Result<()>;

    /// Adds copied changes.
    fn add(&mut self, changes: usize) -> io::Result<()>;

    /// Sets the number of revisions that are not copied yet; 0 or less if there are none.
    fn set_behind(&mut self, revisions: i64);

    /// Runs once a second while changes are followed.
    fn tick(&mut self) -> io::Result<()>;
}

/// A mirror.
#[derive(Debug)]
pub struct Mirror<'a> {
    source: Source,
    target: Target,
    /// `None` if both clusters are the same one, where copies can have the same leases.
    leases: Option<Leases>,
    position: Position,
    /// The name of this mirror's session.
    session: String,
    goal: Goal,
    /// The revision at which to end.
    end: Option<i64>,
    /// This mirror has written its session to the position.
    is_open: bool,
    /// The copies were compared with the source, and nothing has put that in doubt since then.
    is_checked: bool,
    /// No call to the source has failed since the copies were compared.
    was_connected: bool,
    has_ordered_progress: bool,
    has_split: bool,
    /// The last transient error that was reported.
    reported: String,
    next_store: Instant,
    next_progress: Instant,
    /// The revision of the source when the progress was last determined.
    newest: i64,
    report: &'a mut dyn Report,
}

impl<'a> Mirror<'a> {
    /// Creates a mirror. The session must last as long as it runs.
    pub fn new(
        source: Source,
        target: Target,
        session: &Session,
        goal: Goal,
        report: &'a mut dyn Report,
    ) -> Mirror<'a> {
        let now = Instant::now();
        Mirror {
            source,
            target,
            leases: None,
            position: Position::default(),
            session: session.name(),
            goal,
            end: None,
            is_open: false,
            is_checked: false,
            was_connected: false,
            has_ordered_progress: false,
            has_split: false,
            reported: String::new(),
            next_store: now,
            next_progress: now,
            newest: 0,
            report,
        }
    }

    /// Copies all keys, and then each change. Ends without an error only if it drains.
    pub async fn run(&mut self) -> Result<(), Failure> {
        loop {
            let Err(error) = self.run_while_connected().await else { return Ok(()) };
            self.wait_to_retry(error).await?;
        }
    }

    /// Runs until a connection to the source breaks. Reads and watches would continue on the next
    /// one by themselves, but that may lead to another history.
    async fn run_while_connected(&mut self) -> Result<(), Failure> {
        (self.is_checked, self.was_connected) = (false, false);
        let connection = self.source.connect().await?;
        let attempts = async {
            while let Err(error) = self.attempt().await {
                self.is_checked &= matches!(error, Failure::Target(_));
                self.was_connected &= matches!(error, Failure::Target(_) | Failure::Compacted);
                self.wait_to_retry(error).await?;
            }
            Ok(())
        };
        tokio::select! {
            biased;
            error = wait_for_disconnect(connection) => Err(error),
            result = attempts => result,
        }
    }

    /// Reports a transient error and pauses. Returns other errors.
    async fn wait_to_retry(&mut self, error: Failure) -> Result<(), Failure> {
        if !self.is_open || !error.is_transient() {
            return Err(error);
        }
        let text = error.to_string();
        if text != self.reported {
            self.report.line(&format!("{text}; trying again"))?;
            self.reported = text;
        }
        sleep(RETRY_INTERVAL).await;
        Ok(())
    }

    /// Continues from the stored position.
    async fn attempt(&mut self) -> Result<(), Failure> {
        let mut has_copies = self.open().await?;
        // The previous mirror may have copied further revisions until it ended.
        let header = self.source.read_header().await?;
        if self.goal.resync {
            self.restart_position(&header);
            has_copies = true;
        } else if has_copies && !self.is_checked {
            self.check_history(&header).await?;
        }
        if self.position.start > self.goal.start || self.position.revision < self.goal.start - 1 {
            self.restart_position(&header);
        }
        self.has_ordered_progress = self.source.has_ordered_progress().await;
        if self.goal.drain {
            let end = *self.end.get_or_insert(header.revision);
            if !self.has_ordered_progress && self.position.revision < end {
                // A watch could not tell when all changes have arrived.
                self.start_copy(&header);
            }
        }
        self.store_history().await?;
        (self.is_checked, self.was_connected, self.goal.resync) = (true, true, false);
        if self.position.next_key.is_some() {
            self.copy(has_copies).await?;
        }
        match self.follow().await {
            Err(Failure::Compacted) if self.position.revision == self.goal.start - 1 => {
                return Err(Failure::StartCompacted);
            }
            result => result?,
        }
        self.check_drained().await?;
        // This fails if the target was replaced during the comparison.
        self.store_position().await?;
        let revision = self.position.revision;
        Ok(self.report.line(&format!("copied all changes up to revision {revision}"))?)
    }

    /// Reads the position, and stores it with this mirror's session. Returns false if it is new.
    async fn open(&mut self) -> Result<bool, Failure> {
        let header = self.source.read_header().await?;
        if !self.is_open {
            self.open_leases().await?;
            if let Some(warning) = self.target.choose_position_key(header.cluster_id).await? {
                self.report.line(&warning)?;
            }
        }
        let known_revision = self.target.position_revision();
        let stored = self.target.read_position().await?;
        let was_restored = self.target.position_revision() < known_revision;
        self.is_checked &= !was_restored && self.target.stores_position();
        match &stored {
            Some(stored) if stored.lease == self.session => {}
            Some(_) if self.is_open && self.target.position_revision() > known_revision => {
                return Err(Failure::Running);
            }
            Some(stored) => wait_for_end(&self.target.client, &stored.lease).await?,
            None => {}
        }
        let has_copies = stored.is_some();
        self.position = Position { lease: self.session.clone(), ..stored.unwrap_or_default() };
        if !has_copies {
            self.restart_position(&header);
        }
        match self.store_position().await {
            Err(Failure::PositionLost) if !self.is_open => return Err(Failure::Running),
            result => result?,
        }
        self.is_open = true;
        Ok(has_copies)
    }

    /// Sets the position to the start that the goal asks for.
    fn restart_position(&mut self, header: &ResponseHeader) {
        let written = std::mem::take(&mut self.position.written);
        self.position = Position {
            version: VERSION,
            cluster_id: format!("{:x}", header.cluster_id),
            start: self.goal.start,
            revision: self.goal.start - 1,
            lease: self.session.clone(),
            ..Position::default()
        };
        // With a start revision, earlier copies are not updated, so they count as keys of others.
        if self.goal.start == 0 {
            self.position.written = written;
            self.start_copy(header);
        }
        if let Some(leases) = &self.leases {
            leases.confirm_again();
        }
    }

    /// Stores the position with the facts that identify the source's history after a compaction.
    async fn store_history(&mut self) -> Result<(), Failure> {
        self.position.log = self.source.read_log_position().await?;
        self.position.processes = self.source.processes.read().await;
        self.next_store = Instant::now() + STORE_INTERVAL;
        self.store_position().await
    }

    /// Starts to follow the leases of the source, unless the target is the same cluster.
    async fn open_leases(&mut self) -> Result<(), Failure> {
        let session = i64::from_str_radix(&self.session, 16).unwrap_or_default();
        let client = &self.source.client;
        if read_lease(client, session).await.map_err(Failure::Source)?.ttl < 0 {
            self.leases = Some(Leases::new(client.clone(), self.target.options.clone())?);
        } else if self.target.names.overlap() {
            return Err(Failure::Overlap);
        }
        Ok(())
    }

    /// Makes sure that the target has the leases of keys. Returns those that it cannot have: within
    /// one cluster, an ended lease must stay ended, and its keys count as deleted.
    async fn follow_leases(
        &self,
        keys: impl Iterator<Item = &KeyValue>,
    ) -> Result<BTreeSet<i64>, Failure> {
        let ids = keys.map(|kv| kv.lease).filter(|id| *id != 0).collect();
        match &self.leases {
            Some(leases) => leases.follow(ids).await.map(|()| BTreeSet::new()),
            None => find_ended(&self.source.client, ids).await,
        }
    }

    /// Copies each change.
    async fn follow(&mut self) -> Result<(), Failure> {
        let mut watcher = self.source.watch(self.position.revision + 1);
        let mut ticks = interval(PROGRESS_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while self.end.is_none_or(|end| self.position.revision < end) {
            let response = tokio::select! {
                response = watcher.next() => response,
                _ = ticks.tick() => {
                    self.check_target().await?;
                    self.update_progress().await?;
                    if self.has_ordered_progress {
                        watcher.request_progress();
                    }
                    self.report.tick()?;
                    continue;
                }
            };
            self.apply(response).await?;
        }
        Ok(())
    }

    /// Returns an error if the target has lost a lease or the position.
    async fn check_target(&mut self) -> Result<(), Failure> {
        self.target.check_position().await?;
        match self.leases.as_ref().is_some_and(Leases::has_lost_one) {
            true => Err(Failure::LeaseLost),
            false => Ok(()),
        }
    }

    /// Applies a response of the watch.
    async fn apply(&mut self, response: WatchResponse) -> Result<(), Failure> {
        if response.compact_revision != 0 {
            return Err(Failure::Compacted);
        }
        if response.canceled {
            return Err(Failure::Refused(format!("source: {}", cancel_reason(&response))));
        }
        let keys = response.events.iter().filter_map(|event| event.kv.as_ref());
        let ended_leases = self.follow_leases(keys).await?;
        let revision_of = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let same_revision = |one: &Event, other: &Event| revision_of(one) == revision_of(other);
        for events in response.events.chunk_by(same_revision) {
            let revision = events.first().map_or(0, revision_of);
            self.apply_revision(revision, events, &ended_leases).await?;
            if Instant::now() >= self.next_progress {
                self.update_progress().await?;
            }
        }
        if response.events.is_empty() {
            let revision = response.header.map_or(0, |header| header.revision);
            self.position.revision = self.position.revision.max(revision);
        }
        Ok(())
    }

    /// Applies the changes of one revision.
    async fn apply_revision(
        &mut self,
        revision: i64,
        events: &[Event],
        ended_leases: &BTreeSet<i64>,
    ) -> Result<(), Failure> {
        let mut operations = Vec::new();
        for event in events {
            let Some(kv) = event.kv.as_ref().filter(|kv| !is_position(&kv.key)) else { continue };
            let name = self.target.names.copy_of(&kv.key);
            operations.push(match event.r#type() {
                EventType::Put if ended_leases.contains(&kv.lease) => delete(name),
                EventType::Put => put(name, kv.value.clone(), kv.lease),
                EventType::Delete => delete(name),
            });
        }
        let count = operations.len();
        if count == 0 {
            self.position.revision = revision;
            return Ok(());
        }
        let mut transactions = split(operations, self.target.max_operations, usize::MAX);
        if transactions.len() > 1 && !self.has_split {
            self.has_split = true;
            self.report.split_revision(revision, count, transactions.len())?;
        }
        let last = transactions.pop().unwrap_or_default();
        for operations in transactions {
            // A position that is stored now would claim copies that its revision does not have.
            let count = operations.len();
            self.target.write(operations, &mut self.position.written).await?;
            self.report.add(count)?;
        }
        self.position.revision = revision;
        self.commit(last).await
    }

    /// Shows how many revisions are missing of those that the source had at the last call: the
    /// newest ones may still be on their way.
    async fn update_progress(&mut self) -> Result<(), Failure> {
        self.next_progress = Instant::now() + PROGRESS_INTERVAL;
        self.report.set_behind(self.newest - self.position.revision);
        self.newest = self.source.read_header().await?.revision;
        // Behind a proxy, the source can be replaced although no connection breaks.
        if self.position.revision >= self.position.start && self.newest < self.position.revision {
            return Err(Failure::RevisionLost);
        }
        if Instant::now() >= self.next_store {
            self.store_history().await?;
        }
        Ok(())
    }

    async fn store_position(&mut self) -> Result<(), Failure> {
        self.commit(Vec::new()).await
    }

    /// Executes operations and stores the position.
    async fn commit(&mut self, operations: Vec<RequestOp>) -> Result<(), Failure> {
        let count = operations.len();
        self.target.commit(operations, &mut self.position).await?;
        if count > 0 {
            self.reported.clear();
        }
        Ok(self.report.add(count)?)
    }
}

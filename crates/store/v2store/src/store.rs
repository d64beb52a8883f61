use std::sync::Arc;

use pintle_urltext::clean_path;

use crate::event::EventNode;
use crate::expiry::Expiry;
use crate::history::History;
use crate::hub::Hub;
use crate::node::{Content, Missing, Node, directory_mut, find};
use crate::path::split;
use crate::stats::ReadCounters;
use crate::watch::Queue;
use crate::{
    Action, Error, ErrorCode, Event, Reader, Snapshot, Stats, UnixTime, WatchRequest, Watcher,
};

/// The number of events that etcd keeps for watchers that begin in the past.
pub const DEFAULT_HISTORY_LEN: usize = 1000;

/// The directory with the members and the version of the cluster.
pub const CLUSTER_DIRECTORY: &str = "/0";

/// 2000-01-01. Nodes that are created with an earlier expiration are permanent.
const MIN_EXPIRATION: UnixTime = UnixTime(946_684_800_000_000_000);

/// The reply to a write.
pub type WriteResult = Result<Arc<Event>, Error>;

/// The content of a new node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NewNode<'a> {
    /// A file with its value.
    File(&'a str),
    /// An empty directory.
    Directory,
}

/// A change of a node's expiration.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Ttl {
    /// `None` makes the node permanent.
    pub expiration: Option<UnixTime>,
    /// Keeps the value, and does not notify watchers.
    pub is_refresh: bool,
}

/// The state that a node must have. All given conditions must hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Condition<'a> {
    /// The value, or empty for any.
    pub value: &'a str,
    /// The modified index, or 0 for any.
    pub index: u64,
}

/// The nodes that a delete may remove.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DeleteScope {
    /// A file.
    File,
    /// A file or an empty directory.
    EmptyDirectory,
    /// A file, or a directory with everything below.
    Recursive,
}

/// The key tree of the v2 API.
///
/// Each successful write and each expired node increments the index by one. Paths include the
/// namespace: `/0` is for the cluster, `/1` for keys of clients, and `/2` for their users.
///
/// `now` is the wall clock of this member. It only determines the `ttl` in events.
#[derive(Debug)]
pub struct Store {
    pub(crate) root: Arc<Node>,
    index: u64,
    history: History,
    hub: Hub,
    expiry: Expiry,
    stats: Stats,
    read_counters: Arc<ReadCounters>,
}

impl Store {
    /// Creates a store with the empty directories `/0` and `/1`. It keeps the given number of
    /// events.
    pub fn new(history_len: usize) -> Self {
        let mut root = Arc::new(Node::directory("", 0));
        for path in ["/0", "/1"] {
            directory_mut(&mut root, path, 0).expect("there is no file");
        }
        Self {
            root,
            index: 0,
            history: History::new(history_len),
            hub: Hub::default(),
            expiry: Expiry::default(),
            stats: Stats::default(),
            read_counters: Arc::default(),
        }
    }

    /// Returns the index of the last change.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns whether [`Store::continue_from`] was called, also before this tree was saved.
    pub fn has_common_index(&self) -> bool {
        find(&self.root, CLUSTER_DIRECTORY).is_ok_and(|node| node.created_index > 0)
    }

    /// Continues with a higher index and without events of the past, so that members with different
    /// ones agree again.
    pub fn continue_from(&mut self, index: u64) {
        self.index = self.index.max(index);
        self.history = History::new(self.history.capacity());
        let index = self.index;
        if let Content::Directory(root) = &mut Arc::make_mut(&mut self.root).content
            && let Some(node) = root.get_mut(CLUSTER_DIRECTORY.trim_start_matches('/'))
        {
            // etcd keeps this number in its snapshots, and does not use it.
            node.created_index = index;
        }
    }

    /// Replaces all files below `/0`, without events.
    pub fn replace_cluster_files<'a>(
        &mut self,
        files: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) {
        let index = self.index;
        if let Some(directory) = directory_mut(&mut self.root, CLUSTER_DIRECTORY, index) {
            *directory = Default::default();
        }
        for (path, value) in files {
            let (parent, name) = split(path);
            let content = Content::File(value.into());
            let node = Node { content, ..Node::directory(name, index) };
            if let Some(parent) = directory_mut(&mut self.root, parent, index) {
                parent.insert(Arc::new(node));
            }
        }
    }

    /// Returns the current tree for reads.
    pub fn reader(&self) -> Reader {
        let counters = Arc::clone(&self.read_counters);
        Reader { root: Arc::clone(&self.root), index: self.index, counters }
    }

    /// Returns the statistics since the cluster was created.
    pub fn stats(&self) -> Stats {
        let mut stats = self.stats.clone();
        self.read_counters.copy_to(&mut stats);
        stats.watchers = self.hub.len() as u64;
        stats
    }

    /// Returns the state for a snapshot. This takes microseconds, also for large trees.
    pub fn snapshot(&self) -> Snapshot {
        let mut stats = self.stats.clone();
        self.read_counters.copy_to(&mut stats);
        let root = Arc::clone(&self.root);
        Snapshot { root, index: self.index, history: self.history.clone(), stats }
    }

    /// Replaces the state by that of a snapshot. Watchers stay, and receive the events that this
    /// member has missed. The watches end if the history does not have all of them.
    pub fn restore(&mut self, snapshot: Snapshot) {
        let first_missed = self.index + 1;
        let capacity = self.history.capacity();
        let Snapshot { root, index, history, stats } = snapshot;
        self.expiry = Expiry::of_tree(&root);
        self.root = root;
        self.index = index;
        self.history = history;
        self.history.set_capacity(capacity);
        self.read_counters = Arc::new(ReadCounters::new(&stats));
        self.stats = stats;
        self.hub.catch_up(&self.history, first_missed..=index);
    }

    /// Begins a watch. An event of the past is available at once, and is the only one, also for a
    /// stream, as in etcd.
    pub fn watch(&self, request: WatchRequest<'_>) -> Result<Watcher, Error> {
        let path = clean_path(request.path);
        let first_index = if request.wait_index == 0 { self.index + 1 } else { request.wait_index };
        let oldest = self.history.iter().next().map_or(self.index + 1, |event| event.index());
        if first_index < oldest {
            let cause = format!("the requested history has been cleared [{oldest}/{first_index}]");
            return Err(self.error(ErrorCode::HistoryCleared, &cause));
        }
        let queue = Arc::new(Queue::default());
        let past = self.history.find(&path, request.is_recursive, first_index);
        let registration = match past {
            Some(event) => {
                queue.push(event, request.is_stream, &mut Vec::new());
                None
            }
            None => Some(self.hub.register(&path, request, first_index, &queue)),
        };
        Ok(Watcher { queue, start_index: self.index, _registration: registration })
    }

    /// Creates a node, or replaces a file.
    pub fn set(&mut self, path: &str, new: NewNode<'_>, ttl: Ttl, now: UnixTime) -> WriteResult {
        let result = self.try_set(&clean_path(path), new, ttl, now);
        self.stats.count(Action::Set, &result);
        result
    }

    fn try_set(&mut self, path: &str, new: NewNode<'_>, ttl: Ttl, now: UnixTime) -> WriteResult {
        let key = Arc::from(path);
        let prev_node = match find(&self.root, path) {
            Ok(node) => Some(EventNode::new(node, &key, now)),
            Err(missing) if missing.code == ErrorCode::KeyNotFound && !ttl.is_refresh => None,
            Err(missing) => return Err(self.missing(&missing)),
        };
        self.check_writable(path)?;
        if prev_node.as_ref().is_some_and(|node| node.is_directory) {
            return Err(self.error(ErrorCode::NotAFile, path));
        }
        let old_value = prev_node.as_ref().and_then(|node| node.value.clone());
        let content = match (new, old_value) {
            (NewNode::File(_), Some(value)) if ttl.is_refresh => Content::File(value),
            _ => new.into(),
        };
        let node = self.put_node(&key, content, ttl.expiration, now);
        let is_refresh = ttl.is_refresh;
        Ok(self.publish(Event { action: Action::Set, node, prev_node, is_refresh }, None))
    }

    /// Creates a node, which must not exist.
    pub fn create(
        &mut self,
        path: &str,
        new: NewNode<'_>,
        expiration: Option<UnixTime>,
        now: UnixTime,
    ) -> WriteResult {
        let result = self.try_create(&clean_path(path), new, expiration, now);
        self.stats.count(Action::Create, &result);
        result
    }

    /// Creates a node in a directory. Its name is the index with 20 digits, so that names are in
    /// the order of their creation.
    pub fn create_in_order(
        &mut self,
        directory: &str,
        new: NewNode<'_>,
        expiration: Option<UnixTime>,
        now: UnixTime,
    ) -> WriteResult {
        let path = format!("{directory}/{:020}", self.index + 1);
        self.create(&path, new, expiration, now)
    }

    fn try_create(
        &mut self,
        path: &str,
        new: NewNode<'_>,
        expiration: Option<UnixTime>,
        now: UnixTime,
    ) -> WriteResult {
        self.check_writable(path)?;
        match find(&self.root, path) {
            Ok(_) => return Err(self.error(ErrorCode::KeyExists, path)),
            Err(missing) if missing.code == ErrorCode::KeyNotFound => {}
            Err(missing) => {
                let error = self.missing(&missing);
                // As in etcd, this also counts as a failed set.
                self.stats.sets_fail += 1;
                return Err(error);
            }
        }
        let node = self.put_node(&Arc::from(path), new.into(), expiration, now);
        let event = Event { action: Action::Create, node, prev_node: None, is_refresh: false };
        Ok(self.publish(event, None))
    }

    /// Changes the value and TTL of a file, or the TTL of a directory.
    pub fn update(&mut self, path: &str, value: &str, ttl: Ttl, now: UnixTime) -> WriteResult {
        let path = clean_path(path);
        let check = |store: &Self, node: &EventNode| {
            let is_valid = !node.is_directory || value.is_empty();
            if is_valid { Ok(()) } else { Err(store.error(ErrorCode::NotAFile, &path)) }
        };
        let result = self.rewrite(Action::Update, &path, value, ttl, now, check);
        self.stats.count(Action::Update, &result);
        result
    }

    /// Changes a file if the condition holds.
    pub fn compare_and_swap(
        &mut self,
        path: &str,
        condition: Condition<'_>,
        value: &str,
        ttl: Ttl,
        now: UnixTime,
    ) -> WriteResult {
        let path = clean_path(path);
        let check = |store: &Self, node: &EventNode| store.check_condition(node, condition);
        let result = self.rewrite(Action::CompareAndSwap, &path, value, ttl, now, check);
        self.stats.count(Action::CompareAndSwap, &result);
        result
    }

    /// Changes an existing node that passes `check`.
    fn rewrite(
        &mut self,
        action: Action,
        path: &str,
        value: &str,
        ttl: Ttl,
        now: UnixTime,
        check: impl FnOnce(&Self, &EventNode) -> Result<(), Error>,
    ) -> WriteResult {
        self.check_writable(path)?;
        let key = Arc::from(path);
        let prev_node = self.describe(&key, now)?;
        check(self, &prev_node)?;
        let mut node = prev_node.clone();
        node.modified_index = self.index + 1;
        if !ttl.is_refresh && !node.is_directory {
            node.value = Some(value.into());
        }
        node.expiration = ttl.expiration;
        node.ttl = ttl.expiration.map_or(0, |time| time.ttl(now));

        let (parent, name) = split(path);
        let parent = directory_mut(&mut self.root, parent, 0);
        let stored = parent.and_then(|parent| parent.get_mut(name)).expect("the node was found");
        stored.expiration = node.expiration;
        // As in etcd, a directory keeps its modified index, although the event has a new one.
        if let (Content::File(stored_value), Some(value)) = (&mut stored.content, &node.value) {
            *stored_value = Arc::clone(value);
            stored.modified_index = node.modified_index;
        }
        self.expiry.set(&key, node.expiration);
        let is_refresh = ttl.is_refresh;
        Ok(self.publish(Event { action, node, prev_node: Some(prev_node), is_refresh }, None))
    }

    /// Removes a node.
    pub fn delete(&mut self, path: &str, scope: DeleteScope, now: UnixTime) -> WriteResult {
        let result = self.try_delete(&clean_path(path), scope, now);
        self.stats.count(Action::Delete, &result);
        result
    }

    fn try_delete(&mut self, path: &str, scope: DeleteScope, now: UnixTime) -> WriteResult {
        self.check_writable(path)?;
        let node = find(&self.root, path).map_err(|missing| self.missing(&missing))?;
        if node.is_directory() {
            if scope == DeleteScope::File {
                return Err(self.error(ErrorCode::NotAFile, path));
            }
            if scope == DeleteScope::EmptyDirectory && node.children().next().is_some() {
                return Err(self.error(ErrorCode::DirectoryNotEmpty, path));
            }
        }
        self.remove_node(Action::Delete, path.into(), now)
    }

    /// Removes a file if the condition holds.
    pub fn compare_and_delete(
        &mut self,
        path: &str,
        condition: Condition<'_>,
        now: UnixTime,
    ) -> WriteResult {
        let key = Arc::from(&*clean_path(path));
        let result = self
            .describe(&key, now)
            .and_then(|node| self.check_condition(&node, condition))
            .and_then(|()| self.remove_node(Action::CompareAndDelete, key, now));
        self.stats.count(Action::CompareAndDelete, &result);
        result
    }

    /// Returns the time for the next `SYNC` request: the expiration of the last overdue node, or of
    /// the one at position `limit` if there are more. Returns `None` if no node is overdue.
    pub fn next_sync(&self, now: UnixTime, limit: usize) -> Option<UnixTime> {
        self.expiry.overdue(now).take(limit).last()
    }

    /// Removes all nodes that expire up to the time `until` of the leader's clock.
    pub fn expire(&mut self, until: UnixTime, now: UnixTime) {
        while let Some((_, path)) = self.expiry.first().filter(|(time, _)| *time <= until) {
            let result = self.remove_node(Action::Expire, Arc::clone(path), now);
            self.stats.count(Action::Expire, &result);
        }
    }

    fn error(&self, code: ErrorCode, cause: &str) -> Error {
        Error { code, cause: cause.to_owned(), index: self.index }
    }

    fn missing(&self, missing: &Missing<'_>) -> Error {
        self.error(missing.code, missing.path)
    }

    fn check_writable(&self, path: &str) -> Result<(), Error> {
        if matches!(path, "/" | "/0" | "/1") {
            return Err(self.error(ErrorCode::RootIsReadOnly, "/"));
        }
        Ok(())
    }

    /// Checks that a node is a file for which the condition holds.
    fn check_condition(&self, node: &EventNode, condition: Condition<'_>) -> Result<(), Error> {
        let Some(value) = &node.value else {
            return Err(self.error(ErrorCode::NotAFile, &node.key));
        };
        let has_value = condition.value.is_empty() || condition.value == &**value;
        let has_index = condition.index == 0 || condition.index == node.modified_index;
        let value_cause = || format!("[{} != {value}]", condition.value);
        let index_cause = || format!("[{} != {}]", condition.index, node.modified_index);
        let cause = match (has_value, has_index) {
            (true, true) => return Ok(()),
            (false, true) => value_cause(),
            (true, false) => index_cause(),
            (false, false) => format!("{} {}", value_cause(), index_cause()),
        };
        Err(self.error(ErrorCode::CompareFailed, &cause))
    }

    /// Returns the state of the node at a path.
    fn describe(&self, key: &Arc<str>, now: UnixTime) -> Result<EventNode, Error> {
        let node = find(&self.root, key).map_err(|missing| self.missing(&missing))?;
        Ok(EventNode::new(node, key, now))
    }

    /// Creates or replaces a node with the next index, and missing parents. No parent may be a
    /// file.
    fn put_node(
        &mut self,
        key: &Arc<str>,
        content: Content,
        expiration: Option<UnixTime>,
        now: UnixTime,
    ) -> EventNode {
        let expiration = expiration.filter(|time| *time >= MIN_EXPIRATION);
        let index = self.index + 1;
        let (parent, name) = split(key);
        let node = Node { expiration, content, ..Node::directory(name, index) };
        let event_node = EventNode::new(&node, key, now);
        let parent = directory_mut(&mut self.root, parent, index);
        parent.expect("no parent is a file").insert(Arc::new(node));
        self.expiry.set(key, expiration);
        event_node
    }

    /// Removes a node with everything below.
    fn remove_node(&mut self, action: Action, key: Arc<str>, now: UnixTime) -> WriteResult {
        let prev_node = self.describe(&key, now)?;
        let (parent, name) = split(&key);
        let removed = directory_mut(&mut self.root, parent, 0).and_then(|dir| dir.remove(name));
        self.expiry.set(&key, None);
        self.expiry.remove_below(&key);
        let node = EventNode {
            value: None,
            expiration: None,
            ttl: 0,
            modified_index: self.index + 1,
            ..prev_node.clone()
        };
        let event = Event { action, node, prev_node: Some(prev_node), is_refresh: false };
        Ok(self.publish(event, removed.as_ref()))
    }

    /// Adds the event of a change to the history and passes it to watchers. `removed` is the
    /// removed tree.
    fn publish(&mut self, event: Event, removed: Option<&Arc<Node>>) -> Arc<Event> {
        self.index = event.index();
        let event = Arc::new(event);
        self.history.push(Arc::clone(&event));
        if !event.is_refresh {
            self.hub.notify(&event, removed);
        }
        event
    }
}

impl From<NewNode<'_>> for Content {
    fn from(new: NewNode<'_>) -> Self {
        match new {
            NewNode::File(value) => Self::File(value.into()),
            NewNode::Directory => Self::Directory(Default::default()),
        }
    }
}

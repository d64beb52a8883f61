//! The v2 tree that is copied: its files at one moment, and the changes after it.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use http::Method;
use jiff::Timestamp;
use pintle_client::{HttpClient, V2Error, V2Event, V2Node, V2Response};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::Failure;
use crate::source_processes::SourceProcesses;

/// Upper limit of changes that are read before they are applied.
const MAX_CHANGES_AHEAD: usize = 50_000;
/// Upper limit of concurrent requests for events.
const MAX_POLLS: usize = 16;
/// Pause after a request for events that the server has ended without one.
const EMPTY_POLL_PAUSE: Duration = Duration::from_millis(100);
/// The time without events after which the member must show that it still has a quorum.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const KEY_NOT_FOUND: u32 = 100;
const NOT_A_DIRECTORY: u32 = 104;
const UNAUTHORIZED: u32 = 110;
/// The error for events that the source has forgotten.
pub(super) const EVENTS_CLEARED: u32 = 401;
/// The number of events that every server keeps.
const HISTORY_LEN: u64 = 1000;
/// The time for which a past event may arrive after the reply to a later request.
const PAST_EVENT_TIMEOUT: Duration = Duration::from_millis(500);

/// A directory of a v2 tree.
#[derive(Debug)]
pub(super) struct Source {
    client: HttpClient,
    pub(super) processes: SourceProcesses,
    /// The path of the directory; empty for the root.
    directory: String,
}

/// The files of a [`Source`]. Paths are relative to its directory and begin with a slash.
#[derive(Debug, Default)]
pub(super) struct SourceTree {
    pub(super) cluster_id: String,
    /// The index of the store at which the files were read.
    pub(super) index: u64,
    pub(super) files: BTreeMap<String, SourceFile>,
    pub(super) empty_directories: Vec<String>,
    /// The times at which directories expire, also those above the source, by their v2 keys.
    pub(super) directories: BTreeMap<String, Option<Timestamp>>,
    /// The directories above the source that the user may not read.
    pub(super) unreadable_parents: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SourceFile {
    pub(super) value: String,
    /// The index of the last change.
    pub(super) index: u64,
    /// The seconds until the file or a directory above it expires.
    pub(super) ttl: Option<i64>,
}

/// A change of the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct SourceChange {
    pub(super) index: u64,
    pub(super) path: String,
    pub(super) kind: ChangeKind,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ChangeKind {
    /// The file was written.
    Written(String),
    /// There is no file any more.
    Removed { expired: bool },
    /// There is nothing below the path any more.
    DirectoryRemoved { expired: bool },
}

/// A directory that has to be read by a request of its own.
struct UnreadDirectory {
    path: String,
    ttl: Option<i64>,
}

/// Returns true if an element of a relative path begins with `_`. The v2 API does not list such
/// nodes.
pub(super) fn is_hidden(path: &str) -> bool {
    path.contains("/_")
}

/// Returns the failure for files that replies show with the same key.
fn ambiguous_key(key: &str) -> Failure {
    Failure::Refused(format!(
        "several v2 keys are shown as {key}, because their names are not UTF-8; their copies \
         would overwrite each other, so give them names in UTF-8 first"
    ))
}

impl Source {
    pub(super) fn new(client: HttpClient, directory: &str) -> Source {
        let elements = directory.split('/').filter(|element| !element.is_empty());
        let directory = elements.map(|element| format!("/{element}")).collect();
        Source { processes: SourceProcesses::new(&client), client, directory }
    }

    /// Returns the path of the directory.
    pub(super) fn directory(&self) -> &str {
        if self.directory.is_empty() { "/" } else { &self.directory }
    }

    /// Returns the v2 key of a relative path.
    pub(super) fn key(&self, path: &str) -> String {
        format!("{}{path}", self.directory)
    }

    /// Returns the current state of the store, without the files.
    pub(super) async fn read_index(&self) -> Result<SourceTree, Failure> {
        let response = self.get("", false).await?;
        if !response.event()?.node.dir {
            return Err(self.no_directory());
        }
        let V2Response { cluster_id, etcd_index: index, .. } = response;
        Ok(SourceTree { cluster_id, index, ..SourceTree::default() })
    }

    fn no_directory(&self) -> Failure {
        Failure::Refused(format!("{} is a file, not a directory", self.directory()))
    }

    /// Reads all files with a linearizable read. If the tree is too deep for a single response, the
    /// files may be newer than the index.
    pub(super) async fn read(&self) -> Result<SourceTree, Failure> {
        let mut tree = SourceTree::default();
        let ttl = self.read_parents(&mut tree).await?;
        let mut unread = vec![UnreadDirectory { path: String::new(), ttl }];
        while let Some(directory) = unread.pop() {
            let is_first = directory.path.is_empty();
            let response = self.get(&directory.path, true).await?;
            let (event, is_complete) = match response.event() {
                Err(V2Error::Malformed(_)) => {
                    (self.get(&directory.path, false).await?.event(), false)
                }
                event => (event, true),
            };
            if is_first {
                tree.index = response.etcd_index;
                tree.cluster_id = response.cluster_id;
            }
            match event {
                Ok(event) if event.node.dir => {
                    tree.add(event.node, &directory, is_complete, &mut unread, &self.directory)?;
                }
                Ok(_) if is_first => return Err(self.no_directory()),
                // It was deleted or replaced since its parent was read.
                Ok(_) => {}
                Err(V2Error::Api { code: KEY_NOT_FOUND, .. }) if !is_first => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(tree)
    }

    /// Adds the directories above the source, and returns the seconds until one of them expires.
    async fn read_parents(&self, tree: &mut SourceTree) -> Result<Option<i64>, Failure> {
        let mut ttl = None;
        for (end, _) in self.directory.match_indices('/').skip(1) {
            let (parent, _) = self.directory.split_at(end);
            match self.get_key(parent, false).await?.event() {
                Err(V2Error::Api { code: UNAUTHORIZED, .. }) => {
                    tree.unreadable_parents.push(parent.to_owned());
                }
                event => ttl = earlier(ttl, tree.add_directory(&event?.node)),
            }
        }
        Ok(ttl)
    }

    /// Returns the value of a file, which may be hidden; `None` if there is no such file.
    pub(super) async fn read_file(&self, path: &str) -> Result<Option<String>, Failure> {
        match self.get(path, false).await?.event() {
            Err(V2Error::Api { code: KEY_NOT_FOUND | NOT_A_DIRECTORY, .. }) => Ok(None),
            event => {
                let node = event?.node;
                Ok((!node.dir).then(|| node.value.unwrap_or_default()))
            }
        }
    }

    /// Returns the first event from `first` up to `last`, which is in the past.
    async fn read_past_event(&self, first: u64, last: u64) -> Result<Option<V2Event>, V2Error> {
        if first > last {
            return Ok(None);
        }
        let mut poll = pin!(self.poll(first));
        // The server never says that there is none. Its reply to a later request shows that it is
        // not merely slow.
        let reply = match timeout(PAST_EVENT_TIMEOUT, &mut poll).await {
            Ok(reply) => reply,
            Err(_) => {
                let silence = async {
                    self.get("", false).await?.event()?;
                    tokio::time::sleep(PAST_EVENT_TIMEOUT).await;
                    Ok(None)
                };
                tokio::select! {
                    biased;
                    reply = poll => reply,
                    result = silence => return result,
                }
            }
        };
        let ended = || V2Error::Unreachable("the server has ended a watch".to_owned());
        let (event, _) = reply?.ok_or_else(ended)?;
        Ok((event.node.modified_index <= last).then_some(event))
    }

    /// Returns those of the paths that no event after `after` and up to `last` has removed; `None`
    /// if the server has dropped the events.
    pub(super) async fn find_never_removed<'a>(
        &self,
        mut paths: Vec<&'a str>,
        mut after: u64,
        last: u64,
    ) -> Result<Option<Vec<&'a str>>, V2Error> {
        while !paths.is_empty() {
            let event = match self.read_past_event(after + 1, last).await {
                Err(V2Error::Api { code: EVENTS_CLEARED, .. }) => return Ok(None),
                event => event?,
            };
            let Some(event) = event else { break };
            after = event.node.modified_index.max(after + 1);
            if let Some(change) = SourceChange::new(event, &self.directory)
                && !matches!(change.kind, ChangeKind::Written(_))
            {
                paths.retain(|path| relative_path(path, &change.path).is_none());
            }
        }
        Ok(Some(paths))
    }

    /// Returns the hidden nodes that clients have changed in the events up to `last`, each with the
    /// index of its last change. Past events are the only place where the v2 API names them.
    pub(super) async fn find_hidden(&self, last: u64) -> Result<BTreeMap<String, u64>, V2Error> {
        let mut found = BTreeMap::new();
        let mut next = last.saturating_sub(HISTORY_LEN) + 1;
        let mut step = 1;
        loop {
            match self.read_past_event(next, last).await {
                // Writes to other directories push events out of the history.
                Err(V2Error::Api { code: EVENTS_CLEARED, .. }) => {
                    next += step;
                    step *= 2;
                }
                event => {
                    let Some(V2Event { action, node, .. }) = event? else { return Ok(found) };
                    next = node.modified_index.max(next) + 1;
                    let path = relative_path(&node.key, &self.directory).unwrap_or_default();
                    if is_hidden(path) && action != "expire" {
                        found.insert(path.to_owned(), node.modified_index);
                    }
                }
            }
        }
    }

    async fn get(&self, path: &str, recursive: bool) -> Result<V2Response, V2Error> {
        self.get_key(&self.key(path), recursive).await
    }

    async fn get_key(&self, key: &str, recursive: bool) -> Result<V2Response, V2Error> {
        // With the slash, the permission `/a/*` is enough to read `/a`.
        let path = format!("/v2/keys{key}/");
        let recursive = if recursive { "true" } else { "false" };
        let parameters = [("quorum", "true"), ("recursive", recursive)];
        self.client.send(Method::GET, &path, &parameters).await
    }

    /// Waits for the first event at or after an index. Returns it with the index that the store had
    /// before, or `None` if the server has ended the request.
    async fn poll(&self, index: u64) -> Result<Option<(V2Event, u64)>, V2Error> {
        let path = format!("/v2/keys{}/", self.directory);
        let wait_index = index.to_string();
        let parameters = [("wait", "true"), ("recursive", "true"), ("waitIndex", &wait_index)];
        let response = self.client.send(Method::GET, &path, &parameters).await?;
        if response.status == 200 && response.body.is_empty() {
            tokio::time::sleep(EMPTY_POLL_PAUSE).await;
            return Ok(None);
        }
        let (event, store_index) = (response.event()?, response.etcd_index);
        // The member is behind, or has another history. The next attempt finds out.
        if store_index.saturating_add(1) < index {
            return Err(V2Error::Unreachable(format!("the index has gone back to {store_index}")));
        }
        Ok(Some((event, store_index)))
    }

    /// Waits until an endpoint fails. The watch of a frozen or cut-off member just stays silent.
    async fn wait_for_failure(&self, endpoint: usize) -> V2Error {
        while self.client.current_endpoint() == endpoint {
            tokio::time::sleep(PROBE_INTERVAL).await;
            // The reply for a missing key is short.
            if let Err(error) = self.get("/_pintle-probe", false).await {
                return error;
            }
        }
        V2Error::Unreachable("a member has stopped answering".to_owned())
    }

    /// Sends all changes after an index. Returns the error that ends this.
    async fn read_changes(&self, after: u64, sender: &mpsc::Sender<SourceChange>) -> V2Error {
        let numbered_poll = |index| async move { (index, self.poll(index).await) };
        let mut next = after + 1;
        let mut last_poll = after;
        let endpoint = self.client.current_endpoint();
        let mut polls = FuturesOrdered::new();
        loop {
            if polls.is_empty() {
                last_poll = next;
                polls.push_back(numbered_poll(next));
            }
            let reply = tokio::select! {
                reply = polls.next() => reply,
                error = self.wait_for_failure(endpoint) => return error,
            };
            let (event, store_index) = match reply {
                Some((index, _)) if index < next => continue,
                Some((_, Ok(Some(found)))) => found,
                Some((_, Err(error))) => return error,
                Some((_, Ok(None))) | None => {
                    polls = FuturesOrdered::new();
                    continue;
                }
            };
            next = event.node.modified_index + 1;
            if let Some(change) = SourceChange::new(event, &self.directory)
                && sender.send(change).await.is_err()
            {
                return V2Error::Unreachable("the changes are not needed any more".to_owned());
            }
            // The server has more events already: request them together.
            last_poll = last_poll.max(next - 1);
            while last_poll < store_index && polls.len() < MAX_POLLS {
                last_poll += 1;
                polls.push_back(numbered_poll(last_poll));
            }
        }
    }
}

impl SourceTree {
    /// Returns a v2 key that a client has changed between this tree and a later one. Unlike events,
    /// this includes the refresh of a TTL.
    pub(super) fn find_write(&self, later: &SourceTree, source: &Source) -> Option<String> {
        let written = later.files.iter().find(|(path, file)| {
            self.files
                .get(*path)
                .is_none_or(|old| old.index != file.index || old.value != file.value)
        });
        let mut files = self.files.iter();
        let deleted = files.find(|(path, it)| it.ttl.is_none() && !later.files.contains_key(*path));
        let mut directories = later.directories.iter();
        let refreshed = directories.find(|(key, end)| self.directories.get(*key) != Some(end));
        let file = written.or(deleted).map(|(path, _)| source.key(path));
        file.or_else(|| refreshed.map(|(key, _)| key.clone()))
    }

    /// Adds a directory without its nodes, and returns the seconds until it expires.
    fn add_directory(&mut self, node: &V2Node) -> Option<i64> {
        let end = node.expiration.as_ref().and_then(|text| text.parse().ok());
        self.directories.insert(node.key.clone(), end);
        remaining_ttl(node)
    }

    /// Adds the nodes of a directory. If it is not complete, its directories are unread.
    fn add(
        &mut self,
        node: V2Node,
        read: &UnreadDirectory,
        is_complete: bool,
        unread: &mut Vec<UnreadDirectory>,
        directory: &str,
    ) -> Result<(), Failure> {
        let relative = |key: &str| key.trim_prefix(directory).to_owned();
        let mut directories = vec![(node, read.ttl)];
        while let Some((node, ttl)) = directories.pop() {
            let ttl = earlier(ttl, self.add_directory(&node));
            if node.nodes.is_empty() && node.key != directory {
                self.empty_directories.push(relative(&node.key));
            }
            for child in node.nodes {
                let ttl = earlier(ttl, remaining_ttl(&child));
                let path = relative(&child.key);
                match (child.dir, is_complete) {
                    (true, true) => directories.push((child, ttl)),
                    (true, false) => unread.push(UnreadDirectory { path, ttl }),
                    (false, _) => {
                        let value = child.value.unwrap_or_default();
                        let file = SourceFile { value, index: child.modified_index, ttl };
                        if self.files.insert(path, file).is_some() {
                            return Err(ambiguous_key(&child.key));
                        }
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns the part of a path below a directory, or `None` if it is not below it.
fn relative_path<'a>(path: &'a str, directory: &str) -> Option<&'a str> {
    path.strip_prefix(directory).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the seconds until a node expires. An overdue node has no `ttl`.
fn remaining_ttl(node: &V2Node) -> Option<i64> {
    node.expiration.as_ref().map(|_| node.ttl.unwrap_or_default().max(0))
}

fn earlier(one: Option<i64>, other: Option<i64>) -> Option<i64> {
    one.into_iter().chain(other).min()
}

impl SourceChange {
    /// Returns `None` for changes of hidden nodes: whether the server reports them depends on how
    /// old they are.
    fn new(event: V2Event, directory: &str) -> Option<SourceChange> {
        let V2Node { key, value, dir, modified_index: index, .. } = event.node;
        let expired = event.action == "expire";
        let is_removal = expired || matches!(event.action.as_str(), "delete" | "compareAndDelete");
        // etcd 2.3 sets `dir` only in the previous node if a directory expires.
        let was_dir = event.prev_node.is_some_and(|node| node.dir);
        let path = match relative_path(&key, directory) {
            Some(path) => path,
            // A directory above was deleted. etcd also reports that of `/a` to a watcher of `/ab`.
            None if relative_path(directory, &key).is_some() => "",
            None => return None,
        };
        if is_hidden(path) || (path.is_empty() && !is_removal) {
            return None;
        }
        let kind = match (is_removal, dir || was_dir) {
            (true, true) => ChangeKind::DirectoryRemoved { expired },
            (true, false) => ChangeKind::Removed { expired },
            // The directory may have replaced a file.
            (false, true) => ChangeKind::Removed { expired },
            (false, false) => ChangeKind::Written(value.unwrap_or_default()),
        };
        Some(SourceChange { index, path: path.to_owned(), kind })
    }

    /// Returns true if a client has made the change.
    pub(super) fn is_write(&self) -> bool {
        !matches!(
            self.kind,
            ChangeKind::Removed { expired: true } | ChangeKind::DirectoryRemoved { expired: true }
        )
    }
}

/// Reads the changes of a [`Source`] ahead, because the server forgets them. Dropping it ends this.
#[derive(Debug)]
pub(super) struct Changes {
    receiver: mpsc::Receiver<SourceChange>,
    task: JoinHandle<V2Error>,
}

impl Changes {
    /// Starts to read the changes after an index.
    pub(super) fn read(source: &Arc<Source>, after: u64) -> Changes {
        let (sender, receiver) = mpsc::channel(MAX_CHANGES_AHEAD);
        let source = Arc::clone(source);
        let task = tokio::spawn(async move { source.read_changes(after, &sender).await });
        Changes { receiver, task }
    }

    /// Waits for the next changes. Returns at least one and at most `limit`.
    pub(super) async fn next(&mut self, limit: usize) -> Result<Vec<SourceChange>, V2Error> {
        let mut changes = Vec::new();
        if self.receiver.recv_many(&mut changes, limit).await > 0 {
            return Ok(changes);
        }
        let error = (&mut self.task).await;
        Err(error.unwrap_or_else(|error| V2Error::Unreachable(error.to_string())))
    }
}

impl Drop for Changes {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(directory: &str, json: &str) -> Option<(String, ChangeKind)> {
        let event = serde_json::from_str(json).expect("the event is valid");
        SourceChange::new(event, directory).map(|change| (change.path, change.kind))
    }

    #[test]
    fn events_become_changes_of_files() {
        let removed = |expired| ChangeKind::Removed { expired };
        let directory_removed = |expired| ChangeKind::DirectoryRemoved { expired };
        for (directory, action, node, expected) in [
            ("", "set", r#""/a/b","value":"1""#, Some(("/a/b", ChangeKind::Written("1".into())))),
            ("/a", "update", r#""/a/b","value":"""#, Some(("/b", ChangeKind::Written("".into())))),
            ("/a", "set", r#""/a/b","dir":true"#, Some(("/b", removed(false)))),
            ("/a", "update", r#""/a","dir":true"#, None),
            ("/a", "expire", r#""/a/b""#, Some(("/b", removed(true)))),
            (
                "/a",
                "expire",
                r#""/a/b"},"prevNode":{"dir":true"#,
                Some(("/b", directory_removed(true))),
            ),
            ("/a", "compareAndDelete", r#""/a/b""#, Some(("/b", removed(false)))),
            ("/a", "delete", r#""/a/b","dir":true"#, Some(("/b", directory_removed(false)))),
            ("/a/b", "expire", r#""/a","dir":true"#, Some(("", directory_removed(true)))),
            ("/ab", "delete", r#""/a","dir":true"#, None),
            ("", "set", r#""/a/_b/c","value":"1""#, None),
            (
                "/a/_b",
                "set",
                r#""/a/_b/c","value":"1""#,
                Some(("/c", ChangeKind::Written("1".into()))),
            ),
        ] {
            let json = format!(r#"{{"action":"{action}","node":{{"key":{node}}}}}"#);
            let expected = expected.map(|(path, kind)| (path.to_owned(), kind));
            assert_eq!(change(directory, &json), expected, "{directory} {json}");
        }
    }

    #[test]
    fn files_that_are_shown_with_the_same_key_are_refused() {
        let json = r#"{"dir":true,"nodes":[
            {"key":"/m\ufffdller","value":"1"}, {"key":"/m\ufffdller","value":"2"}]}"#;
        let node = serde_json::from_str(json).expect("the node is valid");
        let read = UnreadDirectory { path: String::new(), ttl: None };
        let added = SourceTree::default().add(node, &read, true, &mut Vec::new(), "");
        assert!(matches!(added, Err(Failure::Refused(text)) if text.contains("/m\u{fffd}ller")));
    }

    #[test]
    fn files_expire_with_their_directories() {
        let json = r#"{"key":"/d","dir":true,"nodes":[
            {"key":"/d/empty","dir":true},
            {"key":"/d/due","value":"1","expiration":"2026-01-01T00:00:00Z","modifiedIndex":4},
            {"key":"/d/a","dir":true,"ttl":9,"expiration":"2026-01-01T00:00:00Z","nodes":[
                {"key":"/d/a/late","value":"2","ttl":20,"expiration":"2026-01-01T00:00:00Z"},
                {"key":"/d/a/never","value":"3"}]},
            {"key":"/d/never","value":"4"}]}"#;
        let node = serde_json::from_str(json).expect("the node is valid");
        let mut tree = SourceTree::default();
        let read = UnreadDirectory { path: String::new(), ttl: None };
        tree.add(node, &read, true, &mut Vec::new(), "/d").expect("the keys differ");
        let ttls: Vec<_> =
            tree.files.iter().map(|(path, file)| (path.as_str(), file.ttl)).collect();
        let expected =
            [("/a/late", Some(9)), ("/a/never", Some(9)), ("/due", Some(0)), ("/never", None)];
        assert_eq!(ttls, expected);
        assert_eq!(tree.empty_directories, ["/empty"]);
    }
}

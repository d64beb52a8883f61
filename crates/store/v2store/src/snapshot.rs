//! The JSON of the store in `.snap` files.

use std::sync::Arc;

use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::directory::Directory;
use crate::event::EventNode;
use crate::history::History;
use crate::json::{write_name, write_number, write_string};
use crate::json_reader::JsonReader;
use crate::node::{Content, Node};
use crate::time::NEVER;
use crate::walk::{Scope, Visit, walk};
use crate::{Action, Event, Stats, UnixTime};

/// The version of the format, which has never changed.
const VERSION: u32 = 2;

/// The state of a store at one index, which other threads can encode.
#[derive(Debug, Clone)]
pub struct Snapshot {
    pub(crate) root: Arc<Node>,
    pub(crate) index: u64,
    pub(crate) history: History,
    pub(crate) stats: Stats,
}

/// The largest index of a snapshot that is accepted, which leaves enough for all later writes.
const MAX_INDEX: u64 = u64::MAX / 2;

/// The data of a snapshot is no v2 store.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the v2 store of the snapshot at byte {position}: {reason}")]
pub struct SnapshotError {
    pub(crate) position: usize,
    pub(crate) reason: String,
}

impl Snapshot {
    /// Returns the index of the store.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// Returns the data of a raft snapshot, the same bytes as etcd 3.4 and 3.5 write.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = br#"{"Root":"#.to_vec();
        write_tree(&self.root, &mut out);
        write_name(&mut out, "WatcherHub");
        write_history(&self.history, &mut out);
        write_number(&mut out, "CurrentIndex", self.index);
        write_name(&mut out, "Stats");
        serde_json::to_writer(&mut out, &self.stats).expect("numbers always encode");
        write_number(&mut out, "CurrentVersion", VERSION);
        out.push(b'}');
        out
    }

    /// Reads the data of a raft snapshot.
    pub fn decode(json: &[u8]) -> Result<Self, SnapshotError> {
        let mut reader = JsonReader::new(json);
        let mut root = None;
        let (mut index, mut stats, mut hub) = (0, Stats::default(), HubJson::default());
        reader.begin_object()?;
        while let Some(name) = reader.next_name()? {
            match name.as_str() {
                "Root" => root = Some(read_tree(&mut reader)?),
                "WatcherHub" => hub = reader.value()?,
                "CurrentIndex" => index = reader.value()?,
                "Stats" => stats = reader.value()?,
                _ => {
                    reader.value::<IgnoredAny>()?;
                }
            }
        }
        let root = root.ok_or_else(|| reader.error("there is no tree"))?;
        if index > MAX_INDEX {
            return Err(reader.error("the index is too large"));
        }
        let history = hub.event_history.queue.into_history();
        let history = history.map_err(|reason| reader.error(reason))?;
        Ok(Self { root: Arc::new(root), index, history, stats })
    }
}

fn write_tree(root: &Node, out: &mut Vec<u8>) {
    let mut is_root = true;
    walk(root, "/", Scope::ALL, |visit, node, path| {
        if visit == Visit::After {
            out.extend_from_slice(if node.is_directory() { b"}}" } else { b"}" });
            return;
        }
        if !is_root {
            write_name(out, &node.name);
        }
        is_root = false;
        out.push(b'{');
        write_string(out, "Path", path);
        if let Some(name) = &node.original_name {
            // etcd and earlier versions of pintle skip this field.
            write_string(out, "OriginalName", name);
        }
        write_number(out, "CreatedIndex", node.created_index);
        write_number(out, "ModifiedIndex", node.modified_index);
        match node.expiration {
            Some(time) => write_string(out, "ExpireTime", &time.to_string()),
            None => write_string(out, "ExpireTime", NEVER),
        }
        write_string(out, "Value", node.value().map_or("", |value| value));
        write_name(out, "Children");
        out.extend_from_slice(if node.is_directory() { b"{" } else { b"null" });
    });
}

/// Appends the ring buffer slot by slot, with `null` for unused slots.
fn write_history(history: &History, out: &mut Vec<u8>) {
    let (capacity, front) = (history.capacity(), history.front());
    let events: Vec<_> = history.iter().collect();
    out.extend_from_slice(br#"{"EventHistory":{"Queue":{"Events":["#);
    for slot in 0..capacity {
        if slot > 0 {
            out.push(b',');
        }
        match events.get((slot + capacity - front) % capacity) {
            Some(event) => event.write_snapshot_json(out),
            None => out.extend_from_slice(b"null"),
        }
    }
    out.push(b']');
    write_number(out, "Size", history.len());
    write_number(out, "Front", front);
    write_number(out, "Back", history.back());
    write_number(out, "Capacity", capacity);
    out.push(b'}');
    write_number(out, "StartIndex", history.start_index());
    write_number(out, "LastIndex", history.last_index());
    out.extend_from_slice(b"}}");
}

/// A node whose members are being read.
#[derive(Debug)]
struct OpenNode {
    node: Node,
    value: String,
    children: Option<Directory>,
    /// True between the start and the end of `Children`.
    reads_children: bool,
}

impl OpenNode {
    fn new(name: &str) -> Self {
        let node = Node::directory(name, 0);
        Self { node, value: String::new(), children: None, reads_children: false }
    }

    fn finish(self) -> Node {
        let content = match self.children {
            Some(directory) => Content::Directory(directory),
            None => Content::File(self.value.into()),
        };
        Node { content, ..self.node }
    }

    fn read_member(
        &mut self,
        name: &str,
        reader: &mut JsonReader<'_>,
    ) -> Result<(), SnapshotError> {
        match name {
            "CreatedIndex" => self.node.created_index = reader.value()?,
            "ModifiedIndex" => self.node.modified_index = reader.value()?,
            "ExpireTime" => {
                let time = UnixTime::parse(&reader.value::<String>()?);
                self.node.expiration = time.map_err(|error| reader.error(error))?;
            }
            "OriginalName" => self.node.original_name = Some(Arc::new(reader.value()?)),
            "Value" => self.value = reader.value()?,
            "Children" => {
                self.reads_children = reader.begin_object()?;
                self.children = self.reads_children.then(Directory::default);
            }
            // The path follows from the names.
            _ => {
                reader.value::<IgnoredAny>()?;
            }
        }
        Ok(())
    }
}

fn read_tree(reader: &mut JsonReader<'_>) -> Result<Node, SnapshotError> {
    reader.begin_object()?;
    let mut open = vec![OpenNode::new("")];
    loop {
        let name = reader.next_name()?;
        let Some(current) = open.last_mut() else { return Err(reader.error("no node is open")) };
        match name {
            Some(name) if current.reads_children => {
                // The path of such a node would lead to another one.
                if name.is_empty() || name.contains('/') {
                    return Err(reader.error(format_args!("invalid name {name:?}")));
                }
                reader.begin_object()?;
                open.push(OpenNode::new(&name));
            }
            Some(name) => current.read_member(&name, reader)?,
            None if current.reads_children => current.reads_children = false,
            None => {
                let node = open.pop().map(OpenNode::finish);
                let node = node.ok_or_else(|| reader.error("no node is open"))?;
                let Some(parent) = open.last_mut() else { return Ok(node) };
                parent.children.get_or_insert_default().insert(Arc::new(node));
            }
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HubJson {
    event_history: HistoryJson,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct HistoryJson {
    queue: QueueJson,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct QueueJson {
    events: Vec<Option<EventJson>>,
    size: usize,
    front: usize,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct EventJson {
    action: String,
    node: EventNodeJson,
    prev_node: Option<EventNodeJson>,
    #[serde(default)]
    refresh: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EventNodeJson {
    key: String,
    value: Option<String>,
    dir: bool,
    expiration: Option<String>,
    ttl: i64,
    modified_index: u64,
    created_index: u64,
}

impl QueueJson {
    fn into_history(mut self) -> Result<History, String> {
        let capacity = self.events.len();
        if self.size > capacity || self.front > capacity {
            return Err("the event history is damaged".to_owned());
        }
        self.events.rotate_left(self.front);
        let events = self.events.into_iter().take(self.size).map(|event| {
            event.ok_or_else(|| "an event is missing".to_owned()).and_then(EventJson::into_event)
        });
        let events = events.collect::<Result<Vec<_>, _>>()?;
        Ok(History::with_events(capacity, self.front, events))
    }
}

impl EventJson {
    fn into_event(self) -> Result<Event, String> {
        let action = Action::from_name(&self.action)
            .ok_or_else(|| format!("unknown action {:?}", self.action))?;
        Ok(Event {
            action,
            node: self.node.into_node()?,
            prev_node: self.prev_node.map(EventNodeJson::into_node).transpose()?,
            is_refresh: self.refresh,
        })
    }
}

impl EventNodeJson {
    fn into_node(self) -> Result<EventNode, String> {
        let expiration = match self.expiration {
            Some(text) => UnixTime::parse(&text).map_err(|error| error.to_string())?,
            None => None,
        };
        Ok(EventNode {
            key: self.key.into(),
            value: self.value.map(Into::into),
            is_directory: self.dir,
            expiration,
            ttl: self.ttl,
            modified_index: self.modified_index,
            created_index: self.created_index,
        })
    }
}

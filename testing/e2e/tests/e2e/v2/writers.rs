//! Clients that write v2 keys and remember every reply, to check the keys after crashes, restarts
//! and changes of the members.
//!
//! Each client owns the keys below a directory. The effect of a request without a reply is
//! uncertain: its key is not used until the next check.

use std::collections::{BTreeMap, HashSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use pintle_env::Random;
use serde_json::Value;

use super::server::TIMEOUT;
use crate::gateway::http::{Connection, HttpRequest, Reply};

const CLIENTS: usize = 6;
const KEYS: u64 = 12;

/// Events that every member still has, fewer than the 1000 of etcd.
const HISTORY: u64 = 800;

/// Nodes without children by their keys, as in JSON but without `ttl`.
type Nodes = BTreeMap<String, Value>;

/// The clients, and the writes that were acknowledged to them in earlier runs.
pub(crate) struct V2Writers {
    clients: Vec<Client>,
    /// Indexes of acknowledged writes, each of which must be unique.
    indexes: HashSet<u64>,
    random: Random,
}

/// Running clients.
pub(crate) struct V2Load {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<Client>>,
    writers: V2Writers,
}

struct Shared {
    is_stopped: AtomicBool,
    acknowledged: AtomicUsize,
    endpoints: Vec<SocketAddr>,
    /// Whether a client stops after a request without a reply.
    stops_at_failure: bool,
}

struct Client {
    directory: String,
    random: Random,
    nodes: Nodes,
    uncertain: Vec<UncertainWrite>,
    /// The newest events, oldest first.
    events: Vec<Value>,
    /// Indexes of replies that were not checked for duplicates yet.
    new_indexes: Vec<u64>,
    /// Number of writes so far, for unique values.
    count: u64,
}

/// A write that may or may not have been applied.
struct UncertainWrite {
    /// The key, or a directory with a slash behind it for a node in order.
    key: String,
    before: Option<Value>,
    /// The new value, or `None` for a deletion.
    after: Option<String>,
}

impl V2Writers {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let clients = (0..CLIENTS).map(|number| Client {
            directory: format!("/client{number}"),
            random: random.split(),
            nodes: Nodes::new(),
            uncertain: Vec::new(),
            events: Vec::new(),
            new_indexes: Vec::new(),
            count: 0,
        });
        Self { clients: clients.collect(), indexes: HashSet::new(), random }
    }

    /// Starts the clients on these members. With `stops_at_failure`, a client ends after its first
    /// request without a reply.
    pub(crate) fn start(mut self, endpoints: Vec<SocketAddr>, stops_at_failure: bool) -> V2Load {
        let shared = Arc::new(Shared {
            is_stopped: AtomicBool::new(false),
            acknowledged: AtomicUsize::new(0),
            endpoints,
            stops_at_failure,
        });
        let run = |client: Client| {
            let shared = shared.clone();
            std::thread::spawn(move || client.run(&shared))
        };
        let clients = self.clients.drain(..).map(run).collect();
        V2Load { shared, clients, writers: self }
    }

    /// Returns the number of acknowledged writes.
    pub(crate) fn acknowledged(&self) -> usize {
        self.indexes.len()
    }

    /// Compares all keys and some events of a member with the replies of earlier requests.
    pub(crate) fn verify(&mut self, address: SocketAddr) {
        let mut connection = Connection::new(address);
        for client in &mut self.clients {
            let path = format!("/v2/keys{}?recursive=true&quorum=true", client.directory);
            let read = HttpRequest::new(path, "").method("GET");
            // An election makes the read fail.
            let answered = || Some(connection.send(&read)).filter(|reply| reply.status < 500);
            let reply = pintle_e2e::wait_until(TIMEOUT, answered).expect("the member has a leader");
            let mut found = Nodes::new();
            if reply.status != 404 {
                collect_files(&reply.json()["node"], &mut found);
            }
            let newest = self.indexes.iter().max().copied().unwrap_or(0);
            let index = index(&reply);
            assert!(index >= newest, "the index is {index}, but {newest} was acknowledged");
            client.reconcile(found);
            client.events.retain(|event| event_index(event) + HISTORY > index);
            if !client.events.is_empty() {
                let event = &client.events[self.random.index(client.events.len())];
                check_history(&mut connection, event);
            }
        }
    }
}

impl V2Load {
    /// Waits until this many more writes are acknowledged.
    pub(crate) fn wait_for_writes(&self, writes: usize) {
        let acknowledged = || self.shared.acknowledged.load(Ordering::Relaxed);
        let wanted = acknowledged() + writes;
        let enough = || (acknowledged() >= wanted).then_some(());
        let done = pintle_e2e::wait_until(Duration::from_secs(180), enough);
        assert!(done.is_some(), "no {writes} v2 writes were acknowledged within three minutes");
    }

    /// Stops the clients after their current requests.
    pub(crate) fn finish(self) -> V2Writers {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        let mut writers = self.writers;
        for client in self.clients {
            let mut client = client.join().expect("a client does not panic");
            for index in client.new_indexes.drain(..) {
                assert!(writers.indexes.insert(index), "two writes have index {index}");
            }
            writers.clients.push(client);
        }
        writers
    }
}

impl Client {
    fn run(mut self, shared: &Shared) -> Self {
        let mut connection = None;
        while !shared.is_stopped.load(Ordering::Relaxed) {
            let current = connection.get_or_insert_with(|| {
                Connection::new(shared.endpoints[self.random.index(shared.endpoints.len())])
            });
            if self.write(current) {
                shared.acknowledged.fetch_add(1, Ordering::Relaxed);
            } else if shared.stops_at_failure {
                break;
            } else {
                connection = None;
                pintle_e2e::sleep(Duration::from_millis(20));
            }
        }
        self
    }

    /// Writes once. Returns false if the result is not known.
    fn write(&mut self, connection: &mut Connection) -> bool {
        self.count += 1;
        let value = format!("{}-{}", self.directory, self.count);
        let key = format!("{}/{}", self.directory, self.random.below(KEYS));
        if self.uncertain.iter().any(|write| write.key == key) || self.random.chance(1, 6) {
            let key = format!("{}/queue", self.directory);
            let write = UncertainWrite { key: key.clone() + "/", before: None, after: Some(value) };
            return self.send(connection, "POST", &key, "", write);
        }
        let before = self.nodes.get(&key).cloned();
        // The conditions prevent that an earlier request without a reply is applied after this one.
        let condition = match &before {
            Some(node) => format!("prevIndex={}", node["modifiedIndex"]),
            None => "prevExist=false".to_owned(),
        };
        if before.is_some() && self.random.chance(1, 4) {
            let write = UncertainWrite { key: key.clone(), before, after: None };
            return self.send(connection, "DELETE", &key, &condition, write);
        }
        let ttl = if self.random.chance(1, 3) { "&ttl=100000" } else { "" };
        let write = UncertainWrite { key: key.clone(), before, after: Some(value) };
        self.send(connection, "PUT", &key, &(condition + ttl), write)
    }

    fn send(
        &mut self,
        connection: &mut Connection,
        method: &str,
        key: &str,
        query: &str,
        write: UncertainWrite,
    ) -> bool {
        let value = write.after.as_ref().map(|value| format!("&value={value}"));
        let path = format!("/v2/keys{key}?{query}{}", value.unwrap_or_default());
        let request = HttpRequest::new(path, "").method(method);
        let reply = connection.try_send(&request);
        let Some(reply) = reply.filter(|reply| reply.status < 500) else {
            self.nodes.remove(&write.key);
            self.uncertain.push(write);
            return false;
        };
        assert!(reply.status < 300, "{request:?}: {}", reply.text());
        let mut event = reply.json();
        remove_ttls(&mut event);
        let node = &event["node"];
        let key = node["key"].as_str().expect("a node has a key").to_owned();
        if write.after.is_some() {
            self.nodes.insert(key, node.clone());
        } else {
            self.nodes.remove(&key);
        }
        self.new_indexes.push(event_index(&event));
        self.events.push(event);
        true
    }

    /// Accepts the found nodes if they follow from all replies, with or without each uncertain
    /// write.
    fn reconcile(&mut self, found: Nodes) {
        for write in self.uncertain.drain(..) {
            let is_applied = |node: &Value| node["value"].as_str() == write.after.as_deref();
            let in_order =
                || found.iter().find(|(key, node)| key.starts_with(&write.key) && is_applied(node));
            let node = match found.get_key_value(&write.key) {
                None if write.key.ends_with('/') => in_order(),
                node => node,
            };
            match node {
                Some((key, node)) => {
                    let is_unchanged = write.before.as_ref() == Some(node);
                    assert!(is_unchanged || is_applied(node), "{key}: {node}, {:?}", write.before);
                    self.nodes.insert(key.clone(), node.clone());
                }
                None => assert!(write.before.is_none() || write.after.is_none(), "{}", write.key),
            }
        }
        assert_eq!(found, self.nodes, "keys below {}", self.directory);
    }
}

fn index(reply: &Reply) -> u64 {
    let index = reply.header("x-etcd-index").and_then(|index| index.parse().ok());
    index.unwrap_or_else(|| panic!("no index: {reply:?}"))
}

fn event_index(event: &Value) -> u64 {
    event["node"]["modifiedIndex"].as_u64().expect("an event has an index")
}

/// Adds all files below a node.
fn collect_files(node: &Value, files: &mut Nodes) {
    if node["dir"] == true {
        let nodes = node["nodes"].as_array().into_iter().flatten();
        return nodes.for_each(|node| collect_files(node, files));
    }
    let mut file = node.clone();
    remove_ttls(&mut file);
    files.insert(node["key"].as_str().expect("a file has a key").to_owned(), file);
}

/// Removes the remaining seconds, which change.
pub(super) fn remove_ttls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("ttl");
            fields.values_mut().for_each(remove_ttls);
        }
        Value::Array(values) => values.iter_mut().for_each(remove_ttls),
        _ => {}
    }
}

/// Checks that a watch from the index of an event begins with this event.
fn check_history(connection: &mut Connection, event: &Value) {
    let key = event["node"]["key"].as_str().expect("a node has a key");
    let path = format!("/v2/keys{key}?wait=true&waitIndex={}", event_index(event));
    let mut found = connection.send(&HttpRequest::new(path, "").method("GET")).json();
    remove_ttls(&mut found);
    assert_eq!(found, *event, "the event in the history");
}

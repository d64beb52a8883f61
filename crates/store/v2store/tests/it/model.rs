//! Compares random requests with a simple model: a sorted map from paths to nodes.

use std::collections::BTreeMap;

use pintle_env::Random;
use pintle_v2store::Snapshot;

use crate::client::{Client, SECOND};

#[derive(Debug, Clone, PartialEq)]
struct ModelNode {
    /// `None` for a directory.
    value: Option<String>,
    created: u64,
    modified: u64,
    expires: Option<i64>,
}

#[derive(Default)]
struct Model {
    nodes: BTreeMap<String, ModelNode>,
    index: u64,
    now: i64,
}

type Reply = Result<u64, u16>;

impl Model {
    fn ancestors(path: &str) -> impl Iterator<Item = &str> {
        path.match_indices('/').skip(1).map(|(at, _)| &path[..at])
    }

    fn has_file_above(&self, path: &str) -> bool {
        Self::ancestors(path)
            .any(|path| self.nodes.get(path).is_some_and(|node| node.value.is_some()))
    }

    fn find(&self, path: &str) -> Result<&ModelNode, u16> {
        match self.nodes.get(path) {
            Some(node) => Ok(node),
            None if self.has_file_above(path) => Err(104),
            None => Err(100),
        }
    }

    fn put(&mut self, path: &str, value: Option<&str>, ttl: Option<i64>) -> Reply {
        self.index += 1;
        let index = self.index;
        let new = |value: Option<&str>, expires| ModelNode {
            value: value.map(str::to_owned),
            created: index,
            modified: index,
            expires,
        };
        for parent in Self::ancestors(path) {
            self.nodes.entry(parent.to_owned()).or_insert_with(|| new(None, None));
        }
        self.nodes.insert(path.to_owned(), new(value, ttl.map(|ttl| self.now + ttl)));
        Ok(index)
    }

    fn set(&mut self, path: &str, value: Option<&str>, ttl: Option<i64>) -> Reply {
        match self.find(path) {
            Ok(node) if node.value.is_none() => Err(102),
            Err(104) => Err(104),
            _ => self.put(path, value, ttl),
        }
    }

    fn create(&mut self, path: &str, ttl: Option<i64>) -> Reply {
        match self.find(path) {
            Ok(_) => Err(105),
            Err(104) => Err(104),
            Err(_) => self.put(path, Some(""), ttl),
        }
    }

    fn update(&mut self, path: &str, prev: Option<&str>, value: &str, ttl: Option<i64>) -> Reply {
        let old = self.find(path)?;
        match (&old.value, prev) {
            (None, _) if prev.is_some() || !value.is_empty() => return Err(102),
            (Some(old), Some(prev)) if old != prev => return Err(101),
            _ => {}
        }
        self.index += 1;
        let (index, now) = (self.index, self.now);
        let node = self.nodes.get_mut(path).expect("found before");
        node.expires = ttl.map(|ttl| now + ttl);
        if node.value.is_some() {
            node.value = Some(value.to_owned());
            node.modified = index;
        }
        Ok(index)
    }

    fn delete(&mut self, path: &str, is_recursive: bool) -> Reply {
        let is_directory = self.find(path)?.value.is_none();
        if is_directory && !is_recursive {
            return Err(102);
        }
        let below = format!("{path}/");
        self.nodes.retain(|key, _| key != path && !key.starts_with(&below));
        self.index += 1;
        Ok(self.index)
    }

    fn expire(&mut self) {
        loop {
            let due = self.nodes.iter().filter_map(|(path, node)| Some((node.expires?, path)));
            let Some((time, path)) = due.min() else { return };
            if time > self.now {
                return;
            }
            let path = path.clone();
            self.delete(&path, true).expect("found before");
        }
    }

    /// Runs a random request in both stores.
    fn step(&mut self, client: &mut Client, random: &mut Random) {
        let path: String =
            (0..=random.below(3)).map(|_| ["/a", "/b", "/_c"][random.index(3)]).collect();
        let value = ["", "x", "y"][random.index(3)];
        let ttl = random.chance(1, 4).then(|| random.below(10) as i64);
        let with_ttl = ttl.map_or(String::new(), |ttl| format!(" ttl={ttl}"));
        let (request, expected) = match random.below(10) {
            0..3 => (format!("PUT {path} value={value}"), self.set(&path, Some(value), ttl)),
            3 => (format!("PUT {path} dir=true"), self.set(&path, None, ttl)),
            4 => (format!("PUT {path} prevExist=false"), self.create(&path, ttl)),
            5 => (
                format!("PUT {path} value={value} prevExist=true"),
                self.update(&path, None, value, ttl),
            ),
            6 => (
                format!("PUT {path} value={value} prevValue=x"),
                self.update(&path, Some("x"), value, ttl),
            ),
            7 => {
                let path_in_order = format!("{path}/{:020}", self.index + 1);
                (format!("POST {path}"), self.create(&path_in_order, ttl))
            }
            8 => (format!("DELETE {path}"), self.delete(&path, false)),
            _ if random.chance(1, 3) => {
                (format!("DELETE {path} recursive=true"), self.delete(&path, true))
            }
            _ => {
                self.now += random.below(4) as i64;
                client.now.0 = self.now * SECOND;
                client.sync();
                return self.expire();
            }
        };
        let with_ttl = if request.starts_with("DELETE") { String::new() } else { with_ttl };
        let reply = client.run(&format!("{request}{with_ttl}"));
        let actual = if reply.starts_with("20") {
            Ok(client.store.index())
        } else {
            let code = reply.split(r#""errorCode":"#).nth(1).and_then(|rest| rest.get(..3));
            Err(code.expect("an error code").parse().expect("a number"))
        };
        assert_eq!(actual, expected, "{request}{with_ttl}: {reply}");
    }

    /// Compares all nodes, hidden ones too.
    fn check(&self, client: &Client) {
        assert_eq!(client.store.index(), self.index);
        let json = client.store.snapshot().encode();
        let json: serde_json::Value = serde_json::from_slice(&json).expect("valid JSON");
        let mut nodes = BTreeMap::new();
        collect(&json["Root"]["Children"]["1"], &mut nodes);
        assert_eq!(nodes, self.nodes);
    }
}

fn collect(node: &serde_json::Value, nodes: &mut BTreeMap<String, ModelNode>) {
    let Some(children) = node["Children"].as_object() else { return };
    for child in children.values() {
        let path = child["Path"].as_str().expect("a path").trim_start_matches("/1");
        let time: jiff::Timestamp =
            child["ExpireTime"].as_str().expect("a time").parse().expect("a time");
        let is_file = child["Children"].is_null();
        let found = ModelNode {
            value: is_file.then(|| child["Value"].as_str().expect("a value").to_owned()),
            created: child["CreatedIndex"].as_u64().expect("an index"),
            modified: child["ModifiedIndex"].as_u64().expect("an index"),
            expires: Some(time.as_second()).filter(|second| *second > 0),
        };
        nodes.insert(path.to_owned(), found);
        collect(child, nodes);
    }
}

#[test]
fn random_requests_have_the_results_of_the_model() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let mut client = Client::new();
        let mut model = Model { now: client.now.0 / SECOND, ..Model::default() };
        for step in 0..400 {
            model.step(&mut client, &mut random);
            if step % 50 == 0 {
                model.check(&client);
                let json = client.store.snapshot().encode();
                client.store.restore(Snapshot::decode(&json).expect("valid"));
            }
        }
        model.check(&client);
    }
}

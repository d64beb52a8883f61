use std::path::PathBuf;

use pintle_testkit::{ETCD_DATA, TempDir, unpack_fixture};

const PARTS: [&str; 3] = ["hashkv.txt", "range.json", "requests.json"];

/// Data of a real etcd, unpacked for one test.
pub(crate) struct Fixture {
    dir: TempDir,
    name: &'static str,
}

impl Fixture {
    /// Unpacks the fixture `name`, which has the form `VERSION-SCENARIO`.
    pub(crate) fn unpack(name: &'static str) -> Self {
        let mut files = vec![format!("./{name}")];
        files.extend(PARTS.map(|part| format!("./{name}.{part}")));
        let files: Vec<&str> = files.iter().map(String::as_str).collect();
        let dir = unpack_fixture(ETCD_DATA, &files);
        Self { dir, name }
    }

    pub(crate) fn wal(&self) -> PathBuf {
        self.dir.join(self.name).join("member/wal")
    }

    pub(crate) fn db(&self) -> PathBuf {
        self.dir.join(self.name).join("member/snap/db")
    }

    pub(crate) fn snap(&self) -> PathBuf {
        self.dir.join(self.name).join("member/snap")
    }

    /// Returns a path for a new db file.
    pub(crate) fn new_db(&self) -> PathBuf {
        self.dir.join("db")
    }

    /// Returns etcd's replies to `HashKV`, with the requested revisions.
    pub(crate) fn hashes(&self) -> Vec<(i64, serde_json::Value)> {
        let text = self.read("hashkv.txt");
        let lines = text.lines().filter_map(|line| line.split_once(' '));
        let parsed = lines.map(|(revision, reply)| {
            let reply = serde_json::from_str(reply).expect("JSON");
            (revision.parse().expect("a revision"), reply)
        });
        parsed.collect()
    }

    /// Returns all keys at the end, as JSON from etcd's gateway.
    pub(crate) fn range(&self) -> serde_json::Value {
        serde_json::from_str(&self.read("range.json")).expect("JSON")
    }

    /// Returns the requests to etcd and its replies: path, body, status, reply.
    pub(crate) fn requests(&self) -> Vec<serde_json::Value> {
        serde_json::from_str(&self.read("requests.json")).expect("JSON")
    }

    fn read(&self, suffix: &str) -> String {
        let path = self.dir.join(&format!("{}.{suffix}", self.name));
        std::fs::read_to_string(path).expect("part of the fixture")
    }
}

/// Encodes bytes as in the JSON of the gateway.
pub(crate) fn base64(bytes: &[u8]) -> String {
    const SYMBOLS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let mut text = String::new();
    for chunk in bytes.chunks(3) {
        let bits = chunk.iter().fold(0_u32, |bits, byte| bits << 8 | u32::from(*byte));
        let bits = bits << (8 * (3 - chunk.len()));
        for place in 0..4 {
            let symbol = (bits >> (18 - 6 * place)) & 63;
            text.push(if place <= chunk.len() { SYMBOLS[symbol as usize].into() } else { '=' });
        }
    }
    text
}

//! Writers that check the store after a restart: each one owns some keys, writes them one request
//! at a time, and remembers every reply.
//!
//! Only a request without a reply (the server was killed) is uncertain: its keys must all be as
//! before or all as after it.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use pintle_e2e::{Client, GrpcClient, Member, Status};
use pintle_env::Random;
use pintle_proto::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, HashKvRequest, HashKvResponse,
    LeaseGrantRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    compare, request_op,
};
use pintle_proto::mvccpb::KeyValue;
use tokio::runtime::Runtime;

use crate::timing::TIMEOUT;

const WRITERS: usize = 16;
const KEYS: u64 = 8;
const LEASES: i64 = 4;

/// Keys with their values, revisions and leases.
type Keys = BTreeMap<String, KeyValue>;

/// All writers, and the state of the store that they expect after crashes and restarts.
pub(crate) struct Writers {
    writers: Vec<Writer>,
    /// Revisions of acknowledged writes, each of which must be unique.
    revisions: HashSet<i64>,
    compacted: i64,
    hash: Option<HashKvResponse>,
    random: Random,
    runtime: Runtime,
}

struct Writer {
    number: usize,
    random: Random,
    keys: Keys,
    /// The keys as they are if the request without a reply was applied. New revisions are 0.
    unconfirmed: Option<Keys>,
    /// Revision, key and new value (none if deleted), oldest first.
    history: Vec<(i64, String, Option<KeyValue>)>,
    /// Revisions of replies that were not checked for duplicates yet.
    new_revisions: Vec<i64>,
}

impl Writers {
    pub(crate) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let writers = (0..WRITERS).map(|number| Writer {
            number,
            random: random.split(),
            keys: Keys::new(),
            unconfirmed: None,
            history: Vec::new(),
            new_revisions: Vec::new(),
        });
        Self {
            writers: writers.collect(),
            revisions: HashSet::new(),
            compacted: 0,
            hash: None,
            random,
            runtime: tokio::runtime::Builder::new_multi_thread()
                .worker_threads(2)
                .enable_all()
                .build()
                .expect("a runtime starts"),
        }
    }

    /// Grants the leases that the puts use. Call it once, on an empty store.
    pub(crate) fn grant_leases(&self, member: &Member) {
        let client = Client::connect(member).unwrap();
        for id in 1..=LEASES {
            client.call(&LeaseGrantRequest { ttl: 100_000, id }).unwrap();
        }
    }

    /// Runs all writers for a random time, then calls `end`, which stops or kills the member during
    /// the writes.
    pub(crate) fn write_until(&mut self, member: &mut Member, end: impl FnOnce(&mut Member)) {
        let address = member.address();
        let stopped = Arc::new(AtomicBool::new(false));
        let write_ms = 20 + self.random.below(300);
        let writers = std::mem::take(&mut self.writers);
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let tasks: Vec<_> = writers
            .into_iter()
            .map(|mut writer| {
                let stopped = stopped.clone();
                let acknowledged = acknowledged.clone();
                self.runtime.spawn(async move {
                    // The member may be gone already.
                    let Ok(grpc) = GrpcClient::connect(address).await else { return writer };
                    while !stopped.load(Ordering::Relaxed) && writer.write(&grpc).await {
                        acknowledged.fetch_add(1, Ordering::Relaxed);
                    }
                    writer
                })
            })
            .collect();
        pintle_e2e::sleep(Duration::from_millis(write_ms));
        // On a slow machine, no writer may have started yet.
        let some = || (acknowledged.load(Ordering::Relaxed) > 0).then_some(());
        pintle_e2e::wait_until(TIMEOUT, some).expect("a write is acknowledged");
        end(member);
        stopped.store(true, Ordering::Relaxed);
        for task in tasks {
            let writer = self.runtime.block_on(task).expect("a writer does not panic");
            self.writers.push(writer);
        }
        self.assert_revisions_are_unique();
    }

    /// Reads all keys and compares them with the expected ones.
    pub(crate) fn verify(&mut self, member: &Member) {
        let client = Client::connect(member).unwrap();
        let reply = client.call(&pintle_e2e::all_keys(0)).unwrap();
        let header = reply.header.expect("a reply has a header");
        let newest = self.revisions.iter().max().copied().unwrap_or(1);
        assert!(
            header.revision >= newest,
            "{} is at revision {}, but {newest} was acknowledged",
            member.name(),
            header.revision
        );
        let mut found: Vec<Keys> = vec![Keys::new(); WRITERS];
        for kv in reply.kvs {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            let number = key.split('/').next().and_then(|number| number.parse::<usize>().ok());
            found[number.expect("keys begin with the number of a writer")].insert(key, kv);
        }
        for (writer, found) in self.writers.iter_mut().zip(found) {
            writer.reconcile(found, member.name());
        }
        self.assert_revisions_are_unique();
        self.verify_history(&client);
        self.verify_leases(&client);
        self.verify_hash(&client);
    }

    /// Compacts up to 200 revisions behind the newest one.
    pub(crate) fn compact(&mut self, member: &Member) {
        let newest = self.revisions.iter().max().copied().unwrap_or(1);
        let revision = newest - i64::try_from(self.random.below(200)).unwrap_or(0);
        if revision <= self.compacted {
            return;
        }
        let client = Client::connect(member).unwrap();
        let physical = self.random.chance(1, 2);
        client.call(&CompactionRequest { revision, physical }).unwrap();
        self.compacted = revision;
        self.hash = None;
        self.verify_hash(&client);
    }

    /// Returns the number of acknowledged writes.
    pub(crate) fn acknowledged(&self) -> usize {
        self.revisions.len()
    }

    fn assert_revisions_are_unique(&mut self) {
        for revision in self.writers.iter_mut().flat_map(|writer| writer.new_revisions.drain(..)) {
            assert!(self.revisions.insert(revision), "two writes have revision {revision}");
        }
    }

    /// Checks one old value of each writer at its revision.
    fn verify_history(&mut self, client: &Client) {
        for writer in &mut self.writers {
            writer.history.retain(|(revision, ..)| *revision >= self.compacted);
            if writer.history.is_empty() {
                continue;
            }
            let at = writer.random.index(writer.history.len());
            let (revision, name, value) = &writer.history[at];
            let (key, revision) = (name.clone().into(), *revision);
            let request = RangeRequest { key, revision, ..RangeRequest::default() };
            let reply = client.call(&request).unwrap();
            assert_eq!(reply.kvs.first(), value.as_ref(), "{name} at revision {revision}");
        }
    }

    fn verify_leases(&self, client: &Client) {
        for id in 1..=LEASES {
            let reply = client.call(&LeaseTimeToLiveRequest { id, keys: true }).unwrap();
            assert_eq!(reply.granted_ttl, 100_000, "lease {id}");
            let attached: HashSet<_> =
                reply.keys.iter().map(|key| String::from_utf8_lossy(key).into_owned()).collect();
            let known = self.writers.iter().flat_map(|writer| &writer.keys);
            let known = known.filter(|(_, kv)| kv.lease == id).map(|(key, _)| key.clone());
            assert_eq!(attached, known.collect(), "keys of lease {id}");
        }
    }

    /// Checks that the hash of the older history is unchanged, also after a switch between pintle
    /// and etcd.
    fn verify_hash(&mut self, client: &Client) {
        let hash = |revision| {
            let reply = client.call(&HashKvRequest { revision }).unwrap();
            // etcd 3.5 does not return the revision of the hash.
            let newest = reply.header.expect("a reply has a header").revision;
            let hash_revision = if revision == 0 { newest } else { revision };
            HashKvResponse { header: None, hash_revision, ..reply }
        };
        if let Some(before) = self.hash {
            assert_eq!(hash(before.hash_revision), before);
        }
        let newest = hash(0);
        assert_eq!(newest.compact_revision.max(0), self.compacted);
        // For the revision of a compaction, a server may return the hash that the compaction
        // stored, which differs from that for revision 0.
        self.hash = (newest.hash_revision > self.compacted).then_some(newest);
    }
}

impl Writer {
    /// Writes once. Returns false if there was no reply.
    async fn write(&mut self, grpc: &GrpcClient) -> bool {
        let (request, mut after) = self.next_request();
        match grpc.call(&request).await {
            Ok(reply) => {
                assert!(reply.succeeded, "{request:?} on {:?}", self.keys);
                let revision = reply.header.expect("a reply has a header").revision;
                set_revision(&mut after, revision);
                self.record(revision, after);
                true
            }
            // etcd 3.4 has no code for this error while it stops.
            Err(Status { code, message })
                if matches!(code, 14 | 4 | 1) || message == "raft: stopped" =>
            {
                self.unconfirmed = Some(after);
                false
            }
            Err(status) => panic!("{status:?} for {request:?}"),
        }
    }

    /// Returns a transaction that puts one or two keys and may delete one, if they are unchanged;
    /// and the keys after it.
    fn next_request(&mut self) -> (TxnRequest, Keys) {
        let mut request = TxnRequest::default();
        let mut after = self.keys.clone();
        let first = self.random.below(KEYS);
        for step in 0..1 + self.random.below(3) {
            let key = format!("{:02}/{}", self.number, (first + step) % KEYS);
            let known = self.keys.get(&key);
            request.compare.push(compare_unchanged(&key, known));
            // The first operation is always a put, so that every request gets its own revision.
            let operation = if step > 0 && known.is_some() && self.random.chance(1, 3) {
                after.remove(&key);
                let key = key.into();
                let delete = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
                request_op::Request::RequestDeleteRange(delete)
            } else {
                let put = self.next_put(&key);
                let kv = after.entry(key).or_default();
                kv.key = put.key.clone();
                kv.value = put.value.clone();
                kv.lease = put.lease;
                kv.version += 1;
                kv.mod_revision = 0;
                request_op::Request::RequestPut(put)
            };
            request.success.push(RequestOp { request: Some(operation) });
        }
        (request, after)
    }

    fn next_put(&mut self, key: &str) -> PutRequest {
        // Mostly small values; one in 50 spans several pages.
        let length = if self.random.chance(1, 50) { 20_000 } else { self.random.index(300) };
        let mut value = vec![0; length];
        self.random.fill(&mut value);
        let lease = if self.random.chance(1, 4) { 1 + self.random.below(LEASES as u64) } else { 0 };
        let (key, value, lease) = (key.to_owned().into(), value.into(), lease as i64);
        PutRequest { key, value, lease, ..PutRequest::default() }
    }

    fn record(&mut self, revision: i64, after: Keys) {
        self.new_revisions.push(revision);
        for (key, kv) in &after {
            if kv.mod_revision == revision {
                self.history.push((revision, key.clone(), Some(kv.clone())));
            }
        }
        for key in self.keys.keys().filter(|key| !after.contains_key(*key)) {
            self.history.push((revision, key.clone(), None));
        }
        self.keys = after;
    }

    /// Accepts the found keys if they are as before or as after the request without a reply.
    fn reconcile(&mut self, found: Keys, server: &str) {
        if found == self.keys {
            self.unconfirmed = None;
            return;
        }
        let Some(mut unconfirmed) = self.unconfirmed.take() else {
            panic!("after {server}'s start: found {found:#?}, acknowledged {:#?}", self.keys);
        };
        let revision = found.values().map(|kv| kv.mod_revision).max().unwrap_or(0);
        let newest = self.history.last().map_or(0, |(revision, ..)| *revision);
        assert!(
            revision > newest,
            "a write without a reply at {revision}, but an acknowledged one at {newest}"
        );
        set_revision(&mut unconfirmed, revision);
        assert_eq!(
            found, unconfirmed,
            "after {server}'s start: neither as before nor as after the write"
        );
        self.record(revision, unconfirmed);
    }
}

/// Sets the revision of keys that have none yet.
fn set_revision(keys: &mut Keys, revision: i64) {
    for kv in keys.values_mut().filter(|kv| kv.mod_revision == 0) {
        kv.mod_revision = revision;
        if kv.create_revision == 0 {
            kv.create_revision = revision;
        }
    }
}

fn compare_unchanged(key: &str, known: Option<&KeyValue>) -> Compare {
    let revision = known.map_or(0, |kv| kv.mod_revision);
    Compare {
        result: compare::CompareResult::Equal.into(),
        target: compare::CompareTarget::Mod.into(),
        key: key.to_owned().into(),
        target_union: Some(compare::TargetUnion::ModRevision(revision)),
        ..Compare::default()
    }
}

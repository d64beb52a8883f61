//! Random requests of the clients of a cluster.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use pintle_env::Random;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, Compare, DeleteRangeRequest, InternalRaftRequest,
    LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

use pintle_proto::membershippb::ClusterVersionSetRequest;

use crate::check::{Answer, Request};
use crate::v2_workload::{V2Read, V2Workload};

const KEYS: u64 = 7;

/// A client request.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum ClientRequest {
    /// A request on keys. All except ranges go through the log.
    Kv(Request),
    /// Grants a lease.
    Grant { id: i64, ttl: i64 },
    /// Renews a lease.
    Renew { id: i64 },
    /// A write of the v2 API.
    V2Write(Box<pintle_proto::etcdserverpb::Request>),
    /// A read of the v2 API.
    V2Read(V2Read),
    /// A request that is not part of the history of keys.
    Other(Box<InternalRaftRequest>),
}

impl ClientRequest {
    /// Returns the request as it is written to the log, or `None` for ranges and renewals.
    pub(super) fn to_raft_request(&self) -> Option<InternalRaftRequest> {
        let mut request = InternalRaftRequest::default();
        match self {
            Self::Kv(Request::Put(put)) => request.put = Some(put.clone()),
            Self::Kv(Request::DeleteRange(delete)) => request.delete_range = Some(delete.clone()),
            Self::Kv(Request::Txn(txn)) => request.txn = Some(txn.clone()),
            Self::Kv(Request::LeaseRevoke(id)) => {
                request.lease_revoke = Some(LeaseRevokeRequest { id: *id });
            }
            Self::Grant { id, ttl } => {
                request.lease_grant = Some(LeaseGrantRequest { id: *id, ttl: *ttl });
            }
            Self::V2Write(v2) => request.v2 = Some(v2.clone()),
            Self::Other(other) => request = (**other).clone(),
            Self::Kv(Request::Range(_)) | Self::Renew { .. } | Self::V2Read(_) => return None,
        }
        Some(request)
    }
}

/// Generates the requests of one client.
#[derive(Debug)]
pub(super) struct ClientWorkload {
    random: Random,
    client: usize,
    made: u64,
    largest_value: usize,
    /// The latest known revision of each key.
    known: BTreeMap<Bytes, i64>,
    revision: i64,
    pub(super) leases: Vec<i64>,
    /// The requests of the v2 API, if it is used.
    pub(super) v2: Option<V2Workload>,
    /// The version that the cluster gets if the v2 API is used.
    pub(super) cluster_version: &'static str,
}

impl ClientWorkload {
    pub(super) fn new(mut random: Random, client: usize) -> Self {
        let largest_value = [20, 20, 300, 2000][random.index(4)];
        let (known, leases) = Default::default();
        Self {
            random,
            client,
            made: 0,
            largest_value,
            known,
            revision: 1,
            leases,
            v2: None,
            cluster_version: "3.5.0",
        }
    }

    /// Updates the known revisions from an answer.
    pub(super) fn learn(&mut self, answer: &Answer) {
        self.revision = self.revision.max(answer.revision());
        for kv in answer.kvs() {
            self.known.insert(kv.key.clone(), kv.mod_revision);
        }
    }

    pub(super) fn next(&mut self) -> ClientRequest {
        self.made += 1;
        match self.random.below(100) {
            0..30 => ClientRequest::Kv(Request::Put(self.put())),
            30..40 => ClientRequest::Kv(Request::DeleteRange(self.delete())),
            40..58 => ClientRequest::Kv(Request::Txn(self.txn())),
            58..83 => ClientRequest::Kv(Request::Range(self.range())),
            83..87 => self.grant(),
            87..94 => match self.lease() {
                Some(id) => ClientRequest::Renew { id },
                None => self.grant(),
            },
            94..96 => match self.lease() {
                Some(id) => ClientRequest::Kv(Request::LeaseRevoke(id)),
                None => self.grant(),
            },
            96..99 => self.compaction(),
            _ => self.alarm(),
        }
    }

    /// Generates a request of the v2 API, or returns `None` if another one is due. The wall clock
    /// of the member shows `now`. While the cluster is `recovering`, no key gets a TTL.
    pub(super) fn next_v2(&mut self, now: Duration, recovering: bool) -> Option<ClientRequest> {
        let v2 = self.v2.as_mut()?;
        if !v2.chance(1, 2) {
            return None;
        }
        if v2.chance(1, 50) && !recovering {
            let version = ClusterVersionSetRequest { ver: self.cluster_version.to_owned() };
            return Some(ClientRequest::Other(Box::new(InternalRaftRequest {
                cluster_version_set: Some(Box::new(version)),
                ..Default::default()
            })));
        }
        Some(match v2.chance(1, 4) {
            true => ClientRequest::V2Read(v2.read()),
            false => ClientRequest::V2Write(Box::new(v2.write(now, !recovering))),
        })
    }

    /// Generates a read of one key.
    pub(super) fn read(&mut self) -> ClientRequest {
        let range = RangeRequest { key: self.key(), ..RangeRequest::default() };
        ClientRequest::Kv(Request::Range(range))
    }

    /// Generates a put.
    pub(super) fn write(&mut self) -> ClientRequest {
        self.made += 1;
        ClientRequest::Kv(Request::Put(PutRequest { lease: 0, ..self.put() }))
    }

    fn number(&mut self, below: i64) -> i64 {
        self.random.below(below.unsigned_abs()) as i64
    }

    fn key(&mut self) -> Bytes {
        format!("k{}", self.random.below(KEYS)).into()
    }

    fn lease(&mut self) -> Option<i64> {
        let count = self.leases.len();
        // The latest leases have the longest remaining time.
        (count > 0).then(|| self.leases[count - 1 - self.random.index(count.min(3))])
    }

    /// Generates a unique value.
    fn value(&mut self) -> Bytes {
        let mut value = format!("{}.{}.", self.client, self.made).into_bytes();
        if self.random.chance(1, 8) {
            let len = value.len() + self.random.index(self.largest_value);
            value.resize(len, b'a' + (self.made % 26) as u8);
        }
        value.into()
    }

    fn put(&mut self) -> PutRequest {
        let hangs = self.random.chance(1, 4);
        PutRequest {
            key: self.key(),
            value: self.value(),
            lease: if hangs { self.lease().unwrap_or(0) } else { 0 },
            prev_kv: self.random.chance(1, 3),
            ..PutRequest::default()
        }
    }

    fn delete(&mut self) -> DeleteRangeRequest {
        let range_end = if self.random.chance(1, 6) { self.key() } else { Bytes::new() };
        DeleteRangeRequest { key: self.key(), range_end, prev_kv: self.random.chance(1, 2) }
    }

    fn range(&mut self) -> RangeRequest {
        let range_end = match self.random.below(4) {
            0 => Bytes::from_static(b"\0"),
            1 => self.key(),
            _ => Bytes::new(),
        };
        let back = if self.random.chance(1, 6) { self.number(20) } else { self.revision };
        RangeRequest {
            key: self.key(),
            range_end,
            limit: if self.random.chance(1, 4) { self.number(4) } else { 0 },
            revision: (self.revision - back).max(0),
            serializable: self.random.chance(1, 6),
            count_only: self.random.chance(1, 10),
            ..RangeRequest::default()
        }
    }

    /// Generates a txn that compares a key with its known revision, and writes or reads it.
    /// Sometimes it contains more operations.
    fn txn(&mut self) -> TxnRequest {
        let key = self.key();
        let known = self.known.get(&key).copied().unwrap_or(0);
        let expected = if self.random.chance(1, 8) { known + 1 } else { known };
        let compare = Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Mod as i32,
            key: key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::ModRevision(expected)),
        };
        let put = PutRequest { key: key.clone(), ..self.put() };
        let mut success = vec![Op::RequestPut(put)];
        if self.random.chance(1, 3) {
            // Another key, since a txn may change each key only once.
            let other = DeleteRangeRequest { range_end: Bytes::new(), ..self.delete() };
            if other.key != key {
                success.push(Op::RequestDeleteRange(other));
            }
        }
        let read = RangeRequest { key, ..RangeRequest::default() };
        let all = RangeRequest {
            key: Bytes::from_static(b"k"),
            range_end: Bytes::from_static(b"l"),
            ..RangeRequest::default()
        };
        success.extend(self.random.chance(1, 4).then_some(Op::RequestRange(all)));
        let op = |op| RequestOp { request: Some(op) };
        TxnRequest {
            compare: vec![compare],
            success: success.into_iter().map(op).collect(),
            failure: vec![op(Op::RequestRange(read))],
        }
    }

    fn grant(&mut self) -> ClientRequest {
        let id = (self.client as i64 + 1) * 1_000_000 + self.made as i64;
        ClientRequest::Grant { id, ttl: 1 + self.number(7) }
    }

    fn compaction(&mut self) -> ClientRequest {
        let revision = (self.revision - self.number(30)).max(1);
        let compaction = Some(CompactionRequest { revision, physical: false });
        ClientRequest::Other(Box::new(InternalRaftRequest { compaction, ..Default::default() }))
    }

    /// Generates an alarm request. Activated alarms are of an unknown kind, which has no effect.
    fn alarm(&mut self) -> ClientRequest {
        let actions = [AlarmAction::Activate, AlarmAction::Deactivate, AlarmAction::Get];
        let action = actions[self.random.index(3)];
        let kind = if action == AlarmAction::Get { AlarmType::None as i32 } else { 9 };
        let alarm = AlarmRequest { action: action as i32, member_id: 77, alarm: kind };
        ClientRequest::Other(Box::new(InternalRaftRequest {
            alarm: Some(alarm),
            ..Default::default()
        }))
    }
}

//! The requests of each workload.

use bytes::Bytes;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::request_op;
use pintle_proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, TxnRequest};
use pintle_proto::rpc;

use crate::grpc::frame;
use crate::options::Workload;

/// The number of keys in the small and in the large key set.
pub(crate) const KEYS: u64 = 10_000;
pub(crate) const MANY_KEYS: u64 = 300_000;
/// The number of keys in a range response.
pub(crate) const PAGE_SIZE: u64 = 1_000;

/// The reason why [`RequestGenerator`] has no requests of the v2 API.
const V2_REQUESTS: &str = "the module v2 has the requests of the v2 API";

/// Returns the name of a key. Names sort by number.
pub(crate) fn key(number: u64) -> Bytes {
    Bytes::from(format!("/bench/keys/{number:09}"))
}

/// Returns a pseudo-random value, which cannot be compressed.
pub(crate) fn value(seed: u64, length: usize) -> Bytes {
    let mut random = SplitMix64::new(seed);
    (0..length).map(|_| random.next() as u8).collect()
}

/// The random number generator SplitMix64. It makes loads reproducible.
#[derive(Debug)]
pub(crate) struct SplitMix64(u64);

impl SplitMix64 {
    pub(crate) fn new(seed: u64) -> SplitMix64 {
        SplitMix64(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }
}

/// Generates the requests of one slot.
#[derive(Debug)]
pub(crate) struct RequestGenerator {
    workload: Workload,
    /// The number of keys that the requests read and write.
    keys: u64,
    random: SplitMix64,
    value: Bytes,
    page: u64,
}

impl RequestGenerator {
    /// Creates the generator of a slot. `keys` must be at least [`Workload::min_keys`].
    pub(crate) fn new(
        workload: Workload,
        keys: u64,
        slot: usize,
        value_size: usize,
    ) -> RequestGenerator {
        let mut random = SplitMix64::new(slot as u64);
        let page = random.below((keys / PAGE_SIZE).max(1));
        RequestGenerator { workload, keys, random, value: value(slot as u64, value_size), page }
    }

    /// Returns the path of the gRPC method.
    pub(crate) fn path(&self) -> &'static str {
        match self.workload {
            Workload::Put | Workload::PutOne | Workload::Watch => rpc::PUT.path,
            Workload::Txn => rpc::TXN.path,
            Workload::LeaseKeepalive | Workload::LeaseStream => rpc::LEASE_KEEP_ALIVE.path,
            Workload::Get
            | Workload::GetSerializable
            | Workload::Range
            | Workload::RangeLimited => rpc::RANGE.path,
            Workload::V2(_) => unreachable!("{V2_REQUESTS}"),
        }
    }

    /// Returns the next request, encoded with its prefix.
    pub(crate) fn next(&mut self) -> Bytes {
        match self.workload {
            Workload::Txn => {
                let key = key(self.random.below(self.keys));
                frame(&self.compare_and_put(key))
            }
            Workload::Get => frame(&self.get(false)),
            Workload::GetSerializable => frame(&self.get(true)),
            Workload::Range => {
                let first = self.random.below(self.keys - PAGE_SIZE + 1);
                let (first, end) = (key(first), key(first + PAGE_SIZE));
                frame(&RangeRequest { key: first, range_end: end, ..RangeRequest::default() })
            }
            Workload::RangeLimited => frame(&self.page()),
            Workload::Put
            | Workload::PutOne
            | Workload::Watch
            | Workload::LeaseKeepalive
            | Workload::LeaseStream => {
                let key = key(self.random.below(self.keys));
                frame(&self.put(key))
            }
            Workload::V2(_) => unreachable!("{V2_REQUESTS}"),
        }
    }

    /// Returns the minimum size of a correct response. A smaller one means that keys are missing.
    pub(crate) fn min_response_bytes(&self) -> usize {
        match self.workload {
            Workload::Get | Workload::GetSerializable => self.value.len(),
            Workload::Range | Workload::RangeLimited => PAGE_SIZE as usize * self.value.len(),
            _ => 0,
        }
    }

    fn put(&self, key: Bytes) -> PutRequest {
        PutRequest { key, value: self.value.clone(), ..PutRequest::default() }
    }

    fn get(&mut self, serializable: bool) -> RangeRequest {
        let key = key(self.random.below(self.keys));
        RangeRequest { key, serializable, ..RangeRequest::default() }
    }

    /// Requests the pages of a large list one after another.
    fn page(&mut self) -> RangeRequest {
        self.page = (self.page + 1) % (self.keys / PAGE_SIZE);
        RangeRequest {
            key: key(self.page * PAGE_SIZE),
            range_end: key(self.keys),
            limit: PAGE_SIZE as i64,
            ..RangeRequest::default()
        }
    }

    fn compare_and_put(&self, key: Bytes) -> TxnRequest {
        let compare = Compare {
            result: CompareResult::Greater.into(),
            target: CompareTarget::Version.into(),
            key: key.clone(),
            range_end: Bytes::new(),
            target_union: Some(TargetUnion::Version(-1)),
        };
        let put = RequestOp { request: Some(request_op::Request::RequestPut(self.put(key))) };
        TxnRequest { compare: vec![compare], success: vec![put], failure: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{KEYS, MANY_KEYS, PAGE_SIZE, RequestGenerator, key, value};
    use crate::options::Workload;

    #[test]
    fn key_names_sort_by_number() {
        let numbers = [0, 9, 10, 99_999, 100_000, 299_999];
        let names: Vec<_> = numbers.iter().map(|number| key(*number)).collect();
        assert!(names.is_sorted());
    }

    #[test]
    fn requests_are_deterministic_and_differ_between_slots() {
        for workload in Workload::ALL_V3 {
            let first = |slot| RequestGenerator::new(workload, MANY_KEYS, slot, 16).next();
            assert_eq!(first(1), first(1), "{}", workload.name());
            let different: BTreeSet<_> = (0..20).map(first).collect();
            assert!(different.len() > 10, "{}", workload.name());
        }
        assert_ne!(value(1, 16), value(2, 16));
        assert_eq!(value(1, 16).len(), 16);
    }

    #[test]
    fn each_workload_runs_with_its_minimum_of_keys() {
        for workload in Workload::ALL_V3 {
            let mut generator = RequestGenerator::new(workload, workload.min_keys().max(1), 0, 0);
            assert!(!generator.next().is_empty());
        }
    }

    #[test]
    fn ranges_stay_within_the_existing_keys() {
        let mut generator = RequestGenerator::new(Workload::Range, KEYS, 0, 1);
        for _ in 0..1000 {
            let request = generator.next();
            let last = key(KEYS);
            // No key in the request sorts after the last existing key.
            let end = request.windows(last.len()).filter(|text| text.starts_with(b"/bench"));
            assert!(end.into_iter().all(|name| name <= &last[..]));
        }
        assert_eq!(generator.min_response_bytes() as u64, PAGE_SIZE);
    }
}

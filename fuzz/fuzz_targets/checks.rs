//! Requests that pass the checks of the API must be readable from the log and applicable to the
//! state.
#![no_main]
#![allow(dead_code, reason = "only the checks of these files are used")]

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use fuzz::{take_byte, take_chunk};
use libfuzzer_sys::fuzz_target;
use pintle_env::{Disk, SimDisk};
use pintle_mvcc::Backend;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::{
    DeleteRangeRequest, InternalRaftRequest, PutRequest, RangeRequest, TxnRequest,
};
use pintle_state::{EntryId, EntryRequest, Options, State};

#[path = "../../crates/member/api/src/service/checks.rs"]
mod checks;
#[path = "../../crates/member/api/src/error.rs"]
mod error;
#[path = "../../crates/member/api/src/status.rs"]
mod status;

fuzz_target!(|data: &[u8]| {
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
    let options =
        pintle_bolt::Options { grow_bytes: 0, cache_bytes: 1 << 20, ..Default::default() };
    let backend = Backend::open(disk, Path::new("/db"), options).expect("a new db file is valid");
    let mut state = State::open(backend, Options::default()).expect("a new db file is valid");
    let mut rest = data;
    let mut index = 0;
    while !rest.is_empty() && index < 16 {
        index += 1;
        let kind = take_byte(&mut rest);
        let Some(request) = checked_request(kind, take_chunk(&mut rest)) else { continue };
        let encoded = Bytes::from(request.encode_to_vec());
        let read = EntryRequest::read(&encoded).expect("an accepted request is readable");
        assert!(matches!(read, EntryRequest::Request(read) if *read == request));
        let entry = EntryId { index, term: 1 };
        state.apply(entry, &request, true).expect("an accepted request can be applied");
    }
});

/// Returns the request for the log if it is valid and passes the checks.
fn checked_request(kind: u8, data: &[u8]) -> Option<InternalRaftRequest> {
    let mut request = InternalRaftRequest::default();
    match kind % 4 {
        0 => {
            let range = RangeRequest::decode(data).ok()?;
            let _ = checks::range_stream(&range);
            checks::range(&range).ok()?;
            request.range = Some(Box::new(range));
        }
        1 => {
            let put = PutRequest::decode(data).ok()?;
            checks::put(&put).ok()?;
            request.put = Some(put);
        }
        2 => {
            let delete = DeleteRangeRequest::decode(data).ok()?;
            checks::delete_range(&delete).ok()?;
            request.delete_range = Some(delete);
        }
        _ => {
            let txn = TxnRequest::decode(data).ok()?;
            checks::txn(&txn, 128).ok()?;
            request.txn = Some(txn);
        }
    }
    Some(request)
}

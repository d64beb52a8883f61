//! Reads any snapshot of the v2 store, writes it again, and applies requests to it.
#![no_main]

use fuzz::take_chunk;
use libfuzzer_sys::fuzz_target;
use pintle_proto::Message;
use pintle_proto::etcdserverpb::Request;
use pintle_v2store::{Snapshot, Store, UnixTime};

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let mut store = Store::new(10);
    if let Ok(snapshot) = Snapshot::decode(take_chunk(&mut rest)) {
        let json = snapshot.encode();
        let again = Snapshot::decode(&json).expect("the encoded snapshot can be read");
        assert_eq!(again.encode(), json);
        store.restore(snapshot);
    }
    while !rest.is_empty() {
        let Ok(request) = Request::decode(take_chunk(&mut rest)) else { continue };
        let before = store.index();
        let _ = store.apply(&request, UnixTime(0));
        assert!(store.index() >= before);
        let _ = store.reader().get("/1", true, UnixTime(0));
    }
    let _ = store.snapshot().encode();
});

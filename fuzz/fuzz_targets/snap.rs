//! Decodes snapshot files, without and with a correct checksum, and then their content.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use pintle_proto::{Message as _, snappb};
use pintle_v2store::Store;

fuzz_target!(|data: &[u8]| {
    // Without a checksum, there must only be no panic.
    let _ = pintle_wal::snap::decode(Bytes::copy_from_slice(data));
    let with_checksum = snappb::Snapshot {
        crc: Some(crc32c::crc32c(data)),
        data: Some(Bytes::copy_from_slice(data)),
    };
    let Ok(snapshot) = pintle_wal::snap::decode(with_checksum.encode_to_vec().into()) else {
        return;
    };
    let decoded = pintle_wal::snap::decode(pintle_wal::snap::encode(&snapshot).into());
    // An empty encoding is rejected.
    if snapshot.encoded_len() > 0 {
        assert_eq!(decoded.expect("our own encoding is valid"), snapshot);
    }
    if let Ok(tree) = pintle_v2store::Snapshot::decode(snapshot.data()) {
        let mut store = Store::new(10);
        store.restore(tree);
        let _ = pintle_state::read_membership(&store.reader());
    }
});

//! Parses the responses of DNS servers to an SRV query.
#![no_main]

use hickory_proto::rr::{Name, RecordType};
use libfuzzer_sys::fuzz_target;

/// The value from the crate `net`, which `message` uses.
const UDP_BYTES: u16 = 1232;

#[path = "../../crates/base/net/src/dns/message.rs"]
mod message;

fuzz_target!(|data: &[u8]| {
    let name = Name::from_ascii("_etcd-server._tcp.example.").expect("the name is valid");
    let query = message::Query::new(name, RecordType::SRV);
    // The response begins with the question of the query, so that the fuzzer need not find it.
    let bytes = query.bytes();
    let Some((header, rest)) = data.split_first_chunk::<8>() else { return };
    let mut response = bytes[..2].to_vec();
    response.extend([header[0] | 0x80, header[1], 0, 1]);
    response.extend(&header[2..]);
    response.extend(&bytes[12..bytes.len() - 11]);
    response.extend(rest);
    let _ = query.parse_response(data);
    if let Some(message::Response::Records(records)) = query.parse_response(&response) {
        assert!(!records.is_empty());
    }
    // The name of a query may be any text.
    if let Ok(name) = Name::from_ascii(String::from_utf8_lossy(data)) {
        message::Query::new(name, RecordType::SRV).bytes();
    }
});

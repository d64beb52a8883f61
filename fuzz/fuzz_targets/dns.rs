//! Parses the responses of DNS servers to an SRV query.
#![no_main]
#![allow(dead_code, reason = "only the messages of this file are used")]

use libfuzzer_sys::fuzz_target;
use pintle_net::SrvRecord;

/// The value from the crate `net`, which `message` uses.
const UDP_BYTES: u16 = 1232;
const ID: u16 = 0x1234;

#[path = "../../crates/base/net/src/dns/message.rs"]
mod message;

fuzz_target!(|data: &[u8]| {
    let query = message::Query::srv(ID, "_etcd-server._tcp.example.").expect("the name is valid");
    // The response begins with the question of the query, so that the fuzzer need not find it.
    let question = &query.bytes()[12..query.bytes().len() - 11];
    let Some((header, rest)) = data.split_first_chunk::<8>() else { return };
    let mut response = ID.to_be_bytes().to_vec();
    response.extend([header[0] | 0x80, header[1], 0, 1]);
    response.extend(&header[2..]);
    response.extend(question);
    response.extend(rest);
    let _ = query.parse_response(data);
    if let Some(message::Response::Records(records)) = query.parse_response(&response) {
        assert!(!records.is_empty());
        assert!(records.iter().all(|record| !record.target.ends_with('.')));
        assert!(records.len() <= usize::from(u16::MAX));
    }
    // The name of a query may be any text.
    if let Ok(name) = std::str::from_utf8(data) {
        let _ = message::Query::srv(ID, name);
    }
});

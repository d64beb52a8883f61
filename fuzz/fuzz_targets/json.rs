//! Converts JSON of the gateway to messages. Valid JSON must be unchanged after another round trip.
#![no_main]

use libfuzzer_sys::fuzz_target;
use pintle_proto::json::{Escaping, Scanner, json_to_wire, method, wire_to_json};

/// The methods, one of which the first byte selects.
const CALLS: [&str; 6] = [
    "/etcdserverpb.KV/Txn",
    "/etcdserverpb.KV/Range",
    "/etcdserverpb.KV/Put",
    "/etcdserverpb.Watch/Watch",
    "/etcdserverpb.Maintenance/Alarm",
    "/etcdserverpb.Auth/RoleGrantPermission",
];

fuzz_target!(|data: &[u8]| {
    let Some((selector, text)) = data.split_first() else { return };
    let path = CALLS[usize::from(*selector) % CALLS.len()];
    let schema = method(path).expect("the method exists").request;
    // Invalid JSON must not cause a panic either.
    let mut wire = Vec::new();
    let is_read = json_to_wire(schema, text, &mut wire).is_ok();
    let mut scanner = Scanner::new();
    let value = match scanner.feed(text) {
        Ok(Some(end)) => &text[..end],
        Ok(None) if scanner.end() == Ok(true) => text,
        _ => return,
    };
    // The end of the value must not depend on how the input is split.
    let mut byte_scanner = Scanner::new();
    let ended = text.iter().position(|byte| byte_scanner.feed(&[*byte]) != Ok(None));
    assert!(ended.is_none_or(|at| at == value.len() || at + 1 == value.len()));
    wire.clear();
    if json_to_wire(schema, value, &mut wire).is_err() {
        // Spaces around a value are ignored.
        assert!(!is_read || value.len() != text.len());
        return;
    }
    let mut json = Vec::new();
    wire_to_json(schema, &wire, Escaping::Html, &mut json)
        .expect("a parsed message can be formatted");
    let mut wire_again = Vec::new();
    json_to_wire(schema, &json, &mut wire_again).expect("formatted JSON can be parsed");
    let mut json_again = Vec::new();
    wire_to_json(schema, &wire_again, Escaping::Html, &mut json_again)
        .expect("a parsed message can be formatted");
    assert_eq!(json, json_again);
});

//! Responses to a watch. [`Style::print`](crate::Style::print) takes the [`WatchResponse`] itself.
//!
//! etcdctl also prints those without events: of a progress request, after the line
//! `progress notify: REVISION`, and of a canceled watch.

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::WatchResponse;
use pintle_proto::json::{WriteBytes, write_base64};
use pintle_proto::mvccpb::event::EventType;

use crate::json::{self, Object};
use crate::kv::{WritePair, pair, pair_fields};
use crate::text::{field, header_fields};
use crate::{Printable, kubernetes};

impl Printable for WatchResponse {
    fn simple(&self, hex: bool) -> String {
        String::from_utf8_lossy(&self.simple_bytes(hex)).into_owned()
    }

    fn simple_bytes(&self, hex: bool) -> Vec<u8> {
        let mut out = Vec::new();
        write_events(self, pair(hex), &mut out);
        out
    }

    fn yaml(&self) -> Option<String> {
        let mut out = Vec::new();
        write_events(self, kubernetes::write_document, &mut out);
        String::from_utf8(out).ok()
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = header_fields(self.header, hex);
        for event in &self.events {
            field(&mut out, "Type", type_name(event.r#type));
            event.prev_kv.iter().for_each(|kv| pair_fields("Prev", kv, hex, &mut out));
            event.kv.iter().for_each(|kv| pair_fields("", kv, hex, &mut out));
        }
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        write_json(self, write_base64)
    }

    fn decoded_json(&self, write_bytes: WriteBytes) -> Option<String> {
        Some(write_json(self, write_bytes))
    }

    /// Returns the encoded response without the fields that etcd's client keeps to itself.
    fn protobuf(&self) -> Option<Vec<u8>> {
        let response =
            Self { watch_id: 0, fragment: false, cancel_reason: String::new(), ..self.clone() };
        Some(response.encode_to_vec())
    }
}

/// Appends the type and the pairs of each event.
fn write_events(response: &WatchResponse, write_pair: WritePair, out: &mut Vec<u8>) {
    for event in &response.events {
        out.extend_from_slice(type_name(event.r#type).as_bytes());
        out.push(b'\n');
        event.prev_kv.iter().chain(&event.kv).for_each(|kv| write_pair(kv, out));
    }
}

/// Returns the JSON of a type of etcd's client, which differs from the message.
fn write_json(response: &WatchResponse, write_bytes: WriteBytes) -> String {
    let event = |event| json::decoded_message(event, write_bytes);
    let events = match response.events.as_slice() {
        [] => "null".to_owned(),
        events => json::array(events.iter().map(event)),
    };
    let header = response.header.map_or("null".to_owned(), |header| json::message(&header));
    Object::new()
        .raw("Header", &header)
        .raw("Events", &events)
        .number("CompactRevision", response.compact_revision)
        .bool("Canceled", response.canceled)
        .bool("Created", response.created)
        .string("CancelReason", &response.cancel_reason)
        .line()
}

/// Returns the name of an event type. Go prints an unknown one as a number.
fn type_name(number: i32) -> String {
    EventType::try_from(number)
        .map_or_else(|_| number.to_string(), |known| known.as_str_name().to_owned())
}

#[cfg(test)]
mod tests;

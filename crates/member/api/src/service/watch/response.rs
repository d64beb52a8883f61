//! Encoding of events as `etcdserverpb.WatchResponse`, split into messages that clients accept.

use std::collections::VecDeque;

use bytes::Bytes;
use pintle_mvcc::{EventKind, WatchEvent};
use pintle_proto::etcdserverpb::ResponseHeader;

use crate::encode::{Encoder, field_len, header_len, number_len};
use crate::stream_reply::StreamReply;

/// Field numbers of `WatchResponse`.
pub(super) mod field {
    pub(crate) const WATCH_ID: u64 = 2;
    pub(crate) const CREATED: u64 = 3;
    pub(crate) const CANCELED: u64 = 4;
    pub(crate) const COMPACT_REVISION: u64 = 5;
    pub(crate) const CANCEL_REASON: u64 = 6;
    pub(crate) const FRAGMENT: u64 = 7;
    pub(crate) const EVENTS: u64 = 11;
}

/// Target size of a response. gRPC clients accept 4 MiB by default; 1 KiB is left for the header.
const MAX_RESPONSE_BYTES: usize = (4 << 20) - 1024;

/// A record of this size is not copied into a response, but shared by all that contain it.
const SHARED_RECORD_BYTES: usize = 4 << 10;

/// The encoded length of the field `fragment`.
const FRAGMENT_LEN: usize = 2;

/// The fields that every response has.
pub(super) struct Head {
    pub(super) header: ResponseHeader,
    pub(super) id: i64,
}

impl Head {
    /// Begins a response with these fields, and with room for `more_bytes` after them.
    pub(super) fn encode(&self, more_bytes: usize) -> Encoder {
        let mut response = Encoder::with_capacity(self.len() + more_bytes);
        response.header(&self.header).int64(field::WATCH_ID, self.id);
        response
    }

    fn len(&self) -> usize {
        field_len(header_len(&self.header)) + number_len(self.id as u64)
    }
}

/// Appends the responses for some events. The events of one revision stay in one response, unless
/// that is larger than `max_fragment_bytes`.
pub(super) fn encode_events(
    head: &Head,
    events: &[WatchEvent<'_>],
    max_fragment_bytes: usize,
    responses: &mut VecDeque<StreamReply>,
) {
    let mut rest = events;
    while !rest.is_empty() {
        let (events, later_events) = rest.split_at(count_fitting_events(rest, MAX_RESPONSE_BYTES));
        encode_fragments(head, events, max_fragment_bytes, responses);
        rest = later_events;
    }
}

/// Returns the number of events for the next response: those of as many revisions as stay below
/// `max_bytes` together, or of a single larger one.
fn count_fitting_events(events: &[WatchEvent<'_>], max_bytes: usize) -> usize {
    let (mut bytes, mut count) = (0, 0);
    let revision = |event: &WatchEvent<'_>| event.event.revision.main;
    for same_revision in events.chunk_by(|event, next| revision(event) == revision(next)) {
        bytes += events_len(same_revision);
        if bytes > max_bytes && count > 0 {
            break;
        }
        count += same_revision.len();
    }
    count
}

/// Encodes events as one response, or as several with the flag `fragment` on all but the last one.
fn encode_fragments(
    head: &Head,
    mut events: &[WatchEvent<'_>],
    max_bytes: usize,
    responses: &mut VecDeque<StreamReply>,
) {
    if events.len() < 2 || head.len() + events_len(events) < max_bytes {
        return responses.push_back(encode_response(head, events, true));
    }
    let event_lens: Vec<usize> = events.iter().map(|event| field_len(event_len(event))).collect();
    for count in fragment_sizes(head.len(), &event_lens, max_bytes) {
        let fragment;
        (fragment, events) = events.split_at(count);
        responses.push_back(encode_response(head, fragment, events.is_empty()));
    }
}

fn encode_response(head: &Head, events: &[WatchEvent<'_>], is_last: bool) -> StreamReply {
    let is_shared = |record: &Bytes| record.len() >= SHARED_RECORD_BYTES;
    let all_records = events.iter().flat_map(records).map(|(_, record)| record);
    let shared_len: usize = all_records.filter(|record| is_shared(record)).map(Bytes::len).sum();
    // With the exact size, `Bytes` needs no second allocation.
    let mut copied = head.encode(number_len(u64::from(!is_last)) + events_len(events) - shared_len);
    // The shared records, each with the number of copied bytes since the previous one.
    let (mut shared, mut cut_at) = (Vec::new(), 0);
    copied.bool(field::FRAGMENT, !is_last);
    for event in events {
        copied.begin_message(field::EVENTS, event_len(event));
        copied.uint64(1, u64::from(event.event.kind == EventKind::Delete));
        for (field, record) in records(event) {
            copied.begin_message(field, record.len());
            if is_shared(record) {
                shared.push((copied.len() - cut_at, record.clone()));
                cut_at = copied.len();
            } else {
                copied.raw(record);
            }
        }
    }
    let mut last = copied.finish();
    let parts = shared.into_iter().flat_map(|(len, record)| [last.split_to(len), record]).collect();
    StreamReply { parts, last }
}

/// Returns the encoded `KeyValue`s of an event with their field numbers.
fn records<'a>(event: &WatchEvent<'a>) -> impl Iterator<Item = (u64, &'a Bytes)> + use<'a> {
    std::iter::once((2, &event.event.kv)).chain(event.prev_kv.map(|kv| (3, kv)))
}

/// Returns the number of events in each fragment. A fragment is smaller than `max_bytes` or has a
/// single event.
fn fragment_sizes(head_len: usize, event_lens: &[usize], max_bytes: usize) -> Vec<usize> {
    let mut sizes = Vec::new();
    let (mut bytes, mut count) = (head_len + FRAGMENT_LEN, 0);
    for event_len in event_lens {
        if count > 0 && bytes + event_len >= max_bytes {
            sizes.push(count);
            (bytes, count) = (head_len + FRAGMENT_LEN, 0);
        }
        bytes += event_len;
        count += 1;
    }
    sizes.push(count);
    sizes
}

/// Returns the encoded length of events as fields of a response.
fn events_len(events: &[WatchEvent<'_>]) -> usize {
    events.iter().map(|event| field_len(event_len(event))).sum()
}

/// Returns the encoded length of a `mvccpb.Event`.
fn event_len(event: &WatchEvent<'_>) -> usize {
    // A put has the value 0, which is not encoded.
    let type_len = match event.event.kind {
        EventKind::Put => 0,
        EventKind::Delete => 2,
    };
    type_len + field_len(event.event.kv.len()) + event.prev_kv.map_or(0, |kv| field_len(kv.len()))
}

#[cfg(test)]
mod tests {
    use pintle_mvcc::{Event, EventKind, EventPrevKv, Revision};
    use pintle_proto::Message as _;
    use pintle_proto::etcdserverpb::WatchResponse;
    use pintle_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn responses_contain_whole_revisions_below_the_limit() {
        let event = |(main, bytes)| Event {
            kind: EventKind::Put,
            revision: Revision::new(main, 0),
            key: Bytes::from_static(b"k"),
            kv: vec![0; bytes].into(),
            prev_kv: EventPrevKv::None,
        };
        let events = [(2, 40), (2, 40), (3, 40), (4, 300), (5, 1)].map(event);
        let events: Vec<_> =
            events.iter().map(|event| WatchEvent { event, prev_kv: None }).collect();
        let mut rest = &events[..];
        let mut counts = Vec::new();
        while !rest.is_empty() {
            let count = count_fitting_events(rest, 150);
            counts.push(count);
            rest = &rest[count..];
        }
        assert_eq!(counts, [3, 1, 1]);
        assert_eq!(count_fitting_events(&events, 1000), 5);
    }

    #[test]
    fn large_records_are_shared_and_decode_like_copied_ones() {
        let kv = |bytes| KeyValue { value: vec![7; bytes].into(), ..KeyValue::default() };
        let sizes = [(1, 9000), (9000, 1), (9000, 9000), (1, 1), (1, 9000)];
        let records = sizes.map(|(new, old)| [kv(new), kv(old)].map(|kv| kv.encode_to_vec()));
        let records = records.map(|records| records.map(Bytes::from));
        let stored = records.clone().map(|[kv, _]| Event {
            kind: EventKind::Put,
            revision: Revision::new(2, 0),
            key: Bytes::new(),
            kv,
            prev_kv: EventPrevKv::None,
        });
        let events = stored.iter().zip(&records);
        let events: Vec<_> =
            events.map(|(event, [_, old])| WatchEvent { event, prev_kv: Some(old) }).collect();
        let (head, mut responses) = (Head { header: Default::default(), id: 5 }, VecDeque::new());
        encode_events(&head, &events, usize::MAX, &mut responses);
        let response = responses.pop_front().unwrap();
        assert_eq!(response.parts[1].as_ptr(), records[0][1].as_ptr());
        let decoded = WatchResponse::decode(response.into_message()).unwrap();
        let decoded: Vec<_> = decoded.events.into_iter().map(|it| (it.kv, it.prev_kv)).collect();
        assert_eq!(decoded, sizes.map(|(new, old)| (Some(kv(new)), Some(kv(old)))));
    }

    #[test]
    fn fragments_stay_below_the_limit() {
        assert_eq!(fragment_sizes(10, &[10, 10, 10], 43), [3]);
        assert_eq!(fragment_sizes(10, &[10, 10, 10], 42), [2, 1], "42 bytes are not below 42");
        assert_eq!(fragment_sizes(10, &[10, 10, 10], 33), [2, 1]);
        assert_eq!(fragment_sizes(10, &[10, 10, 10], 32), [1, 1, 1], "`fragment` takes 2 bytes");
        assert_eq!(fragment_sizes(10, &[100], 20), [1]);
        assert_eq!(fragment_sizes(10, &[5, 100, 5], 30), [1, 1, 1]);
        assert_eq!(fragment_sizes(10, &[7; 9], usize::MAX), [9]);
    }
}

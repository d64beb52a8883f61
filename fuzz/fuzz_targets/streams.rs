//! Decodes raft messages from peer streams, in both encodings and in chunks of any size.
#![no_main]
#![allow(dead_code, reason = "only the codecs of this file are used")]

use bytes::BytesMut;
use fuzz::take_byte;
use libfuzzer_sys::fuzz_target;
use pintle_proto::raftpb::Message;

#[path = "../../crates/member/peer/src/codec.rs"]
mod codec;

use codec::{Decoder, Encoder, StreamType};

const FROM: u64 = 2;
const TO: u64 = 1;

fn has_consecutive_entries(message: &Message) -> bool {
    let mut next = message.index();
    message.entries.iter().all(|entry| {
        next = next.wrapping_add(1);
        entry.index() == next
    })
}

fuzz_target!(|data: &[u8]| {
    let mut rest = data;
    let stream_type =
        if take_byte(&mut rest) & 1 == 0 { StreamType::MsgApp } else { StreamType::Message };
    let chunk_len = usize::from(take_byte(&mut rest)).max(1);
    let (mut messages, mut chunked) = (Vec::new(), Vec::new());
    let result = Decoder::new(stream_type, FROM, TO).feed(rest, &mut messages);
    let mut decoder = Decoder::new(stream_type, FROM, TO);
    let chunked_result =
        rest.chunks(chunk_len).try_for_each(|chunk| decoder.feed(chunk, &mut chunked));
    assert_eq!(messages, chunked, "the result does not depend on the chunks");
    assert_eq!(result, chunked_result);

    // Decoded messages are unchanged after they are encoded again, if their entries have
    // consecutive indexes, which a compressed append relies on.
    let valid = messages.iter().take_while(|message| has_consecutive_entries(message)).count();
    messages.truncate(valid);
    let mut encoder = Encoder::new(stream_type);
    let mut encoded = BytesMut::new();
    for message in &messages {
        encoder.encode(message, &mut encoded);
        encoder.encode_heartbeat(&mut encoded);
    }
    let mut decoded = Vec::new();
    let result = Decoder::new(stream_type, FROM, TO).feed(&encoded, &mut decoded);
    result.expect("our own encoding is valid");
    assert_eq!(decoded.len(), messages.len());
    for (decoded, message) in decoded.iter().zip(&messages) {
        assert_eq!(decoded.entries, message.entries);
        assert_eq!((decoded.index(), decoded.term()), (message.index(), message.term()));
        assert_eq!(decoded.commit(), message.commit());
    }
});

//! Counts the events in watch responses without decoding them, so that the client needs less CPU
//! time than the server that it measures.

use anyhow::bail;

/// Field numbers of `etcdserverpb.WatchResponse`.
const CREATED: u64 = 3;
const CANCELED: u64 = 4;
const EVENTS: u64 = 11;
const PREFIX: usize = 5;

/// The messages found in a chunk of a response body.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct CountedEvents {
    pub(crate) created: bool,
    pub(crate) events: u64,
}

/// A parser for the response body of a watch, which can arrive in chunks of any size.
#[derive(Debug, Default)]
pub(crate) struct EventCounter {
    state: ParserState,
    /// The number of bytes left in the current message.
    message_remaining: usize,
    /// The varint that is being read.
    varint: u64,
    shift: u32,
}

#[derive(Debug, Clone, Copy)]
enum ParserState {
    /// The number of missing bytes of the message prefix.
    Prefix(usize),
    Tag,
    Varint {
        field: u64,
    },
    Length {
        field: u64,
    },
    Skip(usize),
}

impl Default for ParserState {
    fn default() -> Self {
        Self::Prefix(PREFIX)
    }
}

impl EventCounter {
    /// Parses the next chunk.
    pub(crate) fn count(&mut self, mut chunk: &[u8]) -> anyhow::Result<CountedEvents> {
        let mut counted = CountedEvents::default();
        while let Some((byte, rest)) = chunk.split_first() {
            if let ParserState::Skip(length) = self.state {
                let skipped = length.min(chunk.len());
                chunk = &chunk[skipped..];
                self.message_remaining = self.message_remaining.saturating_sub(skipped);
                self.state = if skipped < length {
                    ParserState::Skip(length - skipped)
                } else {
                    self.next_field()
                };
                continue;
            }
            chunk = rest;
            self.parse_byte(*byte, &mut counted)?;
        }
        Ok(counted)
    }

    fn next_field(&self) -> ParserState {
        if self.message_remaining == 0 { ParserState::default() } else { ParserState::Tag }
    }

    fn parse_byte(&mut self, byte: u8, counted: &mut CountedEvents) -> anyhow::Result<()> {
        if let ParserState::Prefix(remaining) = self.state {
            // The first byte is the compression flag.
            self.message_remaining = if remaining == PREFIX {
                0
            } else {
                self.message_remaining << 8 | usize::from(byte)
            };
            self.state =
                if remaining > 1 { ParserState::Prefix(remaining - 1) } else { self.next_field() };
            return Ok(());
        }
        self.message_remaining = self.message_remaining.saturating_sub(1);
        self.varint |= u64::from(byte & 0x7f).unbounded_shl(self.shift);
        self.shift += 7;
        if byte & 0x80 != 0 {
            return Ok(());
        }
        let varint = std::mem::take(&mut self.varint);
        self.shift = 0;
        self.state = match self.state {
            ParserState::Tag => match (varint >> 3, varint & 7) {
                (field, 0) => ParserState::Varint { field },
                (field, 2) => ParserState::Length { field },
                _ => bail!(
                    "a watch response has a field with the unexpected wire type {}",
                    varint & 7
                ),
            },
            ParserState::Varint { field } => {
                counted.created |= field == CREATED && varint != 0;
                if field == CANCELED && varint != 0 {
                    bail!("a watch was cancelled");
                }
                self.next_field()
            }
            ParserState::Length { field } => {
                counted.events += u64::from(field == EVENTS);
                let length = usize::try_from(varint)?;
                if length == 0 { self.next_field() } else { ParserState::Skip(length) }
            }
            ParserState::Prefix(_) | ParserState::Skip(_) => unreachable!("read before"),
        };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::{ResponseHeader, WatchResponse};
    use pintle_proto::mvccpb::{Event, KeyValue};

    use super::{CountedEvents, EventCounter};
    use crate::grpc::frame;

    #[test]
    fn counts_events_in_chunks_of_any_size() {
        let kv = KeyValue { key: "k".into(), value: vec![90; 300].into(), ..KeyValue::default() };
        let event = Event { kv: Some(kv), ..Event::default() };
        let header = Some(ResponseHeader { revision: 1 << 40, ..ResponseHeader::default() });
        let created = WatchResponse { header, watch_id: 300, created: true, ..Default::default() };
        let events = WatchResponse { events: vec![event, Event::default()], ..created.clone() };
        let events = WatchResponse { created: false, ..events };
        let body = [frame(&created), frame(&events), frame(&events)].concat();
        for size in [1, 2, 7, 100, 1000, body.len()] {
            let mut counter = EventCounter::default();
            let mut total = CountedEvents::default();
            for chunk in body.chunks(size) {
                let counted = counter.count(chunk).expect("the body is valid");
                total.created |= counted.created;
                total.events += counted.events;
            }
            assert_eq!(total, CountedEvents { created: true, events: 4 }, "{size}");
        }
    }

    #[test]
    fn a_cancelled_watch_is_an_error() {
        let cancelled = WatchResponse { canceled: true, ..WatchResponse::default() };
        assert!(EventCounter::default().count(&frame(&cancelled)).is_err());
    }
}

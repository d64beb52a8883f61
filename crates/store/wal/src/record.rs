//! Encoding of records: frames, the crc chain, and hand-written protobuf for entries and hard
//! states, which are on the hot path.

use pintle_proto::raftpb::{EntryType, HardState};

/// An entry to append, with borrowed data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryRef<'a> {
    pub kind: EntryType,
    pub term: u64,
    pub index: u64,
    pub data: &'a [u8],
}

impl<'a> From<&'a pintle_proto::raftpb::Entry> for EntryRef<'a> {
    fn from(entry: &'a pintle_proto::raftpb::Entry) -> Self {
        Self { kind: entry.r#type(), term: entry.term(), index: entry.index(), data: entry.data() }
    }
}

/// The type of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RecordType {
    /// An encoded `etcdserverpb.Metadata` with the member and cluster ID, at the start of each
    /// segment.
    Metadata,
    /// A `raftpb.Entry`.
    Entry,
    /// A `raftpb.HardState`.
    State,
    /// The running crc at this point, without data.
    Crc,
    /// A `walpb.Snapshot`.
    Snapshot,
    /// A type number that no etcd version writes.
    Unknown(i64),
}

impl From<i64> for RecordType {
    fn from(number: i64) -> Self {
        match number {
            1 => RecordType::Metadata,
            2 => RecordType::Entry,
            3 => RecordType::State,
            4 => RecordType::Crc,
            5 => RecordType::Snapshot,
            other => RecordType::Unknown(other),
        }
    }
}

const METADATA: u8 = 1;
const ENTRY: u8 = 2;
const STATE: u8 = 3;
const CRC: u8 = 4;
const SNAPSHOT: u8 = 5;

/// The size of the length field in front of each record.
pub(crate) const FRAME_HEADER_BYTES: usize = 8;

/// The capacity in bytes that the buffer keeps after a batch.
const MAX_KEPT_CAPACITY: usize = 128 << 10;

/// Encodes records into one buffer and maintains the running crc.
#[derive(Debug)]
pub(crate) struct Encoder {
    buf: Vec<u8>,
    crc: u32,
}

impl Encoder {
    pub(crate) fn new(crc: u32) -> Self {
        Self { buf: Vec::new(), crc }
    }

    /// Returns the frames that were encoded since the last [`Encoder::clear`].
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buf
    }

    pub(crate) fn clear(&mut self) {
        self.buf.clear();
        self.buf.shrink_to(MAX_KEPT_CAPACITY);
    }

    pub(crate) fn encode_metadata(&mut self, metadata: &[u8]) {
        self.record(METADATA, &[], metadata);
    }

    pub(crate) fn encode_entry(&mut self, entry: &EntryRef<'_>) {
        let mut head = ProtoFields::new();
        if entry.kind != EntryType::EntryNormal {
            head.field(1, entry.kind as u64);
        }
        head.field(2, entry.term);
        head.field(3, entry.index);
        if !entry.data.is_empty() {
            head.varint(4 << 3 | 2);
            head.varint(entry.data.len() as u64);
        }
        self.record(ENTRY, head.bytes(), entry.data);
    }

    pub(crate) fn encode_state(&mut self, state: &HardState) {
        let mut head = ProtoFields::new();
        let fields = [(1, state.term), (2, state.vote), (3, state.commit)];
        for (number, value) in fields {
            if let Some(value) = value {
                head.field(number, value);
            }
        }
        self.record(STATE, head.bytes(), &[]);
    }

    pub(crate) fn encode_snapshot(&mut self, encoded: &[u8]) {
        self.record(SNAPSHOT, &[], encoded);
    }

    /// Encodes a crc record, from which a reader can start.
    pub(crate) fn encode_crc(&mut self) {
        self.frame(CRC, &[], &[]);
    }

    /// Encodes a record whose data is `head` followed by `tail`, and updates the running crc.
    fn record(&mut self, kind: u8, head: &[u8], tail: &[u8]) {
        self.crc = crc32c::crc32c_append(crc32c::crc32c_append(self.crc, head), tail);
        self.frame(kind, head, tail);
    }

    fn frame(&mut self, kind: u8, head: &[u8], tail: &[u8]) {
        let data_len = head.len() + tail.len();
        let mut fields = ProtoFields::new();
        fields.field(1, u64::from(kind));
        fields.field(2, u64::from(self.crc));
        if data_len > 0 {
            fields.varint(3 << 3 | 2);
            fields.varint(data_len as u64);
        }
        let len = fields.bytes().len() + data_len;
        let padding = len.next_multiple_of(8) - len;
        let mut field = len as u64;
        if padding > 0 {
            field |= (0x80 | padding as u64) << 56;
        }
        self.buf.reserve(FRAME_HEADER_BYTES + len + padding);
        self.buf.extend_from_slice(&field.to_le_bytes());
        self.buf.extend_from_slice(fields.bytes());
        self.buf.extend_from_slice(head);
        self.buf.extend_from_slice(tail);
        self.buf.resize(self.buf.len() + padding, 0);
    }
}

/// A buffer on the stack for at most four protobuf fields of at most 11 bytes each.
struct ProtoFields {
    bytes: [u8; 44],
    len: usize,
}

impl ProtoFields {
    fn new() -> Self {
        Self { bytes: [0; 44], len: 0 }
    }

    fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    fn field(&mut self, number: u64, value: u64) {
        self.varint(number << 3);
        self.varint(value);
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.push(value as u8);
    }

    fn push(&mut self, byte: u8) {
        self.bytes[self.len] = byte;
        self.len += 1;
    }
}

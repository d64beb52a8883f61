//! Decoding of records: frames, the crc chain, and the distinction between torn records and records
//! whose bytes changed later.

#![deny(clippy::unwrap_used, clippy::expect_used, clippy::indexing_slicing)]

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use pintle_env::{Access, Disk, File};
use pintle_proto::{Message, walpb};

use crate::error::Error;
use crate::record::{FRAME_HEADER_BYTES, RecordType};
use crate::segment::{self, SegmentFile};

/// The unit that a disk writes atomically.
const SECTOR_BYTES: u64 = 512;
const READ_BUFFER_BYTES: usize = 256 << 10;

/// A record with a valid crc.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub kind: RecordType,
    pub crc: u32,
    pub data: Bytes,
}

/// Reads the records of consecutive segments as one sequence.
#[derive(Debug, Clone)]
pub struct Decoder {
    /// The segments left to read. The first is the current one; the last one stays after its end.
    segments: VecDeque<Segment>,
    /// The offset in the current segment at which the last valid record ends.
    offset: u64,
    /// The length of the longest record read from the current segment, in bytes.
    longest_record: u64,
    crc: u32,
    /// The offset of the last valid record, and the running crc before it.
    last_start: (u64, u32),
}

/// The start of a record, from which its segment can be read again.
#[derive(Debug, Clone)]
pub(crate) struct RecordPosition {
    segment: Segment,
    /// The number of segments from this one on.
    segments_left: usize,
    pub(crate) offset: u64,
    crc: u32,
}

impl RecordPosition {
    pub(crate) fn is_in_current_segment(&self, decoder: &Decoder) -> bool {
        self.segments_left == decoder.segments.len()
    }

    /// Returns a decoder of the records from here up to an offset. The file may have been
    /// truncated behind them.
    pub(crate) fn decoder(&self, end: u64) -> Decoder {
        let mut decoder = Decoder::new([Segment { len: end, ..self.segment.clone() }].into());
        decoder.continue_at(self.offset, self.crc);
        decoder
    }
}

#[derive(Debug, Clone)]
struct Segment {
    name: String,
    len: u64,
    source: Source,
}

#[derive(Debug, Clone)]
enum Source {
    Bytes(Bytes),
    File { file: Arc<dyn File>, window: Vec<u8>, start: u64 },
}

impl Decoder {
    fn new(segments: VecDeque<Segment>) -> Self {
        Self { segments, offset: 0, longest_record: 0, crc: 0, last_start: (0, 0) }
    }

    /// Opens the newest segments of a directory that have no gap between them. It takes no locks,
    /// so the log may be in use.
    pub fn open(disk: &dyn Disk, dir: &Path) -> Result<Self, Error> {
        Self::open_segments(disk, dir, &segment::newest_without_gap(segment::list(disk, dir)?))
    }

    /// Reads segments from memory. The names appear in errors only.
    pub fn from_bytes(segments: impl IntoIterator<Item = (String, Bytes)>) -> Self {
        let segments = segments.into_iter().map(|(name, bytes)| Segment {
            name,
            len: bytes.len() as u64,
            source: Source::Bytes(bytes),
        });
        Self::new(segments.collect())
    }

    pub(crate) fn open_segments(
        disk: &dyn Disk,
        dir: &Path,
        names: &[SegmentFile],
    ) -> Result<Self, Error> {
        let mut files = Vec::with_capacity(names.len());
        for found in names {
            let path = dir.join(&found.name);
            let file = disk.open(&path, Access::Read).map_err(Error::io("open", &path))?;
            files.push((found.name.clone(), file));
        }
        Self::from_files(dir, files)
    }

    /// Reads open segments. The directory and the names appear in errors only.
    pub fn from_files(
        dir: &Path,
        files: impl IntoIterator<Item = (String, Arc<dyn File>)>,
    ) -> Result<Self, Error> {
        let mut segments = VecDeque::new();
        for (name, file) in files {
            let len = file.len().map_err(Error::io("read the length of", &dir.join(&name)))?;
            let source = Source::File { file, window: Vec::new(), start: 0 };
            segments.push_back(Segment { name, len, source });
        }
        Ok(Self::new(segments))
    }

    /// Returns the offset in the current segment at which the last valid record ends.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns the length of the longest record read from the current segment, in bytes.
    pub(crate) fn longest_record(&self) -> u64 {
        self.longest_record
    }

    /// Moves to the start of a record of the current segment, with the running crc before it.
    pub(crate) fn continue_at(&mut self, offset: u64, crc: u32) {
        (self.offset, self.crc) = (offset, crc);
    }

    /// Returns the position of the record that [`Decoder::next`] has just returned.
    pub(crate) fn last_record(&self) -> Option<RecordPosition> {
        let Segment { name, len, source } = self.segments.front()?;
        let source = match source {
            Source::Bytes(bytes) => Source::Bytes(bytes.clone()),
            Source::File { file, .. } => {
                Source::File { file: Arc::clone(file), window: Vec::new(), start: 0 }
            }
        };
        let segment = Segment { name: name.clone(), len: *len, source };
        let (offset, crc) = self.last_start;
        Some(RecordPosition { segment, segments_left: self.segments.len(), offset, crc })
    }

    /// Returns the running crc.
    pub fn crc(&self) -> u32 {
        self.crc
    }

    /// Returns the name of the current segment; after the end, that of the last one.
    pub fn segment(&self) -> &str {
        self.segments.front().map_or("", |segment| &segment.name)
    }

    /// Returns the next record, or `None` at the clean end of the log.
    #[expect(clippy::should_implement_trait, reason = "after an error there is no next record")]
    pub fn next(&mut self) -> Result<Option<Record>, Error> {
        let Some((body_len, padding)) = self.next_frame()? else { return Ok(None) };
        self.last_start = (self.offset, self.crc);
        let frame_len = (body_len + padding) as usize;
        let frame = self.read(self.offset + FRAME_HEADER_BYTES as u64, frame_len)?;
        let body = frame.slice(..(body_len as usize).min(frame.len()));
        let record = match walpb::Record::decode(body) {
            Ok(record) => record,
            Err(_) if self.is_torn(&frame) => return Err(self.unexpected_eof()),
            Err(source) => return Err(self.decode_error("a record", source)),
        };
        let kind = RecordType::from(record.r#type.unwrap_or_default());
        let crc = record.crc.unwrap_or_default();
        let data = record.data.unwrap_or_default();
        if kind == RecordType::Crc {
            // A running crc of 0 means that the chain starts here.
            if self.crc != 0 && self.crc != crc {
                return Err(self.crc_mismatch());
            }
            self.crc = crc;
        } else {
            let running = crc32c::crc32c_append(self.crc, &data);
            if running != crc {
                return Err(match self.is_torn(&frame) {
                    true => self.unexpected_eof(),
                    false => self.crc_mismatch(),
                });
            }
            self.crc = running;
        }
        let len = (FRAME_HEADER_BYTES + frame_len) as u64;
        self.offset += len;
        self.longest_record = self.longest_record.max(len);
        Ok(Some(Record { kind, crc, data }))
    }

    /// Fails if the current segment has data after its last valid record.
    pub(crate) fn check_rest_is_zero(&mut self) -> Result<(), Error> {
        let len = self.segments.front().map_or(0, |segment| segment.len);
        let zeros = vec![0; READ_BUFFER_BYTES];
        for offset in (self.offset..len).step_by(READ_BUFFER_BYTES) {
            let chunk_len = (len - offset).min(READ_BUFFER_BYTES as u64) as usize;
            if !zeros.starts_with(&self.read(offset, chunk_len)?) {
                return Err(self.unexpected_eof());
            }
        }
        Ok(())
    }

    /// Returns the lengths of the next record and of its padding, or `None` at the end of the log.
    fn next_frame(&mut self) -> Result<Option<(u64, u64)>, Error> {
        loop {
            let Some(segment) = self.segments.front() else { return Ok(None) };
            let left = segment.len.saturating_sub(self.offset);
            let field = match left {
                0 => 0,
                _ if left < FRAME_HEADER_BYTES as u64 => return Err(self.unexpected_eof()),
                _ => {
                    let header = self.read(self.offset, FRAME_HEADER_BYTES)?;
                    u64::from_le_bytes(header.as_ref().try_into().unwrap_or_default())
                }
            };
            if field == 0 {
                // The end of the file, or preallocated space that is not used yet.
                if self.segments.len() == 1 {
                    return Ok(None);
                }
                self.segments.pop_front();
                self.offset = 0;
                self.longest_record = 0;
                continue;
            }
            let body = field & (u64::MAX >> 8);
            let padding = if field >> 63 == 1 { field >> 56 & 7 } else { 0 };
            if body + padding > left - FRAME_HEADER_BYTES as u64 {
                return Err(self.unexpected_eof());
            }
            return Ok(Some((body, padding)));
        }
    }

    /// Reads bytes of the current segment. The caller has checked that they are within it.
    fn read(&mut self, offset: u64, len: usize) -> Result<Bytes, Error> {
        let eof = || Error::UnexpectedEof { segment: String::new(), offset };
        let segment = self.segments.front_mut().ok_or_else(eof)?;
        segment.read(offset, len)
    }

    /// Returns whether an invalid frame is torn. It is if it lies in the last segment and one of
    /// its sectors still has only the zeros of the preallocated space.
    fn is_torn(&self, frame: &[u8]) -> bool {
        if self.segments.len() != 1 {
            return false;
        }
        let start = self.offset + FRAME_HEADER_BYTES as u64;
        let in_first = ((SECTOR_BYTES - start % SECTOR_BYTES) as usize).min(frame.len());
        let (first, rest) = frame.split_at(in_first);
        let is_zero = |sector: &[u8]| sector.iter().all(|byte| *byte == 0);
        (!first.is_empty() && is_zero(first)) || rest.chunks(SECTOR_BYTES as usize).any(is_zero)
    }

    fn position(&self) -> (String, u64) {
        (self.segment().to_owned(), self.offset)
    }

    pub(crate) fn unexpected_eof(&self) -> Error {
        let (segment, offset) = self.position();
        Error::UnexpectedEof { segment, offset }
    }

    fn crc_mismatch(&self) -> Error {
        let (segment, offset) = self.position();
        Error::Crc { segment, offset }
    }

    /// Returns the error for a message at the current offset that cannot be decoded.
    pub(crate) fn decode_error(
        &self,
        what: &'static str,
        source: pintle_proto::DecodeError,
    ) -> Error {
        let (segment, offset) = self.position();
        Error::Decode { what, segment, offset, source }
    }

    pub(crate) fn unknown_type(&self, kind: i64) -> Error {
        let (segment, offset) = self.position();
        Error::UnknownRecordType { kind, segment, offset }
    }
}

impl Segment {
    fn read(&mut self, offset: u64, len: usize) -> Result<Bytes, Error> {
        let (file, window, start) = match &mut self.source {
            Source::Bytes(bytes) => {
                let start = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
                let end = start.saturating_add(len).min(bytes.len());
                return Ok(bytes.slice(start..end));
            }
            Source::File { file, window, start } => (file, window, start),
        };
        let failed = |source| Error::Io { action: "read", path: self.name.clone().into(), source };
        if len > READ_BUFFER_BYTES {
            let mut bytes = vec![0; len];
            file.read_exact_at(&mut bytes, offset).map_err(failed)?;
            return Ok(bytes.into());
        }
        let within = |start: u64| usize::try_from(offset.checked_sub(start)?).ok();
        let cached = within(*start).and_then(|at| window.get(at..at.checked_add(len)?));
        if let Some(cached) = cached {
            return Ok(Bytes::copy_from_slice(cached));
        }
        let size = (self.len.saturating_sub(offset)).min(READ_BUFFER_BYTES as u64) as usize;
        window.resize(size, 0);
        *start = offset;
        file.read_exact_at(window, offset).map_err(failed)?;
        Ok(Bytes::copy_from_slice(window.get(..len).unwrap_or_default()))
    }
}

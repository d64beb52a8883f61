//! Recognizes the format of a file, and reads it without keeping it in memory.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use serde::de::DeserializeSeed as _;

use super::foreign::{ConsulKey, EtcdctlReply, List};
use super::{Encoding, Item, Line, UNKNOWN_ENCODING, map};
use crate::input::{RAISE_LIMIT, max_text_bytes};

/// The part of a file in which its first field begins.
const START_BYTES: u64 = 4096;
const MAP_ADVICE: &str = ". For a map of keys to values, use `pintle import --map`";

/// The flags that say how a file is read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadOptions {
    /// `--map`.
    pub(crate) is_map: bool,
    /// `--encoding`.
    pub(crate) encoding: Option<Encoding>,
    /// The size of the largest request. It limits the text of each key, and not that of the file.
    pub(crate) max_request_bytes: usize,
}

/// Passes the parts of a file to `take`, each with the line in which it ends. The error, which may
/// be one of `take`, begins with its line.
pub(crate) fn read(
    file: impl Read,
    ReadOptions { is_map, encoding: given, max_request_bytes }: ReadOptions,
    mut take: impl FnMut(u64, Item) -> Result<(), String>,
) -> Result<(), String> {
    // PowerShell writes UTF-16 for `>`.
    let mut file = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file);
    if is_map {
        return map::read(file, take);
    }
    let mut start = Vec::new();
    file.by_ref()
        .take(START_BYTES)
        .read_to_end(&mut start)
        .map_err(|it| pintle_goformat::os_error_text(&it))?;
    let max_bytes = max_text_bytes(max_request_bytes);
    let (line, room) = (Cell::new(1), Cell::new(max_bytes));
    let text = BufReader::new(start.chain(file));
    let text = CountingReader { text, line: &line, room: &room, last_byte: 0 };
    let mut json = serde_json::Deserializer::from_reader(text);
    // The parser reads on after an error, so the line is noted here.
    let failed_line = Cell::new(None);
    let mut take = |item: Result<Item, String>| {
        room.set(max_bytes);
        item.and_then(|item| take(line.get(), item))
            .inspect_err(|_| failed_line.set(Some(line.get())))
    };
    let first_field = start.split(|byte| *byte == b'"').nth(1);
    let mut may_be_map = false;
    let read = match (start.trim_ascii_start().first(), first_field) {
        (None, _) => return Err("the file is empty".to_owned()),
        (Some(b'['), _) => {
            let mut pass = |key: ConsulKey| key.pass(given, &mut take);
            List(&mut pass).deserialize(&mut json).and_then(|()| json.end())
        }
        (Some(b'{'), Some(b"header" | b"kvs" | b"count")) => {
            EtcdctlReply { given, take: &mut take }.deserialize(&mut json).and_then(|()| json.end())
        }
        (Some(b'{'), _) => {
            may_be_map = true;
            read_lines(json.into_iter(), given, &mut take)
        }
        _ => {
            let kinds = "`export`, `get -w json` or `consul kv export`";
            return Err(format!("line 1: this is not the JSON of {kinds}{MAP_ADVICE}"));
        }
    };
    read.map_err(|error| {
        let text = error.to_string();
        let text = text.rsplit_once(" at line ").map_or(&*text, |(text, _)| text);
        // The column 0 stands for the line break before it.
        let of_parser =
            (error.line() > 0).then(|| (error.line() - usize::from(error.column() == 0)) as u64);
        let has_other_fields = may_be_map && error.is_data() && of_parser.is_some();
        let advice = if has_other_fields { MAP_ADVICE } else { "" };
        format!("line {}: {text}{advice}", failed_line.get().or(of_parser).unwrap_or(line.get()))
    })
}

/// Reads exports, and lines with keys outside of them. Those are text by default, unless all their
/// keys are valid base64, as after `get -w json | jq -c '.kvs[] | {key, value}'`.
fn read_lines(
    lines: impl Iterator<Item = serde_json::Result<Line>>,
    given: Option<Encoding>,
    take: &mut impl FnMut(Result<Item, String>) -> Result<(), String>,
) -> serde_json::Result<()> {
    const CUT_OFF: &str = r#"the export is incomplete: its last line, {"end":true}, is missing"#;
    const IS_TEXT: &str = "an export shows its own encoding: leave out --encoding";
    let encoding = given.unwrap_or(Encoding::Text);
    let (mut is_in_export, mut is_ambiguous) = (false, given.is_none());
    for line in lines {
        let line = line?;
        is_ambiguous = is_ambiguous && line.has_key_like_base64();
        let item = line.into_item(encoding);
        match item {
            Ok(Item::Header(_)) if encoding != Encoding::Text => {
                return Err(serde::de::Error::custom(IS_TEXT));
            }
            Ok(Item::Header(_)) if is_in_export => break,
            Ok(Item::Header(_)) => is_in_export = true,
            Ok(Item::End) => is_in_export = false,
            _ => {}
        }
        take(item).map_err(serde::de::Error::custom)?;
    }
    match (is_in_export, is_ambiguous) {
        (true, _) => Err(serde::de::Error::custom(CUT_OFF)),
        (_, true) => Err(serde::de::Error::custom(UNKNOWN_ENCODING)),
        _ => Ok(()),
    }
}

/// Passes a text on byte by byte, as the parser reads it, and notes the line of the last one.
struct CountingReader<'a, R> {
    text: R,
    line: &'a Cell<u64>,
    /// The number of bytes within which the next part of the file must end. The parser keeps a
    /// whole part in memory.
    room: &'a Cell<usize>,
    last_byte: u8,
}

impl<R: BufRead> Read for CountingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some((&byte, first)) = self.text.fill_buf()?.first().zip(buffer.first_mut()) else {
            return Ok(0);
        };
        let Some(room) = self.room.get().checked_sub(1) else {
            return Err(io::Error::other(format!(
                "the entry is too large for a request; {RAISE_LIMIT}"
            )));
        };
        self.room.set(room);
        self.text.consume(1);
        if self.last_byte == b'\n' || (self.last_byte == b'\r' && byte != b'\n') {
            self.line.set(self.line.get() + 1);
        }
        (*first, self.last_byte) = (byte, byte);
        Ok(1)
    }
}

//! Recognizes the format of a file, and reads it without keeping it in memory.

use std::cell::Cell;
use std::io::{self, BufRead, BufReader, Read};

use encoding_rs_io::DecodeReaderBytesBuilder;
use serde::de::DeserializeSeed as _;

use super::foreign::{ConsulKey, EtcdctlReply, List};
use super::{Item, Line};

/// The part of a file in which its first field begins.
const START_BYTES: u64 = 4096;

/// Passes the parts of a file to `take`, each with the line in which it ends. The error, which may
/// be one of `take`, begins with its line.
pub(crate) fn read(
    file: impl Read,
    mut take: impl FnMut(u64, Item) -> Result<(), String>,
) -> Result<(), String> {
    // PowerShell writes UTF-16 for `>`.
    let mut file = DecodeReaderBytesBuilder::new().utf8_passthru(true).strip_bom(true).build(file);
    let mut start = Vec::new();
    file.by_ref()
        .take(START_BYTES)
        .read_to_end(&mut start)
        .map_err(|it| pintle_goformat::os_error_text(&it))?;
    let line = Cell::new(1);
    let text = LineCounter { text: BufReader::new(start.chain(file)), line: &line, last_byte: 0 };
    let mut json = serde_json::Deserializer::from_reader(text);
    // The parser reads on after an error, so the line is noted here.
    let failed_line = Cell::new(None);
    let mut take = |item: Result<Item, String>| {
        item.and_then(|item| take(line.get(), item))
            .inspect_err(|_| failed_line.set(Some(line.get())))
    };
    let first_field = start.split(|byte| *byte == b'"').nth(1);
    let read = match (start.trim_ascii_start().first(), first_field) {
        (None, _) => return Err("the file is empty".to_owned()),
        (Some(b'['), _) => {
            List::new(ConsulKey::pass, &mut take).deserialize(&mut json).and_then(|()| json.end())
        }
        (Some(b'{'), Some(b"header" | b"kvs" | b"count")) => {
            EtcdctlReply(&mut take).deserialize(&mut json).and_then(|()| json.end())
        }
        (Some(b'{'), _) => read_lines(json.into_iter(), &mut take),
        _ => {
            return Err(
                "line 1: this is not the JSON of `export`, `get -w json` or `consul kv export`"
                    .to_owned(),
            );
        }
    };
    read.map_err(|error| {
        let text = error.to_string();
        let text = text.rsplit_once(" at line ").map_or(&*text, |(text, _)| text);
        // The column 0 stands for the line break before it.
        let of_parser =
            (error.line() > 0).then(|| (error.line() - usize::from(error.column() == 0)) as u64);
        format!("line {}: {text}", failed_line.get().or(of_parser).unwrap_or(line.get()))
    })
}

fn read_lines(
    lines: impl Iterator<Item = serde_json::Result<Line>>,
    take: &mut impl FnMut(Result<Item, String>) -> Result<(), String>,
) -> serde_json::Result<()> {
    const CUT_OFF: &str = r#"the export is incomplete: its last line, {"end":true}, is missing"#;
    let mut is_in_export = false;
    for line in lines {
        let item = line?.into_item();
        match item {
            Ok(Item::Header(_)) if is_in_export => break,
            Ok(Item::Header(_)) => is_in_export = true,
            Ok(Item::End) => is_in_export = false,
            _ => {}
        }
        take(item).map_err(serde::de::Error::custom)?;
    }
    if is_in_export { Err(serde::de::Error::custom(CUT_OFF)) } else { Ok(()) }
}

/// Passes a text on byte by byte, as the parser reads it, and notes the line of the last one.
struct LineCounter<'a, R> {
    text: R,
    line: &'a Cell<u64>,
    last_byte: u8,
}

impl<R: BufRead> Read for LineCounter<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some((&byte, first)) = self.text.fill_buf()?.first().zip(buffer.first_mut()) else {
            return Ok(0);
        };
        self.text.consume(1);
        if self.last_byte == b'\n' || (self.last_byte == b'\r' && byte != b'\n') {
            self.line.set(self.line.get() + 1);
        }
        (*first, self.last_byte) = (byte, byte);
        Ok(1)
    }
}

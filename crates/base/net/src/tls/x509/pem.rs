//! PEM files, read as Go's `encoding/pem` does: text around the blocks is ignored, and so are
//! blocks that are damaged. A file in which Go finds no block at all is read again, without the
//! marks that editors leave.

use base64::Engine as _;
use base64::alphabet::STANDARD;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};

const BEGIN: &[u8] = b"-----BEGIN ";
const END: &[u8] = b"-----END ";
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true),
);

/// The blocks of a PEM file. It has no `Debug`, since they may be secret.
pub(in crate::tls) struct PemFile {
    pub(in crate::tls) blocks: Vec<Block>,
    /// The number of the first line that has a `BEGIN` mark, but starts no valid block.
    damaged_line: Option<usize>,
}

pub(in crate::tls) struct Block {
    /// The text after `BEGIN`, such as `CERTIFICATE`.
    pub(in crate::tls) label: String,
    /// Whether it has lines such as `Proc-Type: 4,ENCRYPTED`.
    pub(in crate::tls) has_headers: bool,
    pub(in crate::tls) der: Vec<u8>,
}

impl PemFile {
    pub(in crate::tls) fn parse(file: &[u8]) -> PemFile {
        let pem = Self::parse_as_go(file);
        if !pem.blocks.is_empty() {
            return pem;
        }
        Some(Self::parse_as_go(tidy(file).as_bytes()))
            .filter(|it| !it.blocks.is_empty())
            .unwrap_or(pem)
    }

    fn parse_as_go(file: &[u8]) -> PemFile {
        let lines: Vec<&[u8]> = file.split_inclusive(|byte| *byte == b'\n').map(trim_end).collect();
        let mut pem = PemFile { blocks: Vec::new(), damaged_line: None };
        for (at, _) in lines.iter().enumerate().filter(|(_, line)| contains(line, BEGIN)) {
            match block(&lines[at..]) {
                Some(block) => pem.blocks.push(block),
                None => _ = pem.damaged_line.get_or_insert(at + 1),
            }
        }
        pem
    }

    /// Describes the first damaged block, with the remedy.
    pub(in crate::tls) fn damage(&self) -> Option<String> {
        Some(format!(
            "the PEM block in line {} is damaged and is ignored; save the file without a byte \
             order mark, with BEGIN and END on lines of their own, not indented",
            self.damaged_line?
        ))
    }

    /// Returns the message for a file that lacks a block with this content.
    pub(in crate::tls) fn lacks(&self, content: &str) -> String {
        let labels: Vec<&str> = self.blocks.iter().map(|block| block.label.as_str()).collect();
        let reason = self.damage().unwrap_or_else(|| match labels.is_empty() {
            true => "it must be a PEM file, in ASCII or UTF-8".to_owned(),
            false => format!("it has only {}", labels.join(", ")),
        });
        format!("no {content} in it: {reason}")
    }
}

/// Removes a byte order mark and indentation, and adds the line breaks that Go misses.
fn tidy(file: &[u8]) -> String {
    let text = String::from_utf8_lossy(file).replace("----------BEGIN ", "-----\n-----BEGIN ");
    let lines = text.trim_start_matches('\u{feff}').split(['\r', '\n']).map(str::trim);
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns whether the last block of a file has no end, as while the file is being written.
pub(in crate::tls) fn ends_within_block(file: &[u8]) -> bool {
    let last_begin = file.windows(BEGIN.len()).rposition(|part| part == BEGIN);
    last_begin.is_some_and(|at| PemFile::parse(&file[at..]).blocks.is_empty())
}

/// Parses the block that starts in the first line.
fn block(lines: &[&[u8]]) -> Option<Block> {
    let (first, rest) = lines.split_first()?;
    let label_and_dashes = first.strip_prefix(BEGIN)?;
    let label = String::from_utf8_lossy(label_and_dashes.strip_suffix(b"-----")?).into_owned();
    let end = rest.iter().position(|line| line.starts_with(END) || contains(line, BEGIN))?;
    if rest[end].strip_prefix(END)? != label_and_dashes {
        return None;
    }
    let headers = rest[..end].iter().take_while(|line| line.contains(&b':')).count();
    let mut text = rest[headers..end].concat();
    text.retain(|byte| !b" \t\r".contains(byte));
    Some(Block { label, has_headers: headers > 0, der: BASE64.decode(text).ok()? })
}

/// Removes the line break, and blanks before it.
fn trim_end(line: &[u8]) -> &[u8] {
    let mut line = line.strip_suffix(b"\r\n").or(line.strip_suffix(b"\n")).unwrap_or(line);
    while let [rest @ .., b' ' | b'\t'] = line {
        line = rest;
    }
    line
}

fn contains(text: &[u8], part: &[u8]) -> bool {
    text.windows(part.len()).any(|window| window == part)
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN A-----\nYWJj\nZA==\n-----END A-----\n";

    #[test]
    fn text_around_blocks_and_blanks_are_ignored() {
        for text in [
            format!("subject=CN = a\n\n{BLOCK}the end"),
            BLOCK.replace('\n', " \t\r\n"),
            BLOCK.replace("YWJj\n", "Comment: a\n\n  YW Jj"),
            BLOCK.trim_end().to_owned(),
            BLOCK.replace('\n', "\r"),
            format!("\u{feff}  {BLOCK}"),
        ] {
            let pem = PemFile::parse(text.as_bytes());
            let blocks: Vec<_> = pem.blocks.iter().map(|it| (&*it.label, &*it.der)).collect();
            assert_eq!((blocks, pem.damaged_line), (vec![("A", &b"abcd"[..])], None), "{text}");
            assert!(!ends_within_block(text.as_bytes()), "{text}");
        }
    }

    #[test]
    fn damaged_blocks_are_skipped_and_named() {
        for damaged in [
            format!("\u{feff}{BLOCK}"),
            format!(" {BLOCK}"),
            BLOCK.replace("END A", "END B"),
            BLOCK.replace("==", ""),
            BLOCK.replace("-----END A-----\n", ""),
        ] {
            let pem = PemFile::parse(format!("{BLOCK}{damaged}{BLOCK}").as_bytes());
            assert_eq!((pem.blocks.len(), pem.damaged_line), (2, Some(5)), "{damaged}");
        }
        assert!(ends_within_block(format!("{BLOCK}{}", &BLOCK[..35]).as_bytes()));
    }
}

//! Keeps keys and values from changing what a terminal shows.

use std::io::{self, IsTerminal, Write};

/// Returns a writer that shows control codes as text if it leads to a terminal.
pub fn escape_if_terminal(output: impl Write + IsTerminal + 'static) -> Box<dyn Write> {
    if output.is_terminal() { Box::new(Escaping(output)) } else { Box::new(output) }
}

/// Escapes characters as JSON does, so that JSON stays valid.
struct Escaping<W>(W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut text = String::with_capacity(bytes.len());
        for chunk in bytes.utf8_chunks() {
            for letter in chunk.valid().chars() {
                let reorders_text =
                    matches!(letter, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
                match letter {
                    '\n' | '\t' => text.push(letter),
                    _ if letter.is_control() || reorders_text => {
                        text += &format!("\\u{:04x}", u32::from(letter))
                    }
                    _ => text.push(letter),
                }
            }
            text.extend(chunk.invalid().iter().map(|byte| format!("\\x{byte:02x}")));
        }
        self.0.write_all(text.as_bytes()).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

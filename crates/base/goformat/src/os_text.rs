//! Text from the operating system in messages.

use std::ffi::OsStr;
use std::io;

/// Returns the text in quotes for a message. Bytes that are not valid UTF-8 are written as `\xE9`.
pub fn quoted(text: &OsStr) -> String {
    text.to_str().map_or_else(|| format!("{text:?}"), |text| format!("{text:?}"))
}

/// Returns an operating system error as Go formats it: without its number, and with the first
/// letter in lower case.
pub fn os_error_text(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split_once(" (os error").map_or(text.as_str(), |(text, _)| text);
    let mut marks = text.chars();
    marks.next().map_or_else(String::new, |first| first.to_lowercase().chain(marks).collect())
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::os_error_text;

    #[test]
    fn formats_operating_system_errors_as_go_does() {
        for (number, text) in [(2, "no such file or directory"), (111, "connection refused")] {
            assert_eq!(os_error_text(&io::Error::from_raw_os_error(number)), text);
        }
    }

    #[test]
    fn names_in_an_error_keep_their_case() {
        assert_eq!(os_error_text(&io::Error::other("Cannot use /Backup")), "cannot use /Backup");
    }
}

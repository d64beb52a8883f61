//! Text from the operating system: arguments and variables, which need not be valid UTF-8, and
//! errors.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;

/// Splits `--name=value`. A name that is not valid UTF-8 is returned with replacement characters,
/// so that it equals no flag.
pub fn split_flag(argument: &OsStr) -> (Cow<'_, str>, Option<&OsStr>) {
    let mut parts = argument.as_bytes().splitn(2, |byte| *byte == b'=');
    let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
    (name, parts.next().map(OsStr::from_bytes))
}

/// Splits a list at its commas.
pub fn split_list(text: &OsStr) -> Vec<OsString> {
    text.as_bytes().split(|byte| *byte == b',').map(|part| OsStr::from_bytes(part).into()).collect()
}

/// Returns the text in quotes for a message. Bytes that are not valid UTF-8 are written as `\xE9`.
pub fn quoted(text: &OsStr) -> String {
    text.to_str().map_or_else(|| format!("{text:?}"), |text| format!("{text:?}"))
}

/// The error text for a value that is not valid UTF-8 although it is no path.
pub const NOT_UTF8: &str = "not valid UTF-8";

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

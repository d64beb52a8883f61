//! Arguments and variables, which need not be valid UTF-8.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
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

/// The error text for a value that is not valid UTF-8 although it is no path.
pub const NOT_UTF8: &str = "not valid UTF-8";

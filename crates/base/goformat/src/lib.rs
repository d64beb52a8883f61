//! Values as text, in the formats that etcd reads and prints.
//!
//! Numbers, booleans, durations and errors have the formats of Go's standard library. Sizes have
//! the format of etcd's output and log. [`FileText`] turns the bytes of a file into text.
//!
//! Invariant: no input leads to a panic.

mod duration;
mod file_text;
mod list;
mod number;
mod os_text;
mod size;

pub use duration::{GoDuration, ParseDurationError};
pub use file_text::{FileText, InvalidText};
pub use list::json_list;
pub use number::{ParseNumberError, parse_bool, parse_int, parse_uint};
pub use os_text::{os_error_text, quoted};
pub use size::{human_bytes, parse_bytes};

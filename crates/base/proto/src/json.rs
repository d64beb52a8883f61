//! Conversion of protobuf messages to and from JSON.
//!
//! ```text
//!   JSON --[Scanner: where a value ends]--> one value --[json_to_wire]--> wire form --> prost
//!   wire form --[wire_to_json]--> JSON
//! ```
//!
//! The format is protobuf's JSON as Go writes and reads it: field names as in the `.proto` file,
//! default values omitted, 64-bit numbers as strings, bytes in base64, enums by name. The
//! conversion between the encoded message and the text takes a single pass without intermediate
//! values, which keeps large responses cheap.
//!
//! [`wire_to_struct_json`] writes another form, which etcdctl prints, and
//! [`internal_raft_request_to_text`] writes protobuf's text format.
//!
//! Errors have the same texts as in Go: first those of `encoding/json`, which finds the end of the
//! value, then those of `protojson`, which converts it.

mod base64;
mod error;
mod from_wire;
mod number;
mod quote;
mod scan;
mod schema;
mod text;
mod to_wire;
mod token;

pub use base64::encode as encode_base64;
pub use base64::{Alphabet, base64_text, decode as decode_base64};
pub use error::Error;
pub use from_wire::{
    Escaping, MalformedMessage, WriteBytes, wire_to_json, wire_to_struct_json, write_base64,
    write_json_string,
};
pub use quote::{is_printable, quote};
pub use scan::Scanner;
pub use schema::{Enum, Field, Kind, Method, Schema, method, response_schema};
pub use text::{escape_octal, internal_raft_request_to_text};
pub use to_wire::json_to_wire;

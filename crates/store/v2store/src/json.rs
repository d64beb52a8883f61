//! Writing of JSON with the format of Go's `encoding/json`.

use std::fmt::Display;
use std::io::Write as _;

use pintle_proto::json::{Escaping, write_json_string};

use crate::UnixTime;

/// Appends a comma, unless it would follow the start of an object, and the name of a member.
pub(crate) fn write_name(out: &mut Vec<u8>, name: &str) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    write_json_string(name, Escaping::Html, out);
    out.push(b':');
}

pub(crate) fn write_string(out: &mut Vec<u8>, name: &str, value: &str) {
    write_name(out, name);
    write_json_string(value, Escaping::Html, out);
}

/// Appends a member whose value needs no quotes: a number, `true` or `null`.
pub(crate) fn write_number(out: &mut Vec<u8>, name: &str, value: impl Display) {
    write_name(out, name);
    write!(out, "{value}").expect("memory accepts all writes");
}

/// The members of a node in replies and events.
#[derive(Debug)]
pub(crate) struct NodeJson<'a> {
    pub(crate) key: &'a str,
    pub(crate) value: Option<&'a str>,
    pub(crate) is_directory: bool,
    pub(crate) expiration: Option<UnixTime>,
    pub(crate) ttl: i64,
    pub(crate) modified_index: u64,
    pub(crate) created_index: u64,
}

impl NodeJson<'_> {
    /// Appends the members before `nodes`.
    pub(crate) fn write_start(&self, out: &mut Vec<u8>) {
        out.push(b'{');
        if !self.key.is_empty() {
            write_string(out, "key", self.key);
        }
        if let Some(value) = self.value {
            write_string(out, "value", value);
        }
        if self.is_directory {
            write_number(out, "dir", true);
        }
        if let Some(time) = self.expiration {
            write_string(out, "expiration", &time.to_string());
        }
        if self.ttl != 0 {
            write_number(out, "ttl", self.ttl);
        }
    }

    /// Appends the members after `nodes`.
    pub(crate) fn write_end(&self, out: &mut Vec<u8>) {
        if self.modified_index != 0 {
            write_number(out, "modifiedIndex", self.modified_index);
        }
        if self.created_index != 0 {
            write_number(out, "createdIndex", self.created_index);
        }
        out.push(b'}');
    }
}

//! Replies about keys. Pass the reply itself to [`Style::print`](crate::Style::print): those to a
//! range, put, delete and txn are [`Printable`].
//!
//! `get --keys-only` and `--count-only` need nothing else, since the server omits the rest. For
//! `get --print-value-only` there is [`Values`].

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::response_op::Response;
use pintle_proto::etcdserverpb::{DeleteRangeResponse, PutResponse, RangeResponse, TxnResponse};
use pintle_proto::json::WriteBytes;
use pintle_proto::mvccpb::KeyValue;

use crate::lease::id_text;
use crate::text::{self, field, header_fields, quote};
use crate::{Printable, json, kubernetes, table};

/// Implements the formats that are the same for all replies about keys. The others are the
/// functions `write_simple` and `write_fields` of the reply.
macro_rules! printable {
    ($($reply:ty)*) => {$(
        impl Printable for $reply {
            fn simple(&self, hex: bool) -> String {
                String::from_utf8_lossy(&self.simple_bytes(hex)).into_owned()
            }

            fn simple_bytes(&self, hex: bool) -> Vec<u8> {
                let mut out = Vec::new();
                self.write_simple(pair(hex), &mut out);
                out
            }

            fn yaml(&self) -> Option<String> {
                let mut out = Vec::new();
                self.write_simple(kubernetes::write_document, &mut out);
                String::from_utf8(out).ok()
            }

            fn fields(&self, hex: bool) -> Option<String> {
                let mut out = String::new();
                self.write_fields(hex, &mut out);
                Some(out)
            }

            fn json(&self, _hex: bool) -> String {
                json::line(self)
            }

            fn decoded_json(&self, write_bytes: WriteBytes) -> Option<String> {
                Some(Self::mark_decoded(json::decoded_message(self, write_bytes)) + "\n")
            }

            fn protobuf(&self) -> Option<Vec<u8>> {
                Some(self.encode_to_vec())
            }

            fn table(&self, hex: bool) -> Option<String> {
                self.to_table(hex)
            }
        }
    )*};
}

printable! { RangeResponse PutResponse DeleteRangeResponse TxnResponse }

/// The part of a reply that is particular to it. The replies in a txn are written into its text.
trait Write {
    fn write_simple(&self, write_pair: WritePair, out: &mut Vec<u8>);
    fn write_fields(&self, hex: bool, out: &mut String);

    fn to_table(&self, _hex: bool) -> Option<String> {
        None
    }

    /// Marks JSON that was made with `--decode`, if `import` reads such replies: it would take text
    /// for base64. The mark is in the header, so a filter that keeps the header keeps the mark too.
    fn mark_decoded(json: String) -> String
    where
        Self: Sized,
    {
        json
    }
}

/// A function that appends a key-value pair to plain text.
pub(crate) type WritePair = fn(&KeyValue, &mut Vec<u8>);

impl Write for RangeResponse {
    fn write_simple(&self, write_pair: WritePair, out: &mut Vec<u8>) {
        self.kvs.iter().for_each(|kv| write_pair(kv, out));
    }

    fn write_fields(&self, hex: bool, out: &mut String) {
        out.push_str(&header_fields(self.header, hex));
        self.kvs.iter().for_each(|kv| pair_fields("", kv, hex, out));
        field(out, "More", self.more);
        field(out, "Count", self.count);
    }

    fn mark_decoded(mut json: String) -> String {
        const START: &str = r#"{"header":{"#;
        if json.strip_prefix(START).is_some_and(|fields| !fields.starts_with('}')) {
            json.insert_str(START.len(), r#""decoded":true,"#);
        }
        json
    }

    /// Returns a table, which etcdctl does not have.
    fn to_table(&self, hex: bool) -> Option<String> {
        let header = ["Key", "Value", "Create rev", "Mod rev", "Version", "Lease"];
        let text = |bytes: &[u8]| match hex {
            true => text::hex_text(bytes),
            false => text::readable(bytes, &['\n', '\t']),
        };
        let row = |kv: &KeyValue| {
            let revisions = [kv.create_revision, kv.mod_revision, kv.version];
            let lease = if kv.lease == 0 { String::new() } else { id_text(kv.lease) };
            let numbers = revisions.iter().map(i64::to_string).chain([lease]);
            [text(&kv.key), text(&kv.value)].into_iter().chain(numbers).collect()
        };
        Some(table::render_texts(&header, &self.kvs, row, 2))
    }
}

impl Write for PutResponse {
    fn write_simple(&self, write_pair: WritePair, out: &mut Vec<u8>) {
        out.extend_from_slice(b"OK\n");
        self.prev_kv.iter().for_each(|kv| write_pair(kv, out));
    }

    fn write_fields(&self, hex: bool, out: &mut String) {
        out.push_str(&header_fields(self.header, hex));
        self.prev_kv.iter().for_each(|kv| pair_fields("Prev", kv, hex, out));
    }
}

impl Write for DeleteRangeResponse {
    fn write_simple(&self, write_pair: WritePair, out: &mut Vec<u8>) {
        out.extend_from_slice(format!("{}\n", self.deleted).as_bytes());
        self.prev_kvs.iter().for_each(|kv| write_pair(kv, out));
    }

    fn write_fields(&self, hex: bool, out: &mut String) {
        out.push_str(&header_fields(self.header, hex));
        field(out, "Deleted", self.deleted);
        self.prev_kvs.iter().for_each(|kv| pair_fields("Prev", kv, hex, out));
    }
}

impl Write for TxnResponse {
    fn write_simple(&self, write_pair: WritePair, out: &mut Vec<u8>) {
        out.extend_from_slice(if self.succeeded { b"SUCCESS\n" } else { b"FAILURE\n" });
        for reply in replies(self) {
            out.push(b'\n');
            reply.write_simple(write_pair, out);
        }
    }

    fn write_fields(&self, hex: bool, out: &mut String) {
        out.push_str(&header_fields(self.header, hex));
        field(out, "Succeeded", self.succeeded);
        replies(self).for_each(|reply| reply.write_fields(hex, out));
    }
}

/// Returns the replies to the requests in a txn. etcdctl cannot send a txn in a txn, and does not
/// print the reply to one; ours looks like that of the outer txn.
fn replies(txn: &TxnResponse) -> impl Iterator<Item = &dyn Write> {
    txn.responses.iter().filter_map(|reply| {
        let reply: &dyn Write = match reply.response.as_ref()? {
            Response::ResponseRange(reply) => reply,
            Response::ResponsePut(reply) => reply,
            Response::ResponseDeleteRange(reply) => reply,
            Response::ResponseTxn(reply) => reply,
        };
        Some(reply)
    })
}

/// The reply to `get --print-value-only`. The command refuses that flag with formats other than
/// [`Simple`](crate::Format::Simple); here they are those of the reply.
#[derive(Debug, Clone, Copy)]
pub struct Values<'a>(pub &'a RangeResponse);

impl Printable for Values<'_> {
    fn simple(&self, hex: bool) -> String {
        String::from_utf8_lossy(&self.simple_bytes(hex)).into_owned()
    }

    fn simple_bytes(&self, hex: bool) -> Vec<u8> {
        let mut out = Vec::new();
        self.0.kvs.iter().for_each(|kv| line(&kv.value, hex, &mut out));
        out
    }

    fn yaml(&self) -> Option<String> {
        let values = self.0.kvs.iter();
        Some(values.map(|kv| format!("---\n{}", kubernetes::value_yaml(&kv.value))).collect())
    }

    fn fields(&self, hex: bool) -> Option<String> {
        self.0.fields(hex)
    }

    fn json(&self, hex: bool) -> String {
        self.0.json(hex)
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        self.0.protobuf()
    }
}

/// Returns the function that appends a key and its value, each with a line break.
pub(crate) fn pair(hex: bool) -> WritePair {
    match hex {
        false => |kv, out| [&kv.key, &kv.value].iter().for_each(|bytes| line(bytes, false, out)),
        true => |kv, out| [&kv.key, &kv.value].iter().for_each(|bytes| line(bytes, true, out)),
    }
}

fn line(bytes: &[u8], hex: bool, out: &mut Vec<u8>) {
    if hex {
        out.extend_from_slice(text::hex_text(bytes).as_bytes());
    } else {
        out.extend_from_slice(bytes);
    }
    out.push(b'\n');
}

/// Appends the fields of a key-value pair, whose names begin with `prefix`. Keys and values are
/// quoted also with `--hex`.
pub(crate) fn pair_fields(prefix: &str, kv: &KeyValue, hex: bool, out: &mut String) {
    let mut add = |name: &str, value: String| field(out, &format!("{prefix}{name}"), value);
    add("Key", quote(&kv.key));
    add("CreateRevision", kv.create_revision.to_string());
    add("ModRevision", kv.mod_revision.to_string());
    add("Version", kv.version.to_string());
    add("Value", quote(&kv.value));
    add("Lease", if hex { id_text(kv.lease) } else { kv.lease.to_string() });
}

#[cfg(test)]
mod tests;

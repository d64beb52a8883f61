//! JSON as Go's `encoding/json` writes it: names as in the `.proto` files, zero values omitted,
//! bytes in base64, enums and 64-bit numbers as bare numbers.
//!
//! ```text
//! line(&reply)                     {"header":{...},"count":1}   and a line break
//! Object::new()
//!     .fields(&header)             "cluster_id":1,"member_id":2    the fields of a message
//!     .number("ttl", -1)           "ttl":-1
//!     .string("Error", "")         "Error":""
//!     .raw("keys", "null")         "keys":null                     a value that is JSON already
//!     .line()                      {...}   and a line break; .finish() is without it
//! array(objects)                   [{...},{...}]                   of values that are JSON already
//! ```

use std::fmt::Write as _;

use pintle_proto::json::{
    Escaping, WriteBytes, response_schema, wire_to_struct_json, write_base64, write_json_string,
};
use pintle_proto::{Message, authpb, etcdserverpb, mvccpb};

/// A message that can be printed.
pub trait Described: Message {
    /// The full name, such as `etcdserverpb.PutResponse`.
    const NAME: &'static str;
}

/// Implements [`Described`] for the messages of a package, and lists their names.
macro_rules! described {
    ($list:ident, $package:ident: $($message:ident)*) => {
        $(impl Described for $package::$message {
            const NAME: &'static str =
                concat!(stringify!($package), ".", stringify!($message));
        })*
        #[cfg(test)]
        const $list: &[&str] = &[$($package::$message::NAME),*];
    };
}

described! { AUTH, authpb: Permission }
described! { MVCC, mvccpb: Event KeyValue }
described! { SERVER, etcdserverpb:
    AlarmMember AlarmResponse AuthDisableResponse AuthEnableResponse AuthRoleAddResponse
    AuthRoleDeleteResponse AuthRoleGetResponse AuthRoleGrantPermissionResponse
    AuthRoleListResponse AuthRoleRevokePermissionResponse AuthStatusResponse AuthUserAddResponse
    AuthUserChangePasswordResponse AuthUserDeleteResponse AuthUserGetResponse
    AuthUserGrantRoleResponse AuthUserListResponse AuthUserRevokeRoleResponse CompactionResponse
    DefragmentResponse DeleteRangeResponse DowngradeResponse LeaseGrantResponse
    LeaseKeepAliveResponse LeaseLeasesResponse LeaseRevokeResponse LeaseStatus
    LeaseTimeToLiveResponse Member MemberAddResponse MemberListResponse MemberPromoteResponse
    MemberRemoveResponse MemberUpdateResponse MoveLeaderResponse PutResponse RangeResponse
    ResponseHeader StatusResponse TxnResponse WatchResponse
}

impl Described for etcdserverpb::HashKvResponse {
    const NAME: &'static str = "etcdserverpb.HashKVResponse";
}

/// Returns a message as JSON.
pub fn message<M: Described>(message: &M) -> String {
    decoded_message(message, write_base64)
}

/// Returns a message as JSON, in which `write_bytes` writes keys and values.
pub(crate) fn decoded_message<M: Described>(message: &M, write_bytes: WriteBytes) -> String {
    let mut out = Vec::new();
    // A test checks that all messages have a schema. The encoding is ours, so it is valid.
    let written = response_schema(M::NAME).is_some_and(|schema| {
        wire_to_struct_json(schema, &message.encode_to_vec(), write_bytes, &mut out).is_ok()
    });
    debug_assert!(written, "{} cannot be converted", M::NAME);
    String::from_utf8(out).unwrap_or_default()
}

/// Returns a message as a line of JSON.
pub fn line<M: Described>(reply: &M) -> String {
    let mut out = message(reply);
    out.push('\n');
    out
}

/// Appends text as a string, and other bytes as `{"base64":"..."}`.
pub(crate) fn write_text(bytes: &[u8], out: &mut Vec<u8>) {
    match str::from_utf8(bytes) {
        Ok(text) => write_json_string(text, Escaping::Html, out),
        Err(_) => {
            out.extend_from_slice(b"{\"base64\":");
            write_base64(bytes, out);
            out.push(b'}');
        }
    }
}

/// Returns a text as a JSON string.
pub fn string(text: &str) -> String {
    let mut out = Vec::with_capacity(text.len() + 2);
    write_json_string(text, Escaping::Html, &mut out);
    String::from_utf8(out).unwrap_or_default()
}

/// Returns an array of values that are JSON already.
pub fn array(values: impl IntoIterator<Item = String>) -> String {
    let values: Vec<String> = values.into_iter().collect();
    format!("[{}]", values.join(","))
}

/// An object whose form differs from that of a message.
#[derive(Debug, Clone)]
pub struct Object {
    out: String,
}

impl Default for Object {
    fn default() -> Self {
        Self::new()
    }
}

impl Object {
    /// Creates an object without fields.
    pub fn new() -> Self {
        Self { out: String::from("{") }
    }

    /// Adds a field whose value is JSON already.
    pub fn raw(mut self, name: &str, json: &str) -> Self {
        self.separate();
        // Writing to a String cannot fail.
        let _ = write!(self.out, "{}:{json}", string(name));
        self
    }

    /// Adds a number, also if it is 0.
    pub fn number(self, name: &str, number: impl Into<i128>) -> Self {
        self.raw(name, &number.into().to_string())
    }

    /// Adds a string, also if it is empty.
    pub fn string(self, name: &str, text: &str) -> Self {
        self.raw(name, &string(text))
    }

    /// Adds bytes as a string, or as `{"base64":"..."}` if they are not UTF-8.
    pub fn text(self, name: &str, bytes: &[u8]) -> Self {
        let mut out = Vec::new();
        write_text(bytes, &mut out);
        self.raw(name, &String::from_utf8_lossy(&out))
    }

    /// Adds a truth value, also if it is false.
    pub fn bool(self, name: &str, value: bool) -> Self {
        self.raw(name, if value { "true" } else { "false" })
    }

    /// Adds a message as the value of a field.
    pub fn message<M: Described>(self, name: &str, value: &M) -> Self {
        self.raw(name, &message(value))
    }

    /// Adds the fields of a message, like an embedded struct in Go.
    pub fn fields<M: Described>(mut self, value: &M) -> Self {
        let value = message(value);
        let fields = value.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
        if let Some(fields) = fields.filter(|fields| !fields.is_empty()) {
            self.separate();
            self.out.push_str(fields);
        }
        self
    }

    /// Returns the JSON.
    pub fn finish(mut self) -> String {
        self.out.push('}');
        self.out
    }

    /// Returns the JSON with a line break.
    pub fn line(self) -> String {
        let mut out = self.finish();
        out.push('\n');
        out
    }

    fn separate(&mut self) {
        if self.out.len() > 1 {
            self.out.push(',');
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_messages_have_a_schema() {
        let hash = etcdserverpb::HashKvResponse::NAME;
        for name in [AUTH, MVCC, SERVER, &[hash]].concat() {
            assert!(response_schema(name).is_some(), "{name}");
        }
    }

    #[test]
    fn objects_combine_messages_and_values() {
        let header = etcdserverpb::ResponseHeader { raft_term: 2, ..Default::default() };
        let object = Object::new()
            .fields(&etcdserverpb::ResponseHeader::default())
            .fields(&header)
            .number("max", u64::MAX)
            .string("Error", "a<b\n")
            .bool("ok", false)
            .message("header", &header)
            .raw("keys", &array(["1".to_owned(), string("")]));
        let expected = [
            r#"{"raft_term":2,"max":18446744073709551615,"Error":"a\u003cb\n","ok":false,"#,
            r#""header":{"raft_term":2},"keys":[1,""]}"#,
            "\n",
        ];
        assert_eq!(object.line(), expected.concat());
        assert_eq!(Object::new().finish(), "{}");
    }
}

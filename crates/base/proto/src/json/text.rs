//! Conversion from protobuf to its text format, in the form of etcd up to 3.6.

use std::fmt::Write as _;

use super::from_wire::{MalformedMessage, Value, is_default, sorted_fields, varint};
use super::schema::{Kind, Schema};
use crate::generated_json::INTERNAL_RAFT_REQUEST;
use crate::nested_txn::descend;

/// Converts an encoded `InternalRaftRequest` to text:
/// `header:<ID:7 > put:<key:"foo" value:"bar" > `.
pub fn internal_raft_request_to_text(wire: &[u8]) -> Result<String, MalformedMessage> {
    let mut out = String::new();
    write_message(&mut out, INTERNAL_RAFT_REQUEST, wire)?;
    Ok(out)
}

fn write_message(
    out: &mut String,
    schema: &'static Schema,
    wire: &[u8],
) -> Result<(), MalformedMessage> {
    for (_, field, value) in sorted_fields(schema, wire)? {
        if is_default(field, value) {
            continue;
        }
        let name = field.name;
        match (field.kind, value) {
            (Kind::Message(schema), Value::Bytes(wire)) => {
                out.push_str(name);
                out.push_str(":<");
                descend(|| write_message(out, schema, wire))?;
                out.push_str("> ");
            }
            (Kind::String | Kind::Bytes, Value::Bytes(bytes)) => {
                out.push_str(name);
                out.push_str(":\"");
                out.push_str(&escape_octal(bytes));
                out.push_str("\" ");
            }
            (kind, Value::Number(number)) if !kind.is_delimited() => {
                write_number(out, name, kind, number);
            }
            (kind, Value::Bytes(mut packed)) if field.repeated && !kind.is_delimited() => {
                while !packed.is_empty() {
                    write_number(out, name, kind, varint(&mut packed)?);
                }
            }
            _ => return Err(MalformedMessage),
        }
    }
    Ok(())
}

fn write_number(out: &mut String, name: &str, kind: Kind, number: u64) {
    // Writing to a String cannot fail.
    let _ = match kind {
        Kind::Bool => write!(out, "{name}:{} ", number != 0),
        Kind::Uint64 => write!(out, "{name}:{number} "),
        Kind::Uint32 => write!(out, "{name}:{} ", number as u32),
        Kind::Int64 => write!(out, "{name}:{} ", number as i64),
        Kind::Enum(of) => match of.name_of(number as i32) {
            Some(value) => write!(out, "{name}:{value} "),
            None => write!(out, "{name}:{} ", number as i32),
        },
        _ => write!(out, "{name}:{} ", number as i32),
    };
}

/// Returns bytes as text, with octal escapes for all but printable ASCII characters.
pub fn escape_octal(bytes: &[u8]) -> String {
    let mut out = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\n' => out.push_str("\\n"),
            b'\r' => out.push_str("\\r"),
            b'\t' => out.push_str("\\t"),
            b'"' | b'\\' => out.extend(['\\', char::from(*byte)]),
            b' '..=b'~' => out.push(char::from(*byte)),
            _ => {
                // Writing to a String cannot fail.
                let _ = write!(out, "\\{byte:03o}");
            }
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;
    use crate::etcdserverpb::request_op::Request as Op;
    use crate::etcdserverpb::{
        AlarmRequest, AuthEnableRequest, Compare, DeleteRangeRequest, InternalRaftRequest,
        PutRequest, RangeRequest, RequestHeader, RequestOp, TxnRequest, compare,
    };

    fn text(request: &InternalRaftRequest) -> String {
        internal_raft_request_to_text(&request.encode_to_vec()).expect("a valid message")
    }

    /// The expected texts are those of etcd-dump-logs 3.6.
    #[test]
    fn equals_the_output_of_etcd_dump_logs() {
        let header = Some(RequestHeader { id: 7, ..RequestHeader::default() });
        let put =
            PutRequest { key: "a\"\n".into(), value: "\x01\u{fc}".into(), ..PutRequest::default() };
        let request =
            InternalRaftRequest { header, put: Some(put), ..InternalRaftRequest::default() };
        assert_eq!(text(&request), r#"header:<ID:7 > put:<key:"a\"\n" value:"\001\303\274" > "#);
        let range = RangeRequest { limit: 6, sort_order: 1, ..RangeRequest::default() };
        let request = InternalRaftRequest {
            id: 5,
            range: Some(Box::new(range)),
            alarm: Some(AlarmRequest { action: 3, member_id: 4, alarm: 5 }),
            auth_enable: Some(Box::new(AuthEnableRequest {})),
            ..InternalRaftRequest::default()
        };
        let expected = "ID:5 range:<limit:6 sort_order:ASCEND > \
                        alarm:<action:3 memberID:4 alarm:5 > auth_enable:<> ";
        assert_eq!(text(&request), expected);
    }

    #[test]
    fn transactions_are_nested_and_have_zeros_in_their_comparisons() {
        let delete = DeleteRangeRequest { key: "a".into(), ..DeleteRangeRequest::default() };
        let delete = RequestOp { request: Some(Op::RequestDeleteRange(delete)) };
        let target_union = Some(compare::TargetUnion::Version(0));
        let compare = Compare { key: "k".into(), target_union, ..Compare::default() };
        let txn = TxnRequest { compare: vec![compare], success: vec![delete], failure: Vec::new() };
        let request = InternalRaftRequest { txn: Some(txn), ..InternalRaftRequest::default() };
        let expected = "txn:<compare:<key:\"k\" version:0 > \
                        success:<request_delete_range:<key:\"a\" > > > ";
        assert_eq!(text(&request), expected);
        assert!(internal_raft_request_to_text(b"\x22\x05").is_err());
    }
}

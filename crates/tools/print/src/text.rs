//! Parts of plain text and of fields, as Go's `fmt` formats them.
//!
//! ```text
//! quote(b"a\n\xff")            "a\n\xff"        with the quotes, like %q
//! hex_text(b"foo")             \x66\x6f\x6f     keys and values with --hex
//! id(10, false), id(10, true)  10, a            ids in fields, like %d and %x
//! header_fields(header, hex)   "ClusterID" : 1  ... and the other lines of a header
//! ```

use std::fmt::{Display, Write as _};

use pintle_proto::etcdserverpb::ResponseHeader;
use pintle_proto::json::is_printable;
pub use pintle_proto::json::quote;

/// Returns bytes as they are if all their characters can be printed or are in `others`, and quoted
/// otherwise.
pub fn readable(bytes: &[u8], others: &[char]) -> String {
    match str::from_utf8(bytes) {
        Ok(text) if text.chars().all(|c| is_printable(c) || others.contains(&c)) => text.to_owned(),
        _ => quote(bytes),
    }
}

/// Returns each byte as `\x` with two hexadecimal digits.
pub fn hex_text(bytes: &[u8]) -> String {
    let digit = |number: u8| b"0123456789abcdef"[usize::from(number)];
    let escapes = bytes.iter().map(|byte| [b'\\', b'x', digit(byte >> 4), digit(byte & 15)]);
    String::from_utf8(Vec::from_iter(escapes).into_flattened()).expect("the text is ASCII")
}

/// Returns an id as a decimal number, or as a hexadecimal one without leading zeros.
pub fn id(id: u64, hex: bool) -> String {
    if hex { format!("{id:x}") } else { id.to_string() }
}

/// Appends a line `"Name" : value` to `out`. For a string, pass the result of [`quote`].
pub fn field(out: &mut String, name: &str, value: impl Display) {
    // Writing to a String cannot fail.
    let _ = writeln!(out, "\"{name}\" : {value}");
}

/// Returns the lines for the header of a reply. A missing header is one of zeros.
pub fn header_fields(header: Option<ResponseHeader>, hex: bool) -> String {
    let header = header.unwrap_or_default();
    let mut out = String::new();
    field(&mut out, "ClusterID", id(header.cluster_id, hex));
    field(&mut out, "MemberID", id(header.member_id, hex));
    // Replies about members have no revision.
    if header.revision > 0 {
        field(&mut out, "Revision", header.revision);
    }
    field(&mut out, "RaftTerm", header.raft_term);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hexadecimal_text_has_a_prefix_per_byte() {
        assert_eq!(hex_text(b"foo"), r"\x66\x6f\x6f");
        assert_eq!(hex_text(b""), "");
    }

    #[test]
    fn headers_have_a_revision_only_if_it_is_set() {
        let header = ResponseHeader {
            cluster_id: 16_128_400_632_968_936_350,
            member_id: 17_010_963_214_147_749_224,
            revision: 5,
            raft_term: 2,
        };
        let decimal = "\"ClusterID\" : 16128400632968936350\n\"MemberID\" : 17010963214147749224\n\
                       \"Revision\" : 5\n\"RaftTerm\" : 2\n";
        assert_eq!(header_fields(Some(header), false), decimal);
        let hex = "\"ClusterID\" : dfd396ec7b4c7b9e\n\"MemberID\" : ec1314ea52838568\n\
                   \"RaftTerm\" : 2\n";
        assert_eq!(header_fields(Some(ResponseHeader { revision: 0, ..header }), true), hex);
        let zeros = "\"ClusterID\" : 0\n\"MemberID\" : 0\n\"RaftTerm\" : 0\n";
        assert_eq!(header_fields(None, true), zeros);
    }
}

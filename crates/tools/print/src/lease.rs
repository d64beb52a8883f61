//! Replies about leases. Pass those to `grant`, `keep-alive` and `list` themselves to
//! [`Style::print`](crate::Style::print). For `revoke` and `timetolive` there are types with what
//! the reply lacks.
//!
//! As protobuf, etcdctl prints only the header of these replies, and refuses `revoke`.

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{
    LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse, LeaseRevokeResponse,
    LeaseTimeToLiveResponse, ResponseHeader,
};
use pintle_proto::json::base64_text;

use crate::json::Object;
use crate::text::{field, header_fields, quote};
use crate::{Printable, json};

/// Returns a lease id with 16 hexadecimal digits.
pub fn id_text(id: i64) -> String {
    match id {
        ..0 => format!("-{:015x}", id.unsigned_abs()),
        0.. => format!("{id:016x}"),
    }
}

impl Printable for LeaseGrantResponse {
    fn simple(&self, _hex: bool) -> String {
        format!("lease {} granted with TTL({}s)\n", id_text(self.id), self.ttl)
    }

    fn fields(&self, hex: bool) -> Option<String> {
        Some(lease_fields(self.header, self.id, self.ttl, hex))
    }

    fn json(&self, _hex: bool) -> String {
        with_header(self.header)
            .number("ID", self.id)
            .number("TTL", self.ttl)
            .string("Error", &self.error)
            .line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(encoded(self.header))
    }
}

impl Printable for LeaseKeepAliveResponse {
    fn simple(&self, _hex: bool) -> String {
        format!("lease {} keepalived with TTL({})\n", id_text(self.id), self.ttl)
    }

    fn fields(&self, hex: bool) -> Option<String> {
        Some(lease_fields(self.header, self.id, self.ttl, hex))
    }

    fn json(&self, _hex: bool) -> String {
        with_header(self.header).number("ID", self.id).number("TTL", self.ttl).line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(encoded(self.header))
    }
}

impl Printable for LeaseLeasesResponse {
    fn simple(&self, _hex: bool) -> String {
        let mut out = format!("found {} leases\n", self.leases.len());
        for lease in &self.leases {
            out.push_str(&id_text(lease.id));
            out.push('\n');
        }
        out
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let mut out = header_fields(self.header, hex);
        self.leases.iter().for_each(|lease| field(&mut out, "ID", id_value(lease.id, hex)));
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        let leases = self.leases.iter().map(|lease| Object::new().number("id", lease.id).finish());
        with_header(self.header).raw("leases", &json::array(leases)).line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(encoded(self.header))
    }
}

/// The result of `lease revoke`.
#[derive(Debug, Clone, PartialEq)]
pub struct LeaseRevoke {
    /// The id of the lease.
    pub id: i64,
    /// The server's reply.
    pub reply: LeaseRevokeResponse,
}

impl Printable for LeaseRevoke {
    fn simple(&self, _hex: bool) -> String {
        format!("lease {} revoked\n", id_text(self.id))
    }

    fn fields(&self, hex: bool) -> Option<String> {
        Some(header_fields(self.reply.header, hex))
    }

    fn json(&self, _hex: bool) -> String {
        json::line(&self.reply)
    }
}

/// The result of `lease timetolive`.
#[derive(Debug, Clone, PartialEq)]
pub struct LeaseTimeToLive {
    /// The server's reply.
    pub reply: LeaseTimeToLiveResponse,
    /// `--keys`: plain text has the keys too.
    pub keys: bool,
}

impl Printable for LeaseTimeToLive {
    fn simple(&self, hex: bool) -> String {
        String::from_utf8_lossy(&self.simple_bytes(hex)).into_owned()
    }

    fn simple_bytes(&self, _hex: bool) -> Vec<u8> {
        let LeaseTimeToLiveResponse { id, ttl, granted_ttl, keys, .. } = &self.reply;
        let id = id_text(*id);
        if *granted_ttl == 0 && *ttl == -1 {
            return format!("lease {id} already expired\n").into_bytes();
        }
        let mut out =
            format!("lease {id} granted with TTL({granted_ttl}s), remaining({ttl}s)").into_bytes();
        if self.keys {
            out.extend_from_slice(b", attached keys([");
            out.extend_from_slice(&keys.join(&b' '));
            out.extend_from_slice(b"])");
        }
        out.push(b'\n');
        out
    }

    fn fields(&self, hex: bool) -> Option<String> {
        let reply = &self.reply;
        let mut out = lease_fields(reply.header, reply.id, reply.ttl, hex);
        field(&mut out, "GrantedTTL", reply.granted_ttl);
        reply.keys.iter().for_each(|key| field(&mut out, "Key", quote(key)));
        Some(out)
    }

    fn json(&self, _hex: bool) -> String {
        let reply = &self.reply;
        let keys = match reply.keys.as_slice() {
            [] => "null".to_owned(),
            keys => json::array(keys.iter().map(|key| format!("\"{}\"", base64_text(key)))),
        };
        with_header(reply.header)
            .number("id", reply.id)
            .number("ttl", reply.ttl)
            .number("granted-ttl", reply.granted_ttl)
            .raw("keys", &keys)
            .line()
    }

    fn protobuf(&self) -> Option<Vec<u8>> {
        Some(encoded(self.reply.header))
    }
}

/// Returns a lease id as the value of a field.
fn id_value(id: i64, hex: bool) -> String {
    if hex { id_text(id) } else { id.to_string() }
}

fn lease_fields(header: Option<ResponseHeader>, id: i64, ttl: i64, hex: bool) -> String {
    let mut out = header_fields(header, hex);
    field(&mut out, "ID", id_value(id, hex));
    field(&mut out, "TTL", ttl);
    out
}

/// Returns an object that begins with the fields of the header.
fn with_header(header: Option<ResponseHeader>) -> Object {
    Object::new().fields(&header.unwrap_or_default())
}

fn encoded(header: Option<ResponseHeader>) -> Vec<u8> {
    header.unwrap_or_default().encode_to_vec()
}

#[cfg(test)]
mod tests;

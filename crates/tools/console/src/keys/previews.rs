//! The beginnings of the values in a page of keys.
//!
//! The API returns only whole values. So they are read after the keys, a few at a time, and the
//! last keys of a page with large values get no preview.

use std::time::Duration;

use bytes::Bytes;
use pintle_client::ClusterClient;
use pintle_proto::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};
use pintle_proto::txn;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::page::character_boundary;
use crate::json::{base64, lease_id};

const SHOWN_BYTES: usize = 120;
const KEYS_PER_READ: usize = 16;
/// The limits for the values of one page.
const MAX_READ_BYTES: usize = 8 << 20;
const MAX_TIME: Duration = Duration::from_secs(2);

pub(super) fn describe(value: &[u8]) -> Value {
    let end = character_boundary(value, value.len().min(SHOWN_BYTES));
    json!({ "start": base64(&value[..end]), "size": value.len() })
}

/// Adds previews and leases to the entries of a page. Each v3 key comes with its position there.
pub(super) async fn add(client: &ClusterClient, page: &mut Value, keys: Vec<(usize, Bytes)>) {
    let (client, mut read_bytes) = (client.clone().with_deadline(Instant::now() + MAX_TIME), 0);
    for keys in keys.chunks(KEYS_PER_READ) {
        let success = keys.iter().map(|(_, key)| read_op(key.clone())).collect();
        // The page is of use without its values too.
        let Ok(reply) = client.read(&TxnRequest { success, ..Default::default() }).await else {
            return;
        };
        for (index, (at, _)) in keys.iter().enumerate() {
            if let Some(kv) = txn::first_kv(&reply.responses, index) {
                read_bytes += kv.value.len();
                page["entries"][at]["preview"] = describe(&kv.value);
                page["entries"][at]["lease"] = lease_id(kv.lease).into();
            }
        }
        if read_bytes > MAX_READ_BYTES {
            return;
        }
    }
}

fn read_op(key: Bytes) -> RequestOp {
    txn::range(RangeRequest { key, serializable: true, ..Default::default() })
}

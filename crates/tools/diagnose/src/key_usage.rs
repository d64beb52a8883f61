//! Reads what occupies the space.
//!
//! The cost is limited, whatever the size of the store is. For each prefix, one request counts its
//! keys and reads the first ones, and another one finds the next prefix. pintle tells the exact
//! size. For etcd it is estimated. The client's deadline limits the time.

use bytes::Bytes;
use pintle_client::{ClusterClient, Error as CallError};
use pintle_print::key_usage::{KeyUsage, PrefixUsage, prefix_of};
use pintle_proto::etcdserverpb::{RangeRequest, RangeResponse};
use pintle_proto::key_range;
use pintle_proto::pintlepb::UsageRequest;

/// The number of prefixes that are examined.
const MAX_PREFIXES: usize = 200;
/// The number of keys that are read of each prefix, and about how many bytes.
const MIN_SAMPLE: usize = 10;
const MAX_SAMPLE: usize = 1000;
const SAMPLE_BYTES: usize = 1 << 20;

/// Examines the keys with serializable reads. Returns their number too, or `None` if they cannot be
/// read.
pub(crate) async fn examine(client: &ClusterClient, is_pintle: bool) -> Option<(u64, KeyUsage)> {
    let (mut usage, mut total) = (KeyUsage::default(), None);
    let mut from = key_range::NO_END;
    for _ in 0..MAX_PREFIXES {
        let Ok(next) = read(client, from, key_range::NO_END, 1).await else { break };
        let count = next.count.unsigned_abs();
        total.get_or_insert(count);
        usage.unseen_keys = count;
        let Some(first) = next.kvs.first() else { break };
        let size = first.key.len() + first.value.len();
        let limit = (SAMPLE_BYTES / size.max(1)).clamp(MIN_SAMPLE, MAX_SAMPLE);
        let prefix = Bytes::copy_from_slice(prefix_of(&first.key));
        let end = pintle_proto::prefix_end(&prefix);
        let Ok(sample) = read(client, prefix.clone(), end.clone(), limit).await else { break };
        usage.unseen_keys = count.saturating_sub(sample.count.unsigned_abs());
        let request =
            UsageRequest { prefix: prefix.clone(), serializable: true, ..Default::default() };
        let exact =
            if is_pintle { client.read(&request).await.ok().and_then(|it| it.total) } else { None };
        add(&mut usage, prefix, &sample, exact.map(|total| total.bytes));
        if usage.unseen_keys == 0 || end == key_range::NO_END {
            break;
        }
        from = end;
    }
    Some((total?, usage))
}

async fn read(
    client: &ClusterClient,
    key: Bytes,
    range_end: Bytes,
    limit: usize,
) -> Result<RangeResponse, CallError> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let request = RangeRequest { key, range_end, limit, serializable: true, ..Default::default() };
    client.read(&request).await
}

/// Adds a prefix with its number of keys and the first ones of them.
fn add(usage: &mut KeyUsage, prefix: Bytes, sample: &RangeResponse, exact_bytes: Option<u64>) {
    let (keys, read) = (sample.count.unsigned_abs(), sample.kvs.len() as u64);
    let sizes = sample.kvs.iter().map(|kv| (kv.key.len() + kv.value.len()) as u64);
    let bytes = exact_bytes.unwrap_or(sizes.sum::<u64>().saturating_mul(keys) / read.max(1));
    let is_estimate = exact_bytes.is_none() && keys > read;
    usage.add_prefix(PrefixUsage { prefix, keys, bytes, is_estimate });
    for kv in &sample.kvs {
        usage.add_key(&kv.key, kv.version.unsigned_abs());
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::mvccpb::KeyValue;

    use super::*;

    #[test]
    fn estimates_the_size_from_the_first_keys() {
        let kv = |key: &str, version| KeyValue {
            key: key.to_owned().into(),
            value: "12345678".into(),
            version,
            ..KeyValue::default()
        };
        let mut usage = KeyUsage::default();
        let sample =
            RangeResponse { kvs: vec![kv("a1", 1), kv("a2", 7)], count: 200, ..Default::default() };
        add(&mut usage, "a".into(), &sample, None);
        let texts: Vec<_> = usage.findings().into_iter().map(|finding| finding.text).collect();
        let expected = [
            "largest prefixes: \"a\" about 2.0 kB in 200 keys",
            "keys with the most revisions: \"a2\" 7",
        ];
        assert_eq!(texts, expected);
    }
}

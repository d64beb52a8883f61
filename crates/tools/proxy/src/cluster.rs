//! `etcdserverpb.Cluster`: lists the registered proxies instead of the members. Also registers this
//! proxy.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_api::{Caller, Status};
use pintle_client::{Channel, Error, Metadata, RetryPolicy};
use pintle_goformat::json_list;
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse, Member,
    MemberListResponse, RangeRequest, RangeResponse, TxnRequest,
};
use pintle_proto::{Message as _, rpc};
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::namespace::Namespace;
use crate::proxy::Proxy;
use crate::status::encode;

/// The delay before the proxy registers again.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The registration of the proxy in the cluster, where other proxies with the same prefix find it.
#[derive(Debug, Clone)]
pub struct Registration {
    /// `--resolver-prefix`.
    pub prefix: String,
    /// `--resolver-ttl`, in seconds.
    pub ttl: i64,
}

pub(crate) async fn member_list(
    proxy: Arc<Proxy>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let address = &proxy.options.advertise_client_url;
    if address.is_empty() {
        let path = rpc::MEMBER_LIST.path;
        return proxy.call_member(&caller, path, &request, RetryPolicy::Repeatable).await;
    }
    let mut members = match &proxy.options.registration {
        Some(registration) => registered_proxies(&proxy, &caller, &registration.prefix).await,
        None => Vec::new(),
    };
    if members.is_empty() {
        members.push(member(host_name(), address.clone()));
    }
    Ok(encode(&MemberListResponse { members, ..MemberListResponse::default() }))
}

fn member(name: String, url: String) -> Member {
    Member { name, client_urls: vec![url], ..Member::default() }
}

/// Returns the registered proxies, or an empty list if no member can be reached.
async fn registered_proxies(proxy: &Proxy, caller: &Caller, prefix: &str) -> Vec<Member> {
    let mut key = Bytes::from(format!("{prefix}/"));
    // `0` is the character after `/`, so this is the end of all keys that start with the prefix and
    // a slash.
    let mut range_end = Bytes::from(format!("{prefix}0"));
    proxy.namespace.add_prefix(&mut key, &mut range_end);
    let request = RangeRequest { key, range_end, serializable: true, ..RangeRequest::default() };
    let request = request.encode_to_vec();
    let result =
        proxy.call_member(caller, rpc::RANGE.path, &request, RetryPolicy::Repeatable).await;
    let reply = result.ok().and_then(|reply| RangeResponse::decode(reply).ok()).unwrap_or_default();
    reply.kvs.iter().filter_map(|kv| decode_registration(&kv.value)).collect()
}

fn decode_registration(value: &[u8]) -> Option<Member> {
    let value: serde_json::Value = serde_json::from_slice(value).ok()?;
    let address = value.get("Addr")?.as_str()?;
    let meta: serde_json::Value = serde_json::from_str(value.get("Metadata")?.as_str()?).ok()?;
    Some(member(meta.get("name")?.as_str()?.to_owned(), address.to_owned()))
}

fn encode_registration(name: &str, address: &str) -> String {
    let meta = serde_json::json!({ "name": name }).to_string();
    let (address, meta) = (serde_json::json!(address), serde_json::json!(meta));
    format!("{{\"Op\":0,\"Addr\":{address},\"Metadata\":{meta}}}")
}

fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim_end().to_owned()
}

/// Keeps the proxy registered, under a lease.
pub(crate) async fn register(
    channel: Channel,
    namespace: Namespace,
    registration: Registration,
    address: String,
) {
    loop {
        match register_once(&channel, &namespace, &registration, &address).await {
            Ok(()) => {
                tracing::warn!("session expired; possible network partition or server restart");
                tracing::warn!("creating a new session to rejoin");
            }
            Err(error) => tracing::warn!(%error, "failed to create a session"),
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Registers the proxy and renews the lease. Returns `Ok` when the lease has expired.
async fn register_once(
    channel: &Channel,
    namespace: &Namespace,
    registration: &Registration,
    address: &str,
) -> Result<(), Error> {
    let no_credentials = Metadata::default();
    let call = async |path: &str, request: Vec<u8>, repeat| {
        channel.unary(path, &no_credentials, &request, repeat).await
    };
    let Registration { prefix, ttl } = registration;
    let grant = LeaseGrantRequest { ttl: *ttl, ..LeaseGrantRequest::default() };
    let granted = call(rpc::LEASE_GRANT.path, grant.encode_to_vec(), RetryPolicy::NonRepeatable);
    let lease = LeaseGrantResponse::decode(granted.await?).map_err(decode_error)?.id;
    let key = namespace.key(format!("{prefix}/{address}").as_bytes());
    let op = pintle_proto::txn::put(key, encode_registration(&host_name(), address).into(), lease);
    let txn = TxnRequest { success: vec![op], ..TxnRequest::default() };
    call(rpc::TXN.path, txn.encode_to_vec(), RetryPolicy::NonRepeatable).await?;
    tracing::info!(addr = address, "lease-ttl" = ttl, "registered session with lease");
    let mut misses = 0;
    let interval = Duration::from_millis(u64::try_from(*ttl).unwrap_or(1).saturating_mul(1000) / 3);
    // After three failures the lease has expired.
    while misses < 3 {
        sleep(interval).await;
        match renew(channel, &no_credentials, lease).await {
            Ok(ttl) if ttl <= 0 => return Ok(()),
            Ok(_) => misses = 0,
            Err(_) => misses += 1,
        }
    }
    Ok(())
}

async fn renew(channel: &Channel, no_credentials: &Metadata, lease: i64) -> Result<i64, Error> {
    let request = LeaseKeepAliveRequest { id: lease };
    let mut call = channel.stream(rpc::LEASE_KEEP_ALIVE.path, no_credentials).await?;
    call.send_bytes(&request.encode_to_vec(), true)?;
    let reply = call.single_message_bytes().await?;
    Ok(LeaseKeepAliveResponse::decode(reply).map_err(decode_error)?.ttl)
}

fn decode_error(error: pintle_proto::DecodeError) -> Error {
    Error::Lost(error.to_string())
}

/// Updates the endpoints of the channel regularly from the member list.
pub(crate) async fn sync_endpoints(channel: Channel, interval: Duration, changed: Arc<Notify>) {
    loop {
        sleep(interval).await;
        let result = channel
            .unary(rpc::MEMBER_LIST.path, &Metadata::default(), &[], RetryPolicy::Repeatable)
            .await;
        let Ok(reply) = result else { continue };
        let Ok(list) = MemberListResponse::decode(reply) else { continue };
        let members = list.members.iter().filter(|member| !member.is_learner);
        let urls: Vec<String> =
            members.flat_map(|member| member.client_urls.iter().cloned()).collect();
        match channel.set_endpoints(&urls) {
            Ok(true) => {
                tracing::info!(
                    endpoints = %json_list(&urls),
                    "updated the endpoints from the member list"
                );
                changed.notify_one();
            }
            Ok(false) => {}
            Err(error) => tracing::warn!(%error, "sync endpoints failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registrations_are_encoded_as_by_etcd() {
        let text = encode_registration("host", "127.0.0.1:1");
        let theirs = r#"{"Op":0,"Addr":"127.0.0.1:1","Metadata":"{\"name\":\"host\"}"}"#;
        assert_eq!(text, theirs);
        assert_eq!(
            decode_registration(text.as_bytes()),
            Some(member("host".to_owned(), "127.0.0.1:1".to_owned()))
        );
        assert_eq!(decode_registration(b"{}"), None);
        assert_eq!(decode_registration(b"nonsense"), None);
    }
}

//! `grpc-proxy start`: its effects on clients and on members.
//!
//! `transcripts` runs the etcdctl scripts through it, and `proxy_commands` checks its command line.

mod cache;
mod failures;
mod interoperability;
mod namespace;
mod sick_members;
mod tls;
mod watchers;

use pintle_e2e::{Client, GrpcClient, Member, Proxy, Server, TempDir};
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

/// Starts a member, and a proxy with these flags in front of it.
fn start_with_proxy(server: &Server, flags: &[&str]) -> (TempDir, Member, Proxy) {
    let temp_dir = TempDir::new("proxied");
    let member = Member::start(server, temp_dir.path(), &["--unsafe-no-fsync"]).unwrap();
    let proxy = Proxy::grpc(server, &member.endpoint(), flags).unwrap();
    (temp_dir, member, proxy)
}

fn put(key: &str, value: &str) -> PutRequest {
    let (key, value) = (key.to_owned().into(), value.to_owned().into());
    PutRequest { key, value, ..PutRequest::default() }
}

fn get(key: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), ..RangeRequest::default() }
}

/// Returns the revision of the put.
async fn put_with(grpc: &GrpcClient, key: &str, value: &str) -> i64 {
    grpc.call(&put(key, value))
        .await
        .expect("the put succeeds")
        .header
        .expect("a reply has a header")
        .revision
}

/// Returns the value of a key from a serializable read.
fn read_serializable(client: &Client, key: &str) -> String {
    let request = RangeRequest { serializable: true, ..get(key) };
    let reply = client.call(&request).expect("the read succeeds");
    let value = reply.kvs.first().map(|kv| kv.value.clone()).unwrap_or_default();
    String::from_utf8_lossy(&value).into_owned()
}

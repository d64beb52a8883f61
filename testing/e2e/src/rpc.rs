//! Typed calls, and a blocking client.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use pintle_proto::etcdserverpb::alarm_request::AlarmAction;
use pintle_proto::etcdserverpb::{
    AlarmMember, AlarmRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest,
    StatusRequest,
};
use pintle_proto::{Rpc, rpc};
use tokio::runtime::Runtime;

use crate::grpc::{GrpcClient, Status, reply_within};
use crate::member::Member;

impl GrpcClient {
    /// Sends a request and waits for the reply.
    pub async fn call<R: Rpc>(&self, request: &R) -> Result<R::Reply, Status> {
        self.unary_bytes(R::PATH, &request.encode_to_vec()).await
    }

    /// Renews a lease on a new stream. Returns its TTL in seconds, or 0 if it has expired.
    pub async fn renew_lease(&self, id: i64) -> Result<i64, Status> {
        let mut call = self.open(rpc::LEASE_KEEP_ALIVE.path).await?;
        call.send(&LeaseKeepAliveRequest { id })?;
        let reply = call.next::<LeaseKeepAliveResponse>().await?;
        Ok(reply.ok_or_else(|| Status::unavailable("the stream has ended"))?.ttl)
    }
}

/// Time limit for a call. No request takes a server this long, unless it hangs.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// A blocking client.
#[derive(Debug)]
pub struct Client {
    runtime: Runtime,
    grpc: GrpcClient,
}

impl Client {
    /// Connects to a member.
    pub fn connect(member: &Member) -> anyhow::Result<Self> {
        Self::connect_to(member.address())
    }

    /// Connects to a server at this address.
    pub fn connect_to(address: SocketAddr) -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let grpc = runtime.block_on(GrpcClient::connect(address))?;
        Ok(Self { runtime, grpc })
    }

    /// Sends a request and waits for the reply.
    pub fn call<R: Rpc>(&self, request: &R) -> Result<R::Reply, Status> {
        self.runtime.block_on(reply_within(REPLY_TIMEOUT, self.grpc.call(request)))
    }

    /// Waits until the status counts all committed entries as applied. Both pintle and etcd answer
    /// a write before that.
    pub fn wait_for_applied_index(&self) -> anyhow::Result<()> {
        let ended =
            crate::wait_until(Duration::from_secs(30), || match self.call(&StatusRequest {}) {
                Ok(status) if status.raft_applied_index != status.raft_index => None,
                outcome => Some(outcome),
            });
        let status = ended.context("the applied index stays behind")?;
        status.map(drop).map_err(|error| anyhow::anyhow!("there is no status: {error:?}"))
    }

    /// Deactivates all alarms.
    pub fn deactivate_alarms(&self) -> Result<(), Status> {
        for alarm in self.call(&AlarmRequest::default())?.alarms {
            let action = AlarmAction::Deactivate.into();
            let AlarmMember { member_id, alarm } = alarm;
            self.call(&AlarmRequest { action, member_id, alarm })?;
        }
        Ok(())
    }

    /// Runs an async function with the client, for streaming calls.
    pub fn block_on<T>(&self, work: impl AsyncFnOnce(&GrpcClient) -> T) -> T {
        self.with_timeout(work(&self.grpc)).expect("the server replies within a minute")
    }

    fn with_timeout<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        self.runtime.block_on(async { tokio::time::timeout(REPLY_TIMEOUT, work).await.ok() })
    }
}

/// Returns a request for all keys at a revision; 0 is the current one.
pub fn all_keys(revision: i64) -> RangeRequest {
    let all = bytes::Bytes::from_static(&[0]);
    RangeRequest { key: all.clone(), range_end: all, revision, ..RangeRequest::default() }
}

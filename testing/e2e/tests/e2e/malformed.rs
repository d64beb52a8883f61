//! Malformed requests and floods of requests get the same treatment as in etcd. The server answers,
//! or ends the stream or the connection. Other clients are still served, and no resources leak.

mod calls;
mod floods;
mod frames;
mod http1;
mod pings;
mod raw_http2;

use pintle_e2e::GrpcClient;
use pintle_proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::comparison::{Session, sleep_ms, with_timeout};

/// Waits until the member has answered this many requests, with 20 ms between them. Then no answer
/// to an earlier request is expected any more, however busy the machine is.
async fn wait_for_later_answers(grpc: &GrpcClient, count: usize) {
    let request = RangeRequest { key: "others".into(), ..RangeRequest::default() };
    for _ in 0..count {
        sleep_ms(20).await;
        with_timeout("a good read", grpc.call(&request)).await.unwrap();
    }
}

/// Records whether a correct client is served.
async fn record_others_are_served(session: &mut Session) {
    let request = PutRequest { key: "others".into(), ..PutRequest::default() };
    let served = with_timeout("a good put", session.grpc.call(&request)).await.is_ok();
    session.record("others are served", served);
}

//! Ranges whose replies are encoded while the client receives them.

use pintle_proto::Message as _;
use pintle_proto::etcdserverpb::{CompactionRequest, PutRequest, RangeRequest, RangeResponse};

use super::*;
use crate::auth::TestMember;
use crate::unary_reply::UnaryReply;

const ROWS: usize = 40;
const VALUE_BYTES: usize = 100_000;

async fn call(
    services: &Arc<Services>,
    method: &str,
    request: &impl pintle_proto::Message,
) -> UnaryReply {
    let path = format!("/etcdserverpb.KV/{method}");
    let rpc = services.table.find(&path).expect("the call exists");
    let Kind::Unary(handler) = rpc.kind else { panic!("{method} is unary") };
    let encoded = request.encode_to_vec().into();
    handler(Arc::clone(services), Caller::default(), encoded).await.expect("the request is valid")
}

async fn put_rows(services: &Arc<Services>) {
    for row in 0..ROWS {
        let (key, value) = (format!("k{row:02}").into(), vec![row as u8; VALUE_BYTES].into());
        call(services, "Put", &PutRequest { key, value, ..Default::default() }).await;
    }
}

fn all_rows() -> RangeRequest {
    RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

async fn range(client: &mut Client, gzip: bool) -> ResponseFuture {
    let request = Request::post("http://localhost/etcdserverpb.KV/Range")
        .header("content-type", "application/grpc")
        .header("grpc-encoding", if gzip { "gzip" } else { "identity" });
    let request = request.body(()).expect("a valid request");
    let sent = client.requests.send_request(request, false);
    let (response, mut body) = sent.expect("the stream accepts it");
    send_all(&mut body, framed(&all_rows().encode_to_vec()), true).await;
    response
}

#[tokio::test]
async fn a_large_range_is_the_same_in_parts() {
    let member = TestMember::new().await;
    put_rows(&member.services).await;
    let mut reply = call(&member.services, "Range", &all_rows()).await;
    let len = reply.message_len();
    let first = reply.take_parts().expect("the reply is large").encode_part();
    let first = first.expect("the rows can be read").expect("there is a part");
    assert!(first.len() < 400_000, "{} bytes are encoded", first.len());
    let message = call(&member.services, "Range", &all_rows()).await.into_message();
    let message = message.expect("the rows can be read");
    assert_eq!(message.len(), len);
    let decoded = RangeResponse::decode(message.clone()).expect("a valid message");
    assert_eq!((decoded.kvs.len(), decoded.count, decoded.more), (ROWS, ROWS as i64, false));
    assert!(decoded.kvs.iter().all(|kv| kv.value.len() == VALUE_BYTES));
    assert!(decoded.encode_to_vec() == message, "the fields are in the order of protobuf");

    let mut client = Client::of(Arc::clone(&member.services)).await;
    let (body, trailers) = finish(range(&mut client, false).await).await;
    assert_eq!(status(&trailers), ("0", ""));
    assert!(body == framed(&message));
    let (body, _) = finish(range(&mut client, true).await).await;
    assert!(unpacked(&body) == message);
    disconnect(client).await;
    member.stop();
}

#[tokio::test]
async fn a_slow_client_gets_its_whole_reply_after_a_physical_compaction() {
    let member = TestMember::new().await;
    put_rows(&member.services).await;
    let mut client = Client::of(Arc::clone(&member.services)).await;
    let response = range(&mut client, false).await.await.expect("the server responds");
    put_rows(&member.services).await;
    let revision = 2 * ROWS as i64 + 1;
    // This waits until the old revisions are deleted.
    call(&member.services, "Compact", &CompactionRequest { revision, physical: true }).await;
    let mut body = response.into_body();
    let mut received = 0;
    while let Some(part) = body.data().await {
        let part = part.expect("the stream is not reset");
        body.flow_control().release_capacity(part.len()).expect("the bytes were received");
        received += part.len();
    }
    assert!(received > ROWS * VALUE_BYTES, "{received} bytes");
    let trailers = body.trailers().await.expect("the stream is not reset");
    assert_eq!(status(&trailers.expect("there is a status")), ("0", ""));
    disconnect(client).await;
    member.stop();
}

/// Ends the connection, which shares the member.
async fn disconnect(client: Client) {
    let Client { services, requests, server, connection, .. } = client;
    drop((services, requests));
    connection.abort();
    server.await.expect("the server does not panic");
}

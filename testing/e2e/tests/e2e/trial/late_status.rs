//! A relay for unary gRPC calls that replaces the first replies to `Status` with earlier ones.
//!
//! etcd answers a request before it raises its applied index, but only for a moment. The relay
//! makes that moment certain.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use bytes::{Bytes, BytesMut};
use h2::server::SendResponse;
use http::{HeaderMap, Request, Response};
use pintle_e2e::{GrpcClient, Status};
use pintle_proto::etcdserverpb::{StatusRequest, StatusResponse};
use pintle_proto::{Message as _, Rpc as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

/// The applied index and the revision for each of the next replies.
type Positions = Arc<Mutex<std::vec::IntoIter<(u64, i64)>>>;

/// Starts a relay that runs until the runtime is dropped.
pub(super) fn start(member: SocketAddr, positions: Vec<(u64, i64)>) -> (SocketAddr, Runtime) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build().unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap();
    let positions = Arc::new(Mutex::new(positions.into_iter()));
    runtime.spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            // If a connection fails, the output of the command shows it.
            tokio::spawn(serve(socket, member, Arc::clone(&positions)));
        }
    });
    (address, runtime)
}

async fn serve(socket: TcpStream, member: SocketAddr, positions: Positions) -> anyhow::Result<()> {
    let mut connection = h2::server::handshake(socket).await?;
    let client = GrpcClient::connect(member).await?;
    while let Some(call) = connection.accept().await {
        let (request, response) = call?;
        tokio::spawn(forward(request, response, client.clone(), Arc::clone(&positions)));
    }
    Ok(())
}

async fn forward(
    request: Request<h2::RecvStream>,
    mut response: SendResponse<Bytes>,
    mut client: GrpcClient,
    positions: Positions,
) -> anyhow::Result<()> {
    let (head, mut body) = request.into_parts();
    if let Some(token) = head.headers.get("token") {
        client = client.with_token(token.to_str()?);
    }
    let mut frame = BytesMut::new();
    while let Some(data) = body.data().await {
        frame.extend(data?);
    }
    let reply = async {
        let mut call = client.open(head.uri.path()).await?;
        // The runtime has one thread, so the member cannot reply between these two lines.
        call.send_raw(frame.freeze())?;
        call.close()?;
        call.next_bytes().await
    };
    let reply = reply.await;
    let headers = Response::builder().header("content-type", "application/grpc").body(())?;
    let (mut body, mut trailers) = (response.send_response(headers, false)?, HeaderMap::new());
    match reply {
        Ok(message) => {
            let mut message = message.context("the reply has no message")?;
            if head.uri.path() == StatusRequest::PATH
                && let Some((index, revision)) = positions.lock().unwrap().next()
            {
                let mut status = StatusResponse::decode(message)?;
                status.raft_applied_index = index;
                status.header.get_or_insert_default().revision = revision;
                message = status.encode_to_vec().into();
            }
            let len = u32::try_from(message.len())?.to_be_bytes();
            body.send_data([&[0], &len[..], &message].concat().into(), false)?;
            trailers.insert("grpc-status", 0.into());
        }
        Err(Status { code, message }) => {
            trailers.insert("grpc-status", code.into());
            trailers.insert("grpc-message", message.parse()?);
        }
    }
    Ok(body.send_trailers(trailers)?)
}

//! A collector for the spans that members export with OTLP over gRPC.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use anyhow::Context as _;
use bytes::{BufMut as _, Bytes, BytesMut};
use h2::server::SendResponse;
use http::{HeaderMap, HeaderValue, Request, Response};
use pintle_proto::Message as _;
use pintle_proto::opentelemetry::{ExportTraceServiceRequest, ResourceSpans};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;

const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

/// A server that stores all received spans until it is dropped.
#[derive(Debug)]
pub struct SpanCollector {
    address: SocketAddr,
    spans: Arc<Mutex<Vec<ResourceSpans>>>,
    _runtime: Runtime,
}

impl SpanCollector {
    /// Starts a collector on a free port of loopback.
    pub fn start() -> anyhow::Result<Self> {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0"))?;
        let address = listener.local_addr()?;
        let spans = Arc::new(Mutex::new(Vec::new()));
        let received = Arc::clone(&spans);
        runtime.spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                let received = Arc::clone(&received);
                // If a connection fails, the test finds that its spans are missing.
                tokio::spawn(async move { serve(socket, &received).await.unwrap_or_default() });
            }
        });
        Ok(Self { address, spans, _runtime: runtime })
    }

    /// Returns the address to which members send their spans.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns all spans received so far.
    pub fn spans(&self) -> Vec<ResourceSpans> {
        self.spans.lock().expect("no holder of this lock panics").clone()
    }
}

async fn serve(socket: TcpStream, spans: &Mutex<Vec<ResourceSpans>>) -> anyhow::Result<()> {
    let mut connection = h2::server::handshake(socket).await?;
    while let Some(call) = connection.accept().await {
        let (request, response) = call?;
        // A member sends a batch only after the reply to the previous one. The connection must be
        // polled while the body of the request is read.
        let handled = handle_export(request, response, spans);
        tokio::select! {
            handled = handled => handled?,
            more = connection.accept() => anyhow::ensure!(more.is_none(), "two calls at a time"),
        }
    }
    Ok(())
}

async fn handle_export(
    request: Request<h2::RecvStream>,
    mut response: SendResponse<Bytes>,
    spans: &Mutex<Vec<ResourceSpans>>,
) -> anyhow::Result<()> {
    anyhow::ensure!(request.uri().path() == EXPORT, "{}", request.uri());
    let mut body = request.into_body();
    let mut received = BytesMut::new();
    while let Some(data) = body.data().await {
        let data = data?;
        body.flow_control().release_capacity(data.len())?;
        received.put(data);
    }
    let message = received.get(5..).context("the request has no message")?;
    let request = ExportTraceServiceRequest::decode(message)?;
    spans.lock().expect("no holder of this lock panics").extend(request.resource_spans);
    let head = Response::builder().header("content-type", "application/grpc").body(())?;
    let mut body = response.send_response(head, false)?;
    body.send_data(Bytes::from_static(&[0; 5]), false)?;
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from_static("0"));
    body.send_trailers(trailers)?;
    Ok(())
}

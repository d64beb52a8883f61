//! A minimal gRPC client on top of `h2`.

use std::future::poll_fn;
use std::net::IpAddr;

use anyhow::{Context, bail};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::RecvStream;
use h2::client::{ResponseFuture, SendRequest};
use http::{Method, Request, Uri};
use pintle_net::{ClientTls, Scheme, Stream, TlsInfo, Url, parse_urls};
use pintle_proto::{Message, Rpc};

/// Flow control windows of a stream and a connection, large enough never to limit a load.
pub(crate) const STREAM_WINDOW: u32 = 1 << 24;
const CONNECTION_WINDOW: u32 = 1 << 30;
/// The length of a message prefix: compression flag and message length.
const PREFIX_LEN: usize = 5;

/// A connection to a server. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    endpoint: String,
    token: Option<String>,
}

impl Connection {
    /// Connects to a server. This must be called in a `LocalSet`, which then runs the connection.
    pub(crate) async fn open(endpoint: &str) -> anyhow::Result<Connection> {
        let stream = connect(endpoint, "h2").await;
        let stream = stream.with_context(|| format!("connect to {endpoint}"))?;
        Connection::handshake(stream, endpoint, STREAM_WINDOW).await
    }

    /// Connects without TLS from a local address, with this flow-control window for each stream.
    pub(crate) async fn open_from(
        address: IpAddr,
        endpoint: &str,
        window: u32,
    ) -> anyhow::Result<Connection> {
        Connection::handshake(connect_from(address, endpoint).await?, endpoint, window).await
    }

    async fn handshake(stream: Stream, endpoint: &str, window: u32) -> anyhow::Result<Connection> {
        let (sender, connection) = h2::client::Builder::new()
            .initial_window_size(window)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .initial_max_send_streams(1_000)
            .enable_push(false)
            .handshake(stream)
            .await?;
        // If the connection fails, its calls return the error.
        tokio::task::spawn_local(async move { connection.await.ok() });
        Ok(Connection { sender, endpoint: endpoint.to_owned(), token: None })
    }

    /// Sends this token with all later calls.
    pub(crate) fn set_token(&mut self, token: &str) {
        self.token = Some(token.to_owned());
    }

    /// Makes a single unary call.
    pub(crate) async fn unary<R: Rpc>(&self, request: &R) -> anyhow::Result<R::Reply> {
        self.method(R::PATH)?.unary(request).await
    }

    /// Returns a method that can be called repeatedly.
    pub(crate) fn method(&self, path: &str) -> anyhow::Result<GrpcMethod> {
        let uri: Uri = format!("{}{path}", self.endpoint).parse()?;
        let request = Request::builder()
            .method(Method::POST)
            .uri(uri)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .header("user-agent", "bench");
        let request = match &self.token {
            Some(token) => request.header("token", token),
            None => request,
        };
        let request = request.body(())?;
        Ok(GrpcMethod { sender: self.sender.clone(), request })
    }
}

/// Connects with or without TLS, for a protocol as named in ALPN. Certificates are not verified,
/// because only the cost of TLS matters here.
pub(crate) async fn connect(endpoint: &str, protocol: &str) -> anyhow::Result<Stream> {
    let url = &single_url(endpoint)?;
    if url.scheme() != Scheme::Https {
        return Ok(Stream::connect(url).await?);
    }
    let info = TlsInfo { insecure_skip_verify: true, ..TlsInfo::default() };
    Ok(ClientTls::new(&info, &[protocol])?.connect(url).await?)
}

/// Connects without TLS from a local address.
pub(crate) async fn connect_from(address: IpAddr, endpoint: &str) -> anyhow::Result<Stream> {
    Ok(Stream::connect_from(Some(address), &single_url(endpoint)?).await?)
}

fn single_url(endpoint: &str) -> anyhow::Result<Url> {
    let urls = parse_urls(endpoint)?;
    let [url] = urls.as_slice() else { bail!("an endpoint must be a single URL") };
    Ok(url.clone())
}

/// A gRPC method on a connection.
#[derive(Debug, Clone)]
pub(crate) struct GrpcMethod {
    sender: SendRequest<Bytes>,
    request: Request<()>,
}

impl GrpcMethod {
    /// Sends an encoded message with its prefix and reads the response completely. Returns the
    /// length of the response message.
    pub(crate) async fn call(&mut self, message: Bytes) -> anyhow::Result<usize> {
        let mut body = self.send(message).await?;
        let mut length = 0;
        while let Some(chunk) = body.next().await? {
            length += chunk.len();
        }
        body.finish().await?;
        if length < PREFIX_LEN {
            bail!("the response has no message");
        }
        Ok(length - PREFIX_LEN)
    }

    /// Makes a unary call and decodes the response.
    pub(crate) async fn unary<R: Rpc>(&mut self, message: &R) -> anyhow::Result<R::Reply> {
        let mut body = self.send(frame(message)).await?;
        let response = body.message().await?.context("the response has no message")?;
        while body.next().await?.is_some() {}
        body.finish().await?;
        Ok(response)
    }

    /// Sends an encoded message with its prefix, and waits for the response headers.
    pub(crate) async fn send(&mut self, message: Bytes) -> anyhow::Result<Body> {
        let (response, mut stream) = self.start_request(false).await?;
        stream.send_data(message, true)?;
        Body::from_response(response).await
    }

    /// Starts a bidirectional streaming call.
    pub(crate) async fn open(&mut self) -> anyhow::Result<(h2::SendStream<Bytes>, ResponseFuture)> {
        let (response, stream) = self.start_request(false).await?;
        Ok((stream, response))
    }

    async fn start_request(
        &mut self,
        end: bool,
    ) -> anyhow::Result<(ResponseFuture, h2::SendStream<Bytes>)> {
        poll_fn(|cx| self.sender.poll_ready(cx)).await?;
        Ok(self.sender.send_request(self.request.clone(), end)?)
    }
}

/// A call with a stream of messages in each direction.
pub(crate) struct MessageStream {
    requests: h2::SendStream<Bytes>,
    /// etcd sends its headers only with the first message.
    head: Option<ResponseFuture>,
    body: Option<Body>,
}

impl MessageStream {
    pub(crate) async fn open(connection: &Connection, path: &str) -> anyhow::Result<Self> {
        let (requests, head) = connection.method(path)?.open().await?;
        Ok(Self { requests, head: Some(head), body: None })
    }

    pub(crate) fn send(&mut self, message: &impl Message) -> anyhow::Result<()> {
        Ok(self.requests.send_data(frame(message), false)?)
    }

    pub(crate) async fn receive<M: Message + Default>(&mut self) -> anyhow::Result<M> {
        if let Some(head) = self.head.take() {
            self.body = Some(Body::from_response(head).await?);
        }
        let body = self.body.as_mut().context("the call has failed")?;
        body.message().await?.context("the stream has ended")
    }
}

/// The response body of a call.
#[derive(Debug)]
pub(crate) struct Body {
    stream: RecvStream,
    buffer: BytesMut,
}

impl Body {
    /// Waits for the response headers.
    pub(crate) async fn from_response(response: ResponseFuture) -> anyhow::Result<Body> {
        let response = response.await?;
        check_status(response.headers())?;
        Ok(Body { stream: response.into_body(), buffer: BytesMut::new() })
    }

    /// Returns the next bytes, or `None` at the end.
    pub(crate) async fn next(&mut self) -> anyhow::Result<Option<Bytes>> {
        let Some(chunk) = self.stream.data().await.transpose()? else { return Ok(None) };
        self.stream.flow_control().release_capacity(chunk.len())?;
        Ok(Some(chunk))
    }

    async fn finish(&mut self) -> anyhow::Result<()> {
        match self.stream.trailers().await? {
            Some(trailers) => check_status(&trailers),
            None => Ok(()),
        }
    }

    /// Returns the next message, or `None` at the end of the stream.
    pub(crate) async fn message<M: Message + Default>(&mut self) -> anyhow::Result<Option<M>> {
        loop {
            if let Some(message) = self.take_message()? {
                return Ok(Some(M::decode(message)?));
            }
            match self.next().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(None),
            }
        }
    }

    /// Returns the next message if it has arrived completely.
    fn take_message(&mut self) -> anyhow::Result<Option<Bytes>> {
        let Some((prefix, _)) = self.buffer.split_first_chunk::<PREFIX_LEN>() else {
            return Ok(None);
        };
        let [compressed, length @ ..] = *prefix;
        if compressed != 0 {
            bail!("the response is compressed");
        }
        let length = usize::try_from(u32::from_be_bytes(length))?;
        if self.buffer.len() < PREFIX_LEN + length {
            return Ok(None);
        }
        self.buffer.advance(PREFIX_LEN);
        Ok(Some(self.buffer.split_to(length).freeze()))
    }
}

fn check_status(headers: &http::HeaderMap) -> anyhow::Result<()> {
    match headers.get("grpc-status") {
        Some(status) if status != "0" => {
            let text = headers.get("grpc-message").and_then(|text| text.to_str().ok());
            bail!("status {status:?}: {}", text.unwrap_or_default())
        }
        _ => Ok(()),
    }
}

/// Encodes a message with its prefix.
pub(crate) fn frame(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut framed = BytesMut::with_capacity(PREFIX_LEN + length);
    framed.put_u8(0);
    framed.put_u32(u32::try_from(length).expect("a request is smaller than 4 GiB"));
    message.encode(&mut framed).expect("the buffer has the encoded length");
    framed.freeze()
}

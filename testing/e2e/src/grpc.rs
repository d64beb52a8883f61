//! A gRPC client that sends any path and any bytes, and returns the status unchanged.
//!
//! Other clients check requests, retry them and translate errors; this one does not.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context as _;
use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use h2::client::SendRequest;
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use pintle_proto::Message;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// The error status of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Status {
    /// The status code. 14 (unavailable) is also used if the connection is lost.
    pub code: u32,
    /// The error message.
    pub message: String,
}

impl Status {
    pub(crate) fn unavailable(what: impl std::fmt::Display) -> Self {
        Self { code: 14, message: format!("(no reply) {what}") }
    }

    /// Returns whether the connection was lost, so that the result of the call is unknown.
    pub fn is_lost(&self) -> bool {
        self.code == 14 && self.message.starts_with("(no reply)")
    }
}

/// Waits for the result of a call. After `timeout`, fails with the code 4 (deadline exceeded).
pub async fn reply_within<T>(
    timeout: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let timed_out = |_| Status { code: 4, message: format!("(no reply) within {timeout:?}") };
    tokio::time::timeout(timeout, call).await.map_err(timed_out)?
}

/// A client with one connection, which its clones share.
#[derive(Debug, Clone)]
pub struct GrpcClient {
    sender: SendRequest<Bytes>,
    address: SocketAddr,
    token: Option<String>,
}

impl GrpcClient {
    /// Connects to a server. Must be called in a tokio runtime.
    pub async fn connect(address: SocketAddr) -> anyhow::Result<Self> {
        Self::connect_with_windows(address, 16 << 20, 64 << 20).await
    }

    /// Like [`GrpcClient::connect`], with these flow control windows: the number of unread bytes
    /// that the server may send in each call, and in all calls together.
    pub async fn connect_with_windows(
        address: SocketAddr,
        stream_window: u32,
        connection_window: u32,
    ) -> anyhow::Result<Self> {
        let socket = TcpStream::connect(address).await.context("connecting to a gRPC server")?;
        socket.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        builder
            .initial_window_size(stream_window)
            .initial_connection_window_size(connection_window);
        Self::handshake(socket, address, &builder).await
    }

    /// Starts HTTP/2 on an existing connection, for example one with TLS.
    pub async fn handshake(
        connection: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        address: SocketAddr,
        builder: &h2::client::Builder,
    ) -> anyhow::Result<Self> {
        let (sender, connection) = builder
            .clone()
            .max_frame_size(1 << 20)
            .handshake(connection)
            .await
            .context("starting HTTP/2")?;
        // This task ends with the connection. Errors are reported by the calls.
        tokio::spawn(async { connection.await.unwrap_or_default() });
        Ok(Self { sender, address, token: None })
    }

    /// Sends this auth token with every call.
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    /// Returns whether the connection takes new calls.
    pub(crate) async fn is_open(&self) -> bool {
        self.sender.clone().ready().await.is_ok()
    }

    /// Makes a unary call with a request of any bytes.
    pub async fn unary_bytes<Reply: Message + Default>(
        &self,
        path: &str,
        request: &[u8],
    ) -> Result<Reply, Status> {
        let mut call = self.open(path).await?;
        // The message ends the stream at once: a server may reply before the client has closed it,
        // and then ignores the rest. If the stream has ended already, the reply says why.
        let _ = call.body.send_data(frame(0, request)?, true);
        let reply = call.next().await?;
        call.finish().await?;
        reply.ok_or_else(|| Status { code: 13, message: "(OK without a reply)".to_owned() })
    }

    /// Starts a call of any kind.
    pub async fn open(&self, path: &str) -> Result<Call, Status> {
        self.open_with(path, &[]).await
    }

    /// Starts a call with additional headers.
    pub async fn open_with(
        &self,
        path: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<Call, Status> {
        let mut builder = Request::post(format!("http://{}{path}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        if let Some(token) = &self.token {
            builder = builder.header("token", token);
        }
        for (name, value) in headers {
            builder = builder.header(*name, *value);
        }
        let request = builder.body(()).map_err(Status::unavailable)?;
        let mut sender = self.sender.clone().ready().await.map_err(Status::unavailable)?;
        let (reply, body) = sender.send_request(request, false).map_err(Status::unavailable)?;
        Ok(Call { body, reply: Reply::Awaited(reply), received: BytesMut::new() })
    }
}

/// The state of the reply.
#[derive(Debug)]
enum Reply {
    Awaited(h2::client::ResponseFuture),
    Streaming(RecvStream),
    Ended,
}

/// A call in progress.
#[derive(Debug)]
pub struct Call {
    body: SendStream<Bytes>,
    reply: Reply,
    received: BytesMut,
}

impl Call {
    /// Sends one message.
    pub fn send(&mut self, message: &impl Message) -> Result<(), Status> {
        self.send_frame(0, &message.encode_to_vec())
    }

    /// Sends one message with any compression flag and any content.
    pub fn send_frame(&mut self, flag: u8, content: &[u8]) -> Result<(), Status> {
        self.send_raw(frame(flag, content)?)
    }

    /// Sends bytes without a message frame.
    pub fn send_raw(&mut self, bytes: Bytes) -> Result<(), Status> {
        self.body.send_data(bytes, false).map_err(Status::unavailable)
    }

    /// Sends the last message and closes the request stream.
    pub fn send_last(&mut self, message: &impl Message) -> Result<(), Status> {
        let frame = frame(0, &message.encode_to_vec())?;
        self.body.send_data(frame, true).map_err(Status::unavailable)
    }

    /// Closes the request stream.
    pub fn close(&mut self) -> Result<(), Status> {
        self.body.send_data(Bytes::new(), true).map_err(Status::unavailable)
    }

    /// Returns the next message, or `None` if the call has ended with OK.
    pub async fn next<M: Message + Default>(&mut self) -> Result<Option<M>, Status> {
        match self.next_bytes().await? {
            None => Ok(None),
            Some(bytes) => M::decode(bytes).map(Some).map_err(|error| Status {
                code: 13,
                message: format!("(malformed message) {error}"),
            }),
        }
    }

    /// Returns the bytes of the next message, or `None` if the call has ended with OK.
    pub async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(message) = self.take_message() {
                return Ok(Some(message));
            }
            match &mut self.reply {
                Reply::Ended => return Ok(None),
                Reply::Awaited(reply) => {
                    let reply = reply.await.map_err(Status::unavailable)?;
                    // A reply without a body has the status in its headers.
                    if let Some(status) = status_of(reply.headers()) {
                        self.reply = Reply::Ended;
                        return status.map(|()| None);
                    }
                    if reply.status() != 200 {
                        return Err(Status::unavailable(format!("HTTP {}", reply.status())));
                    }
                    self.reply = Reply::Streaming(reply.into_body());
                }
                Reply::Streaming(body) => match body.data().await {
                    Some(data) => {
                        let data = data.map_err(Status::unavailable)?;
                        body.flow_control()
                            .release_capacity(data.len())
                            .map_err(Status::unavailable)?;
                        self.received.put(data);
                    }
                    None => {
                        let trailers = body.trailers().await.map_err(Status::unavailable)?;
                        self.reply = Reply::Ended;
                        let status = trailers.as_ref().and_then(status_of);
                        return status
                            .unwrap_or_else(|| {
                                Err(Status::unavailable("no status in the trailers"))
                            })
                            .map(|()| None);
                    }
                },
            }
        }
    }

    /// Waits for the end of the call. Another message is an error.
    pub async fn finish(&mut self) -> Result<(), Status> {
        match self.next_bytes().await? {
            None => Ok(()),
            Some(_) => Err(Status { code: 13, message: "(unexpected message)".to_owned() }),
        }
    }

    /// Cancels the call.
    pub fn cancel(mut self) {
        self.body.send_reset(h2::Reason::CANCEL);
    }

    fn take_message(&mut self) -> Option<Bytes> {
        let (head, _) = self.received.split_first_chunk::<5>()?;
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]) as usize;
        if self.received.len() < 5 + length {
            return None;
        }
        self.received.advance(5);
        Some(self.received.split_to(length).freeze())
    }
}

/// Returns a message with its frame header: the compression flag and the length.
fn frame(flag: u8, content: &[u8]) -> Result<Bytes, Status> {
    let mut frame = BytesMut::with_capacity(5 + content.len());
    frame.put_u8(flag);
    frame.put_u32(u32::try_from(content.len()).map_err(Status::unavailable)?);
    frame.put_slice(content);
    Ok(frame.freeze())
}

fn status_of(headers: &HeaderMap) -> Option<Result<(), Status>> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let message = headers.get("grpc-message").map(|text| decode_percent(text.as_bytes()));
    let message = message.unwrap_or_default();
    Some(if code == 0 { Ok(()) } else { Err(Status { code, message }) })
}

fn decode_percent(text: &[u8]) -> String {
    let mut plain = Vec::new();
    let mut rest = text;
    while let Some((&byte, after)) = rest.split_first() {
        let hex = after.get(..2).and_then(|hex| std::str::from_utf8(hex).ok());
        let decoded = hex.and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match decoded.filter(|_| byte == b'%') {
            Some(decoded) => {
                plain.push(decoded);
                rest = &after[2..];
            }
            None => {
                plain.push(byte);
                rest = after;
            }
        }
    }
    String::from_utf8_lossy(&plain).into_owned()
}

#[cfg(test)]
mod tests {
    use super::decode_percent;

    #[test]
    fn percent_encoding_is_decoded_and_other_percent_signs_stay() {
        assert_eq!(decode_percent(b"a%20b%e2%82%ac %x %2"), "a b\u{20ac} %x %2");
    }
}

//! A minimal HTTP/1.1 client for keep-alive connections.

use std::net::IpAddr;

use anyhow::{Context, bail};
use bytes::{Buf, BytesMut};
use pintle_net::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::grpc::{connect, connect_from};

/// The maximum length of a response header or of a chunk's length, which ends a runaway response.
const MAX_LINES_LEN: usize = 64 << 10;
/// The size of the reads of a large body.
const MAX_PART_LEN: usize = 256 << 10;

/// Returns a request for a line such as `GET /metrics`. Only the v2 API looks at the content type.
pub(crate) fn request(line: &str, body: impl ToString) -> Vec<u8> {
    let body = body.to_string();
    let kind = if line.contains(" /v2/") { "x-www-form-urlencoded" } else { "json" };
    let head = format!(
        "{line} HTTP/1.1\r\nHost: localhost\r\nX-Console-Token: none\r\n\
         Content-Type: application/{kind}\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    [head, body].concat().into()
}

/// A connection with at most one request in flight.
#[derive(Debug)]
pub(crate) struct HttpConnection {
    stream: Stream,
    input: BytesMut,
}

/// The parts of a response header that loads need.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ResponseHead {
    status: u16,
    /// `X-Etcd-Index`, or 0.
    pub(crate) etcd_index: u64,
    /// The length of the body, or `None` if it is sent in chunks.
    body_len: Option<usize>,
}

impl HttpConnection {
    pub(crate) async fn open(endpoint: &str) -> anyhow::Result<HttpConnection> {
        let stream = connect(endpoint, "http/1.1").await;
        let stream = stream.with_context(|| format!("connect to {endpoint}"))?;
        Ok(HttpConnection { stream, input: BytesMut::new() })
    }

    /// Connects without TLS from a local address.
    pub(crate) async fn open_from(address: IpAddr, endpoint: &str) -> anyhow::Result<Self> {
        let stream = connect_from(address, endpoint).await?;
        Ok(HttpConnection { stream, input: BytesMut::new() })
    }

    /// Sends a request and reads the response. Returns the value of `X-Etcd-Index` and the length
    /// of the body.
    pub(crate) async fn call(&mut self, request: &[u8]) -> anyhow::Result<(u64, usize)> {
        let head = self.send(request).await?;
        let body_len = self.read_body(&head).await?.len();
        Ok((head.etcd_index, body_len))
    }

    /// Sends a request and reads the header of the response. A status other than 2xx is an error.
    pub(crate) async fn send(&mut self, request: &[u8]) -> anyhow::Result<ResponseHead> {
        self.stream.write_all(request).await?;
        self.stream.flush().await?;
        let head = self.read_until(b"\r\n\r\n").await?;
        let head = ResponseHead::parse(&head)?;
        if !(200..300).contains(&head.status) {
            let body = self.read_body(&head).await?;
            bail!("status {}: {}", head.status, String::from_utf8_lossy(&body));
        }
        Ok(head)
    }

    /// Reads the body of the response with this header.
    pub(crate) async fn read_body(&mut self, head: &ResponseHead) -> anyhow::Result<BytesMut> {
        let mut body = BytesMut::new();
        self.read_body_in_parts(head, |part| body.unsplit(part)).await?;
        Ok(body)
    }

    /// Passes the body of the response with this header to `take`, as it arrives.
    pub(crate) async fn read_body_in_parts(
        &mut self,
        head: &ResponseHead,
        mut take: impl FnMut(BytesMut),
    ) -> anyhow::Result<()> {
        if let Some(len) = head.body_len {
            return self.read_parts(len, &mut take).await;
        }
        loop {
            let line = self.read_until(b"\r\n").await?;
            let len = std::str::from_utf8(&line).ok().map(|line| line.trim_end());
            let len = len.and_then(|len| usize::from_str_radix(len, 16).ok());
            let len = len.context("a chunk has no valid length")?;
            self.read_parts(len, &mut take).await?;
            self.read_until(b"\r\n").await?;
            if len == 0 {
                return Ok(());
            }
        }
    }

    /// Reads up to and including a separator.
    pub(crate) async fn read_until(&mut self, separator: &[u8]) -> anyhow::Result<BytesMut> {
        loop {
            let found = self.input.windows(separator.len()).position(|text| text == separator);
            if let Some(at) = found {
                return Ok(self.input.split_to(at + separator.len()));
            }
            if self.input.len() > MAX_LINES_LEN {
                bail!("a response header is too long");
            }
            self.read_more().await?;
        }
    }

    async fn read_parts(
        &mut self,
        mut len: usize,
        take: &mut impl FnMut(BytesMut),
    ) -> anyhow::Result<()> {
        while self.input.len() < len {
            len -= self.input.len();
            take(self.input.split());
            self.input.reserve(len.min(MAX_PART_LEN));
            self.read_more().await?;
        }
        take(self.input.split_to(len));
        Ok(())
    }

    async fn read_more(&mut self) -> anyhow::Result<()> {
        self.input.reserve(4096);
        if self.stream.read_buf(&mut self.input).await? == 0 {
            bail!("the server closed a connection after {} bytes", self.input.remaining());
        }
        Ok(())
    }
}

impl ResponseHead {
    fn parse(head: &[u8]) -> anyhow::Result<ResponseHead> {
        let head = std::str::from_utf8(head).context("a response header is not UTF-8")?;
        let mut lines = head.lines();
        let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let status = status.context("a response has no status code")?;
        let (mut etcd_index, mut body_len) = (0, None);
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            if name.eq_ignore_ascii_case("x-etcd-index") {
                etcd_index = value.trim().parse().context("X-Etcd-Index is not a number")?;
            } else if name.eq_ignore_ascii_case("content-length") {
                body_len = Some(value.trim().parse().context("Content-Length is not a number")?);
            }
        }
        Ok(ResponseHead { status, etcd_index, body_len })
    }
}

//! The client side of an HTTP/1.1 connection, directly or through a proxy.
//!
//! It sends each request once. The caller decides whether a failed one may be repeated.

use std::error::Error;
use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Body;
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;

use crate::{Dialer, Stream, Url};

/// Upper limit of response bodies. The largest are those of whole trees of the v2 API.
const MAX_BODY_BYTES: usize = 1 << 30;

/// A connection that accepts one request at a time.
#[derive(Debug)]
pub struct Http1Connection<B> {
    sender: SendRequest<B>,
    dialer: Dialer,
    url: Url,
}

impl<B: Body<Data: Send, Error: Error + Send + Sync> + Send + 'static> Http1Connection<B> {
    /// Connects to a URL. The caller sets the time limit.
    pub async fn open(dialer: Dialer, url: Url) -> io::Result<Self> {
        Self::over(dialer.connect(&url).await?, dialer, url).await
    }

    /// Uses a stream that is connected already.
    pub async fn over(stream: Stream, dialer: Dialer, url: Url) -> io::Result<Self> {
        let handshake = http1::handshake(TokioIo::new(stream)).await;
        let (sender, connection) = handshake.map_err(io::Error::other)?;
        // The task ends with the sender or the connection. Its errors are also those of requests.
        tokio::spawn(async { connection.await.unwrap_or_default() });
        Ok(Self { sender, dialer, url })
    }

    /// Returns whether either side has closed the connection.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }

    /// Sends a request, which has only a path and a query, and reads the response. One time limit
    /// is for the request and the head of the response, and one for each part of its body.
    pub async fn send(
        &mut self,
        mut request: Request<B>,
        head_limit: Duration,
        part_limit: Duration,
    ) -> io::Result<Response<Bytes>> {
        self.dialer.address_request(&self.url, &mut request);
        let exchange = async {
            self.sender.ready().await?;
            self.sender.send_request(request).await
        };
        let (head, mut body) = within(head_limit, exchange).await?.into_parts();
        let mut content = BytesMut::new();
        while let Some(frame) = within(part_limit, async { body.frame().await.transpose() }).await?
        {
            content.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
            if content.len() > MAX_BODY_BYTES {
                let text = format!("the response has more than {MAX_BODY_BYTES} bytes");
                return Err(io::Error::other(text));
            }
        }
        Ok(Response::from_parts(head, content.freeze()))
    }
}

async fn within<T>(limit: Duration, work: impl Future<Output = hyper::Result<T>>) -> io::Result<T> {
    let Ok(result) = tokio::time::timeout(limit, work).await else {
        let text = format!("the server has not answered within {limit:?}");
        return Err(io::Error::new(io::ErrorKind::TimedOut, text));
    };
    result.map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt as _;
    use tokio::net::UnixStream;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_without_a_response_times_out_and_is_sent_once() {
        let (client, mut server) = UnixStream::pair().unwrap();
        let (url, limit) = (Url::parse("http://far.test:1").unwrap(), Duration::from_secs(60));
        let stream = Stream::Unix(client);
        let mut connection = Http1Connection::over(stream, Dialer::default(), url).await.unwrap();
        let request = Request::put("/k").body("v".to_owned()).unwrap();
        let error = connection.send(request, limit, limit).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(connection);
        let mut sent = String::new();
        server.read_to_string(&mut sent).await.unwrap();
        assert_eq!(sent, "PUT /k HTTP/1.1\r\nhost: far.test:1\r\ncontent-length: 1\r\n\r\nv");
    }
}

//! `/metrics`: returns the metrics of a member, as etcd's proxy does. The proxy's own metrics are
//! at `/proxy/metrics`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use pintle_api::{text_response, typed_response};
use pintle_net::{ClientTls, Dialer, Url};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_BYTES: u64 = 32 << 20;

/// Returns the metrics of a member.
pub(crate) async fn response(
    endpoint: &str,
    tls: &Arc<ClientTls>,
    is_tls: bool,
) -> Response<Bytes> {
    let scheme = if is_tls { "https" } else { "http" };
    let is_socket = endpoint.starts_with("unix:") || endpoint.starts_with("unixs:");
    let text = match is_socket || endpoint.contains("://") {
        true => endpoint.to_owned(),
        false => format!("{scheme}://{endpoint}"),
    };
    let fetched = async {
        let url = pintle_client::endpoint_url(&text).map_err(io::Error::other)?;
        fetch(&url, tls).await
    };
    match timeout(TIMEOUT, fetched).await {
        Ok(Ok(body)) => typed_response(StatusCode::OK, "text/plain; version=0.0.4", body),
        Ok(Err(_)) | Err(_) => {
            text_response(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error\n")
        }
    }
}

/// Fetches the metrics by HTTP/1.0. Its responses are not chunked and end when the connection is
/// closed.
async fn fetch(url: &Url, tls: &Arc<ClientTls>) -> io::Result<Vec<u8>> {
    // etcd's proxy uses HTTPS_PROXY only for gRPC.
    let dialer = Dialer { tls: Some(Arc::clone(tls)), ..Dialer::default() };
    let mut stream = dialer.connect(url).await?;
    let host = url.address();
    let request = format!("GET /metrics HTTP/1.0\r\nHost: {host}\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut response = Vec::new();
    stream.take(MAX_BYTES).read_to_end(&mut response).await?;
    let head = response.windows(4).position(|at| at == b"\r\n\r\n");
    let head = head.ok_or(io::ErrorKind::InvalidData)?;
    Ok(response.split_off(head + 4))
}

//! `/metrics`: returns the metrics of a member, as etcd's proxy does. The proxy's own metrics are
//! at `/proxy/metrics`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use pintle_api::{text_response, typed_response};
use pintle_net::{ClientTls, Dialer, Http1Connection};
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(5);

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
        // etcd's proxy uses HTTPS_PROXY only for gRPC.
        let dialer = Dialer { tls: Some(Arc::clone(tls)), ..Dialer::default() };
        let request = Request::get("/metrics").body(String::new()).map_err(io::Error::other)?;
        Http1Connection::open(dialer, url).await?.send(request, TIMEOUT, TIMEOUT).await
    };
    match timeout(TIMEOUT, fetched).await {
        Ok(Ok(metrics)) => {
            typed_response(StatusCode::OK, "text/plain; version=0.0.4", metrics.into_body())
        }
        Ok(Err(_)) | Err(_) => {
            text_response(StatusCode::INTERNAL_SERVER_ERROR, "Internal server error\n")
        }
    }
}

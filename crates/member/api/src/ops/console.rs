//! Passes requests to the web console, which is a client of this member.
//!
//! The guarantee: its calls have the address and the certificate of the browser's connection, and
//! no other rights.

use std::sync::Arc;

use bytes::Bytes;
use http::{Response, StatusCode};
use pintle_net::LocalDialer;
use tokio::runtime::Handle;

use crate::connection_info::{ConnectionInfo, ListenerKind};
use crate::host::Host;
use crate::http_body::{Request, read_body};
use crate::http_connection;
use crate::http_response::text_response;
use crate::rpc::BoxFuture;
use crate::start_gate::Admission;

/// A request of a browser, with its whole body.
#[derive(Debug)]
pub struct ConsoleRequest {
    pub request: http::Request<Bytes>,
    pub is_tls: bool,
    /// The common name of the browser's certificate.
    pub common_name: Option<Arc<str>>,
    /// Connects to this member as the browser.
    pub dialer: LocalDialer,
}

/// The function that answers a request. Its future is dropped if the browser disconnects.
pub type ConsoleHandler = Box<dyn Fn(ConsoleRequest) -> BoxFuture<Response<Bytes>> + Send + Sync>;

pub(super) async fn answer<H: Host>(
    handler: &ConsoleHandler,
    host: &Arc<H>,
    mut request: Request,
) -> Response<Bytes> {
    let refusal = |code: StatusCode| text_response(code, format!("{code}\n"));
    let Some(info) = request.parts.extensions.remove::<ConnectionInfo>() else {
        return refusal(StatusCode::INTERNAL_SERVER_ERROR);
    };
    // Values are in base64.
    let limit = host.message_bytes().saturating_mul(2);
    let body = match read_body(&mut request.body, limit).await {
        Ok(body) if body.len() < limit => body,
        Ok(_) => return refusal(StatusCode::PAYLOAD_TOO_LARGE),
        Err(_) => return refusal(StatusCode::BAD_REQUEST),
    };
    let Request { parts, client_gone, .. } = request;
    let response = handler(ConsoleRequest {
        request: http::Request::from_parts(parts, body),
        is_tls: info.is_tls,
        common_name: info.common_name.clone(),
        dialer: dialer(host, info),
    });
    tokio::select! {
        response = response => response,
        () = client_gone.unwrap_or_else(|| Box::pin(std::future::pending())) => {
            refusal(StatusCode::BAD_REQUEST)
        }
        () = stopped(&**host) => refusal(StatusCode::SERVICE_UNAVAILABLE),
    }
}

async fn stopped(host: &impl Host) {
    // The host has the sender.
    let _ = host.stop().subscribe().wait_for(|stop| *stop).await;
}

/// Returns a dialer whose connections are served on this thread.
fn dialer<H: Host>(host: &Arc<H>, info: ConnectionInfo) -> LocalDialer {
    let (host, runtime) = (Arc::downgrade(host), Handle::current());
    LocalDialer::new(move |socket| {
        let Some(host) = host.upgrade() else { return };
        let (account, stop) = (host.open_account(), host.stop().subscribe());
        let listener_kind = ListenerKind::Everything;
        let info = ConnectionInfo { listener_kind, account, counted: None, ..info.clone() };
        runtime.spawn(async move {
            if let Ok(socket) = tokio::net::UnixStream::from_std(socket) {
                http_connection::serve(
                    host,
                    pintle_net::Stream::Unix(socket),
                    info,
                    Admission::Full,
                    stop,
                )
                .await;
            }
        });
    })
}

//! The HTTP server of `ctl console`.

use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

use crate::Console;

/// Above the base64 of the largest request that etcd recommends.
const MAX_BODY_BYTES: usize = 16 << 20;
/// The pause after an error of the listener, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves the connections of a listener.
pub async fn serve(console: Console, listener: TcpListener) -> ! {
    let console = Arc::new(console);
    loop {
        let Ok((socket, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let console = Arc::clone(&console);
        let service = service_fn(move |request: Request<Incoming>| {
            let console = Arc::clone(&console);
            async move {
                let (parts, body) = request.into_parts();
                let body = Limited::new(body, MAX_BODY_BYTES).collect().await?.to_bytes();
                let response = console.answer(Request::from_parts(parts, body), None).await;
                Ok::<Response<_>, Box<dyn std::error::Error + Send + Sync>>(response.map(Full::new))
            }
        });
        let http = hyper::server::conn::http1::Builder::new();
        // The errors of a connection are those of its browser.
        tokio::spawn(http.serve_connection(TokioIo::new(socket), service));
    }
}

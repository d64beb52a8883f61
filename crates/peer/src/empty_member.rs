//! The peer URLs of a member that has no data yet. Its member list is empty.

use std::convert::Infallible;

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use net::{Connection, Listener, Security};

use crate::headers;
use crate::http_client::{Body, empty_body, full_body};

/// Answers `/members` with an empty list, and all other requests with 503. Never returns.
pub async fn serve_empty_member(listener: Listener, security: Security) {
    let serve = |connection| drop(tokio::spawn(serve_connection(connection, security.clone())));
    net::accept_loop(listener, std::future::pending::<()>(), serve, |_| {}).await;
}

async fn serve_connection(connection: Connection, security: Security) {
    let Some(accepted) = security.secure(connection.stream, connection.peer).await else { return };
    let stream = TokioIo::new(accepted.stream);
    // After an error, the other member asks again.
    let _ = http1::Builder::new().serve_connection(stream, service_fn(respond)).await;
}

async fn respond(request: Request<Incoming>) -> Result<Response<Body>, Infallible> {
    let mut response = Response::new(empty_body());
    if request.uri().path() == "/members" {
        *response.body_mut() = full_body(Bytes::from_static(b"[]"));
        headers::insert_id(response.headers_mut(), headers::CLUSTER_ID, 0);
    } else {
        *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    }
    Ok(response)
}

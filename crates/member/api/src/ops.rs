//! Plain HTTP: health checks, version, metrics, debug pages, the JSON gateway and the v2 API.
//!
//! `routes` is the table of all paths with their handlers.

mod access;
mod console;
mod debug_vars;
mod go_metrics;
mod health;
mod metrics;
mod pprof;
mod process_metrics;
mod redirect;
mod routes;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http::header::{ALLOW, ORIGIN, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, request};
use pintle_node::Node;
use pintle_urltext::{DecodedByte, percent_decode};
use prometheus::Registry;

pub use access::Access;
pub use console::{ConsoleHandler, ConsoleRequest};
use health::HealthMetrics;
pub use metrics::MetricsPage;
pub use pprof::answer as pprof_page;
use routes::{Handler, Route};

use crate::connection_info::ListenerKind;
use crate::gateway::{self, GatewayHost};
use crate::http_body::{HttpBody, Request};
use crate::http_response::{bad_request, text_response, typed_response};
use crate::limits::Limits;
use crate::v2::V2Api;

const JSON: &str = "application/json";

/// The options of the routes of a member, and the state of their handlers.
pub(crate) struct Router {
    node: Node,
    access: Access,
    has_pprof: bool,
    has_v2: bool,
    pub(crate) v2: V2Api,
    pub(crate) console: OnceLock<ConsoleHandler>,
    metrics_page: MetricsPage,
    health_metrics: HealthMetrics,
}

impl Router {
    pub(crate) fn new(
        node: Node,
        limits: &Limits,
        access: Access,
        v2: V2Api,
        registry: &Registry,
    ) -> Self {
        Self {
            node,
            access,
            has_pprof: limits.pprof,
            has_v2: limits.v2,
            v2,
            console: OnceLock::new(),
            metrics_page: MetricsPage::new(registry, limits.go_metrics),
            health_metrics: HealthMetrics::new(registry),
        }
    }
}

/// Responds to a request of plain HTTP. The JSON gateway calls the rpc table of `host`.
pub(crate) async fn answer(
    router: &Router,
    host: &Arc<impl GatewayHost>,
    listener: ListenerKind,
    request: Request,
) -> Response<HttpBody> {
    let path = request.parts.uri.path().as_bytes();
    if percent_decode(path).any(|byte| matches!(byte, DecodedByte::Invalid(_))) {
        return HttpBody::whole(bad_request());
    }
    let parts = &request.parts;
    let is_for_clients = matches!(listener, ListenerKind::Everything | ListenerKind::Http);
    if is_for_clients && let Some(refusal) = router.access.check_host(parts) {
        return HttpBody::whole(refusal);
    }
    let route = routes::find(router, listener, parts.uri.path());
    if route.is_some_and(|route| matches!(route.handler, Handler::Console)) {
        // It has its own check: scripts of other origins must not use it, whatever `--cors` says.
        return respond(router, host, route, request).await;
    }
    if let Some(refusal) = router.access.check_site(parts) {
        return HttpBody::whole(refusal);
    }
    if !is_for_clients {
        return respond(router, host, route, request).await;
    }
    let origin = parts.headers.get(ORIGIN).cloned();
    let withholds_cors_headers = router.access.withholds_cors_headers(parts);
    let lacks_slash = |path: &str| routes::lacks_slash(router, listener, path);
    let mut response = if parts.method == Method::OPTIONS {
        HttpBody::whole(Response::new(Bytes::new()))
    } else if route.is_none_or(Route::needs_canonical_path)
        && let Some(location) = redirect::location(&parts.method, &parts.uri, lacks_slash)
    {
        HttpBody::whole(redirect::response(&parts.method, &location))
    } else {
        respond(router, host, route, request).await
    };
    if !withholds_cors_headers {
        router.access.add_cors_headers(origin.as_ref(), response.headers_mut());
    }
    sort_headers(response.headers_mut());
    response
}

/// Sorts headers by their names, as Go does.
fn sort_headers(headers: &mut HeaderMap) {
    let mut sorted: Vec<_> = headers.iter().collect();
    sorted.sort_by_key(|(name, _)| name.as_str());
    let mut map = HeaderMap::with_capacity(sorted.len());
    for (name, value) in sorted {
        map.append(name, value.clone());
    }
    *headers = map;
}

/// Calls the handler of the request's route.
async fn respond(
    router: &Router,
    host: &Arc<impl GatewayHost>,
    route: Option<&Route>,
    request: Request,
) -> Response<HttpBody> {
    let parts = &request.parts;
    let Some(route) = route else { return HttpBody::whole(unknown_path(router, parts)) };
    if !route.accepts(&parts.method) {
        return HttpBody::whole(method_not_allowed(route.methods));
    }
    match route.handler {
        Handler::Immediate(handler) => HttpBody::whole(handler(router, parts)),
        Handler::Async(handler) => handler(router, request).await,
        Handler::Console => HttpBody::whole(match router.console.get() {
            Some(handler) => Box::pin(console::answer(handler, host, request)).await,
            None => not_found(),
        }),
        Handler::JsonGateway => {
            debug_assert!(gateway::is_gateway_path(parts.uri.path()), "the gateway has this path");
            // Boxed, so that other requests do not need its memory.
            Box::pin(gateway::answer(host, request)).await
        }
    }
}

fn method_not_allowed(allowed: &[Method]) -> Response<Bytes> {
    let mut response = text_response(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    let allowed: Vec<_> = allowed.iter().map(Method::as_str).collect();
    if let Ok(allowed) = HeaderValue::from_str(&allowed.join(", ")) {
        response.headers_mut().insert(ALLOW, allowed);
    }
    response
}

fn version(router: &Router, _: &request::Parts) -> Response<Bytes> {
    let unless_empty = |text: String, otherwise: &str| {
        if text.is_empty() { otherwise.to_owned() } else { text }
    };
    let body = serde_json::json!({
        "etcdserver": router.node.versions().server(),
        "etcdcluster": unless_empty(router.node.versions().cluster(), "not_decided"),
        "storage": unless_empty(router.node.status().storage_version(), "unknown"),
    });
    // Scripts compare the text, so the order of the keys must be etcd's.
    let body = format!(
        r#"{{"etcdserver":{},"etcdcluster":{},"storage":{}}}"#,
        body["etcdserver"], body["etcdcluster"], body["storage"]
    );
    typed_response(StatusCode::OK, JSON, body)
}

/// Tells a person with curl how to get the v2 API. Libraries get the text of etcd, which they may
/// compare.
fn unknown_path(router: &Router, parts: &request::Parts) -> Response<Bytes> {
    const NO_V2: &str = "404 page not found\nThe v2 API is off. To turn it on, add --enable-v2.\n";
    let is_curl =
        parts.headers.get(USER_AGENT).is_some_and(|it| it.as_bytes().starts_with(b"curl/"));
    match is_curl && !router.has_v2 && parts.uri.path().starts_with("/v2/") {
        true => text_response(StatusCode::NOT_FOUND, NO_V2),
        false => not_found(),
    }
}

fn not_found() -> Response<Bytes> {
    text_response(StatusCode::NOT_FOUND, "404 page not found\n")
}

//! The table of HTTP routes.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Method, Response, request};

use super::{Router, debug_vars, health, not_found, pprof, version};
use crate::connection_info::ListenerKind;
use crate::http_body::{HttpBody, Request};
use crate::v2;

/// A row of the table.
pub(super) struct Route {
    path: PathPattern,
    /// The methods that the handler accepts; none for all.
    pub(super) methods: &'static [Method],
    listeners: &'static [ListenerKind],
    pub(super) handler: Handler,
    /// Whether the options of this member enable the route.
    is_enabled: fn(&Router) -> bool,
}

/// The paths of a route.
enum PathPattern {
    /// This path only.
    Exact(&'static str),
    /// All paths with this prefix.
    Prefix(&'static str),
    /// All paths with this prefix, which ends with a slash. The prefix without the slash is
    /// redirected to it, as by Go's `http.ServeMux`.
    Subtree(&'static str),
    /// All paths with this prefix, canonical or not. The handler sends redirects itself.
    Raw(&'static str),
}

/// The function that responds to a request.
pub(super) enum Handler {
    /// Responds without waiting.
    Immediate(fn(&Router, &request::Parts) -> Response<Bytes>),
    /// Waits for the member or for the body of the request.
    Async(fn(&Router, Request) -> BoxFuture<'_, Response<HttpBody>>),
    /// Calls the rpc table.
    JsonGateway,
    /// Calls the web console.
    Console,
}

use Handler::{Async, Console, Immediate, JsonGateway};
use PathPattern::{Exact, Prefix, Raw, Subtree};

const ANY: &[Method] = &[];
const GET: &[Method] = &[Method::GET];

/// Listeners for clients.
const CLIENT: &[ListenerKind] = &[ListenerKind::Everything, ListenerKind::Http];
/// Listeners for clients, and those of `--listen-metrics-urls`.
const ALL: &[ListenerKind] = &[ListenerKind::Everything, ListenerKind::Http, ListenerKind::Metrics];

/// All routes. The first one that matches is used.
static ROUTES: &[Route] = &[
    route(Subtree("/v3/"), ANY, CLIENT, JsonGateway).enabled_if(has_gateway),
    route(Prefix("/v3beta/"), ANY, CLIENT, JsonGateway).enabled_if(has_gateway),
    route(Raw("/v2/"), ANY, CLIENT, V2).enabled_if(has_v2),
    // The console redirects by itself, to a location that keeps the path of a proxy.
    route(Exact("/console"), ANY, CLIENT, Console).enabled_if(has_console),
    route(Prefix("/console/"), ANY, CLIENT, Console).enabled_if(has_console),
    route(Exact("/version"), GET, CLIENT, Immediate(version)),
    route(Exact("/debug/vars"), GET, CLIENT, Immediate(variables)),
    route(Prefix("/debug/pprof/"), ANY, CLIENT, Immediate(profile)).enabled_if(has_pprof),
    route(Exact("/metrics"), ANY, ALL, Immediate(metrics)),
    route(Exact("/health"), GET, ALL, HEALTH),
    route(Exact("/livez"), GET, ALL, PROBE),
    route(Exact("/livez/serializable_read"), GET, ALL, PROBE),
    route(Exact("/readyz"), GET, ALL, PROBE),
    route(Exact("/readyz/data_corruption"), GET, ALL, PROBE),
    route(Exact("/readyz/serializable_read"), GET, ALL, PROBE),
    route(Exact("/readyz/linearizable_read"), GET, ALL, PROBE),
    route(Exact("/readyz/non_learner"), GET, ALL, PROBE),
    route(Exact("/readyz/raft_log"), GET, ALL, PROBE),
    route(Exact("/readyz/disk"), GET, ALL, PROBE),
];

const V2: Handler = Async(|router, request| Box::pin(v2::answer(&router.v2, request)));
const HEALTH: Handler = Async(|router, request| Box::pin(health_check(router, request)));
const PROBE: Handler = Async(|router, request| Box::pin(probe(router, request)));

const fn route(
    path: PathPattern,
    methods: &'static [Method],
    listeners: &'static [ListenerKind],
    handler: Handler,
) -> Route {
    Route { path, methods, listeners, handler, is_enabled: |_| true }
}

impl Route {
    const fn enabled_if(self, is_enabled: fn(&Router) -> bool) -> Self {
        Self { is_enabled, ..self }
    }

    /// Returns whether the handler accepts the method.
    pub(super) fn accepts(&self, method: &Method) -> bool {
        self.methods.is_empty() || self.methods.contains(method)
    }

    /// Returns whether the handler only gets canonical paths.
    pub(super) fn needs_canonical_path(&self) -> bool {
        !matches!(self.path, Raw(_))
    }
}

impl PathPattern {
    fn matches(&self, path: &str) -> bool {
        match self {
            Exact(exact) => path == *exact,
            Prefix(prefix) | Subtree(prefix) | Raw(prefix) => path.starts_with(*prefix),
        }
    }
}

/// Returns the routes that a listener of this member serves.
fn served(router: &Router, listener: ListenerKind) -> impl Iterator<Item = &'static Route> {
    ROUTES
        .iter()
        .filter(move |route| route.listeners.contains(&listener) && (route.is_enabled)(router))
}

/// Returns the route of a path.
pub(super) fn find(router: &Router, listener: ListenerKind, path: &str) -> Option<&'static Route> {
    served(router, listener).find(|route| route.path.matches(path))
}

/// Returns whether a path is that of a subtree without the slash at its end.
pub(super) fn lacks_slash(router: &Router, listener: ListenerKind, path: &str) -> bool {
    served(router, listener).any(|route| match route.path {
        Subtree(subtree) => subtree.strip_suffix('/') == Some(path),
        Exact(_) | Prefix(_) | Raw(_) => false,
    })
}

fn has_gateway(router: &Router) -> bool {
    router.access.gateway
}

fn has_v2(router: &Router) -> bool {
    router.has_v2
}

fn has_console(router: &Router) -> bool {
    router.console.get().is_some()
}

fn has_pprof(router: &Router) -> bool {
    router.has_pprof
}

fn metrics(router: &Router, request: &request::Parts) -> Response<Bytes> {
    router.node.status().refresh_metrics();
    router.metrics_page.answer(request)
}

fn variables(router: &Router, _: &request::Parts) -> Response<Bytes> {
    debug_vars::answer(&router.node, &router.access.command_line)
}

async fn health_check(router: &Router, request: Request) -> Response<HttpBody> {
    HttpBody::whole(health::health(&router.node, &router.health_metrics, &request.parts).await)
}

async fn probe(router: &Router, request: Request) -> Response<HttpBody> {
    HttpBody::whole(match health::Probe::of(request.parts.uri.path()) {
        Some(probe) => probe.answer(&router.node, &router.health_metrics, &request.parts).await,
        None => not_found(),
    })
}

fn profile(router: &Router, request: &request::Parts) -> Response<Bytes> {
    let name = request.uri.path().strip_prefix("/debug/pprof/").unwrap_or_default();
    let query = request.uri.query().unwrap_or_default();
    pprof::answer(name, query, &router.access.command_line).unwrap_or_else(not_found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_health_check_has_a_route() {
        for (kind, checks) in health::PROBES {
            let names = checks.iter().map(|check| format!("/{kind}/{}", check.name()));
            for path in names.chain([format!("/{kind}")]) {
                assert!(ROUTES.iter().any(|route| route.path.matches(&path)), "{path}");
                assert!(health::Probe::of(&path).is_some(), "{path}");
            }
        }
    }
}

//! The answers of a member that waits for its cluster: it is alive, but not ready.
//!
//! It speaks HTTP/1 only. `/readyz?allow_unformed=true` passes while no cluster can be serving: all
//! initial members that run are empty, and the peer ports of the others refuse connections. At
//! least one member fails this probe until there is a cluster.
//!
//! That probe lets a StatefulSet go on to replace pods that could not start.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use pintle_net::{BoundSocket, Connection, ConnectionLimit, Security};
use pintle_node::MemberId;
use pintle_node::rejoin::{Answers, PeerStatus, Policy, StreamRequest};
use pintle_peer::member_status;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::listeners::{MemberListeners, SocketKind};

/// The time limit of a connection, which carries one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(5);
/// The query with which `/readyz` passes while the member waits only for members that do not run.
const UNFORMED_QUERY: &str = "allow_unformed=true";
/// The number of different requests for streams that are remembered.
const MAX_STREAM_REQUESTS: usize = 256;
/// The time for which such a request counts. Members repeat it about every second or more often,
/// for as long as they look for the member here.
const STREAM_REQUEST_TIME: Duration = Duration::from_secs(5);
const METRICS: &str = "# HELP pintle_member_waiting Whether this member waits to join its cluster.
# TYPE pintle_member_waiting gauge
pintle_member_waiting 1
";

/// Serves the sockets of a member until it is dropped.
pub(super) struct WaitingRoom {
    state: watch::Sender<State>,
    peers_and_metrics: JoinSet<()>,
    clients: JoinSet<()>,
}

#[derive(Default)]
struct State {
    /// `None` once the member starts.
    status: Option<PeerStatus>,
    reason: String,
    /// Whether all initial members that run are empty, and another one does not run.
    is_unformed: bool,
    /// The oldest comes first.
    stream_requests: Vec<(StreamRequest, Instant)>,
    /// The members that have ever sent such a request, by their first peer URL.
    callers: BTreeMap<String, MemberId>,
    is_asked_by_others: bool,
}

impl State {
    fn record(&mut self, request: StreamRequest, now: Instant) {
        self.stream_requests.retain(|(earlier, _)| *earlier != request);
        if self.stream_requests.len() == MAX_STREAM_REQUESTS {
            self.stream_requests.remove(0);
        }
        self.stream_requests.push((request, now));
    }

    fn recent_requests(&self, now: Instant) -> Vec<StreamRequest> {
        let recent = self.stream_requests.iter().filter(|(_, at)| now < *at + STREAM_REQUEST_TIME);
        recent.map(|(request, _)| *request).collect()
    }
}

impl WaitingRoom {
    pub(super) fn open(listeners: &MemberListeners, status: PeerStatus) -> anyhow::Result<Self> {
        let reason = "it asks the other members".to_owned();
        let state = watch::Sender::new(State { status: Some(status), reason, ..State::default() });
        let mut room = Self { state, peers_and_metrics: JoinSet::new(), clients: JoinSet::new() };
        for (socket, security, kind) in listeners.sockets() {
            // Probes then use HTTP/1. gRPC clients get an error, and try another member.
            let security = match kind {
                SocketKind::Client => security.without_http2()?,
                SocketKind::Peer | SocketKind::Metrics => security.clone(),
            };
            room.serve(socket, security, kind)?;
        }
        Ok(room)
    }

    fn serve(
        &mut self,
        socket: &BoundSocket,
        security: Security,
        kind: SocketKind,
    ) -> io::Result<()> {
        let listener = socket.listen_for_now(match kind {
            SocketKind::Client => ConnectionLimit::Clients,
            SocketKind::Metrics => ConnectionLimit::Metrics,
            SocketKind::Peer => ConnectionLimit::Peers,
        })?;
        let state = self.state.clone();
        let serve = move |connection| {
            let serving = serve_connection(connection, security.clone(), kind, state.clone());
            tokio::spawn(tokio::time::timeout(CONNECTION_TIMEOUT, serving));
        };
        let tasks = match kind {
            SocketKind::Client => &mut self.clients,
            SocketKind::Peer | SocketKind::Metrics => &mut self.peers_and_metrics,
        };
        tasks.spawn(pintle_net::accept_loop(
            listener,
            std::future::pending::<()>(),
            || true,
            serve,
            |_| {},
        ));
        Ok(())
    }

    pub(super) fn set_status(&self, status: PeerStatus) {
        self.state.send_modify(|state| state.status = Some(status));
    }

    pub(super) fn set_reason(&self, reason: &str, is_unformed: bool) {
        self.state.send_modify(|state| {
            reason.clone_into(&mut state.reason);
            state.is_unformed = is_unformed;
        });
    }

    /// Adds the requests of other members that look for a member at this process.
    pub(super) fn add_requests(&self, answers: Answers) -> Answers {
        let state = self.state.borrow();
        let stream_requests = state.recent_requests(Instant::now());
        Answers { stream_requests, is_asked_by_others: state.is_asked_by_others, ..answers }
    }

    /// Returns the peer URLs of the strangers that have called.
    pub(super) fn strangers(&self, policy: &Policy) -> Vec<String> {
        let callers = self.state.borrow().callers.clone().into_iter();
        callers.filter(|(url, id)| policy.is_stranger(*id, url)).map(|(url, _)| url).collect()
    }

    /// Leaves the other sockets to the member, which serves clients only when it has its data.
    pub(super) fn keep_client_urls(mut self) -> Self {
        self.peers_and_metrics.abort_all();
        let reason = "it is starting".to_owned();
        self.state.send_replace(State { reason, ..State::default() });
        self
    }
}

async fn serve_connection(
    connection: Connection,
    security: Security,
    kind: SocketKind,
    state: watch::Sender<State>,
) {
    let Some(accepted) = security.secure(connection.stream, connection.peer).await else { return };
    let service = service_fn(|request| {
        if let Some(call) =
            pintle_peer::stream_request(&request).filter(|_| kind == SocketKind::Peer)
        {
            let url =
                pintle_peer::peer_urls(request.headers()).into_iter().next().unwrap_or_default();
            state.send_modify(|state| {
                state.record(call, Instant::now());
                if state.callers.len() < MAX_STREAM_REQUESTS {
                    state.callers.insert(url, call.from);
                }
            });
        }
        if let Some(asker) =
            member_status::asker(request.uri()).filter(|_| kind == SocketKind::Peer)
        {
            state.send_modify(|state| {
                state.is_asked_by_others |=
                    state.status.as_ref().is_some_and(|it| it.process_id != asker);
            });
        }
        std::future::ready(Ok::<_, !>(respond(&request, kind, &state.borrow())))
    });
    let mut builder = http1::Builder::new();
    // After an error, the client asks again.
    let _ =
        builder.keep_alive(false).serve_connection(TokioIo::new(accepted.stream), service).await;
}

fn respond<B>(request: &Request<B>, kind: SocketKind, state: &State) -> Response<String> {
    let has_query = |text| request.uri().query().is_some_and(|query| query.contains(text));
    let (code, body) = match (kind == SocketKind::Peer, request.uri().path(), &state.status) {
        (true, member_status::PATH, Some(status)) => {
            (StatusCode::OK, member_status::encode(status))
        }
        (false, "/livez", _) => (StatusCode::OK, "ok\n".to_owned()),
        (false, "/readyz", _) if state.is_unformed && has_query(UNFORMED_QUERY) => {
            (StatusCode::OK, format!("there is no cluster yet: {}\n", state.reason))
        }
        (false, "/metrics", _) => (StatusCode::OK, METRICS.to_owned()),
        // The liveness probe of older versions of kubeadm.
        (false, "/health", _) if has_query("serializable=true") => {
            (StatusCode::OK, r#"{"health":"true","reason":""}"#.to_owned())
        }
        _ => {
            let text = format!("this member waits to join its cluster: {}\n", state.reason);
            (StatusCode::SERVICE_UNAVAILABLE, text)
        }
    };
    let response = Response::builder().status(code).header("x-content-type-options", "nosniff");
    let response = response.header(http::header::CONTENT_TYPE, "text/plain; charset=utf-8");
    response.body(body).expect("the headers are valid")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_a_stream_counts_only_while_it_is_repeated() {
        let [repeated, ended] =
            [1, 2].map(|id| StreamRequest { from: MemberId(id), to: MemberId(3) });
        let (mut state, start) = (State::default(), Instant::now());
        state.record(repeated, start);
        state.record(ended, start);
        assert_eq!(state.recent_requests(start), [repeated, ended]);
        state.record(repeated, start + STREAM_REQUEST_TIME / 2);
        assert_eq!(state.recent_requests(start + STREAM_REQUEST_TIME), [repeated]);
    }
}

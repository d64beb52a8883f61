//! The states of a member that reports no status, for `status`, `diagnose` and the console.
//!
//! The guarantee: a member that says why it waits, or refuses the caller, is never called down.

use std::fmt;
use std::pin::pin;
use std::time::Duration;

use http::Method;
use pintle_client::{ClusterClient, DialOptions, Error as CallError, HttpClient, HttpOptions};
use pintle_net::Stream;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{StatusRequest, StatusResponse};
use tokio::io::AsyncReadExt as _;
use tokio::time::{sleep, timeout};

use crate::metrics::Metrics;
use crate::probe::{NOT_ALLOWED, reason};

/// A member whose status takes longer is also asked for the cause.
const USUAL_REPLY_TIME: Duration = Duration::from_millis(200);
/// The longest text of a member that is passed on.
const MAX_REASON_CHARS: usize = 1000;

/// The reason why a member reports no status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absence {
    /// Nothing answers. A process that hangs still accepts connections.
    Down { reason: String, accepts_connections: bool },
    /// It runs with its data, and has no leader.
    WaitsForQuorum,
    /// It has no data that it may use, and cannot join for this reason.
    WaitsWithoutData(String),
    /// Its URL leads to a member of the cluster with this id.
    InOtherCluster(u64),
    /// It runs, but the caller cannot log in.
    RefusesLogin { refusal: Refusal, reason: String },
}

/// The part of a login that fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The certificate of either side.
    Tls,
    /// The user name or the password, or there is no user.
    User,
    /// A token, which a new login can replace.
    Token,
    /// A learner checks no passwords.
    Learner,
}

impl Absence {
    /// Creates the state of a member that accepts no connection.
    pub fn down(reason: impl Into<String>) -> Self {
        Self::Down { reason: reason.into(), accepts_connections: false }
    }

    /// Returns the name of the state, which can follow the word "is".
    pub fn state(&self) -> &'static str {
        match self {
            Self::Down { .. } => "down",
            Self::WaitsForQuorum => "waiting for a quorum",
            Self::WaitsWithoutData(_) => "waiting without data",
            Self::InOtherCluster(_) => "in another cluster",
            Self::RefusesLogin { .. } => "refusing this login",
        }
    }

    /// Returns the details.
    pub fn reason(&self) -> String {
        match self {
            Self::Down { reason, .. }
            | Self::WaitsWithoutData(reason)
            | Self::RefusesLogin { reason, .. } => reason.clone(),
            Self::WaitsForQuorum => "it runs, but has no leader".to_owned(),
            Self::InOtherCluster(id) => format!("that one has the id {id:x}"),
        }
    }

    /// Returns the state that the error of a call shows, if it shows any.
    fn of_refusal(error: &CallError) -> Option<Self> {
        let refusal = match error {
            CallError::Authentication(_) => Refusal::User,
            _ if error.is_from_learner() => Refusal::Learner,
            CallError::Status { code, .. } if NOT_ALLOWED.contains(code) => Refusal::User,
            _ if error.needs_new_token() => Refusal::Token,
            CallError::Status { code: Code::Unauthenticated, .. } => Refusal::Token,
            _ => return None,
        };
        Some(Self::RefusesLogin { refusal, reason: error.to_string() })
    }
}

/// Writes the words that follow the name of the member.
impl fmt::Display for Absence {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down { reason, .. } => write!(out, "does not answer: {reason}"),
            _ => write!(out, "is {}: {}", self.state(), self.reason()),
        }
    }
}

/// Returns the status of the member at an endpoint, within the time limit of its client.
pub async fn read_status(
    client: &ClusterClient,
    endpoint: &str,
    tls: &DialOptions,
) -> Result<StatusResponse, Absence> {
    let mut status = pin!(client.read(&StatusRequest {}));
    let mut found = None;
    let reply = tokio::select! {
        biased;
        reply = &mut status => reply,
        // The wait may end within the time limit.
        () = Box::pin(find_cause(endpoint, tls, &mut found)) => status.await,
    };
    reply.map_err(|error| {
        Absence::of_refusal(&error).or(found).unwrap_or_else(|| Absence::down(reason(error)))
    })
}

/// Looks for the cause of a late status, and keeps `found` at the best one that it knows.
async fn find_cause(endpoint: &str, tls: &DialOptions, found: &mut Option<Absence>) {
    sleep(USUAL_REPLY_TIME).await;
    let tls = &tls.for_probes();
    if accepts_connections(endpoint).await {
        *found = Some(silence(true));
    }
    let mut stream = match pintle_client::connect(endpoint, tls).await {
        Ok(stream) => stream,
        Err(error) => return *found = Some(of_failed_connection(endpoint, tls, error).await),
    };
    let options = HttpOptions { tls: tls.clone(), ..HttpOptions::default() };
    let Ok(http) = HttpClient::new(vec![endpoint.to_owned()], options) else { return };
    if let Some((metrics, _)) = Metrics::read(&http).await {
        if metrics.value("pintle_member_waiting") == Some(1.0) {
            *found = Some(Absence::WaitsWithoutData(reason_of_wait(&http).await));
        } else if metrics.value("etcd_server_has_leader") == Some(0.0) {
            *found = Some(Absence::WaitsForQuorum);
        }
    } else if stream.peer_certificate().is_some() && stream.read_u8().await.is_err() {
        // With TLS 1.3, a server checks the client's certificate after the client's handshake.
        let reason = "it ends the connection after the TLS handshake".to_owned();
        *found = Some(Absence::RefusesLogin { refusal: Refusal::Tls, reason });
    }
}

/// Connects to an endpoint, with its TLS handshake.
pub(crate) async fn connect(
    endpoint: &str,
    tls: &DialOptions,
    time_limit: Duration,
) -> Result<Stream, Absence> {
    match timeout(time_limit, pintle_client::connect(endpoint, tls)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => {
            let found = timeout(time_limit, of_failed_connection(endpoint, tls, error.clone()));
            Err(found.await.unwrap_or_else(|_| Absence::down(reason(error))))
        }
        Err(_) => {
            let accepts = timeout(USUAL_REPLY_TIME, accepts_connections(endpoint)).await;
            Err(silence(accepts == Ok(true)))
        }
    }
}

async fn of_failed_connection(endpoint: &str, tls: &DialOptions, error: CallError) -> Absence {
    match pintle_client::presented_certificate(endpoint, tls).await {
        Some(_) => Absence::RefusesLogin { refusal: Refusal::Tls, reason: reason(error) },
        None => Absence::down(reason(error)),
    }
}

fn silence(accepts_connections: bool) -> Absence {
    Absence::Down { reason: reason(CallError::Timeout), accepts_connections }
}

/// Returns whether a connection without TLS is accepted, which the kernel does for any listener.
async fn accepts_connections(endpoint: &str) -> bool {
    let Ok(url) = pintle_client::endpoint_url(endpoint) else { return false };
    pintle_client::connect(&url.address(), &DialOptions::default()).await.is_ok()
}

async fn reason_of_wait(http: &HttpClient) -> String {
    let Ok(response) = http.send(Method::GET, "/readyz", &[]).await else {
        return "its log has the reason".to_owned();
    };
    let text = String::from_utf8_lossy(&response.body);
    let reason = text.split_once(": ").map_or(&*text, |(_, reason)| reason);
    reason.chars().filter(|it| !it.is_control()).take(MAX_REASON_CHARS).collect()
}

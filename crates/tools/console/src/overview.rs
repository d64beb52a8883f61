//! The calls of the overview: members with their metrics, findings and load.
//!
//! The findings leave out the checks of `diagnose` that read all keys.

use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use pintle_client::{ClusterClient, Error as CallError, HttpClient, HttpOptions};
use pintle_diagnose::{Absence, Checks, Metrics, Refusal};
use pintle_env::{Clock as _, RealClock};
use pintle_print::finding::Findings;
use pintle_print::top::{ClusterLoad, Order, Top};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{Member, MemberListRequest, StatusResponse};
use pintle_proto::pintlepb::TopRequest;
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::json::as_value;
use crate::rights;
use crate::session::Session;

/// The time limit for one member, so that a dead one does not hold up the page.
const MEMBER_TIMEOUT: Duration = Duration::from_millis(1500);
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);
const TOP_INTERVAL: Duration = Duration::from_secs(2);
const TOP_ROWS: usize = 6;
/// The fields of a status that only root gets.
const TOTALS: [&str; 6] = ["db_bytes", "used_bytes", "quota_bytes", "keys", "backup", "counters"];

/// The counters from which a page computes its charts, by their names there.
const COUNTERS: [(&str, &str); 5] = [
    ("requests", "grpc_server_handled_total"),
    ("latency_sum", "etcd_server_request_duration_seconds_sum"),
    ("latency_count", "etcd_server_request_duration_seconds_count"),
    ("sync_sum", "etcd_disk_wal_fsync_duration_seconds_sum"),
    ("sync_count", "etcd_disk_wal_fsync_duration_seconds_count"),
];

/// A member, with the clients that reach it.
pub(crate) struct Target<'a> {
    session: &'a Session<'a>,
    pub(crate) member: Member,
    cluster_id: u64,
    /// The error is the reason why the console cannot ask it.
    routes: Result<Vec<Route>, String>,
}

/// The clients for one URL of a member.
pub(crate) struct Route {
    url: String,
    pub(crate) client: ClusterClient,
    pub(crate) http: HttpClient,
}

/// The reason why there is no status of a member.
pub(crate) enum NoStatus {
    Absent(Absence),
    /// The console cannot ask other members, for this reason.
    NotAsked(String),
}

impl From<NoStatus> for Error {
    fn from(cause: NoStatus) -> Self {
        match cause {
            NoStatus::Absent(absence) => Self::new(Kind::Unavailable, format!("it {absence}")),
            NoStatus::NotAsked(reason) => Self::new(Kind::Refused, reason),
        }
    }
}

/// Returns the reason why a console in a member cannot ask other members: it cannot even reach its
/// own member at the advertised URL.
async fn find_obstacle(session: &Session<'_>) -> Option<String> {
    let url = session.connector.options.endpoints.first().filter(|_| session.is_in_member())?;
    let reached = async { http_client(session, url)?.send(Method::GET, "/version", &[]).await };
    let error = reached.await.err()?;
    Some(format!(
        "the console cannot use the client URL {url} ({error}). If clients need certificates, \
         that of the member must be valid for a client too. `pintle console` can show all members"
    ))
}

fn http_client(session: &Session<'_>, url: &str) -> Result<HttpClient, pintle_client::V2Error> {
    let options = HttpOptions { tls: session.connector.http_tls.clone(), ..HttpOptions::default() };
    Ok(HttpClient::new(vec![url.to_owned()], options)?.with_response_timeout(MEMBER_TIMEOUT))
}

pub(crate) async fn targets<'a>(session: &'a Session<'a>) -> Result<Vec<Target<'a>>, Error> {
    let list = session.client.read(&MemberListRequest { linearizable: false });
    let (list, obstacle) = tokio::join!(list, find_obstacle(session));
    let list = list?;
    let header = list.header.unwrap_or_default();
    let mut targets = Vec::new();
    for member in list.members {
        let at = |url: &String| {
            let (client, http) = (session.connector.client_at(url), http_client(session, url));
            Some(Route { url: url.clone(), client: client.ok()?, http: http.ok()? })
        };
        let routes = match &obstacle {
            _ if session.is_in_member() && member.id == header.member_id => {
                let url = member.client_urls.first().cloned().unwrap_or_default();
                Ok(vec![Route {
                    url,
                    client: session.client.clone(),
                    http: session.http_client()?,
                }])
            }
            Some(obstacle) => Err(obstacle.clone()),
            None => Ok(member.client_urls.iter().filter_map(at).collect()),
        };
        targets.push(Target { session, member, cluster_id: header.cluster_id, routes });
    }
    targets.sort_by(|a, b| (&a.member.name, a.member.id).cmp(&(&b.member.name, b.member.id)));
    Ok(targets)
}

impl Target<'_> {
    /// Returns the status at the first client URL that answers, with the clients of that URL.
    pub(crate) async fn status(&self) -> Result<(StatusResponse, &Route), NoStatus> {
        let routes = self.routes.as_ref().map_err(|reason| NoStatus::NotAsked(reason.clone()))?;
        let mut first_absence = None;
        for route in routes {
            let client = route.client.clone().with_call_timeout(Some(MEMBER_TIMEOUT));
            let tls = &self.session.connector.http_tls;
            let absence = match pintle_diagnose::read_status(&client, &route.url, tls).await {
                Ok(status) => match status.header.unwrap_or_default().cluster_id {
                    id if id == self.cluster_id => return Ok((status, route)),
                    id => Absence::InOtherCluster(id),
                },
                Err(absence) => absence,
            };
            if matches!(absence, Absence::RefusesLogin { refusal: Refusal::Token, .. }) {
                self.session.note_forgotten_token();
            }
            first_absence.get_or_insert(absence);
        }
        Err(NoStatus::Absent(
            first_absence.unwrap_or_else(|| Absence::down("it has not started yet")),
        ))
    }

    async fn describe(&self, shows_totals: bool) -> Value {
        let Member { id, name, client_urls, is_learner, .. } = &self.member;
        let mut member = json!({
            "id": format!("{id:x}"),
            "name": name,
            "urls": client_urls,
            "is_learner": is_learner,
        });
        match self.status().await {
            Ok((status, Route { http, .. })) => {
                let metrics = Metrics::read(http).await.unwrap_or_default().0;
                member["status"] = describe_status(*id, &status, &metrics);
                for name in TOTALS.iter().filter(|_| !shows_totals) {
                    member["status"][name] = Value::Null;
                }
            }
            Err(NoStatus::Absent(absence)) => {
                member["absence"] = json!({ "state": absence.state(), "reason": absence.reason() });
            }
            Err(NoStatus::NotAsked(_)) => {}
        }
        member
    }
}

fn describe_status(id: u64, status: &StatusResponse, metrics: &Metrics) -> Value {
    let counters = COUNTERS
        .map(|(name, metric)| (name.to_owned(), metrics.values(metric).sum::<f64>().into()));
    let highest = |name| metrics.values(name).reduce(f64::max);
    let backup = highest("pintle_backup_last_timestamp_seconds").map(|time| {
        let age = (time > 0.0).then(|| (RealClock::new().unix().as_secs_f64() - time).max(0.0));
        let is_set = |name| highest(name) == Some(1.0);
        let is_failing = is_set("pintle_backup_failing") || is_set("pintle_backup_unreadable");
        let is_disputed = is_set("pintle_backup_disputed");
        let overdue = highest("pintle_backup_overdue_seconds").unwrap_or_default();
        let is_behind = overdue > pintle_diagnose::MAX_BACKUP_OVERDUE_SECONDS;
        json!({
            "age": age,
            "is_failing": is_failing,
            "is_behind": is_behind,
            "is_disputed": is_disputed,
        })
    });
    json!({
        "is_leader": status.leader == id,
        // An infinite age becomes `null`.
        "data_age": metrics.data_age().map(|seconds| json!({ "seconds": seconds })),
        "has_leader": status.leader != 0,
        "program": if metrics.is_pintle() { "pintle" } else { "etcd" },
        "version": status.version,
        "revision": status.header.unwrap_or_default().revision.to_string(),
        "applied_index": status.raft_applied_index,
        "db_bytes": status.db_size,
        "used_bytes": status.db_size_in_use,
        "quota_bytes": metrics.value("etcd_server_quota_backend_bytes"),
        "keys": metrics.value("etcd_debugging_mvcc_keys_total"),
        "problems": status.errors,
        "backup": backup,
        "counters": serde_json::Map::from_iter(counters),
    })
}

/// The call `cluster`: its name and id.
pub(crate) async fn cluster(session: &Session<'_>) -> Result<Value, Error> {
    let list = session.client.read(&MemberListRequest { linearizable: false }).await?;
    let mut names: Vec<_> = list.members.into_iter().map(|member| member.name).collect();
    names.retain(|name| !name.is_empty());
    names.sort();
    let name = session.cluster.name.clone().unwrap_or_else(|| names.join(", "));
    Ok(json!({ "name": name, "id": format!("{:x}", list.header.unwrap_or_default().cluster_id) }))
}

/// The call `members`.
pub(crate) async fn members(session: &Session<'_>) -> Result<Value, Error> {
    // This fails without a user, and any user may read the status of a member.
    let is_root = rights::was_root(session).await?;
    let targets = targets(session).await?;
    let members = join_all(targets.iter().map(|target| target.describe(is_root))).await;
    // The list of members needs no user in some versions, and the role may be from the cache.
    if members.iter().all(|member| member["status"].is_null()) {
        rights::require_login(session).await?;
    }
    Ok(json!({ "members": members, "is_root": is_root }))
}

/// The call `findings`. It leaves out the checks that read all keys.
pub(crate) async fn findings(session: &Session<'_>) -> Result<Value, Error> {
    rights::require_root(session).await?;
    if let Some(obstacle) = find_obstacle(session).await {
        return Err(Error::new(Kind::Refused, obstacle));
    }
    let cluster =
        pintle_diagnose::examine(&session.connector, DIAGNOSIS_TIMEOUT, Checks::default()).await;
    let cluster = cluster.map_err(|error| Error::new(Kind::Refused, error.to_string()))?;
    Ok(as_value(&Findings::new(pintle_diagnose::findings(&cluster))))
}

/// The call `top`, which takes [`TOP_INTERVAL`].
pub(crate) async fn top(session: &Session<'_>) -> Result<Value, Error> {
    // The other members would check the certificate of this member, and not that of the browser.
    if session.is_in_member() && session.connector.token.is_none() {
        rights::require_root(session).await?;
    }
    let request = TopRequest { interval_ms: TOP_INTERVAL.as_millis() as u64, depth: 2 };
    let measure = async |target: &Target<'_>| {
        let client = target.status().await?.1.client.clone();
        let reply = client.with_call_timeout(Some(2 * TOP_INTERVAL)).read(&request).await;
        reply.map_err(|error| match error {
            CallError::Status { code: Code::Unimplemented, .. } => {
                Error::new(Kind::NotFound, "only members of pintle record their load")
            }
            error => error.into(),
        })
    };
    let (mut load, mut failure) = (ClusterLoad::default(), None);
    let replies = join_all(targets(session).await?.iter().map(measure)).await;
    let missing = replies.iter().filter(|reply| reply.is_err()).count();
    for reply in replies {
        match reply {
            Ok(reply) => load.add(reply),
            Err(error) if error.kind == Kind::Unavailable => drop(failure.get_or_insert(error)),
            Err(error) => failure = Some(error),
        }
    }
    match failure.filter(|_| load.is_empty()) {
        Some(error) => Err(error),
        None => {
            let mut top = as_value(&Top { load: &load, order: Order::All, rows: TOP_ROWS });
            top["missing_members"] = missing.into();
            Ok(top)
        }
    }
}

//! `/health`, `/livez` and `/readyz`.

use std::borrow::Cow;
use std::fmt::Write as _;
use std::mem::DropGuard;

use bytes::Bytes;
use http::{Response, StatusCode, request};
use pintle_node::Node;
use pintle_proto::etcdserverpb::AlarmType;
use prometheus::{IntCounter, IntCounterVec, IntGaugeVec, Opts, Registry};

use crate::http_response::{TEXT, text_response, typed_response};
use crate::metrics::{register_counter, register_counters, register_metric};
use crate::status::Status;

const DISK_STALLED: &str = "the disk is stalled";
const WRONG_PEER_URLS: &str = "[-]peer_urls failed: the cluster knows this member by another peer \
    URL: start it with that one, or change it with `pintle member update`\n";

/// The metrics of health checks.
pub(super) struct HealthMetrics {
    successes: IntCounter,
    failures: IntCounter,
    last_results: IntGaugeVec,
    checks: IntCounterVec,
}

impl HealthMetrics {
    pub(super) fn new(registry: &Registry) -> Self {
        let opts = Opts::new("etcd_server_healthcheck", "The result of each kind of healthcheck.");
        Self {
            successes: register_counter(
                registry,
                "etcd_server_health_success",
                "The total number of successful health checks",
            ),
            failures: register_counter(
                registry,
                "etcd_server_health_failures",
                "The total number of failed health checks",
            ),
            last_results: register_metric(registry, IntGaugeVec::new(opts, &["type", "name"])),
            checks: register_counters(
                registry,
                "etcd_server_healthchecks_total",
                "The total number of each kind of healthcheck.",
                &["type", "name", "status"],
            ),
        }
    }

    fn count(&self, kind: &str, name: &str, ok: bool) {
        self.last_results.with_label_values(&[kind, name]).set(i64::from(ok));
        self.checks.with_label_values(&[kind, name, if ok { "success" } else { "error" }]).inc();
    }
}

/// Returns the values of a query parameter, which may be repeated.
fn parameters<'a>(request: &'a request::Parts, name: &'a str) -> impl Iterator<Item = &'a str> {
    request.uri.query().unwrap_or_default().split('&').filter_map(move |pair| {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        (key == name).then_some(value)
    })
}

/// Responds to `/health`, which checks alarms, the leader, the disk and a read.
pub(super) async fn health(
    node: &Node,
    metrics: &HealthMetrics,
    request: &request::Parts,
) -> Response<Bytes> {
    let serializable = parameters(request, "serializable").any(|value| value == "true");
    let excluded: Vec<_> = parameters(request, "exclude").collect();
    // A prober that gives up has seen a failure, too.
    let given_up = DropGuard::new((), |()| {
        metrics.failures.inc();
        log_given_up(request, "read");
    });
    let reason = match alarm(node, &excluded) {
        Some(reason) => Some(reason),
        None if !serializable && !node.status().has_leader() => Some("RAFT NO LEADER".to_owned()),
        None => tokio::select! {
            biased;
            () = node.status().disk_stall(), if !serializable => Some("DISK STALLED".to_owned()),
            read = read(node, serializable) => read.err().map(|text| format!("RANGE ERROR:{text}")),
        },
    };
    DropGuard::dismiss(given_up);
    match reason {
        None => {
            metrics.successes.inc();
            typed_response(StatusCode::OK, TEXT, r#"{"health":"true","reason":""}"#)
        }
        Some(reason) => {
            metrics.failures.inc();
            let body = format!("{}\n", serde_json::json!({ "health": "false", "reason": reason }));
            tracing::warn!(output = body.trim_end(), "status-code" = 503, "/health error");
            text_response(StatusCode::SERVICE_UNAVAILABLE, body)
        }
    }
}

fn alarm(node: &Node, excluded: &[&str]) -> Option<String> {
    node.status().alarms().into_iter().find_map(|alarm| {
        let name = AlarmType::try_from(alarm.alarm).map_or("UNKNOWN", |kind| kind.as_str_name());
        (!excluded.contains(&name)).then(|| format!("ALARM {name}"))
    })
}

fn log_given_up(request: &request::Parts, check: &str) {
    tracing::warn!(path = request.uri.path(), check, "the client gave up on a health check");
}

async fn read(node: &Node, serializable: bool) -> Result<(), Cow<'static, str>> {
    // gRPC clients get the same text.
    node.reads().probe(serializable).await.map_err(|failure| Status::from(failure).message)
}

/// A check of `/livez` or `/readyz`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Check {
    DataCorruption,
    SerializableRead,
    LinearizableRead,
    NonLearner,
    /// Only in pintle: etcd panics instead of failing this check.
    RaftLog,
    /// Only in pintle.
    Disk,
}

impl Check {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::DataCorruption => "data_corruption",
            Self::SerializableRead => "serializable_read",
            Self::LinearizableRead => "linearizable_read",
            Self::NonLearner => "non_learner",
            Self::RaftLog => "raft_log",
            Self::Disk => "disk",
        }
    }

    async fn run(self, node: &Node) -> Result<(), Cow<'static, str>> {
        match self {
            Self::DataCorruption => {
                let corrupt = |alarm: &pintle_proto::etcdserverpb::AlarmMember| {
                    alarm.alarm == AlarmType::Corrupt as i32
                };
                if node.status().alarms().iter().any(corrupt) {
                    return Err("alarm activated: CORRUPT".into());
                }
                Ok(())
            }
            Self::SerializableRead => read(node, true).await,
            Self::LinearizableRead => read(node, false).await,
            Self::NonLearner if node.status().is_unready_learner() => {
                Err("not supported for learner".into())
            }
            Self::NonLearner if node.status().is_rejected_learner() => {
                Err("the voters reject this learner; if they were restored, let it join anew"
                    .into())
            }
            Self::NonLearner => Ok(()),
            Self::RaftLog if node.status().has_lost_log() => {
                Err("this member has lost a part of its raft log and does not vote; `pintle \
                 diagnose` tells whether it is safe to replace it"
                    .into())
            }
            Self::RaftLog => Ok(()),
            Self::Disk if node.status().is_disk_stalled() => Err(DISK_STALLED.into()),
            Self::Disk => Ok(()),
        }
    }
}

/// The checks of `/livez` and `/readyz`. Each of them also has a path of its own in `routes`.
pub(super) const PROBES: [(&str, &[Check]); 2] = [
    ("livez", &[Check::SerializableRead]),
    (
        "readyz",
        &[
            Check::DataCorruption,
            Check::SerializableRead,
            Check::LinearizableRead,
            Check::NonLearner,
            Check::RaftLog,
            Check::Disk,
        ],
    ),
];

/// A request for `/livez`, `/readyz` or one of their checks.
pub(super) struct Probe {
    kind: &'static str,
    checks: Vec<Check>,
    /// Whether all checks are requested, so that the query may exclude some.
    root: bool,
}

impl Probe {
    /// Returns the probe of a path.
    pub(super) fn of(path: &str) -> Option<Self> {
        PROBES.into_iter().find_map(|(kind, checks)| {
            match path.strip_prefix('/')?.strip_prefix(kind)? {
                "" => Some(Self { kind, checks: checks.to_vec(), root: true }),
                one => {
                    let check =
                        checks.iter().find(|check| Some(check.name()) == one.strip_prefix('/'));
                    check.map(|check| Self { kind, checks: vec![*check], root: false })
                }
            }
        })
    }

    pub(super) async fn answer(
        self,
        node: &Node,
        metrics: &HealthMetrics,
        request: &request::Parts,
    ) -> Response<Bytes> {
        let mut excluded: Vec<_> = if self.root {
            parameters(request, "exclude").filter(|name| !name.is_empty()).collect()
        } else {
            Vec::new()
        };
        let verbose = parameters(request, "verbose").next().is_some();
        let mut lines = String::new();
        let mut failed = false;
        let checks_disk =
            self.checks.contains(&Check::Disk) && !excluded.contains(&Check::Disk.name());
        for check in self.checks {
            if let Some(at) = excluded.iter().position(|name| *name == check.name()) {
                excluded.remove(at);
                continue;
            }
            let given_up = DropGuard::new((), |()| {
                metrics.count(self.kind, check.name(), false);
                log_given_up(request, check.name());
            });
            // A stall fails the probe anyway, so it need not wait for a read.
            let outcome = tokio::select! {
                biased;
                outcome = check.run(node) => outcome,
                () = node.status().disk_stall(), if checks_disk => Err(DISK_STALLED.into()),
            };
            DropGuard::dismiss(given_up);
            metrics.count(self.kind, check.name(), outcome.is_ok());
            failed |= outcome.is_err();
            // Writing to a String cannot fail.
            let _ = match outcome {
                Ok(()) => writeln!(lines, "[+]{} ok", check.name()),
                Err(reason) => writeln!(lines, "[-]{} failed: {reason}", check.name()),
            };
        }
        if self.root && self.kind == "readyz" && node.status().has_wrong_peer_urls() {
            failed = true;
            lines += WRONG_PEER_URLS;
        }
        if !excluded.is_empty() {
            tracing::warn!(excluded = excluded.join(","), "some health checks cannot be excluded");
        }
        if failed {
            tracing::error!(
                path = request.uri.path(),
                reason = lines.trim_end(),
                "status-code" = 503,
                "Health check error"
            );
            // etcd ends a failure with an empty line.
            return text_response(StatusCode::SERVICE_UNAVAILABLE, lines + "\n");
        }
        text_response(StatusCode::OK, if verbose { lines + "ok\n" } else { "ok\n".to_owned() })
    }
}

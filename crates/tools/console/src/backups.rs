//! Continuous backups: the uploads and rehearsals of each member, and the content of a target.

use std::time::Duration;

use futures_util::future::join_all;
use pintle_client::Error as CallError;
use pintle_diagnose::{MAX_BACKUP_OVERDUE_SECONDS, Metrics};
use pintle_env::{Clock as _, RealClock};
use pintle_proto::pintlepb::{BackupListRequest, BackupRange, BackupTime};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::error::{Error, Kind};
use crate::overview::{self, Target};
use crate::rights;
use crate::session::Session;

/// Below the minute after which proxies give up.
const LIST_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Debug, Deserialize)]
pub(crate) struct Arguments {
    /// The id of the member that lists the target. Each member may have a directory of its own.
    member: String,
    target: String,
}

/// The call `backups`: a row for each target of each member, and the members that did not answer.
pub(crate) async fn uploads(session: &Session<'_>) -> Result<Value, Error> {
    rights::require_root(session).await?;
    let members = overview::targets(session).await?;
    let all_metrics = join_all(members.iter().map(read_metrics)).await;
    let (mut uploads, mut silent) = (Vec::new(), Vec::new());
    for (Target { member, .. }, metrics) in members.iter().zip(all_metrics) {
        let Some(metrics) = metrics else {
            silent.push(&member.name);
            continue;
        };
        for (target, _) in metrics.values_by("pintle_backup_shipping", "target") {
            let mut upload = describe_upload(&metrics, target);
            upload["member"] = format!("{:x}", member.id).into();
            upload["member_name"] = member.name.clone().into();
            uploads.push(upload);
        }
    }
    Ok(json!({ "uploads": uploads, "silent_members": silent }))
}

async fn read_metrics(member: &Target<'_>) -> Option<Metrics> {
    let (_, route) = member.status().await.ok()?;
    Some(Metrics::read(&route.http).await?.0)
}

fn describe_upload(metrics: &Metrics, target: &str) -> Value {
    let value = |name: &str| {
        let samples = metrics.values_by(&format!("pintle_backup_{name}"), "target");
        samples.iter().find(|(label, _)| *label == target).map_or(0.0, |(_, value)| *value)
    };
    let now = RealClock::new().unix().as_secs_f64();
    let age = |name| (value(name) > 0.0).then(|| (now - value(name)).max(0.0));
    json!({
        "target": target,
        "is_uploading": value("shipping") > 0.0,
        "is_failing": value("failing") > 0.0 || value("unreadable") > 0.0,
        "is_behind": value("overdue_seconds") > MAX_BACKUP_OVERDUE_SECONDS,
        "is_disputed": value("disputed") > 0.0,
        "age": age("last_timestamp_seconds"),
        "rehearsal_age": age("verified_timestamp_seconds"),
        "failed_rehearsals": value("verify_failures_total"),
        "skipped_rehearsals": value("verify_skips_total"),
    })
}

/// The call `restorable`: the ranges, gaps and names of a target.
pub(crate) async fn restorable(
    session: &Session<'_>,
    arguments: Arguments,
) -> Result<Value, Error> {
    rights::require_root(session).await?;
    let members = overview::targets(session).await?;
    let member = members.iter().find(|it| format!("{:x}", it.member.id) == arguments.member);
    let member = member.ok_or_else(|| Error::new(Kind::NotFound, "there is no such member"))?;
    let (_, route) = member.status().await?;
    let client = route.client.clone().with_call_timeout(Some(LIST_TIMEOUT));
    let reply = match client.read(&BackupListRequest { target: arguments.target }).await {
        Err(CallError::Timeout) => {
            let text = "the target was not listed in time: run `pintle backup list`";
            return Err(Error::new(Kind::Refused, text));
        }
        reply => reply?,
    };
    let point = |at: Option<BackupTime>| {
        at.map(|at| json!({ "revision": at.revision.to_string(), "unix_ms": at.unix_ms }))
    };
    let range = |it: &BackupRange| json!({ "start": point(it.start), "end": point(it.end) });
    let names = reply.names.iter().map(|it| json!({ "name": it.name, "point": point(it.point) }));
    Ok(json!({
        "ranges": Vec::from_iter(reply.ranges.iter().map(range)),
        "gaps": Vec::from_iter(reply.gaps.iter().map(range)),
        "names": Vec::from_iter(names),
        "problems": reply.problems,
    }))
}

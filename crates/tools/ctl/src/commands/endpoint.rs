//! `endpoint`: health, status and hashes of each endpoint.

use std::io::ErrorKind;
use std::time::Duration;

use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::{ClusterClient, Error as CallError};
use pintle_goformat::GoDuration;
use pintle_net::{DnsLookup as _, Stream, SystemDns, Url};
use pintle_print::Format;
use pintle_print::endpoint::{EndpointHashKv, EndpointHealth, EndpointStatus, unhealthy_text};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{
    AlarmType, HashKvRequest, MemberListRequest, RangeRequest, StatusRequest,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::alarm::active_alarms;
use super::{Command, MAINTENANCE};
use crate::{Context, Error, Report};

/// `--cluster`.
pub(super) const CLUSTER: Flag =
    flag("cluster", FlagKind::Bool, "", "ask every member of the cluster, not only --endpoints");

/// `endpoint`.
pub(super) const COMMAND: Command = Command {
    usage: "endpoint <subcommand>",
    short: "Asks single members about their health and state",
    group: MAINTENANCE,
    flags: &[CLUSTER],
    commands: &[
        Command {
            usage: "health",
            short: "Tests whether each endpoint can serve a read and has no alarm",
            flags: &[CLUSTER],
            run: Some(|context| Box::pin(health(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "status",
            short: "Shows version, size and raft state of each endpoint",
            long: "Shows version, size and raft state of each endpoint, one per line.\n\
                   With -w table, the columns have headings.",
            flags: &[CLUSTER],
            run: Some(|context| Box::pin(status(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "hashkv",
            short: "Shows a hash of each endpoint's keys and history, to compare members",
            flags: &[
                CLUSTER,
                flag(
                    "rev",
                    FlagKind::Int,
                    "",
                    "hash the history up to this revision; 0 is the current one",
                ),
            ],
            run: Some(|context| Box::pin(hash_kv(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "probe",
            short: "Shows whether anything listens at each endpoint, for scripts",
            long: "Connects to each endpoint without TLS or a proxy, and prints one word for it:\n\
                   open, closed (refused, or no such name), silent, or unresolved (the lookup \
                   failed).",
            run: Some(|context| Box::pin(probe(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn health(context: &mut Context) -> Result<(), Error> {
    let mut checks = JoinSet::new();
    for endpoint in endpoints(context).await? {
        let (client, login_timeout) = context.new_client_for(&endpoint).await?;
        let command_timeout = context.flags().duration("command-timeout").to_std();
        checks.spawn(async move {
            if let Err(error) = client.log_in(login_timeout).await {
                let error = Error::from(error).text;
                return EndpointHealth { endpoint, health: false, took: String::new(), error };
            }
            let deadline = Instant::now() + command_timeout;
            check_health(client.with_deadline(deadline), endpoint).await
        });
    }
    let mut results = Vec::new();
    while let Some(result) = checks.join_next().await {
        results.push(result.map_err(|error| Error::failed(error.to_string()))?);
    }
    context.print(&results).await?;
    if context.style().await?.format == Format::Simple {
        for line in unhealthy_text(&results).lines() {
            context.write_error_line(line)?;
        }
    }
    match results.iter().all(|result| result.health) {
        true => Ok(()),
        false => Err(Error::failed("unhealthy cluster")),
    }
}

/// Reads a key, which needs a leader, and asks for alarms.
async fn check_health(client: ClusterClient, endpoint: String) -> EndpointHealth {
    let start = Instant::now();
    let request = RangeRequest { key: "health".into(), ..RangeRequest::default() };
    let reply = client.read(&request).await;
    let took = GoDuration::from_std(start.elapsed()).to_string();
    let error = match reply {
        Ok(_) | Err(CallError::Status { code: Code::PermissionDenied, .. }) => {
            alarm_text(&client).await
        }
        Err(error) => error.to_string(),
    };
    EndpointHealth { endpoint, health: error.is_empty(), took, error }
}

/// Returns the names of the active alarms; an empty text if there are none.
async fn alarm_text(client: &ClusterClient) -> String {
    let alarms = match active_alarms(client).await {
        Ok(reply) if reply.alarms.is_empty() => return String::new(),
        Ok(reply) => reply.alarms,
        Err(_) => return "Unable to fetch the alarm list".to_owned(),
    };
    let names = alarms.iter().map(|alarm| match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::Nospace) => "NOSPACE ",
        Ok(AlarmType::Corrupt) => "CORRUPT ",
        _ => "UNKNOWN ",
    });
    format!("Active Alarm(s): {}", names.collect::<String>())
}

async fn status(context: &mut Context) -> Result<(), Error> {
    let (mut results, mut has_failed) = (Vec::new(), false);
    for endpoint in endpoints(context).await? {
        let client = context.client_for(&endpoint).await?;
        match client.read(&StatusRequest {}).await {
            Ok(reply) => results.push(EndpointStatus { endpoint, reply }),
            Err(error) => {
                has_failed = true;
                context.write_error_line(format_args!(
                    "Failed to get the status of endpoint {endpoint} ({error})"
                ))?;
            }
        }
    }
    context.print(&results).await?;
    if has_failed { Err(Error::reported()) } else { Ok(()) }
}

async fn hash_kv(context: &mut Context) -> Result<(), Error> {
    let request = HashKvRequest { revision: context.flags().int("rev") };
    let (mut results, mut last_error) = (Vec::new(), None);
    for endpoint in endpoints(context).await? {
        let client = context.client_for(&endpoint).await?;
        match client.read(&request).await {
            Ok(reply) => results.push(EndpointHashKv { endpoint, reply }),
            Err(error) => {
                context.write_error_line(format_args!(
                    "Failed to get the hash of endpoint {endpoint} ({error})"
                ))?;
                last_error = Some(error);
            }
        }
    }
    context.print(&results).await?;
    last_error.map_or(Ok(()), |error| Err(error.into()))
}

async fn probe(context: &mut Context) -> Result<(), Error> {
    let time_limit = context.flags().duration("dial-timeout").to_std();
    let (mut text, mut states) = (String::new(), Vec::new());
    for endpoint in context.endpoints().await? {
        let state = port_state(&pintle_client::endpoint_url(&endpoint)?, time_limit).await;
        text += &format!("{state}\n");
        states.push(serde_json::json!({ "endpoint": endpoint, "state": state }));
    }
    Report { text, json: states.into() }.print(context)
}

async fn port_state(url: &Url, time_limit: Duration) -> &'static str {
    if !url.scheme().is_unix() {
        match timeout(time_limit, SystemDns.addresses(url.hostname(), 0)).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) if error.kind() == ErrorKind::NotFound => return "closed",
            Ok(Err(_)) => return "unresolved",
            Err(_) => return "silent",
        }
    }
    match timeout(time_limit, Stream::connect(url)).await.map(|it| it.map_err(|error| error.kind()))
    {
        Ok(Ok(_)) => "open",
        Ok(Err(ErrorKind::ConnectionRefused | ErrorKind::NotFound)) => "closed",
        Ok(Err(_)) | Err(_) => "silent",
    }
}

/// Returns the endpoints from the flags, or with `--cluster` the client URLs of all members.
pub(super) async fn endpoints(context: &mut Context) -> Result<Vec<String>, Error> {
    let endpoints = context.endpoints().await?;
    if !context.flags().bool(CLUSTER.name) {
        return Ok(endpoints);
    }
    // Here, etcdctl has no exit code of its own for a failed login.
    let client = context.client().await.map_err(|error| Error::failed(error.text))?;
    let request = MemberListRequest { linearizable: true };
    let reply = client.read(&request).await;
    let reply = reply.map_err(|error| {
        Error::failed(format!("failed to fetch endpoints from etcd cluster member list: {error}"))
    })?;
    Ok(reply.members.into_iter().flat_map(|member| member.client_urls).collect())
}

//! `takeover check`: examines a cluster or a data directory of etcd before pintle takes it over, or
//! before an upgrade.

mod certificates;
mod options;
mod plan;
mod record;
mod replay;
mod server_report;
mod service;

use std::path::Path;

use http::Method;
use pintle_cli::{FlagKind, flag};
use pintle_client::{HttpClient, HttpOptions, V2Event};
use pintle_diagnose::{Checks, Cluster, takeover};
use pintle_print::finding::Finding;

use super::diagnose::{data_dirs, examine, report};
use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// `takeover`.
pub(super) const COMMAND: Command = Command {
    usage: "takeover <subcommand>",
    short: "Checks before pintle replaces etcd",
    group: MAINTENANCE,
    commands: &[
        Command {
            usage: "check [options]",
            short: "Reports what to change before pintle replaces etcd, or before etcd is upgraded",
            flags: &[
                flag(
                    "data-dir",
                    FlagKind::Path,
                    "",
                    "examine the data directory of a stopped member instead of a cluster",
                ),
                flag(
                    "flags-from",
                    FlagKind::Path,
                    "",
                    "also check the options of a running etcd (/proc/PID), or those in a config file, \
                 an environment file, a command line, a systemd unit or a Kubernetes manifest",
                ),
                flag(
                    "replay",
                    FlagKind::Path,
                    "",
                    "instead, apply the log in --wal-dir to a copy of this snapshot, and compare the \
                 result with etcd, or with the db file in --data-dir",
                ),
                flag(
                    "wal-dir",
                    FlagKind::Path,
                    "",
                    "directory of the log, if it is not in --data-dir",
                ),
            ],
            run: Some(|context| Box::pin(check(context))),
            ..Command::EMPTY
        },
        plan::COMMAND,
    ],
    ..Command::EMPTY
};

async fn check(context: &mut Context) -> Result<(), Error> {
    if context.flags().is_given("replay") {
        return replay::run(context).await;
    }
    let path = context.flags().path("flags-from").to_owned();
    if Path::new(&path).is_dir() && !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments(
            "several processes were given: name one, as in /proc/123",
        ));
    }
    let mut findings = match path.is_empty() {
        true => Vec::new(),
        false => options::check(Path::new(&path))?,
    };
    if !context.flags().path("data-dir").is_empty() {
        let (data_dir, wal_dir) = data_dirs(context);
        findings.extend(pintle_utl::check(data_dir, wal_dir));
        findings.extend(pintle_utl::check_takeover(data_dir, wal_dir));
        let version = pintle_utl::cluster_version(data_dir);
        findings.extend(version.and_then(|version| takeover::line_to_add(&version)));
    } else {
        let cluster = examine(context, Checks::default()).await?;
        findings.extend(certificates::check(context, &cluster).await);
        findings.extend(pintle_diagnose::findings(&cluster));
        findings.extend(v2_findings(&cluster, read_v2_root(context).await?.as_ref()));
        findings.extend(takeover::findings(&cluster));
    }
    report(context, findings).await
}

/// Returns the root directory of the v2 API; `None` if the members do not serve it.
async fn read_v2_root(context: &mut Context) -> Result<Option<V2Event>, Error> {
    let options = HttpOptions { tls: context.http_tls().await?, ..HttpOptions::default() };
    let limit = context.flags().duration("command-timeout").to_std();
    let client = HttpClient::new(context.endpoints().await?, options);
    let client = client.map_err(|error| Error::failed(error.to_string()))?;
    let response = client.with_response_timeout(limit).send(Method::GET, "/v2/keys/", &[]).await;
    Ok(response.ok().and_then(|response| response.event().ok()))
}

fn v2_findings(cluster: &Cluster, root: Option<&V2Event>) -> Option<Finding> {
    let has_option = takeover::members_before(cluster, 4).is_none();
    let Some(root) = root else {
        let old = takeover::members_before(cluster, 6)?;
        return Some(Finding::info(format!(
            "the v2 API is off. Whether there are keys from earlier, only the data directory \
             tells: {old}"
        )));
    };
    let names: Vec<_> = root.node.nodes.iter().map(|node| node.key.as_str()).take(5).collect();
    if names.is_empty() {
        return None;
    }
    let names = names.join(", ");
    let text = format!("there are keys of the v2 API, such as {names}");
    let migrate = "or copy them to v3 keys with `pintle v2-migration start`. Members of etcd 3.6 \
                   and newer cannot keep them";
    Some(match has_option {
        true => Finding::warning(text, format!("keep --enable-v2 on all members, {migrate}")),
        false => Finding::error(text, format!("start pintle with --enable-v2, {migrate}")),
    })
}

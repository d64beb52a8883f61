//! `takeover check`: examines a cluster or a data directory of etcd before pintle takes it over, or
//! before an upgrade.

mod certificates;
mod options;

use std::path::Path;

use http::Method;
use pintle_cli::{FlagKind, flag};
use pintle_client::{HttpClient, HttpOptions, V2Event};
use pintle_diagnose::{Checks, Cluster};
use pintle_print::finding::Finding;

use super::diagnose::{data_dirs, examine, report};
use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// Major, minor and patch version.
type Version = (u32, u32, u32);

/// The versions of etcd from which pintle takes over, and from which on it does so member by
/// member.
const OLDEST: Version = (3, 2, 0);
const OLDEST_LIVE: Version = (3, 2, 10);

/// `takeover`.
pub(super) const COMMAND: Command = Command {
    usage: "takeover <subcommand>",
    short: "Checks before pintle replaces etcd",
    group: MAINTENANCE,
    commands: &[Command {
        usage: "check [options]",
        short: "Reports what to change before pintle replaces etcd, or before an upgrade of etcd",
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
                "also check the options in this file: a config file, an environment file, a \
                 command line, a unit of systemd or a manifest of Kubernetes",
            ),
            flag("wal-dir", FlagKind::Path, "", "directory of the log, if it is not in --data-dir"),
        ],
        run: Some(|context| Box::pin(check(context))),
        ..Command::EMPTY
    }],
    ..Command::EMPTY
};

async fn check(context: &mut Context) -> Result<(), Error> {
    let path = context.flags().path("flags-from").to_owned();
    let mut findings = match path.is_empty() {
        true => Vec::new(),
        false => options::check(Path::new(&path))?,
    };
    if !context.flags().path("data-dir").is_empty() {
        let (data_dir, wal_dir) = data_dirs(context);
        findings.extend(pintle_utl::check(data_dir, wal_dir));
        findings.extend(pintle_utl::check_takeover(data_dir, wal_dir));
    } else {
        let cluster = examine(context, Checks::default()).await?;
        findings.extend(certificates::check(context, &cluster).await);
        findings.extend(pintle_diagnose::findings(&cluster));
        findings.extend(version_findings(&cluster));
        findings.extend(v2_findings(&cluster, read_v2_root(context).await?.as_ref()));
    }
    report(context, findings).await
}

/// Returns the members that answer and run a version in this range, without its end.
fn members_between(cluster: &Cluster, from: Version, end: Version) -> Option<String> {
    let affected = cluster.answering().filter(|(state, status)| {
        let version = parse_version(&status.version);
        !state.metrics.is_pintle() && version.is_some_and(|it| (from..end).contains(&it))
    });
    let names = affected.map(|(state, status)| {
        let name = state.member_id.map(|id| cluster.name(id)).unwrap_or_default();
        format!("{name} ({})", status.version)
    });
    Some(names.collect::<Vec<_>>().join(", ")).filter(|names| !names.is_empty())
}

fn parse_version(text: &str) -> Option<Version> {
    let mut parts = text.split(['.', '-', '+']).map(|part| part.parse().ok());
    Some((parts.next()??, parts.next()??, parts.next().flatten().unwrap_or(0)))
}

/// Finds limits of old versions. `docs/start/takeover.md` explains them.
fn version_findings(cluster: &Cluster) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut add = |from, end, new: fn(String, String) -> Finding, text: &str, remedy: &str| {
        if let Some(members) = members_between(cluster, from, end) {
            findings.push(new(format!("{text}: {members}"), remedy.to_owned()));
        }
    };
    add(
        (0, 0, 0),
        OLDEST,
        Finding::error,
        "pintle cannot take over versions before 3.2",
        "upgrade to etcd 3.2.32 first",
    );
    add(
        OLDEST,
        OLDEST_LIVE,
        Finding::error,
        "etcd before 3.2.10 cannot run beside newer members",
        "stop all members before you exchange the program, or upgrade to etcd 3.2.32 first",
    );
    let text = "this version can leave an old member list in the db file, with which etcd 3.6 does \
                not work";
    let remedy = "pintle corrects the list. Before an upgrade to etcd 3.6, install etcd 3.5.26 or \
                  newer";
    add((3, 5, 0), (3, 5, 26), Finding::warning, text, remedy);
    let text = "until the next compaction, the hashes of this version can differ from those of \
                newer members";
    let remedy = "remove --experimental-initial-corrupt-check and \
                  --experimental-corrupt-check-time while both run";
    let info = |text: String, remedy| Finding { remedy, ..Finding::info(text) };
    add(OLDEST, (3, 4, 34), info, text, remedy);
    add((3, 5, 0), (3, 5, 16), info, text, remedy);
    findings.extend(cluster_version(cluster));
    findings
}

/// Compares the cluster version with that of the oldest member.
fn cluster_version(cluster: &Cluster) -> Option<Finding> {
    let versions = cluster.answering().filter_map(|(_, status)| parse_version(&status.version));
    let (major, minor, _) = versions.min()?;
    let found = cluster
        .answering()
        .find_map(|(state, _)| state.metrics.label("etcd_cluster_version", "cluster_version"))?;
    let oldest = format!("{major}.{minor}");
    (found != oldest).then(|| {
        let text = format!("the cluster version is {found}, but the oldest member has {oldest}");
        Finding::warning(text, "wait until it has changed, for which all members must run")
    })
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
    let has_option = members_between(cluster, (0, 0, 0), (3, 4, 0)).is_none();
    let Some(root) = root else {
        let old = members_between(cluster, (0, 0, 0), (3, 6, 0))?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_versions() {
        assert_eq!(parse_version("3.5.21"), Some((3, 5, 21)));
        assert_eq!(parse_version("3.6.0-rc.1"), Some((3, 6, 0)));
        assert_eq!(parse_version("3.4"), Some((3, 4, 0)));
        assert_eq!(parse_version("x"), None);
    }
}

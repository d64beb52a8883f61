//! `diagnose`: a report on a cluster or a data directory, with a remedy for each problem.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pintle_cli::{FlagKind, flag};
use pintle_diagnose::{Checks, Cluster};
use pintle_env::RealDisk;
use pintle_print::finding::{Finding, Findings};

use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// `diagnose`.
pub(super) const COMMAND: Command = Command {
    usage: "diagnose [options]",
    short: "Reports problems of a cluster or a data directory, with remedies",
    group: MAINTENANCE,
    flags: &[
        flag(
            "data-dir",
            FlagKind::Path,
            "",
            "examine the data directory of a stopped member instead of a cluster",
        ),
        flag("skip-hashes", FlagKind::Bool, "", "do not compare the data of the members"),
        flag("skip-keys", FlagKind::Bool, "", "do not look for the largest prefixes"),
        flag("wal-dir", FlagKind::Path, "", "directory of the log, if it is not in --data-dir"),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let with_keys = !context.flags().bool("skip-keys");
    let findings = match context.flags().path("data-dir").is_empty() {
        true => {
            let checks = Checks { keys: with_keys, hashes: !context.flags().bool("skip-hashes") };
            pintle_diagnose::findings(&examine(context, checks).await?)
        }
        false => {
            let (data_dir, wal_dir) = data_dirs(context);
            let mut findings = pintle_utl::check(data_dir, wal_dir);
            if with_keys {
                let lock_timeout = Some(Duration::ZERO);
                let opener = pintle_utl::DbOpener { disk: Arc::new(RealDisk), lock_timeout };
                // If the db file cannot be read, there is a finding for that already.
                let usage = pintle_utl::key_usage(&opener, data_dir);
                findings.extend(usage.map(|usage| usage.findings()).unwrap_or_default());
            }
            findings
        }
    };
    report(context, findings).await
}

/// Asks the members of the cluster at the endpoints.
pub(super) async fn examine(context: &mut Context, checks: Checks) -> Result<Cluster, Error> {
    if context.flags().is_given("wal-dir") {
        return Err(Error::bad_arguments("--wal-dir needs --data-dir"));
    }
    let connector = context.connector().await?;
    let timeout = context.flags().duration("command-timeout").to_std();
    let mut cluster =
        pintle_diagnose::examine(&connector, timeout, checks).await.map_err(not_examined)?;
    cluster.has_endpoints_variable = context.variable("ETCDCTL_ENDPOINTS").is_some();
    // Beside its variable, the flag would be an error.
    let name = context.context_name().filter(|_| context.variable("ETCDCTL_CONTEXT").is_none());
    cluster.context = name.map(|name| crate::setup::shell_word(name.as_ref()));
    Ok(cluster)
}

pub(super) fn not_examined(error: pintle_diagnose::Error) -> Error {
    match error {
        pintle_diagnose::Error::Login(text) => {
            Error::bad_connection(format!("{text}; check --user and --password"))
        }
        pintle_diagnose::Error::Client(error) => Error::bad_connection(error.to_string()),
    }
}

/// Returns the directories of the flags.
pub(super) fn data_dirs(context: &Context) -> (&Path, Option<&Path>) {
    let (data_dir, wal_dir) = (context.flags().path("data-dir"), context.flags().path("wal-dir"));
    (Path::new(data_dir), (!wal_dir.is_empty()).then_some(Path::new(wal_dir)))
}

/// Prints the findings, and fails if one of them is an error.
pub(super) async fn report(context: &mut Context, findings: Vec<Finding>) -> Result<(), Error> {
    let findings = Findings::new(findings);
    context.print(&findings).await?;
    if findings.has_errors() { Err(Error::reported()) } else { Ok(()) }
}

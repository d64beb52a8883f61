//! `backup now`: a full backup on request.

use cli::{FlagKind, flag};
use client::Error as CallError;
use print::backup::Report;
use print::finding::{Finding, Findings};
use print::json::{self, Object};
use proto::etcdserverpb::StatusRequest;
use proto::pintlepb::{BackupNowRequest, BackupPoint};

use super::{Command, MAINTENANCE, UNIMPLEMENTED};
use crate::{Context, Error};

/// `backup`.
pub(super) const COMMAND: Command = Command {
    usage: "backup <subcommand>",
    short: "Works with the continuous backups of a running member",
    group: MAINTENANCE,
    commands: &[Command {
        usage: "now [options]",
        short: "Uploads a full backup, and returns when the targets of --backup-url have it",
        flags: &[flag(
            "name",
            FlagKind::Text,
            "",
            "keep the backup until it is deleted by hand, and restore it with --to-name",
        )],
        run: Some(|context| Box::pin(now(context))),
        ..Command::EMPTY
    }],
    ..Command::EMPTY
};

async fn now(context: &mut Context) -> Result<(), Error> {
    let name = context.flags().text("name").to_owned();
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments("backup now takes no argument: give a name with --name"));
    }
    if name.is_empty() && context.flags().is_given("name") {
        return Err(Error::bad_arguments("--name is empty"));
    }
    // An unsupported format fails before the upload, not after it.
    context.style().await?.print(&report(&[]))?;
    let client = context.client_without_timeout().await?;
    // The upload may take any time, but the wait for a connection may not.
    let quick = client.clone().with_deadline(context.deadline());
    quick.read(&StatusRequest {}).await?;
    let client = client.with_call_timeout(context.given_timeout());
    let reply = client.write(&BackupNowRequest { name }).await.map_err(|error| match error {
        CallError::Status { code: UNIMPLEMENTED, .. } => Error::failed(
            "the endpoint is etcd, a gRPC proxy or an older pintle: use a member with --backup-url",
        ),
        error => error.into(),
    })?;
    context.print(&report(&reply.points)).await
}

fn report(points: &[BackupPoint]) -> Report {
    let findings = points.iter().map(|BackupPoint { target, run, revision, .. }| {
        Finding::info(format!("{target} has revision {revision}, in the run {run}"))
    });
    let objects = points.iter().map(|BackupPoint { target, run, revision, index }| {
        let object = Object::new().string("target", target).string("run", run);
        object.number("revision", *revision).number("index", *index).finish()
    });
    let fields = vec![("points", json::array(objects))];
    Report { fields, findings: Findings::new(findings.collect()) }
}

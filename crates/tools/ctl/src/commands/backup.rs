//! `backup now` and `backup claim`, which the members carry out.

use std::collections::{BTreeMap, BTreeSet};

use pintle_cli::{FlagKind, flag};
use pintle_client::{ClusterClient, Error as CallError};
use pintle_print::backup::Report;
use pintle_print::finding::{Finding, Findings};
use pintle_print::json::{self, Object};
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{MemberListRequest, StatusRequest};
use pintle_proto::pintlepb::{BackupClaimRequest, BackupNowRequest, BackupPoint};

use super::{Command, MAINTENANCE};
use crate::{Context, Error};

/// `backup`.
pub(super) const COMMAND: Command = Command {
    usage: "backup <subcommand>",
    short: "Works with the continuous backups of a running member",
    group: MAINTENANCE,
    commands: &[CLAIM, NOW],
    ..Command::EMPTY
};

const CLAIM: Command = Command {
    usage: "claim",
    short: "Makes this cluster the owner of its backup targets, after others have used them too",
    run: Some(|context| Box::pin(claim(context))),
    ..Command::EMPTY
};

const NOW: Command = Command {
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
};

/// Asks all members: only one of them uploads to a bucket, and each may have its own directory.
async fn claim(context: &mut Context) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments("backup claim takes no argument: it claims all targets"));
    }
    context.style().await?.print(&report(&[]))?;
    let members =
        context.client().await?.read(&MemberListRequest { linearizable: true }).await?.members;
    // The given endpoints come first, because the members' own URLs may not be reachable from here.
    let given = context.endpoints().await?.into_iter().map(|endpoint| (None, endpoint));
    let listed =
        members.iter().flat_map(|it| it.client_urls.iter().map(|url| (Some(it.id), url.clone())));
    let (mut asked, mut owned, mut others) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let (mut set_aside, mut failure) = (BTreeMap::new(), None);
    for (id, endpoint) in given.chain(listed) {
        if id.is_some_and(|id| asked.contains(&id)) {
            continue;
        }
        let Some((id, client)) = connect(context, &endpoint).await? else { continue };
        asked.insert(id);
        match client.with_call_timeout(context.given_timeout()).write(&BackupClaimRequest {}).await
        {
            Ok(reply) => {
                owned.extend(reply.owned_targets);
                others.extend(reply.other_targets);
                let clusters = reply.set_aside.into_iter();
                set_aside.extend(clusters.map(|it| ((it.target, it.run), it.description)));
            }
            Err(error) if lacks_backups(&error) => {}
            Err(error) if owned.is_empty() => return Err(error.into()),
            // The report must still say what the earlier members have set aside.
            Err(error) => failure = Some(error),
        }
    }
    let mut findings =
        Vec::from_iter(owned.iter().map(|url| Finding::info(format!("this cluster owns {url}"))));
    findings.extend(set_aside.iter().map(|((url, run), description)| {
        Finding::warning(
            format!("a restore from {url} now leaves out the cluster with the run {description}"),
            format!("if you need its data, add --run={run} to `pintle backup restore`"),
        )
    }));
    findings.extend(members.iter().filter(|member| !asked.contains(&member.id)).map(|member| {
        let remedy = "if it uploads, repeat this command with its URL in --endpoints";
        Finding::warning(format!("the member {:?} does not answer", member.name), remedy)
    }));
    let fields = vec![("targets", json::array(owned.iter().map(|url| json::string(url))))];
    context.print(&Report { fields, findings: Findings::new(findings) }).await?;
    failure.map_or(Ok(()), Err)?;
    match others.difference(&owned).next() {
        Some(url) => {
            Err(Error::failed(format!("no member that answers uploads to {url}: try again")))
        }
        None if owned.is_empty() => Err(Error::failed("no member that answers has --backup-url")),
        None => Ok(()),
    }
}

/// Returns whether a call has failed because the member runs etcd, or has no `--backup-url`.
fn lacks_backups(error: &CallError) -> bool {
    matches!(error, CallError::Status { code: Code::Unimplemented | Code::FailedPrecondition, .. })
}

/// Returns the id of the member at an endpoint, and a client without a time limit for it. Returns
/// `None` if it does not answer.
async fn connect(
    context: &mut Context,
    endpoint: &str,
) -> Result<Option<(u64, ClusterClient)>, Error> {
    let (client, dial_timeout) = context.new_client_for(endpoint).await?;
    let quick = client.clone().with_call_timeout(Some(dial_timeout));
    let header = quick.read(&StatusRequest {}).await.ok().and_then(|status| status.header);
    Ok(header.map(|header| (header.member_id, client)))
}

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
    let (request, timeout) = (BackupNowRequest { name }, context.given_timeout());
    let mut reply = client.with_call_timeout(timeout).write(&request).await;
    for endpoint in context.endpoints().await? {
        if reply.as_ref().is_err_and(lacks_backups)
            && let Some((_, client)) = connect(context, &endpoint).await?
        {
            reply = client.with_call_timeout(timeout).write(&request).await;
        }
    }
    let reply = reply.map_err(|error| match error {
        CallError::Status { code: Code::Unimplemented, .. } => Error::failed(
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

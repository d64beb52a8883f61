//! `du` and `quota status`: the space that prefixes use.

use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::Error as CallError;
use pintle_proto::Code;
use pintle_proto::Rpc;
use pintle_proto::pintlepb::{QuotasRequest, UsageRequest};

use super::{Command, KEY_VALUE, MAINTENANCE};
use crate::{Context, Error};

const ROWS: Flag = flag("rows", FlagKind::Uint(32), "100", "number of prefixes to list; 0 is all");
const CONSISTENCY: Flag =
    flag("consistency", FlagKind::Text, "l", "l asks the leader; s works without one")
        .values(&["l", "s"]);

/// `du`.
pub(super) const DU: Command = Command {
    usage: "du [options] [prefix]",
    short: "Shows the exact size of a prefix and of the directories below it",
    long: "Shows the number and the size of the keys with a prefix, and of their history.\n\
           Directories end with a slash. Each includes those below it.\n\
           It needs the permission to read the prefix. Members that run etcd cannot answer.",
    group: KEY_VALUE,
    flags: &[
        CONSISTENCY,
        flag("depth", FlagKind::Uint(8), "2", "levels of directories below the prefix"),
        ROWS,
    ],
    run: Some(|context| Box::pin(du(context))),
    is_newer: true,
    ..Command::EMPTY
};

/// `quota`.
pub(super) const QUOTA: Command = Command {
    usage: "quota <subcommand>",
    short: "Shows the quotas of prefixes",
    group: MAINTENANCE,
    commands: &[Command {
        usage: "status [options]",
        short: "Lists the prefixes of a member's --quota-file with their use, the fullest first",
        flags: &[CONSISTENCY, ROWS],
        run: Some(|context| Box::pin(status(context))),
        ..Command::EMPTY
    }],
    ..Command::EMPTY
};

async fn du(context: &mut Context) -> Result<(), Error> {
    if context.arguments().words.len() > 1 {
        return Err(Error::bad_arguments("du takes at most one argument: the prefix"));
    }
    let request = UsageRequest {
        prefix: context.arguments().bytes(0).unwrap_or_default().into(),
        depth: context.flags().uint("depth"),
        limit: context.flags().uint("rows"),
        serializable: is_serializable(context)?,
    };
    let reply = ask(context, &request).await?;
    context.print(&reply).await?;
    if reply.incomplete {
        context.write_error_line(
            "There are too many directories to examine all, so large ones may be missing. Use a \
             longer prefix or a lower --depth.",
        )?;
    }
    note_omitted(context, reply.omitted)
}

async fn status(context: &mut Context) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments("quota status takes no argument"));
    }
    let (limit, serializable) = (context.flags().uint("rows"), is_serializable(context)?);
    let reply = ask(context, &QuotasRequest { limit, serializable }).await?;
    context.print(&reply).await?;
    let is_table = matches!(context.flags().text("write-out"), "simple" | "table");
    if is_table && reply.store_bytes > 0 {
        let [spare, store] =
            [reply.spare_bytes, reply.store_bytes].map(pintle_goformat::human_bytes);
        context.write_error_line(format_args!(
            "The store has {spare} of {store} spare, for history beyond the rules."
        ))?;
    }
    if reply.outdated {
        context.write_error_line(
            "The member cannot use its quota file, and keeps the earlier rules. See its log.",
        )?;
    }
    note_omitted(context, reply.omitted)
}

fn is_serializable(context: &Context) -> Result<bool, Error> {
    match context.flags().text("consistency") {
        "l" => Ok(false),
        "s" => Ok(true),
        other => Err(Error::bad_feature(format!("--consistency must be l or s, not {other:?}"))),
    }
}

/// Asks the endpoints in turn until one runs pintle.
async fn ask<R: Rpc>(context: &mut Context, request: &R) -> Result<R::Reply, Error> {
    let mut reply = context.client().await?.read(request).await;
    let mut endpoints = context.endpoints().await?.into_iter();
    while matches!(reply, Err(CallError::Status { code: Code::Unimplemented, .. })) {
        let endpoint = endpoints.next().ok_or_else(|| {
            Error::failed(
                "the endpoint is etcd, a gRPC proxy or an older pintle: use a member of pintle",
            )
        })?;
        reply = context.client_for(&endpoint).await?.read(request).await;
    }
    Ok(reply?)
}

fn note_omitted(context: &mut Context, count: u64) -> Result<(), Error> {
    match count {
        0 => Ok(()),
        _ => {
            context.write_error_line(format_args!("{count} more are left out; --rows=0 lists all."))
        }
    }
}

//! `lease`: grants, revokes, renews and shows leases.

pub(super) mod keep_alive;

use pintle_cli::{FlagKind, flag};
use pintle_client::Error as CallError;
use pintle_print::Format;
use pintle_print::lease::{LeaseRevoke, LeaseTimeToLive, id_text};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest,
};

use self::keep_alive::KeepAlive;
use super::words::exactly;
use super::{Command, KEY_VALUE};
use crate::go_number::parse_int;
use crate::{Context, Error};

/// `lease`.
pub(super) const COMMAND: Command = Command {
    usage: "lease <subcommand>",
    short: "Manages leases, whose keys are deleted when they expire",
    group: KEY_VALUE,
    commands: &[
        Command {
            usage: "grant <ttl>",
            short: "Starts a lease of <ttl> seconds and prints its ID",
            run: Some(|context| Box::pin(grant(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "revoke <leaseID>",
            short: "Ends a lease and deletes its keys",
            run: Some(|context| Box::pin(revoke(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "timetolive <leaseID> [options]",
            short: "Shows how many seconds a lease has left",
            flags: &[flag("keys", FlagKind::Bool, "", "also list the lease's keys")],
            run: Some(|context| Box::pin(time_to_live(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Prints the ID of each lease",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "keep-alive [options] <leaseID>",
            short: "Renews a lease until interrupted",
            flags: &[flag("once", FlagKind::Bool, "", "renew one time, then exit")],
            run: Some(|context| Box::pin(keep_alive(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn grant(context: &mut Context) -> Result<(), Error> {
    let [ttl] = exactly(context.arguments(), "lease grant command needs TTL argument")?;
    let ttl = match parse_int(&ttl, 10) {
        Err(_) if context.is_pintle => parse_seconds(&ttl),
        number => number.map_err(|reason| reason.to_string()),
    };
    let ttl = ttl.map_err(|reason| Error::bad_arguments(format!("bad TTL ({reason})")))?;
    let request = LeaseGrantRequest { ttl, id: 0 };
    // It may be repeated: an unused lease ends by itself.
    let client = context.client().await?;
    let reply = client
        .read(&request)
        .await
        .map_err(|error| Error::failed(format!("failed to grant lease ({error})")))?;
    context.print(&reply).await
}

/// Parses a duration, and rounds it up to whole seconds.
fn parse_seconds(text: &str) -> Result<i64, String> {
    let time = pintle_goformat::GoDuration::parse(text).ok().filter(|time| time.0 > 0);
    let time = time.ok_or_else(|| format!("{text:?}: write a time like 30s, 5m or 1h30m"))?;
    Ok(time.to_std().as_secs_f64().ceil() as i64)
}

async fn revoke(context: &mut Context) -> Result<(), Error> {
    let [id] = exactly(context.arguments(), "lease revoke command needs 1 argument")?;
    let id = parse_id(&id)?;
    let client = context.client().await?;
    let reply = client
        .read(&LeaseRevokeRequest { id })
        .await
        .map_err(|error| Error::failed(format!("failed to revoke lease ({error})")))?;
    context.print(&LeaseRevoke { id, reply }).await
}

async fn time_to_live(context: &mut Context) -> Result<(), Error> {
    let [id] = exactly(context.arguments(), "lease timetolive command needs lease ID as argument")?;
    let client = context.client_with_given_timeout().await?;
    let keys = context.flags().bool("keys");
    let request = LeaseTimeToLiveRequest { id: parse_id(&id)?, keys };
    let reply = client.read(&request).await;
    context.print(&LeaseTimeToLive { reply: reply.map_err(bad_connection)?, keys }).await
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let client = context.client_with_given_timeout().await?;
    let reply = client.read(&LeaseLeasesRequest {}).await;
    let reply = reply.map_err(bad_connection)?;
    context.print(&reply).await
}

async fn keep_alive(context: &mut Context) -> Result<(), Error> {
    let [id] = exactly(context.arguments(), "lease keep-alive command needs lease ID as argument")?;
    let id = parse_id(&id)?;
    let client = context.client_with_given_timeout().await?;
    if context.flags().bool("once") {
        let reply = client.limit(keep_alive::once(&client, id)).await.map_err(bad_connection)?;
        return context.print(&reply).await;
    }
    let mut keep_alive = KeepAlive::new(context, client.with_call_timeout(None), id);
    let not_renewed = |reason| {
        Error::bad_connection(format!(
            "lease {} was not renewed ({reason}); `pintle lease timetolive` shows whether it \
             still exists",
            id_text(id)
        ))
    };
    while let Some(reply) = keep_alive.next().await.map_err(not_renewed)? {
        context.print(&reply).await?;
        context.flush()?;
    }
    if context.style().await?.format == Format::Simple {
        context.write_line(format_args!("lease {} expired or revoked.", id_text(id)))?;
    }
    Ok(())
}

fn parse_id(text: &str) -> Result<i64, Error> {
    parse_int(text, 16).map_err(|reason| {
        Error::bad_arguments(format!("bad lease ID arg ({reason}), expecting ID in Hex"))
    })
}

/// Returns the error of the commands that etcdctl ends with code 2.
fn bad_connection(error: CallError) -> Error {
    Error::bad_connection(error.to_string())
}

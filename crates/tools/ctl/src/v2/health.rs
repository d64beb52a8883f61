//! `cluster-health`.

use std::time::Duration;

use http::Method;
use pintle_cli::{FlagKind, flag};
use serde_json::Value;

use super::client::Client;
use super::failed;
use super::member::{Member, members};
use super::watch::until_interrupt;
use crate::commands::Command;
use crate::{Context, Error};

/// The exit code if a member is not healthy.
const NOT_HEALTHY: u8 = 5;
/// Time between two checks with `--forever`.
const INTERVAL: Duration = Duration::from_secs(10);

pub(super) const COMMAND: Command = Command {
    usage: "cluster-health  ",
    short: "Asks each member whether it is healthy",
    flags: &[flag("forever", FlagKind::Bool, "", "repeat every 10 seconds until interrupted")
        .letter('f')],
    run: Some(|context| Box::pin(until_interrupt(check(context)))),
    ..Command::EMPTY
};

async fn check(context: &mut Context) -> Result<(), Error> {
    let client = Client::without_sync(context).await?;
    let members = match members(&client, context).await {
        Ok(members) => members,
        Err(error) => {
            context.write_line("cluster may be unhealthy: failed to list members")?;
            return Err(failed(4, error));
        }
    };
    loop {
        let mut healthy = 0;
        for member in &members {
            healthy += usize::from(check_member(&client, context, member).await?);
        }
        context.write_line(match healthy {
            all if all == members.len() => "cluster is healthy",
            0 => "cluster is unavailable",
            _ => "cluster is degraded",
        })?;
        if !context.flags().bool("forever") {
            return match healthy == members.len() {
                true => Ok(()),
                false => Err(Error::with_code(NOT_HEALTHY, "")),
            };
        }
        context.write_line("\nnext check after 10 second...\n")?;
        context.flush()?;
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Prints whether a member is healthy, and returns it.
async fn check_member(
    client: &Client,
    context: &mut Context,
    member: &Member,
) -> Result<bool, Error> {
    let id = &member.id;
    if member.client_urls.is_empty() {
        let line = format!("member {id} is unreachable: no available published client urls");
        context.write_line(line)?;
        return Ok(false);
    }
    for url in &member.client_urls {
        let response = client.for_endpoint(url)?.send(context, Method::GET, "/health", &[]).await?;
        let reply = response.map_err(|error| error.to_string()).and_then(|response| {
            serde_json::from_slice::<Value>(&response.body).map_err(|error| error.to_string())
        });
        match reply {
            Err(reason) => context.write_line(format_args!(
                "failed to check the health of member {id} on {url}: {reason}"
            ))?,
            Ok(reply) => {
                // A word in etcd 3, a truth value before.
                let is_healthy = matches!(&reply["health"], Value::Bool(true))
                    || reply["health"].as_str() == Some("true");
                let word = if is_healthy { "healthy" } else { "unhealthy" };
                context.write_line(format_args!(
                    "member {id} is {word}: got {word} result from {url}"
                ))?;
                return Ok(is_healthy);
            }
        }
    }
    let urls = member.client_urls.join(" ");
    context.write_line(format_args!("member {id} is unreachable: [{urls}] are all unreachable"))?;
    Ok(false)
}

//! `restart`: tells a script or a playbook when it may restart a member, and when that is done.
//!
//! `pintle_diagnose` has the rule. Two callers must not pass it at the same moment, so the one
//! whose turn it is holds a lease with a fixed id. The lease has no keys.

use std::time::Duration;

use pintle_cli::{Flag, FlagKind, flag};
use pintle_client::{ClusterClient, Error as CallError};
use pintle_diagnose::{Checks, Cluster, Stop};
use pintle_print::Printable;
use pintle_print::json::Object;
use pintle_proto::Code;
use pintle_proto::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest};
use tokio::time::{Instant, sleep};

use super::Command;
use super::diagnose::examine;
use super::words::exactly;
use crate::{Context, Error};

pub(crate) const WAIT: Flag = flag("wait", FlagKind::Duration, "5m", "longest time to wait");
pub(super) const ACCEPT_DOWNTIME: Flag = flag(
    "accept-downtime",
    FlagKind::Bool,
    "",
    "allow a restart that pauses a cluster of one or two voting members",
);

/// `restart`.
pub(super) const COMMAND: Command = Command {
    usage: "restart <subcommand>",
    short: "Tells a script when it may restart a member",
    commands: &[
        Command {
            usage: "begin <member>",
            short: "Waits until the cluster can do without a member",
            long: "Waits until all other voting members serve and form a quorum, or until it is \
                   clear that the member\ndoes not serve. Restart the member within a minute, and \
                   then run `restart end`.\nOther callers wait meanwhile.",
            flags: &[ACCEPT_DOWNTIME, WAIT],
            run: Some(|context| Box::pin(begin(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "end <member>",
            short: "Waits until a restarted member serves, and lets the next one begin",
            flags: &[WAIT],
            run: Some(|context| Box::pin(end(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "wait",
            short: "Waits until all voting members serve",
            flags: &[WAIT],
            run: Some(|context| Box::pin(wait_for_voters(context))),
            ..Command::EMPTY
        },
    ],
    is_newer: true,
    ..Command::EMPTY
};

/// The id of the lease, which spells "restart".
const TURN: i64 = 0x0072_6573_7461_7274;
/// Once the member has stopped, the rule itself holds the others back.
const TURN_SECONDS: i64 = 60;
/// A member that has no leader for this long is not just in an election.
const ELECTION_TIME: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The end of `--wait`.
pub(crate) struct Patience(Instant);

impl Patience {
    pub(crate) fn new(context: &Context) -> Self {
        Self(Instant::now() + context.flags().duration(WAIT.name).to_std())
    }

    /// Pauses before the next attempt, or fails with the reason why one is needed.
    pub(crate) async fn pause(&self, reason: &str) -> Result<(), Error> {
        if Instant::now() >= self.0 {
            return Err(Error::failed(format!("the wait has ended, and still {reason}")));
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }
}

/// The result of a wait.
struct Outcome {
    text: String,
    serves: bool,
}

impl Printable for Outcome {
    fn simple(&self, _hex: bool) -> String {
        format!("{}\n", self.text)
    }

    fn json(&self, _hex: bool) -> String {
        Object::new().bool("serves", self.serves).line()
    }
}

fn member_name(context: &Context) -> Result<String, Error> {
    let [name] = exactly(context.arguments(), "name one member, as `pintle status` shows it")?;
    Ok(name)
}

async fn begin(context: &mut Context) -> Result<(), Error> {
    let (name, patience) = (member_name(context)?, Patience::new(context));
    let (mut has_turn, mut leaderless_since) = (false, None);
    let serves = loop {
        let cluster = examine(context, Checks::default()).await?;
        let effect = effect_of_stopping(context, &cluster, &name)?;
        if effect != Stop::NoLeader {
            leaderless_since = None;
        }
        let reason = match effect {
            Stop::NotServing => break false,
            Stop::NoLeader => {
                if leaderless_since.get_or_insert_with(Instant::now).elapsed() > ELECTION_TIME {
                    break false;
                }
                "an election may be in progress".to_owned()
            }
            Stop::Safe if has_turn => break true,
            // The previous holder may have stopped a member since the examination.
            Stop::Safe => match take_turn(&client(context, &cluster).await?).await {
                Ok(()) => {
                    has_turn = true;
                    continue;
                }
                Err(reason) => reason,
            },
            Stop::Unsafe(reason) => reason,
        };
        // The lease ends by itself. It may do so before the cluster is well again.
        has_turn = false;
        patience.pause(&format!("{name} may not stop: {reason}")).await?;
    };
    let reason = if serves { "" } else { ", because it does not serve" };
    context.print(&Outcome { text: format!("{name} may be restarted now{reason}."), serves }).await
}

fn effect_of_stopping(context: &Context, cluster: &Cluster, name: &str) -> Result<Stop, Error> {
    let member = match cluster.find_member(name) {
        Ok(member) => member,
        Err(_) if cluster.is_waiting_for_quorum() => return Ok(Stop::NoLeader),
        Err(reason) if cluster.members().is_empty() => return Ok(Stop::Unsafe(reason.0)),
        Err(reason) => return Err(Error::failed(reason.0)),
    };
    let effect = cluster.effect_of_stopping(member);
    let is_accepted = context.flags().bool(ACCEPT_DOWNTIME.name);
    match cluster.downtime_without(member).filter(|_| effect == Stop::Safe && !is_accepted) {
        Some(reason) => Err(Error::failed(format!("{reason}: {ACCEPT_REMEDY}"))),
        None => Ok(effect),
    }
}

pub(super) const ACCEPT_REMEDY: &str =
    "accept that with --accept-downtime, or in a playbook with pintle_accept_downtime=true";

async fn client(context: &mut Context, cluster: &Cluster) -> Result<ClusterClient, Error> {
    let endpoint = cluster.working_endpoint().ok_or(Error::failed("no voting member serves"))?;
    Ok(context.connector().await?.client_at(endpoint)?.with_deadline(context.deadline()))
}

/// Grants the lease, or returns the reason for waiting.
async fn take_turn(client: &ClusterClient) -> Result<(), String> {
    match client.write(&LeaseGrantRequest { id: TURN, ttl: TURN_SECONDS }).await {
        // A full store grants no lease, and may need the restart for a larger quota.
        Ok(_) | Err(CallError::Status { code: Code::ResourceExhausted, .. }) => Ok(()),
        Err(CallError::Status { code: Code::FailedPrecondition, .. }) => {
            Err("another restart has begun within the last minute".to_owned())
        }
        Err(error) => Err(format!("the lease that marks a restart is not granted: {error}")),
    }
}

async fn end(context: &mut Context) -> Result<(), Error> {
    let name = member_name(context)?;
    let cluster = wait_while(context, |it| it.outage_of_named(&name)).await?;
    // If this fails, the next restart only begins later.
    let _ = client(context, &cluster).await?.write(&LeaseRevokeRequest { id: TURN }).await;
    context.print(&Outcome { text: format!("{name} serves."), serves: true }).await
}

async fn wait_for_voters(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "restart wait takes no argument")?;
    wait_while(context, Cluster::outage_of_voters).await?;
    context.print(&Outcome { text: "All voting members serve.".to_owned(), serves: true }).await
}

/// Examines the cluster until there is no reason to wait.
async fn wait_while(
    context: &mut Context,
    reason: impl Fn(&Cluster) -> Option<String>,
) -> Result<Cluster, Error> {
    let patience = Patience::new(context);
    loop {
        let cluster = examine(context, Checks::default()).await?;
        match reason(&cluster) {
            Some(reason) => patience.pause(&reason).await?,
            None => return Ok(cluster),
        }
    }
}

//! `status`: the whole cluster on a few lines.

use pintle_diagnose::{Checks, Cluster};
use pintle_print::Format;

use super::Command;
use super::diagnose::examine;
use super::words::exactly;
use crate::{Context, Error};

/// `status`.
pub(super) const COMMAND: Command = Command {
    usage: "status",
    short: "Shows the members, their leader and space, alarms, and the age of the backup",
    long: "Shows the members, their leader and space, alarms, and the age of the backup.\n\
           LAG is the number of log entries by which a member is behind.\n\
           Return names the version of etcd that can take the place of pintle.\n\
           The last lines have the worst finding. Only `pintle diagnose` compares the keys.\n\
           With -w json, the output has all findings, and null for what is not known.\n\
           The exit code is 1 if the cluster has no leader.",
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "status takes no argument: use --endpoints")?;
    let describe = match context.style().await?.format {
        Format::Simple | Format::Table => Cluster::overview,
        Format::Json => Cluster::overview_json,
        format => return Err(Error::bad_feature(format!("status has no -w {format}: use json"))),
    };
    let cluster = examine(context, Checks { keys: false, hashes: false }).await?;
    if cluster.answering().next().is_none() {
        // An error with a text would be followed by the same reasons once more.
        context.write_error_line(format_args!("Error: {}", cluster.describe_silence()))?;
        return Err(Error::reported());
    }
    context.write(describe(&cluster).as_bytes())?;
    if cluster.leader().is_some() { Ok(()) } else { Err(Error::reported()) }
}

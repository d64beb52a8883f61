use pintle_cli::{FlagKind, flag};
use pintle_proto::etcdserverpb::CompactionRequest;

use super::{Command, KEY_VALUE};
use crate::go_number::parse_int;
use crate::{Context, Error};

/// `compaction`.
pub(super) const COMMAND: Command = Command {
    usage: "compaction [options] <revision>",
    short: "Discards the history of all keys before a revision",
    group: KEY_VALUE,
    flags: &[flag(
        "physical",
        FlagKind::Bool,
        "",
        "return only when the history has left the db file",
    )],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let revision = arguments.text(0).filter(|_| arguments.words.len() == 1);
    let revision = revision
        .ok_or_else(|| Error::bad_arguments("compaction command needs 1 argument"))?
        .into_owned();
    let revision = parse_int(&revision, 10).map_err(Error::failed)?;
    let physical = arguments.flags.bool("physical");
    let client = context.client().await?;
    let request = CompactionRequest { revision, physical };
    client.write(&request).await?;
    context.write_line(format_args!("compacted revision {revision}"))
}

use super::{Command, UTILITY};
use crate::{Context, Error};

/// The version of etcdctl with the same commands and output.
pub(crate) const VERSION: &str = "3.7.1";
const API_VERSION: &str = "3.7";

/// `version`.
pub(super) const COMMAND: Command = Command {
    usage: "version",
    short: "Shows which version of etcd this program is compatible with",
    group: UTILITY,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    context.write_line(format_args!("etcdctl version: {VERSION}\nAPI version: {API_VERSION}"))
}

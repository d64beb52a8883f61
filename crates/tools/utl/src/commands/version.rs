use super::{Command, Context, Failure};

/// The version of etcdutl whose commands and output this program has.
const VERSION: &str = "3.7.1";
/// The version of the API.
const API_VERSION: &str = "3.7";

pub(super) const COMMAND: Command = Command {
    usage: "version",
    short: "Shows which version of etcd this program is compatible with",
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    Ok(writeln!(context.output, "etcdutl version: {VERSION}\nAPI version: {API_VERSION}")?)
}

use std::path::Path;

use pintle_cli::{FlagKind, flag};

use super::{Command, Context, Failure};

pub(super) const COMMAND: Command = Command {
    usage: "defrag",
    short: "Rewrites the db file of a stopped member without its free space",
    flags: &[
        flag("data-dir", FlagKind::Path, "", "the member's data directory (required)").required()
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(context: &mut Context<'_>) -> Result<(), Failure> {
    let data_dir = Path::new(context.arguments.flags.path("data-dir"));
    crate::defragment(&context.opener, data_dir).map_err(|error| {
        let data_dir = data_dir.display();
        Failure::failed(format!("Failed to defragment etcd data[{data_dir}] ({error})"))
    })
}

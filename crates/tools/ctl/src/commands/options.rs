use super::{Command, PROGRAM, UTILITY};
use crate::global_flags::OWN_FLAGS;
use crate::{Context, Error};

/// `options`.
pub(super) const COMMAND: Command = Command {
    usage: "options",
    short: "Lists the flags that all commands share",
    group: UTILITY,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let flags = PROGRAM.global_flag_list();
    let is_own = |line: &&str| OWN_FLAGS.iter().any(|flag| line.contains(&format!(" --{flag} ")));
    let (own, flags): (Vec<_>, Vec<_>) = flags.split_inclusive('\n').partition(is_own);
    let title = "Flags of all commands:";
    context.write(format!("{title}\n\n{}", flags.concat()).as_bytes())?;
    context.write(format!("\nOptions that etcdctl does not have:\n\n{}", own.concat()).as_bytes())
}

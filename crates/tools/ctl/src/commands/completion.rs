use pintle_cli::program::SHELLS;

use super::{Command, PROGRAM, UTILITY};
use crate::{Context, Error};

/// `completion`.
pub(super) const COMMAND: Command = Command {
    usage: "completion [bash|zsh|fish|powershell]",
    short: "Prints a script with which a shell completes commands and flags",
    long: "Prints a script with which a shell completes commands and flags.\n\
           Add the line for your shell to its startup file:\n\n  \
           bash        source <(etcdctl completion bash)\n  \
           zsh         source <(etcdctl completion zsh)    # after compinit\n  \
           fish        etcdctl completion fish | source\n  \
           powershell  etcdctl completion powershell | Out-String | Invoke-Expression",
    group: UTILITY,
    valid_arguments: SHELLS,
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let shell = context.arguments().text(0).unwrap_or_default().into_owned();
    context.write(PROGRAM.completion(&shell).as_bytes())
}

//! `watch --interactive`: each line of standard input starts a watch.

use std::ffi::OsString;

use pintle_cli::program::{Program, Request};
use pintle_client::{ClusterClient, Watcher};
use pintle_proto::etcdserverpb::WatchResponse;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::target::{Environment, Target};
use super::{COMMAND, show};
use crate::commands::Run;
use crate::input::{name_line, without_line_break};
use crate::quoted::{check_argument_count, split_words};
use crate::{Context, Error};

/// The flags of a line, which has no global ones.
static LINE: Program<Run> = Program {
    root: COMMAND,
    groups: &[],
    global_flags: &[],
    shows_global_flags: false,
    shows_description: true,
    help_footer: "",
    examples: "",
};

/// A response, and the command to run for its events.
type Shown = (WatchResponse, Vec<OsString>);

/// Runs until the end of standard input.
pub(super) async fn run(context: &mut Context, environment: &Environment) -> Result<(), Error> {
    let client = context.client_without_timeout().await?.requiring_leader();
    let (shown, mut responses) = unbounded_channel::<Shown>();
    let mut watches = Watches { client, shown, progress: Vec::new() };
    loop {
        tokio::select! {
            line = context.read_line() => {
                let line = line?;
                if line.is_empty() {
                    return Err(Error::invalid_input("error reading watch request line: EOF"));
                }
                let result = watches.run_line(context, environment, without_line_break(&line));
                result.map_err(|error| name_line(context, error))?;
            }
            // There is always a sender: `watches` has one.
            Some((response, command)) = responses.recv() => {
                show(context, &response, &command).await?;
            }
        }
    }
}

struct Watches {
    client: ClusterClient,
    shown: UnboundedSender<Shown>,
    /// For each watch, a channel to request its progress.
    progress: Vec<UnboundedSender<()>>,
}

impl Watches {
    fn run_line(
        &mut self,
        context: &mut Context,
        environment: &Environment,
        line: &[u8],
    ) -> Result<(), Error> {
        let words = split_words(line).map_err(|error| Error::invalid_input(error.to_string()))?;
        let line = String::from_utf8_lossy(line);
        let problem = match words.split_first() {
            None => format!(": {line} (watch and progress supported)"),
            Some((name, [])) if name == "watch" && environment.key.is_empty() => {
                format!(" {line} (command type or key is not provided)")
            }
            Some((name, words)) if name == "watch" => {
                return self.watch(context, environment, words);
            }
            Some((name, _)) if name == "progress" => {
                self.progress.retain(|watch| watch.send(()).is_ok());
                return Ok(());
            }
            Some(_) => format!(" {line} (only support watch)"),
        };
        context.write_error_line(format_args!("Invalid command{problem}"))
    }

    /// Starts a watch with these arguments.
    fn watch(
        &mut self,
        context: &mut Context,
        environment: &Environment,
        words: &[OsString],
    ) -> Result<(), Error> {
        let arguments = match LINE.parse_flags(&LINE.root, words) {
            Ok(Some(arguments)) => arguments,
            Ok(None) => {
                let Request::Help(text) = LINE.parse(&["--help".into()]) else { return Ok(()) };
                return context.write(text.as_bytes());
            }
            Err(error) => return Err(Error::bad_arguments(error.to_string())),
        };
        let Target { request, command } = Target::parse(&arguments, environment)?;
        let keys = arguments.words.strip_suffix(command.as_slice()).unwrap_or_default();
        check_argument_count(keys).map_err(Error::invalid_input)?;
        let (progress, requests) = unbounded_channel();
        self.progress.push(progress);
        let watcher = Watcher::new(self.client.clone(), request);
        tokio::spawn(forward(watcher, requests, command, self.shown.clone()));
        Ok(())
    }
}

/// Passes the responses of a watch on, until it ends.
async fn forward(
    mut watcher: Watcher,
    mut progress: UnboundedReceiver<()>,
    command: Vec<OsString>,
    shown: UnboundedSender<Shown>,
) {
    loop {
        tokio::select! {
            Some(()) = progress.recv() => watcher.request_progress(),
            response = watcher.next() => {
                let is_last = response.canceled;
                if shown.send((response, command.clone())).is_err() || is_last {
                    return;
                }
            }
        }
    }
}

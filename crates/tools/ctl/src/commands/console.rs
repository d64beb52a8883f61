//! `console`: the web console on loopback, for the endpoints and certificates of this program.

use std::net::Ipv4Addr;

use pintle_cli::{FlagKind, flag};
use pintle_console::{Console, Options};
use tokio::net::TcpListener;

use super::signals::Signals;
use super::{Command, MAINTENANCE};
use crate::{Context, Error, Report};

/// `console`.
pub(super) const COMMAND: Command = Command {
    usage: "console [options]",
    short: "Serves a web console for the cluster on this machine",
    long: "Serves a web console for the cluster on 127.0.0.1, and prints its URL.\n\
           Whoever has that URL has the rights of --user, or else of the certificate.",
    group: MAINTENANCE,
    flags: &[
        flag("allow-writes", FlagKind::Bool, "", "let the console change and delete keys"),
        flag("port", FlagKind::Uint(16), "0", "port to listen on; 0 is any free one"),
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments("console takes no arguments"));
    }
    let connector = context.connector().await?;
    // A wrong password is reported here, and not in the browser.
    context.client_without_timeout().await?;
    let mut secret = [0; 16];
    getrandom::fill(&mut secret).map_err(|error| Error::failed(format!("no token: {error}")))?;
    let secret = format!("{:032x}", u128::from_be_bytes(secret));
    let console = Console::new(Options {
        connector,
        allows_writes: context.flags().bool("allow-writes"),
        host_names: Vec::new(),
        secret: Some(secret.clone()),
        cluster_name: None,
    });
    let console = console.map_err(|error| Error::bad_connection(error.to_string()))?;
    let port = context.flags().uint("port") as u16;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await;
    let listener = listener
        .map_err(|error| Error::failed(format!("cannot listen on port {port}: {error}")))?;
    let mut signals = Signals::new()?;
    let url = format!("http://{}/console/#token={secret}", listener.local_addr()?);
    Report { text: format!("{url}\n"), json: serde_json::json!({ "url": url }) }.print(context)?;
    context.write_error_line("Open this URL in a browser. Ctrl-C ends the console.")?;
    tokio::select! {
        never = pintle_console::serve(console, listener) => match never {},
        _ = signals.next() => Ok(()),
    }
}

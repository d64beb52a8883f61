//! `auth`.

use http::Method;

use super::client::Client;
use super::refused;
use crate::commands::Command;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "auth",
    short: "Turns the check of v2 users and permissions on or off",
    commands: &[
        Command {
            usage: "enable  ",
            short: "Checks permissions from here on; needs a user root",
            run: Some(|context| Box::pin(switch(context, Method::PUT, "Authentication Enabled"))),
            ..Command::EMPTY
        },
        Command {
            usage: "disable  ",
            short: "Lets every client do everything; users and roles are kept",
            run: Some(|context| {
                Box::pin(switch(context, Method::DELETE, "Authentication Disabled"))
            }),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn switch(context: &mut Context, method: Method, done: &str) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(refused("No arguments accepted"));
    }
    let client = Client::new(context).await?;
    client.send_json(context, method, "/v2/auth/enable", None).await?;
    context.write_line(done)
}

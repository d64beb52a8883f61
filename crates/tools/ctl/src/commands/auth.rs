//! `auth`: enables and disables authentication.

use pintle_client::Error as CallError;
use pintle_proto::etcdserverpb::{
    AuthDisableRequest, AuthEnableRequest, AuthRoleAddRequest, AuthStatusRequest,
    AuthUserGrantRoleRequest,
};

use super::words::exactly;
use super::{AUTHENTICATION, Command};
use crate::{Context, Error};

/// The name of the user and of the role that may do everything.
const ROOT: &str = "root";
/// The error message of a server on which the user `root` lacks the role `root`.
const NO_ROOT_ROLE: &str = "etcdserver: root user does not have root role";

/// `auth`.
pub(super) const COMMAND: Command = Command {
    usage: "auth <enable or disable>",
    short: "Turns the check of users and permissions on or off",
    group: AUTHENTICATION,
    commands: &[
        Command {
            usage: "enable",
            short: "Makes clients log in; needs the user root",
            long: "Makes clients log in; needs the user root.\n\
                   With a certificate in a directory of `pintle init`, it also creates the missing \
                   users of the hosts.",
            run: Some(|context| Box::pin(enable(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "disable",
            short: "Lets every client do everything; users and roles are kept",
            run: Some(|context| Box::pin(disable(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "status",
            short: "Shows whether clients must log in",
            run: Some(|context| Box::pin(status(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Enables authentication. If the user `root` lacks the role `root`, creates and grants it first.
async fn enable(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "auth enable command does not accept any arguments")?;
    let client = context.client().await?;
    crate::setup::add_users_of_hosts(&client, context.flags().path("cert").as_ref()).await?;
    loop {
        match client.write(&AuthEnableRequest {}).await {
            Ok(_) => return context.write_line("Authentication Enabled"),
            Err(CallError::Status { message, .. }) if message == NO_ROOT_ROLE => {}
            Err(error) => return Err(error.into()),
        }
        let request = AuthRoleAddRequest { name: ROOT.to_owned() };
        client.write(&request).await?;
        let request = AuthUserGrantRoleRequest { user: ROOT.to_owned(), role: ROOT.to_owned() };
        client.write(&request).await?;
    }
}

async fn disable(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "auth disable command does not accept any arguments")?;
    let client = context.client().await?;
    client.write(&AuthDisableRequest {}).await?;
    context.write_line("Authentication Disabled")
}

async fn status(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "auth status command does not accept any arguments")?;
    let client = context.client().await?;
    let reply = client.write(&AuthStatusRequest {}).await?;
    context.print(&reply).await
}

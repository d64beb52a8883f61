//! `user`: manages users and their roles.

use pintle_cli::{FlagKind, flag};
use pintle_print::auth::{AuthChange, RoleGet, UserGet};
use pintle_proto::authpb::UserAddOptions;
use pintle_proto::etcdserverpb::{
    AuthRoleGetRequest, AuthUserAddRequest, AuthUserChangePasswordRequest, AuthUserDeleteRequest,
    AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest, AuthUserRevokeRoleRequest,
};

use super::words::exactly;
use super::{AUTHENTICATION, Command};
use crate::input::{check_password_end, new_password, warn_of_empty_password};
use crate::{Context, Error};

/// `user`.
pub(super) const COMMAND: Command = Command {
    usage: "user <subcommand>",
    short: "Manages users, their passwords and their roles",
    group: AUTHENTICATION,
    commands: &[
        Command {
            usage: "add <user name or user:password> [options]",
            short: "Creates a user without roles",
            flags: &[
                flag(
                    "interactive",
                    FlagKind::Bool,
                    "true",
                    "ask for the password twice on the terminal; if false, take it from standard \
                     input",
                ),
                flag(
                    "new-user-password",
                    FlagKind::Text,
                    "",
                    "use this password; other users of the machine can see it in the process list",
                ),
                flag(
                    "no-password",
                    FlagKind::Bool,
                    "",
                    "set no password: the user logs in with a client certificate of that common \
                     name",
                ),
            ],
            run: Some(|context| Box::pin(add(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "delete <user name>",
            short: "Removes the user with this name",
            run: Some(|context| Box::pin(delete(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "get <user name> [options]",
            short: "Shows the roles of a user",
            flags: &[flag("detail", FlagKind::Bool, "", "also show what each role permits")],
            run: Some(|context| Box::pin(get(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Prints the name of each user",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "passwd <user name> [options]",
            short: "Sets a new password for a user",
            flags: &[flag(
                "interactive",
                FlagKind::Bool,
                "true",
                "ask for the password twice on the terminal; if false, take it from standard input",
            )],
            run: Some(|context| Box::pin(change_password(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "grant-role <user name> <role name>",
            short: "Gives a user the permissions of a role",
            run: Some(|context| Box::pin(grant_role(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "revoke-role <user name> <role name>",
            short: "Takes a role away from a user",
            run: Some(|context| Box::pin(revoke_role(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn add(context: &mut Context) -> Result<(), Error> {
    let [user] =
        exactly(context.arguments(), "user add command requires user name as its argument")?;
    let no_password = context.flags().bool("no-password");
    let given_password = context.flags().text("new-user-password").to_owned();
    // Also with --no-password, with which the colon would become a part of the name.
    if context.is_pintle
        && given_password.is_empty()
        && let Some((name, "")) = user.split_once(':')
        && !name.is_empty()
    {
        return Err(Error::bad_arguments(format!(
            "the password after \"{name}:\" is empty. Give one, or create a user who logs in only \
             by certificate with `pintle user add {name} --no-password`"
        )));
    }
    let (name, password) = if no_password || !given_password.is_empty() {
        (user, if no_password { String::new() } else { given_password })
    } else if let Some((name, password)) = user.split_once(':') {
        if name.is_empty() {
            return Err(Error::bad_arguments("empty user name is not allowed"));
        }
        warn_of_empty_password(context, name, password)?;
        (name.to_owned(), password.to_owned())
    } else {
        let password = read_new_password(context, &user).await?;
        (user, password)
    };
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserAddRequest {
        name,
        password,
        options: Some(UserAddOptions { no_password }),
        ..AuthUserAddRequest::default()
    };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::user_added(&request.name, reply)).await
}

async fn delete(context: &mut Context) -> Result<(), Error> {
    let [name] =
        exactly(context.arguments(), "user delete command requires user name as its argument")?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserDeleteRequest { name };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::user_deleted(&request.name, reply)).await
}

async fn get(context: &mut Context) -> Result<(), Error> {
    let [user] =
        exactly(context.arguments(), "user get command requires user name as its argument")?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserGetRequest { name: user.clone() };
    let reply = client.read(&request).await?;
    if !context.flags().bool("detail") {
        return context.print(&UserGet { user, reply }).await;
    }
    // These two lines are the same in all formats.
    context.write_line(format_args!("User: {user}"))?;
    for role in reply.roles {
        context.write_line("")?;
        let request = AuthRoleGetRequest { role: role.clone() };
        let reply = client.read(&request).await?;
        context.print(&RoleGet { role, reply }).await?;
    }
    Ok(())
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "user list command requires no arguments")?;
    let client = context.client_with_given_timeout().await?;
    let reply = client.read(&AuthUserListRequest {}).await?;
    context.print(&reply).await
}

async fn change_password(context: &mut Context) -> Result<(), Error> {
    let [name] =
        exactly(context.arguments(), "user passwd command requires user name as its argument")?;
    let password = read_new_password(context, &name).await?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserChangePasswordRequest {
        name,
        password,
        ..AuthUserChangePasswordRequest::default()
    };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::password_changed(reply)).await
}

async fn grant_role(context: &mut Context) -> Result<(), Error> {
    let [user, role] = exactly(
        context.arguments(),
        "user grant command requires user name and role name as its argument",
    )?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserGrantRoleRequest { user, role };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::role_granted(&request.user, &request.role, reply)).await
}

async fn revoke_role(context: &mut Context) -> Result<(), Error> {
    let [name, role] = exactly(
        context.arguments(),
        "user revoke-role requires user name and role name as its argument",
    )?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthUserRevokeRoleRequest { name, role };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::role_revoked(&request.name, &request.role, reply)).await
}

const EMPTY_PASSWORD: &str = "empty password; enter one, or create a user who logs in only by \
                              certificate with `user add NAME --no-password`";

/// Reads the new password of a user: twice with a prompt, or once with `--interactive=false`.
async fn read_new_password(context: &mut Context, user: &str) -> Result<String, Error> {
    let password = if context.flags().bool("interactive") {
        ask_twice(context, user).await?
    } else {
        let line = context.read_line().await?;
        if line.trim_ascii().is_empty() {
            return Err(Error::bad_arguments(context.at_line(EMPTY_PASSWORD)));
        }
        new_password(context, &line)?
    };
    // The next line may be the password of `--user`.
    context.user().await?;
    check_password_end(context, &password).await?;
    Ok(password)
}

pub(super) async fn ask_twice(context: &mut Context, user: &str) -> Result<String, Error> {
    let line = context.read_hidden_line(&format!("Password of {user}: ")).await?;
    if line.trim_ascii().is_empty() {
        return Err(Error::bad_arguments(EMPTY_PASSWORD));
    }
    let password = new_password(context, &line)?;
    let prompt = format!("Type password of {user} again for confirmation: ");
    match context.read_password(&prompt).await? == password {
        true => Ok(password),
        false => Err(Error::bad_arguments("given passwords are different")),
    }
}

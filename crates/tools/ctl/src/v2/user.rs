//! `user`.

use http::Method;
use pintle_cli::{Flag, FlagKind, flag};
use serde_json::{Value, json};

use super::client::Client;
use super::member::words;
use super::refused;
use crate::commands::Command;
use crate::input::{check_password_end, check_utf8, new_password, warn_of_empty_password};
use crate::{Context, Error};

const ROLES: &[Flag] = &[flag("roles", FlagKind::List, "", "names of roles, separated by commas")];

pub(super) const COMMAND: Command = Command {
    usage: "user",
    short: "Manages users, their passwords and their roles",
    commands: &[
        Command {
            usage: "add <user>",
            short: "Creates a user without roles",
            run: Some(|context| Box::pin(add(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "get <user>",
            short: "Shows the roles of a user",
            run: Some(|context| Box::pin(get(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list <user>",
            short: "Prints the name of each user",
            run: Some(|context| Box::pin(list(context, "users", "user"))),
            ..Command::EMPTY
        },
        Command {
            usage: "remove <user>",
            short: "Removes the user with this name",
            run: Some(|context| Box::pin(remove(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "grant <user>",
            short: "Gives a user the permissions of roles",
            flags: ROLES,
            run: Some(|context| Box::pin(change_roles(context, "grant"))),
            ..Command::EMPTY
        },
        Command {
            usage: "revoke <user>",
            short: "Takes roles away from a user",
            flags: ROLES,
            run: Some(|context| Box::pin(change_roles(context, "revoke"))),
            ..Command::EMPTY
        },
        Command {
            usage: "passwd <user>",
            short: "Sets a new password for a user",
            run: Some(|context| Box::pin(passwd(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Prints the names of all users or roles.
pub(super) async fn list(context: &mut Context, kind: &str, field: &str) -> Result<(), Error> {
    if !context.arguments().words.is_empty() {
        return Err(refused("No arguments accepted"));
    }
    let client = Client::new(context).await?;
    let reply = client.send_json(context, Method::GET, &format!("/v2/auth/{kind}"), None).await?;
    let reply: Value = serde_json::from_slice(&reply).unwrap_or_default();
    for entry in reply[kind].as_array().into_iter().flatten() {
        context.write_line(text(&entry[field]))?;
    }
    Ok(())
}

/// Returns a text in a reply; empty if it is something else.
pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a client and the name that is the only argument.
async fn client_and_name(context: &mut Context) -> Result<(Client, String), Error> {
    let Some([name]) = words(context) else { return Err(refused("Please provide a username")) };
    check_utf8(context.arguments()).map_err(|error| refused(error.text))?;
    Ok((Client::new(context).await?, name))
}

async fn add(context: &mut Context) -> Result<(), Error> {
    let (client, argument) = client_and_name(context).await?;
    let (name, password) = match argument.split_once(':') {
        Some((name, password)) => (name.to_owned(), password.to_owned()),
        None => (argument, read_new_password(context).await?),
    };
    if context.is_pintle && password.is_empty() {
        return Err(refused(format!("The password after \"{name}:\" is empty; please give one")));
    }
    warn_of_empty_password(context, &name, &password)?;
    let body = json!({ "user": name, "password": password });
    client.send_auth(context, "users", Method::PUT, &name, Some(body)).await?;
    context.write_line(format_args!("User {name} created"))
}

async fn passwd(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    // A PUT would create a missing user.
    client.send_auth(context, "users", Method::GET, &name, None).await?;
    let password = read_new_password(context).await?;
    let body = json!({ "user": name, "password": password });
    client.send_auth(context, "users", Method::PUT, &name, Some(body)).await?;
    context.write_line("Password updated")
}

async fn read_new_password(context: &mut Context) -> Result<String, Error> {
    let with_v2_code = |error: Error| refused(error.text);
    let line = context.read_hidden_line("New password: ").await?;
    let password = new_password(context, &line).map_err(with_v2_code)?;
    check_password_end(context, &password).await.map_err(with_v2_code)?;
    Ok(password)
}

async fn get(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    let user = client.send_auth(context, "users", Method::GET, &name, None).await?;
    let roles = user["roles"].as_array().into_iter().flatten();
    let roles: Vec<_> = roles.map(|role| text(&role["role"])).collect();
    // etcdctl prints an empty name for each role first.
    let roles = " ".repeat(roles.len()) + &roles.join(" ");
    context.write_line(format_args!("User: {}\nRoles: {roles}", text(&user["user"])))
}

async fn remove(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    client.send_auth(context, "users", Method::DELETE, &name, None).await?;
    context.write_line(format_args!("User {name} removed"))
}

/// Grants or revokes roles. `change` is the name of the field with the roles.
async fn change_roles(context: &mut Context, change: &str) -> Result<(), Error> {
    let roles = context.flags().list("roles").to_vec();
    if roles.is_empty() {
        return Err(refused("No roles specified; please use `--roles`"));
    }
    let (client, name) = client_and_name(context).await?;
    let body = json!({ "user": name, change: roles });
    client.send_auth(context, "users", Method::PUT, &name, Some(body)).await?;
    context.write_line(format_args!("User {name} updated"))
}

//! `role`.

use http::Method;
use pintle_cli::{FlagKind, flag};
use serde_json::json;

use super::client::Client;
use super::member::words;
use super::refused;
use super::user::{list, text};
use crate::commands::Command;
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "role",
    short: "Manages roles, which are named sets of permissions",
    commands: &[
        Command {
            usage: "add <role> ",
            short: "Creates a role without permissions",
            run: Some(|context| Box::pin(add(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "get <role>",
            short: "Shows the keys that a role may read and write",
            run: Some(|context| Box::pin(get(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list  ",
            short: "Prints the name of each role",
            run: Some(|context| Box::pin(list(context, "roles", "role"))),
            ..Command::EMPTY
        },
        Command {
            usage: "remove <role>",
            short: "Deletes the role with this name",
            run: Some(|context| Box::pin(remove(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "grant <role>",
            short: "Lets a role read or write a path",
            flags: &[
                flag("path", FlagKind::Text, "", "the key; a final * stands for any ending"),
                flag("read", FlagKind::Bool, "", "the permission to read"),
                flag("write", FlagKind::Bool, "", "the permission to write"),
                flag("readwrite", FlagKind::Bool, "", "both permissions"),
            ],
            run: Some(|context| Box::pin(change_permission(context, "grant"))),
            ..Command::EMPTY
        },
        Command {
            usage: "revoke <role>",
            short: "Takes back a role's permission for a path",
            flags: &[
                flag("path", FlagKind::Text, "", "the key; a final * stands for any ending"),
                flag("read", FlagKind::Bool, "", "the permission to read"),
                flag("write", FlagKind::Bool, "", "the permission to write"),
                flag("readwrite", FlagKind::Bool, "", "both permissions"),
            ],
            run: Some(|context| Box::pin(change_permission(context, "revoke"))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Returns a client and the name that is the only argument.
async fn client_and_name(context: &mut Context) -> Result<(Client, String), Error> {
    let Some([name]) = words(context) else { return Err(refused("Please provide a role name")) };
    crate::input::check_utf8(context.arguments()).map_err(|error| refused(error.text))?;
    Ok((Client::new(context).await?, name))
}

async fn add(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    // A PUT would succeed for an existing role, and change nothing.
    if client.send_auth(context, "roles", Method::GET, &name, None).await.is_ok() {
        return Err(refused(format!("Role {name} already exists")));
    }
    client.send_auth(context, "roles", Method::PUT, &name, Some(json!({ "role": name }))).await?;
    context.write_line(format_args!("Role {name} created"))
}

async fn get(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    let role = client.send_auth(context, "roles", Method::GET, &name, None).await?;
    let mut lines = format!("Role: {}\n", text(&role["role"]));
    for (title, field) in [("KV Read", "read"), ("KV Write", "write")] {
        lines.push_str(&format!("{title}:\n"));
        for path in role["permissions"]["kv"][field].as_array().into_iter().flatten() {
            lines.push_str(&format!("\t{}\n", text(path)));
        }
    }
    context.write(lines.as_bytes())
}

async fn remove(context: &mut Context) -> Result<(), Error> {
    let (client, name) = client_and_name(context).await?;
    client.send_auth(context, "roles", Method::DELETE, &name, None).await?;
    context.write_line(format_args!("Role {name} removed"))
}

/// Grants or revokes a permission. `change` is the name of the field with the permission.
async fn change_permission(context: &mut Context, change: &str) -> Result<(), Error> {
    let flags = context.flags();
    let path = flags.text("path").to_owned();
    if path.is_empty() {
        return Err(refused("No path specified; please use `--path`"));
    }
    let canonical = pintle_urltext::canonical_path(&path).into_owned();
    if canonical != path {
        return Err(refused(format!("Not canonical path; please use `--path={canonical}`")));
    }
    let kv = match (flags.bool("read"), flags.bool("write"), flags.bool("readwrite")) {
        (true, false, false) => json!({ "read": [path] }),
        (false, true, false) => json!({ "write": [path] }),
        (false, false, true) => json!({ "read": [path], "write": [path] }),
        _ => {
            let text = "Please specify exactly one of --read, --write or --readwrite";
            return Err(refused(text));
        }
    };
    let (client, name) = client_and_name(context).await?;
    // A PUT would create a missing role.
    client.send_auth(context, "roles", Method::GET, &name, None).await?;
    let body = json!({ "role": name, change: { "kv": kv } });
    client.send_auth(context, "roles", Method::PUT, &name, Some(body)).await?;
    context.write_line(format_args!("Role {name} updated"))
}

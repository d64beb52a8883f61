//! `grant`: a user, a role of the same name, and its permission for a prefix.
//!
//! The guarantee: it takes only the steps that are missing, so it can be repeated. Only
//! `--with-password` needs a new user.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use pintle_cli::{FlagKind, flag};
use pintle_client::ClusterClient;
use pintle_print::text::quote;
use pintle_proto::authpb::permission::Type;
use pintle_proto::authpb::{Permission, UserAddOptions};
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest, AuthRoleListRequest,
    AuthUserAddRequest, AuthUserGetRequest, AuthUserGrantRoleRequest, AuthUserListRequest,
};
use pintle_proto::key_range::with_prefix;

use super::Command;
use super::user::ask_twice;
use super::words::exactly;
use crate::setup::shell_word;
use crate::{Context, Error, Report};

/// `grant`.
pub(super) const COMMAND: Command = Command {
    usage: "grant [options] <user> <prefix>",
    short: "Lets an application use the keys with a prefix, and creates its user",
    long: "Creates a user and a role of the same name, and lets them use the keys with a prefix.\n\
           The prefix ends with a slash, and has no wildcards.\n\
           The user logs in with a certificate of that name, unless you give it a password.",
    flags: &[
        flag("read-only", FlagKind::Bool, "", "allow no writes"),
        flag("with-password", FlagKind::Bool, "", "ask for a password for the new user"),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let [name, _] =
        exactly(context.arguments(), "write grant USER PREFIX, as in: grant app /app/")?;
    let prefix = context.arguments().bytes(1).unwrap_or_default();
    if name.is_empty() || name == "root" || name.contains([':', '/', ' ']) {
        let rule = "the user comes first, is not root, and has no colon, slash or space";
        return Err(Error::bad_arguments(format!(
            "{name:?} is no name for an application: {rule}"
        )));
    }
    let (kind, verbs) = match context.flags().bool("read-only") {
        true => (Type::Read, "read"),
        false => (Type::Readwrite, "read and write"),
    };
    check_prefix(&name, kind, &prefix)?;
    let (key, range_end) = with_prefix(prefix.clone().into());
    let client = context.client_with_call_timeout().await?;
    let permission = Permission { perm_type: kind.into(), key, range_end };
    check_role(&client, &name, &permission).await?;
    add_user(context, &client, &name).await?;
    let has_more = permit(&client, &name, permission).await?;
    let mut text = format!("{name} may {verbs} the keys that begin with {}.\n", quote(&prefix));
    if has_more {
        text += &format!(
            "It keeps its other rights, which may allow more for these keys too. See them with\n\
             `pintle user get {name} --detail`, and end one with `pintle role revoke-permission`.\n"
        );
    }
    let json = serde_json::json!({
        "user": name,
        "prefix": String::from_utf8_lossy(&prefix),
        "read_only": kind == Type::Read,
        "has_other_rights": has_more,
    });
    Report { text, json }.print(context)?;
    if matches!(client.is_auth_enabled().await, Ok(Some(false))) {
        context.write_error_line(
            "Warning: authentication is off, so every client may still do everything. To turn it \
             on, see `pintle help auth enable`.",
        )?;
    }
    Ok(())
}

/// Refuses a prefix that allows more or less than it seems to: `/shop` also covers
/// `/shop-payments/`, and `/blog/*` does not cover `/blog/title`.
fn check_prefix(name: &str, kind: Type, prefix: &[u8]) -> Result<(), Error> {
    let problem = if prefix.is_empty() {
        "the prefix is empty".to_owned()
    } else if prefix.contains(&b'*') {
        let before_star = prefix.split(|byte| *byte == b'*').next().unwrap_or_default();
        let advice = match before_star.ends_with(b"/") {
            true => quote(before_star),
            false => "a prefix that ends with a slash".to_owned(),
        };
        format!("the star would be a part of the prefix, and is no wildcard: write {advice}")
    } else if !prefix.ends_with(b"/") {
        let [other, advice] = [&b"-other/"[..], b"/"].map(|end| quote(&[prefix, end].concat()));
        format!("without a slash at its end, the prefix also covers {other}: write {advice}")
    } else {
        return Ok(());
    };
    let range = match prefix.is_empty() {
        true => "--from-key ''".to_owned(),
        false => format!("--prefix {}", shell_word(Path::new(OsStr::from_bytes(prefix)))),
    };
    let kind = kind.as_str_name().to_lowercase();
    Err(Error::bad_arguments(format!(
        "{problem}. If you mean exactly this prefix, use `pintle user add`, `role add` and `user \
         grant-role`, and then `pintle role grant-permission {name} {kind} {range}`"
    )))
}

/// Fails if the role with the user's name has other holders, or rights that the user lacks so far.
async fn check_role(
    client: &ClusterClient,
    name: &String,
    permission: &Permission,
) -> Result<(), Error> {
    if !client.read(&AuthRoleListRequest {}).await?.roles.contains(name) {
        return Ok(());
    }
    let held = client.read(&AuthRoleGetRequest { role: name.clone() }).await?.perm;
    let mut has_role = false;
    for user in client.read(&AuthUserListRequest {}).await?.users {
        if !client.read(&AuthUserGetRequest { name: user.clone() }).await?.roles.contains(name) {
            continue;
        }
        if user != *name && !held.contains(permission) {
            return Err(Error::failed(format!(
                "the user {user:?} has the role {name}, and its rights would change too: choose \
                 another name, or use `pintle role grant-permission`"
            )));
        }
        has_role |= user == *name;
    }
    if has_role || held.iter().all(|other| other == permission) {
        return Ok(());
    }
    Err(Error::failed(format!(
        "a role {name} exists with other rights, which the user would get: choose another name, or \
         delete that role if nobody needs it"
    )))
}

async fn add_user(
    context: &mut Context,
    client: &ClusterClient,
    name: &String,
) -> Result<(), Error> {
    if client.read(&AuthUserListRequest {}).await?.users.contains(name) {
        if context.flags().bool("with-password") {
            return Err(Error::failed(format!(
                "the user {name} exists, so no password would be set. To keep its login, leave out \
                 --with-password. To change its password, use `pintle user passwd {name}`. If it \
                 has none, create it anew with `user delete` and `user add`, and give it its roles \
                 with `user grant-role`"
            )));
        }
        return context.write_line(format_args!("The user {name} exists, and logs in as before."));
    }
    let no_password = !context.flags().bool("with-password");
    let password = if no_password { String::new() } else { ask_twice(context, name).await? };
    let options = Some(UserAddOptions { no_password });
    client
        .write(&AuthUserAddRequest { name: name.clone(), password, options, ..Default::default() })
        .await?;
    let means = if no_password { "a certificate of that name" } else { "its password" };
    context.write_line(format_args!("Created the user {name}, who logs in with {means}."))
}

/// Gives a user a permission through its role. Returns whether it has further rights.
async fn permit(
    client: &ClusterClient,
    name: &String,
    permission: Permission,
) -> Result<bool, Error> {
    if !client.read(&AuthRoleListRequest {}).await?.roles.contains(name) {
        client.write(&AuthRoleAddRequest { name: name.clone() }).await?;
    }
    let held = client.read(&AuthRoleGetRequest { role: name.clone() }).await?.perm;
    if !held.contains(&permission) {
        let perm = Some(permission.clone());
        client.write(&AuthRoleGrantPermissionRequest { name: name.clone(), perm }).await?;
    }
    let roles = client.read(&AuthUserGetRequest { name: name.clone() }).await?.roles;
    if !roles.contains(name) {
        client.write(&AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() }).await?;
    }
    let is_other =
        |other: &Permission| other.key != permission.key || other.range_end != permission.range_end;
    Ok(held.iter().any(is_other) || roles.iter().any(|role| role != name))
}

//! `role`: manages roles and their permissions.

use bytes::Bytes;
use pintle_cli::program::Arguments;
use pintle_cli::{FlagKind, did_you_mean, flag};
use pintle_print::auth::{AuthChange, RoleGet};
use pintle_proto::authpb::Permission;
use pintle_proto::authpb::permission::Type;
use pintle_proto::etcdserverpb::{
    AuthRoleAddRequest, AuthRoleDeleteRequest, AuthRoleGetRequest, AuthRoleGrantPermissionRequest,
    AuthRoleListRequest, AuthRoleRevokePermissionRequest,
};
use pintle_proto::key_range::NO_END;
use pintle_proto::prefix_end;

use super::words::exactly;
use super::{AUTHENTICATION, Command};
use crate::{Context, Error};

/// `role`.
pub(super) const COMMAND: Command = Command {
    usage: "role <subcommand>",
    short: "Manages roles, which are named sets of permissions",
    group: AUTHENTICATION,
    commands: &[
        Command {
            usage: "add <role name>",
            short: "Creates a role without permissions",
            run: Some(|context| Box::pin(add(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "delete <role name>",
            short: "Removes a role, also from its users",
            run: Some(|context| Box::pin(delete(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "get <role name>",
            short: "Shows the keys that a role may read and write",
            run: Some(|context| Box::pin(get(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "list",
            short: "Prints the name of each role",
            run: Some(|context| Box::pin(list(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "grant-permission [options] <role name> <permission type> <key> [endkey]",
            short: "Lets a role read, write or readwrite a key or a range",
            flags: &[
                flag(
                    "from-key",
                    FlagKind::Bool,
                    "",
                    "the permission is for <key> and every key that sorts after it",
                ),
                flag(
                    "prefix",
                    FlagKind::Bool,
                    "",
                    "the permission is for every key that begins with <key>",
                ),
            ],
            run: Some(|context| Box::pin(grant_permission(context))),
            ..Command::EMPTY
        },
        Command {
            usage: "revoke-permission <role name> <key> [endkey]",
            short: "Takes back the permission for exactly this key or range",
            flags: &[
                flag(
                    "from-key",
                    FlagKind::Bool,
                    "",
                    "the permission is for <key> and every key that sorts after it",
                ),
                flag(
                    "prefix",
                    FlagKind::Bool,
                    "",
                    "the permission is for every key that begins with <key>",
                ),
            ],
            run: Some(|context| Box::pin(revoke_permission(context))),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

async fn add(context: &mut Context) -> Result<(), Error> {
    let [name] =
        exactly(context.arguments(), "role add command requires role name as its argument")?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthRoleAddRequest { name };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::role_added(&request.name, reply)).await
}

async fn delete(context: &mut Context) -> Result<(), Error> {
    let [role] =
        exactly(context.arguments(), "role delete command requires role name as its argument")?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthRoleDeleteRequest { role };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::role_deleted(&request.role, reply)).await
}

async fn get(context: &mut Context) -> Result<(), Error> {
    let [role] =
        exactly(context.arguments(), "role get command requires role name as its argument")?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthRoleGetRequest { role: role.clone() };
    let reply = client.read(&request).await?;
    context.print(&RoleGet { role, reply }).await
}

async fn list(context: &mut Context) -> Result<(), Error> {
    let [] = exactly(context.arguments(), "role list command requires no arguments")?;
    let client = context.client_with_given_timeout().await?;
    let reply = client.read(&AuthRoleListRequest {}).await?;
    context.print(&reply).await
}

async fn grant_permission(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let (Some(role), Some(kind), Some(key)) =
        (arguments.text(0), arguments.text(1), arguments.bytes(2))
    else {
        return Err(Error::bad_arguments(
            "role grant command requires role name, permission type, and key [endkey] as its \
             argument",
        ));
    };
    let kind_of_permission = Type::from_str_name(&kind.to_uppercase());
    let perm_type = kind_of_permission.ok_or_else(|| {
        let similar = did_you_mean(&kind, ["read", "write", "readwrite"].into_iter());
        Error::bad_arguments(format!("invalid permission type: {kind}{similar}"))
    })?;
    let name = role.into_owned();
    // With --prefix, an unset variable would open all keys.
    if context.is_pintle && key.is_empty() && !arguments.flags.bool("from-key") {
        return Err(Error::bad_arguments(
            "the key is empty. To allow all keys, write --from-key '' without --prefix",
        ));
    }
    let (key, range_end) = permission_range(arguments, key, arguments.bytes(3))?;
    let client = context.client_with_given_timeout().await?;
    let perm = Some(Permission { perm_type: perm_type.into(), key, range_end });
    let request = AuthRoleGrantPermissionRequest { name, perm };
    let reply = client.write(&request).await?;
    context.print(&AuthChange::permission_granted(&request.name, reply)).await
}

async fn revoke_permission(context: &mut Context) -> Result<(), Error> {
    let arguments = context.arguments();
    let (Some(role), Some(given_key)) = (arguments.text(0), arguments.bytes(1)) else {
        return Err(Error::bad_arguments(
            "role revoke-permission command requires role name and key [endkey] as its argument",
        ));
    };
    let role = role.into_owned();
    let (key, range_end) = permission_range(arguments, given_key.clone(), arguments.bytes(2))?;
    let client = context.client_with_given_timeout().await?;
    let request = AuthRoleRevokePermissionRequest { role, key, range_end };
    let reply = client.write(&request).await?;
    let AuthRoleRevokePermissionRequest { role, range_end, .. } = &request;
    context.print(&AuthChange::permission_revoked(role, &given_key, range_end, reply)).await
}

/// Returns key and range end of a permission. An empty key stands for the lowest one.
fn permission_range(
    arguments: &Arguments,
    key: Vec<u8>,
    end: Option<Vec<u8>>,
) -> Result<(Bytes, Bytes), Error> {
    let (has_prefix, has_from_key) =
        (arguments.flags.bool("prefix"), arguments.flags.bool("from-key"));
    // With an empty key, the end is ignored.
    let end = end.filter(|_| !key.is_empty());
    let problem = match (has_prefix, has_from_key, &end) {
        (true, true, None) => "--from-key and --prefix flags are mutually exclusive",
        (true, _, Some(_)) => "unexpected endkey argument with --prefix flag",
        (_, true, Some(_)) => "unexpected endkey argument with --from-key flag",
        _ => {
            let range_end = match end {
                Some(end) => end.into(),
                None if has_from_key || (has_prefix && key.is_empty()) => NO_END,
                None if has_prefix => prefix_end(&key),
                None => Bytes::new(),
            };
            let lowest_key = Bytes::from_static(&[0]);
            return Ok((if key.is_empty() { lowest_key } else { key.into() }, range_end));
        }
    };
    Err(Error::bad_arguments(problem))
}

#[cfg(test)]
mod tests {
    use pintle_cli::program::Request;

    use super::permission_range;
    use crate::commands::PROGRAM;

    #[test]
    fn permissions_have_the_ranges_of_etcdctl() {
        for (words, key, range_end) in [
            (&["k"][..], "k", ""),
            (&["a", "c"], "a", "c"),
            (&["p", "--prefix"], "p", "q"),
            (&["q", "--from-key"], "q", "\0"),
            (&["", "--prefix"], "\0", "\0"),
            (&["", "--from-key"], "\0", "\0"),
            (&["", "x"], "\0", ""),
        ] {
            let line = ["role", "revoke-permission", "r"].iter().chain(words);
            let line: Vec<_> = line.map(|word| word.into()).collect();
            let Request::Run(_, arguments) = PROGRAM.parse(&line) else { panic!("{words:?}") };
            let given_key = arguments.bytes(1).expect("there is a key");
            let range = permission_range(&arguments, given_key, arguments.bytes(2));
            assert_eq!(range, Ok((key.into(), range_end.into())), "{words:?}");
        }
    }
}

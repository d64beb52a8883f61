//! `cert client`, `cert admin` and `cert member`: the certificates of a new holder.

use std::collections::BTreeSet;

use pintle_cli::{FlagKind, flag};

use super::open;
use crate::commands::Command;
use crate::setup::files::{read, read_all, write};
use crate::setup::folder::{CLIENT_CA, CONFIG, Folder, PEER_CA};
use crate::setup::host::{Host, check_name, list};
use crate::setup::register::{Holder, Kind};
use crate::setup::{cluster, config_file, own_contexts, shell_word, steps};
use crate::{Context, Error};

pub(super) const CLIENT: Command = Command {
    usage: "client <dir> <user>",
    short: "Issues the certificate of an application or a person",
    flags: &[flag(
        "gateway",
        FlagKind::Bool,
        "",
        "for a client of the JSON gateway, such as Patroni, which logs in with a password",
    )],
    run: Some(|context| Box::pin(async { add_client(context) })),
    ..Command::EMPTY
};

pub(super) const ADMIN: Command = Command {
    usage: "admin <dir> <user>",
    short: "Issues the certificate of a further administrator, and creates the user",
    run: Some(|context| Box::pin(add_admin(context))),
    is_newer: true,
    ..Command::EMPTY
};

pub(super) const MEMBER: Command = Command {
    usage: "member <dir> <name=address>",
    short: "Writes the certificates and settings of a further member",
    run: Some(|context| Box::pin(add_member(context))),
    ..Command::EMPTY
};

/// Writes the directory of a client. Returns it as a word of a command, and the endpoints.
fn issue(folder: &mut Folder, kind: Kind, name: &str) -> Result<(String, String), Error> {
    check_name(name)?;
    let endpoints = list(&folder.hosts()?, Host::client_url);
    folder.check_can_issue(CLIENT_CA)?;
    folder.add_client(&Holder::new(kind, name))?;
    Ok((shell_word(&folder.client_dir(name)), endpoints))
}

fn add_client(context: &mut Context) -> Result<(), Error> {
    let (mut folder, name) = open(context, "client DIR USER")?;
    let kind = match context.flags().bool("gateway") {
        true => Kind::Gateway,
        false if name == "root" => Kind::Admin,
        false => Kind::Client,
    };
    let (dir, endpoints) = issue(&mut folder, kind, &name)?;
    if kind == Kind::Admin {
        return context.write_line(format_args!(
            "The three files in {dir} allow everything. Log in with them as root:\n     \
             pintle --cert {dir}/client.crt --key {dir}/client.key status"
        ));
    }
    let (password, user) = match kind {
        Kind::Gateway => (" --with-password", format!(" --user {name}")),
        _ => ("", String::new()),
    };
    context.write_line(format_args!(
        "Copy the three files in {dir} to the application. Its endpoints are:\n     {endpoints}\n\
         Let it use a prefix, and try its certificate:\n     \
         pintle grant {name} /{name}/{password}\n     \
         pintle --cert {dir}/client.crt --key {dir}/client.key{user} get /{name}/"
    ))
}

async fn add_admin(context: &mut Context) -> Result<(), Error> {
    let (mut folder, name) = open(context, "admin DIR USER")?;
    let pintle = own_contexts::pintle(context, &folder)?;
    if folder.admins()?.contains(&name) {
        // A restored cluster may lack the user.
        context.write_line(format_args!("{name} has a certificate already, and keeps it."))?;
        return add_user(context, &folder, &pintle, &name).await.map(drop);
    }
    let (dir, endpoints) = issue(&mut folder, Kind::Admin, &name)?;
    add_user(context, &folder, &pintle, &name).await?;
    let cluster = shell_word(folder.path.canonicalize()?.file_name().unwrap_or_default().as_ref());
    context.write_line(format_args!(
        "Give {name} the three files in {dir}, and nothing else of the folder.\n\
         In the directory with these files, {name} runs:\n     \
         pintle context set {cluster} --cacert ca.crt --cert client.crt --key client.key \\\n     \
         \x20   --endpoints '{endpoints}'\n     pintle context use {cluster}"
    ))
}

async fn add_member(context: &mut Context) -> Result<(), Error> {
    let (mut folder, member) = open(context, "member DIR NAME=ADDRESS")?;
    let others = folder.hosts()?;
    let host = Host::parse(&member, &others)?;
    let (config, differing) = shared_config(&folder, &others, &host)?;
    folder.check_clients_are_ready()?;
    folder.check_can_issue(CLIENT_CA)?;
    folder.check_can_issue(PEER_CA)?;
    let pintle = own_contexts::pintle(context, &folder)?;
    folder.add_host(&host, &config)?;
    copy_shared_files(&folder, &others, &host)?;
    folder.write_join(false)?;
    // An earlier copy could take it for a retired host with the same name.
    folder.note_change()?;
    if !differing.is_empty() {
        let keys = Vec::from_iter(differing).join(", ");
        context.write_error_line(format_args!(
            "Warning: the other hosts differ in these settings, so {} lacks them: {keys}",
            host.name
        ))?;
    }
    let user = crate::setup::folder::host_user(&host.name);
    if !cluster::host_users(&folder)?.contains(&user)
        || add_user(context, &folder, &pintle, &user).await?
    {
        own_contexts::follow_hosts(context, &folder, &others)?;
    }
    let paths = read_all(&folder.host_dir(&host.name))?.into_keys();
    let tops = paths.filter_map(|path| Some(shell_word(path.split('/').next()?.as_ref())));
    let files = Vec::from_iter(BTreeSet::from_iter(tops)).join(" ");
    context.write_line(format_args!(
        "{} has the settings that the other hosts share in this folder.\n\
         Install pintle's package on the host. The member joins by itself when you start it:\n\
         {}\n{}",
        folder.host_dir(&host.name).join(CONFIG).display(),
        steps::start(&folder.path, &[host], &files),
        steps::update_join(&folder.hosts()?)
    ))
}

/// Returns the config file of a new host, and the keys in which the other hosts differ.
fn shared_config(
    folder: &Folder,
    others: &[Host],
    host: &Host,
) -> Result<(String, BTreeSet<String>), Error> {
    let mut texts = Vec::new();
    for other in others {
        // This names the file if it is invalid.
        folder.settings(other)?;
        let text = read(&folder.host_dir(&other.name).join(CONFIG))?;
        texts.push(config_file::with_address(&text, std::slice::from_ref(other), host));
    }
    let template = host.config(&format!("join: {}", list(others, Host::peer_url)), true);
    config_file::with_shared(&template, &texts).map_err(Error::failed)
}

/// Gives a new host the further files that all others have, such as one with quotas.
fn copy_shared_files(folder: &Folder, others: &[Host], host: &Host) -> Result<(), Error> {
    let files_of = |host: &Host| read_all(&folder.host_dir(&host.name));
    let (all, own) = (others.iter().map(files_of).collect::<Result<Vec<_>, _>>()?, files_of(host)?);
    for (path, content) in all[0].iter().filter(|(path, _)| !own.contains_key(*path)) {
        if all.iter().all(|files| files.get(path) == Some(content)) {
            write(&folder.host_dir(&host.name).join(path), content)?;
        }
    }
    Ok(())
}

/// Creates a user with the role `root`, or prints the commands for that. Returns whether it exists.
async fn add_user(
    context: &mut Context,
    folder: &Folder,
    pintle: &str,
    user: &str,
) -> Result<bool, Error> {
    let added = cluster::add_admins(folder, &[user.to_owned()]).await;
    context.write_line(match &added {
        Ok(()) => format!("The cluster now has the user {user}, with the role root."),
        Err(error) => format!(
            "The user {user} was not created, because {}.\nCreate it once the cluster runs:\n     \
             {pintle} user add {user} --no-password\n     {pintle} user grant-role {user} root",
            error.text
        ),
    })?;
    Ok(added.is_ok())
}

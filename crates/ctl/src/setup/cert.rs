//! `cert`: issues, renews and lists the certificates in a folder of `init`.

use std::path::Path;

use pintle_env::{Clock as _, RealClock};

use super::authority::read_certificate;
use super::folder::{CLIENT_CA, Folder, PEER_CA, write};
use super::host::{Host, check_name, list};
use super::shell_word;
use crate::commands::Command;
use crate::{Context, Error};

/// `cert`.
pub(super) const COMMAND: Command = Command {
    usage: "cert <subcommand>",
    short: "Issues, renews and lists the certificates in a directory of init",
    commands: &[
        Command {
            usage: "client <dir> <user>",
            short: "Issues the certificate of an application or a person",
            run: Some(|context| Box::pin(async { add_client(context) })),
            ..Command::EMPTY
        },
        Command {
            usage: "member <dir> <name=address>",
            short: "Writes the certificates and settings of a further member",
            run: Some(|context| Box::pin(async { add_member(context) })),
            ..Command::EMPTY
        },
        Command {
            usage: "renew <dir>",
            short: "Renews all certificates for a year; the members need no restart",
            run: Some(|context| Box::pin(async { renew(context) })),
            ..Command::EMPTY
        },
        Command {
            usage: "list <dir>",
            short: "Shows when the certificates expire",
            run: Some(|context| Box::pin(async { show_dates(context) })),
            ..Command::EMPTY
        },
    ],
    ..Command::EMPTY
};

/// Checks the number of arguments by a usage line. Returns the folder, and the word after it.
fn open(context: &Context, usage: &str) -> Result<(Folder, String), Error> {
    let arguments = context.arguments();
    if arguments.words.len() != usage.matches(' ').count() {
        return Err(Error::bad_arguments(format!(
            "write cert {usage}, with the directory of `pintle init`"
        )));
    }
    Ok((
        Folder::open(Path::new(&arguments.words[0]))?,
        arguments.text(1).unwrap_or_default().into_owned(),
    ))
}

fn add_client(context: &mut Context) -> Result<(), Error> {
    let (folder, name) = open(context, "client DIR USER")?;
    check_name(&name)?;
    let endpoints = list(&folder.hosts()?, Host::client_url);
    folder.check_authority(CLIENT_CA)?;
    folder.add_client(&name)?;
    let dir = shell_word(&folder.client_dir(&name));
    context.write_line(format_args!(
        "Copy the three files in {dir} to the application. Its endpoints are:\n     {endpoints}\n\
         Let it use a prefix, and try its certificate:\n     pintle grant {name} /{name}/\n     \
         pintle --cert {dir}/client.crt --key {dir}/client.key get /{name}/"
    ))
}

fn add_member(context: &mut Context) -> Result<(), Error> {
    let (folder, member) = open(context, "member DIR NAME=ADDRESS")?;
    let others = folder.hosts()?;
    if others.is_empty() {
        return Err(Error::failed("the directory hosts has no member that a new one could join"));
    }
    let host = Host::parse(&member, &others)?;
    let join = format!("join: {}", list(&others, Host::peer_url));
    folder.check_authority(CLIENT_CA)?;
    folder.check_authority(PEER_CA)?;
    folder.add_host(&host, &host.config(&join, true))?;
    context.write_line(format_args!(
        "If the others have backups or further settings, add these to {}.\n\
         Install pintle's package on the host. The member joins by itself when you start it:\n{}",
        folder.host_dir(&host.name).join("etcd.conf.yml").display(),
        folder.start_commands(&[host])
    ))
}

fn renew(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "renew DIR")?;
    folder.check_authority(CLIENT_CA)?;
    folder.check_authority(PEER_CA)?;
    let mut renewed = Vec::new();
    for (path, authority) in folder.certificates()? {
        let has_files = path.exists() && path.with_extension("key").exists();
        if !has_files && path.ends_with("client.crt") {
            context.write_error_line(format_args!(
                "Warning: {} is not renewed, because it or its key is missing.",
                path.display()
            ))?;
            continue;
        }
        renewed.push((folder.authority(authority)?.renew(&path)?, path));
    }
    renewed.iter().try_for_each(|(text, path)| write(path, text))?;
    // The key file of the backups may have been changed on the hosts.
    let files = "pki/server.crt pki/peer.crt pki/join.crt";
    context.write_line(format_args!(
        "Renewed {} certificates for a year. Give each application its new client.crt.\n\
         The members take theirs without a restart:\n     \
         UNPACK='tar -C /etc/etcd -x && chown -R etcd: /etc/etcd/pki'\n{}",
        renewed.len(),
        folder.copy_commands(&folder.hosts()?, files, "\"$UNPACK\"")
    ))
}

fn show_dates(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "list DIR")?;
    // The authorities may have been moved to a safe place.
    let authorities = [CLIENT_CA, PEER_CA].map(|name| folder.0.join(name));
    let authorities = authorities.into_iter().filter(|path| path.exists());
    let now = RealClock::new().unix().as_secs().cast_signed();
    context.write_line("EXPIRES     DAYS LEFT  CERTIFICATE")?;
    for path in authorities.chain(folder.certificates()?.into_iter().map(|(path, _)| path)) {
        if !path.exists() {
            context.write_error_line(format_args!("Warning: {} is missing.", path.display()))?;
            continue;
        }
        let end = read_certificate(&path)?.not_after;
        let date = jiff::Timestamp::from_second(end).unwrap_or(jiff::Timestamp::MAX).strftime("%F");
        let days =
            if end < now { "expired".to_owned() } else { ((end - now) / (24 * 3600)).to_string() };
        context.write_line(format_args!("{date}  {days:>9}  {}", path.display()))?;
    }
    Ok(())
}

//! `cert`: maintains the certificates in a folder of `init`.

mod add;
mod backup_key;
mod hosts;
mod new_address;
mod old_clients;
mod plan;
mod renew;
mod revoke;
mod rotate;
mod settle;

use std::path::Path;

use serde_json::json;

use super::authority::{now_seconds, read_certificate};
use super::folder::{CLIENT_CA, Folder, PEER_CA};
use crate::commands::Command;
use crate::report::WRITE_OUT;
use crate::{Context, Error, Report};

/// `cert`.
pub(super) const COMMAND: Command = Command {
    usage: "cert <subcommand>",
    short: "Issues, renews and revokes the certificates in a directory of init",
    commands: &[
        add::CLIENT,
        add::ADMIN,
        add::MEMBER,
        new_address::COMMAND,
        renew::COMMAND,
        revoke::COMMAND,
        rotate::COMMAND,
        backup_key::COMMAND,
        hosts::COMMAND,
        plan::COMMAND,
        settle::COMMAND,
        Command {
            usage: "list <dir>",
            short: "Shows when the certificates expire",
            flags: &[WRITE_OUT],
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

fn show_dates(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "list DIR")?;
    // The authorities may have been moved to a safe place.
    let authorities = [CLIENT_CA, PEER_CA].map(|name| folder.authority_path(name));
    let authorities = authorities.into_iter().filter(|path| path.exists());
    let now = now_seconds();
    let (mut lines, mut all) = ("EXPIRES     DAYS LEFT  CERTIFICATE\n".to_owned(), Vec::new());
    for path in authorities.chain(folder.certificates()?.into_iter().map(|file| file.path)) {
        if !path.exists() {
            context.write_error_line(format_args!("Warning: {} is missing.", path.display()))?;
            continue;
        }
        let end = read_certificate(&path)?.not_after;
        let date = jiff::Timestamp::from_second(end).unwrap_or(jiff::Timestamp::MAX).strftime("%F");
        let days =
            if end < now { "expired".to_owned() } else { ((end - now) / (24 * 3600)).to_string() };
        lines += &format!("{date}  {days:>9}  {}\n", path.display());
        all.push(
            json!({ "path": path.to_string_lossy(), "expires": end, "seconds_left": end - now }),
        );
    }
    Report { text: lines, json: json!({ "certificates": all }) }.print(context)?;
    if folder.rotation().is_some() {
        let command = format!("pintle cert rotate {}", folder.word());
        context.write_error_line(format_args!("Warning: a rotation is not finished: {command}"))?;
    }
    Ok(())
}

//! `cert renew`: new certificates for the same keys, so that a client replaces only one file.

use super::open;
use crate::commands::Command;
use crate::setup::authority::{add_to_bundle, addresses, read_certificate, read_key};
use crate::setup::files::write;
use crate::setup::folder::{CLIENT_CA, Folder, PEER_CA};
use crate::setup::register::Kind;
use crate::setup::steps::{self, AUTHORITY_FILES, KEY_FILES};
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "renew <dir>",
    short: "Renews all certificates for a year; the members need no restart",
    run: Some(|context| Box::pin(async { run(context) })),
    ..Command::EMPTY
};

fn run(context: &mut Context) -> Result<(), Error> {
    let (mut folder, _) = open(context, "renew DIR")?;
    folder.check_clients_are_ready()?;
    prolong(&mut folder, CLIENT_CA)?;
    prolong(&mut folder, PEER_CA)?;
    let (files, mut renewed) = (folder.certificates()?, Vec::new());
    for file in &files {
        let has_files = file.path.exists() && file.path.with_extension("key").exists();
        if !has_files && file.holder.kind != Kind::Host {
            context.write_error_line(format_args!(
                "Warning: {} is not renewed, because it or its key is missing.",
                file.path.display()
            ))?;
            continue;
        }
        let (old, key) = (read_certificate(&file.path)?, read_key(&file.path)?);
        let text =
            folder.authority(file.authority)?.sign(&key, &old.common_name, addresses(&old))?;
        renewed.push((file, text));
    }
    folder.store(&renewed)?;
    // An earlier copy could not revoke the new certificates.
    folder.note_change()?;
    // The keys go too, since a host may not have those of a rotation yet.
    let (note, files) = match folder.register.has_prolonged_authority {
        true => (
            "\nThe authorities were extended, so each one also needs its new ca.crt.",
            format!("{AUTHORITY_FILES} {KEY_FILES}"),
        ),
        false => ("", KEY_FILES.to_owned()),
    };
    context.write_line(format_args!(
        "Renewed {} certificates for a year. Give each application its new client.crt.{note}\n\
         The members take theirs without a restart:\n{}\n{}",
        renewed.len(),
        steps::send(&folder, &folder.hosts()?, &files)?,
        steps::update_copy(&folder)
    ))
}

/// Signs an authority again if it has expired, or would expire before its new certificates.
fn prolong(folder: &mut Folder, name: &str) -> Result<(), Error> {
    let mut authority = folder.checked_authority(name)?;
    let Some(pem) = authority.prolonged()? else { return Ok(()) };
    authority.pem = pem;
    folder.register.has_prolonged_authority = true;
    folder.save()?;
    folder.trusting_files(name)?.iter().try_for_each(|path| add_to_bundle(path, &authority))?;
    // This comes last, so that an interrupted run is repeated.
    write(&folder.authority_path(name), authority.pem)
}

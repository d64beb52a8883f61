//! `init`: writes the certificates and settings of a new cluster. It contacts no host.

use std::path::Path;

use super::folder::{Folder, create_whole};
use super::host::{Host, list};
use super::{random_hex, shell_word};
use crate::commands::Command;
use crate::contexts::{Contexts, Settings};
use crate::{Context, Error};

/// `init`.
pub(super) const COMMAND: Command = Command {
    usage: "init <dir> <name=address>...",
    short: "Writes the certificates and settings of a secure cluster, and the next steps",
    long: "Writes the certificates and settings of a secure cluster into a new directory, and \
           prints the next steps.\nName three or five members, each with the IP address or name \
           of its host.\nIt contacts no host and overwrites nothing. It also stores a context \
           with the name of the directory.",
    run: Some(|context| Box::pin(async { run(context) })),
    ..Command::EMPTY
};

fn run(context: &mut Context) -> Result<(), Error> {
    let usage = || {
        Error::bad_arguments(
            "name a new directory and the members: init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3",
        )
    };
    let words = context.arguments().words.split_first().filter(|(_, members)| !members.is_empty());
    let (dir, members) = words.ok_or_else(usage)?;
    let folder = Folder(dir.into());
    let name = folder.0.file_name().and_then(|name| name.to_str());
    let name = name.filter(|name| !name.contains('=')).ok_or_else(usage)?;
    let mut hosts = Vec::new();
    for member in members {
        hosts.push(Host::parse(&member.to_string_lossy(), &hosts)?);
    }
    let mut contexts = Contexts::read(context)?;
    let settings = context_settings(&folder, &hosts)?;
    let steps = next_steps(&folder, name, &hosts);
    create_whole(&folder.0, |hidden| {
        if contexts.contexts.entry(name.to_owned()).or_insert(settings.clone()) != &settings {
            let remedy = "choose another directory, or see `pintle context delete`";
            return Err(Error::failed(format!("the context {name} exists already: {remedy}")));
        }
        fill(&Folder(hidden.to_owned()), &hosts)?;
        super::folder::write(&hidden.join("README.txt"), &steps)?;
        contexts.write()
    })?;
    context.write(steps.as_bytes())?;
    if hosts.len() < 3 {
        context.write_error_line(
            "Warning: with fewer than three members, the failure of one stops the cluster.",
        )?;
    }
    Ok(())
}

fn fill(folder: &Folder, hosts: &[Host]) -> Result<(), Error> {
    folder.create_authorities()?;
    folder.add_client("root")?;
    let members = list(hosts, |host| format!("{}={}", host.name, host.peer_url()));
    let token = random_hex::<8>()?;
    let cluster = format!("initial-cluster: {members}\ninitial-cluster-token: cluster-{token}");
    hosts.iter().try_for_each(|host| folder.add_host(host, &host.config(&cluster, hosts.len() > 1)))
}

fn context_settings(folder: &Folder, hosts: &[Host]) -> Result<Settings, Error> {
    let dir = std::path::absolute(folder.client_dir("root"))?;
    let dir = dir.to_str().ok_or_else(|| Error::bad_arguments("the path is not valid UTF-8"))?;
    let mut settings = Settings::from([("endpoints".into(), list(hosts, Host::client_url).into())]);
    for (flag, file) in [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key")] {
        settings.insert(flag.to_owned(), format!("{dir}/{file}").into());
    }
    Ok(settings)
}

fn next_steps(folder: &Folder, context: &str, hosts: &[Host]) -> String {
    format!(
        include_str!("next_steps.txt"),
        dir = shell_word(folder.0.components().as_path()),
        start = folder.start_commands(hosts),
        context = shell_word(Path::new(context)),
        addresses = list(hosts, |host| host.address.clone()).replace(',', " "),
        peers = list(hosts, Host::peer_url),
    )
}

//! `init`: writes the certificates and settings of a new cluster. It contacts no host.

use std::path::Path;

use super::files::{create_whole, write};
use super::folder::Folder;
use super::host::{Host, list};
use super::register::{Holder, Kind};
use super::{own_contexts, random_hex, shell_word, steps};
use crate::commands::Command;
use crate::contexts::Contexts;
use crate::report::WRITE_OUT;
use crate::{Context, Error, Report};

/// `init`.
pub(super) const COMMAND: Command = Command {
    usage: "init <dir> <name=address>...",
    short: "Writes the certificates and settings of a secure cluster, and the next steps",
    long: "Writes the certificates and settings of a secure cluster into a new directory, and \
           prints the next steps.\nName three or five members, each with the IP address or name \
           of its host.\nIt contacts no host and overwrites nothing. It also stores a context \
           with the name of the directory.",
    flags: &[WRITE_OUT],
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
    let folder = Path::new(dir).to_owned();
    let name = folder.file_name().and_then(|name| name.to_str());
    let name = name.filter(|name| !name.contains('=')).ok_or_else(usage)?;
    let mut hosts = Vec::new();
    for member in members {
        hosts.push(Host::parse(&member.to_string_lossy(), &hosts)?);
    }
    let mut contexts = Contexts::read(context)?;
    let had_context = contexts.contexts.contains_key(name);
    let settings = own_contexts::settings(&folder.join("clients/root"), &hosts)?;
    let steps = next_steps(&folder, name, &hosts);
    create_whole(&folder, |hidden| {
        if contexts.contexts.entry(name.to_owned()).or_insert(settings.clone()) != &settings {
            let remedy = "choose another directory, or see `pintle context delete`";
            return Err(Error::failed(format!("the context {name} exists already: {remedy}")));
        }
        fill(&mut Folder::create(hidden)?, &hosts)?;
        write(&hidden.join("README.txt"), &steps)?;
        contexts.write()
    })?;
    let names = Vec::from_iter(hosts.iter().map(|host| &host.name));
    let json = serde_json::json!({ "context": name, "hosts": names, "next_steps": steps });
    Report { text: steps, json }.print(context)?;
    if had_context {
        context.write_error_line(
            "Warning: there was such a folder before, and the new one is for a new cluster. If the \
             old cluster still runs, copy nothing to its hosts: their /etc/etcd/pki/backup.key may \
             be the only key of its backups. Delete the new folder, and see \"If the folder is \
             lost\" in docs/operate/certificates.md.",
        )?;
    }
    if hosts.len() < 3 {
        context.write_error_line(
            "Warning: with fewer than three members, the failure of one stops the cluster.",
        )?;
    }
    Ok(())
}

fn fill(folder: &mut Folder, hosts: &[Host]) -> Result<(), Error> {
    folder.add_client(&Holder::new(Kind::Admin, "root"))?;
    let members = list(hosts, |host| format!("{}={}", host.name, host.peer_url()));
    let token = random_hex::<8>()?;
    let cluster = format!("initial-cluster: {members}\ninitial-cluster-token: cluster-{token}");
    hosts.iter().try_for_each(|host| folder.add_host(host, &host.config(&cluster, hosts.len() > 1)))
}

fn next_steps(folder: &Path, context: &str, hosts: &[Host]) -> String {
    format!(
        include_str!("next_steps.txt"),
        dir = shell_word(folder.components().as_path()),
        start = steps::start(folder, hosts, "etcd.conf.yml pki"),
        context = shell_word(Path::new(context)),
        addresses = list(hosts, |host| host.address.clone()).replace(',', " "),
        peers = list(hosts, Host::peer_url),
    )
}

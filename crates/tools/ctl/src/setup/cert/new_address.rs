//! `cert move`: gives a host another address. It keeps its name, its keys and its data.

use super::open;
use crate::commands::Command;
use crate::setup::authority::{read_certificate, read_key};
use crate::setup::config_file::with_address;
use crate::setup::files::{read, write};
use crate::setup::folder::{CONFIG, Folder};
use crate::setup::host::{Host, list};
use crate::setup::own_contexts;
use crate::setup::steps::{self, KEY_FILES};
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "move <dir> <name=address>",
    short: "Gives a member a new address, and prints the steps",
    run: Some(|context| Box::pin(async { run(context) })),
    is_newer: true,
    ..Command::EMPTY
};

fn run(context: &mut Context) -> Result<(), Error> {
    let (mut folder, member) = open(context, "move DIR NAME=ADDRESS")?;
    let name = Host::parse(&member, &[])?.name;
    let (own, others): (Vec<_>, Vec<_>) =
        folder.hosts()?.into_iter().partition(|it| it.name == name);
    let Some(before) = own.into_iter().next() else {
        let names = list(&others, |host| host.name.clone());
        return Err(Error::bad_arguments(format!("there is no host {name}, only {names}")));
    };
    let host = Host::parse(&member, &others)?;
    folder.check_clients_are_ready()?;
    // The hosts may have any earlier address, if the command is repeated or corrected.
    let known = folder.register.earlier_addresses.entry(name.clone()).or_default();
    known.insert(before.address);
    known.retain(|address| others.iter().all(|other| other.address != *address));
    let mut earlier = folder.earlier_addresses(&host);
    certify(&mut folder, &host)?;
    for other in folder.hosts()? {
        let path = folder.host_dir(&other.name).join(CONFIG);
        write(&path, with_address(&read(&path)?, &earlier, &host))?;
    }
    let text = describe_steps(&folder, &own_contexts::pintle(context, &folder)?, &earlier, host)?;
    earlier.extend(others);
    own_contexts::follow_hosts(context, &folder, &earlier)?;
    context.write_line(text)
}

fn certify(folder: &mut Folder, host: &Host) -> Result<(), Error> {
    let (files, mut signed) = (folder.certificates()?, Vec::new());
    for file in files.iter().filter(|it| it.is_for_server() && it.holder.name == host.name) {
        folder.check_can_issue(file.authority)?;
        let (name, key) = (read_certificate(&file.path)?.common_name, read_key(&file.path)?);
        signed.push((
            file,
            folder.authority(file.authority)?.sign(&key, &name, host.certified_addresses())?,
        ));
    }
    folder.store(&signed)?;
    // An earlier copy could not revoke the new certificates.
    folder.note_change()
}

/// Returns [`with_address`] as a command, since the files on the hosts have further settings.
fn edit_command(earlier: &[Host], host: &Host) -> String {
    let old =
        list(earlier, |it| it.in_url().replace('[', "[[]").replace('.', "[.]")).replace(',', "|");
    let [listen, other] =
        [host.in_listen_url(), host.in_url()].map(|new| format!("s,//({old}):23,//{new}:23,g"));
    format!("ssh root@$host 'sed -i -E \"/^listen-/{listen}; {other}\" \\\n    /etc/etcd/{CONFIG}'")
}

fn describe_steps(
    folder: &Folder,
    pintle: &str,
    earlier: &[Host],
    host: Host,
) -> Result<String, Error> {
    let (hosts, Host { name, address }) = (folder.hosts()?, &host);
    let update = format!(
        "Tell the cluster:\n     {pintle} member update {name} --peer-urls '{}' --command-timeout 60s",
        host.peer_url()
    );
    let others = Vec::from_iter(hosts.iter().filter(|other| other.name != *name).cloned());
    let restart = format!(
        "Give the machine the address {address}. Then change the settings, and restart it:\n{}\n{}\n{}\n     \
         ssh root@{address} systemctl restart pintle",
        steps::for_each(&hosts, &edit_command(earlier, &host)),
        steps::send(folder, std::slice::from_ref(&host), KEY_FILES)?,
        steps::send_changes(folder, &others)
    );
    // The context reaches a sole member only at its new address.
    let [first, second] = if hosts.len() > 1 { [update, restart] } else { [restart, update] };
    Ok(format!(
        "Finish these steps before you move another host.\n\n1. {first}\n\n2. {second}\n\n\
         3. Give your applications, administrators and monitoring the new address.\n\n4. {}",
        steps::update_copy(folder)
    ))
}

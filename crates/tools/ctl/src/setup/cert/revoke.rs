//! `cert revoke`: withdraws all certificates of a host, a person or an application.
//!
//! The guarantee: after the printed steps, none of them opens the client port or the peer port. One
//! administrator always remains, and the command can be repeated. An administrator other than
//! `root` also loses its user, and with it its rights at a host that misses the list.

use std::path::Path;

use pintle_proto::etcdserverpb::AuthUserListRequest;

use super::open;
use crate::commands::Command;
use crate::setup::authority::read_certificate;
use crate::setup::files::{create_parent, directories};
use crate::setup::folder::{CLIENT_CA, CertificateFile, Folder, REVOCATION_LIST, host_user};
use crate::setup::register::{Holder, Kind, Rotation};
use crate::setup::{at, cluster, own_contexts, random_hex, steps};
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "revoke <dir> <name>",
    short: "Withdraws the certificates of a host or a client, and prints the steps",
    long: "Withdraws all certificates of a host or a client, and prints the steps.\n\
           With revoked/NAME, it withdraws nothing, but tries the revoked keys of that name at \
           each host.\nIt then exits with 1 unless all hosts refuse them.",
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let (mut folder, name) = open(context, "revoke DIR NAME")?;
    if let Some(name) = name.strip_prefix("revoked/") {
        return check(context, &folder, name).await;
    }
    let (holder, hosts) = (find(&folder, name.trim_end_matches('/'))?, folder.hosts()?);
    if folder.register.is_complete {
        // Without it, there would be no list.
        folder.authority(CLIENT_CA)?;
    }
    let dir = folder.path.join(holder.dir());
    let mut state = format!("The keys of {} work until you have taken these steps.", holder.name);
    let is_first_run = dir.exists() || !folder.register.is_revoked(&holder);
    if is_first_run {
        if !revoked_keys(&folder, &holder.name)?.is_empty() {
            state += " These are the keys that it got after its earlier revocation.";
        }
        match holder.kind {
            Kind::Host => {
                check_quorum_remains(&folder, &holder.name).await?;
                folder.add_backup_key()?;
            }
            Kind::Admin => hand_over(context, &folder, &holder.name).await?,
            Kind::Client | Kind::Gateway => {}
        }
        withdraw(&mut folder, &holder, &dir)?;
    } else if !revoked_keys(&folder, &holder.name)?.is_empty() {
        let (Ok(result) | Err(result)) = try_revoked_keys(context, &folder, &holder.name).await?;
        state = format!("{result}. Take those of these steps that are still open.");
    }
    if folder.register.is_complete {
        folder.write_revocation_lists()?;
    }
    if holder.kind == Kind::Host {
        folder.write_join(false)?;
        own_contexts::follow_hosts(context, &folder, &hosts)?;
    }
    let pintle = own_contexts::pintle(context, &folder)?;
    let mut steps = describe_steps(&folder, &holder, &pintle)?;
    if holder.kind == Kind::Admin && holder.name != "root" {
        let name = &holder.name;
        let step = |why: &str| format!("Delete the user, {why}:\n     {pintle} user delete {name}");
        // After the first run, the name may be somebody else's.
        if !is_first_run {
            steps.insert(0, step("unless that is done"));
        } else if let Err(error) = cluster::delete_user(&folder, name).await {
            steps.insert(0, step(&format!("which has failed because {}", error.text)));
        } else {
            state += &format!("\nThe user {name} is deleted now.");
        }
    }
    context.write_line(state)?;
    steps
        .iter()
        .zip(1..)
        .try_for_each(|(step, number)| context.write_line(format_args!("\n{number}. {step}")))
}

/// Returns the holder with a name or a directory, also one that is revoked already.
fn find(folder: &Folder, name: &str) -> Result<Holder, Error> {
    let present = folder.holders()?;
    let recorded = folder.register.certificates.iter().rev().map(|issued| &issued.holder);
    let mut found = present.iter().chain(recorded).filter(|it| it.name == name || it.dir() == name);
    let Some(holder) = found.next() else {
        let names = Vec::from_iter(present.iter().map(|it| it.name.as_str())).join(", ");
        return Err(Error::bad_arguments(format!(
            "no host or client is called {name:?}, only {names}"
        )));
    };
    if found.any(|other| other.dir() != holder.dir()) {
        let remedy = format!("write hosts/{name} or clients/{name}");
        return Err(Error::bad_arguments(format!("a host and a client have this name: {remedy}")));
    }
    Ok(holder.clone())
}

/// Tries the revoked keys of a name, which may have new keys by now.
async fn check(context: &mut Context, folder: &Folder, name: &str) -> Result<(), Error> {
    if revoked_keys(folder, name)?.is_empty() {
        let dir = folder.word();
        return Err(Error::failed(format!("{dir}/revoked has no key with the name {name:?}")));
    }
    let result = try_revoked_keys(context, folder, name).await?.map_err(Error::failed)?;
    context.write_line(format_args!("{result}."))
}

/// Returns the places of the client certificates with this name in the directory `revoked`.
fn revoked_keys(folder: &Folder, name: &str) -> Result<Vec<CertificateFile>, Error> {
    let (revoked, mut files) = (folder.path.join("revoked"), Vec::new());
    let mut dirs = directories(&revoked)?;
    dirs.retain(|dir| dir.rsplit_once('-').is_some_and(|(own, _)| own == name));
    for dir in dirs.iter().map(|dir| revoked.join(dir)) {
        let kind = if dir.join("pki").exists() { Kind::Host } else { Kind::Client };
        files.extend(CertificateFile::all_of(&Holder::new(kind, name), &dir));
    }
    files.retain(|file| !file.is_for_server());
    Ok(files)
}

/// Returns a sentence about the hosts, which is `Ok` if all refuse the revoked keys of a name.
async fn try_revoked_keys(
    context: &Context,
    folder: &Folder,
    name: &str,
) -> Result<Result<String, String>, Error> {
    let (files, mut open) = (revoked_keys(folder, name)?, Vec::new());
    let mut paths = files.iter().flat_map(|it| [it.path.clone(), it.path.with_extension("key")]);
    if let Some(missing) = paths.find(|path| !path.exists()) {
        let missing = missing.display();
        return Ok(Err(format!("The keys of {name} cannot be tried, since {missing} is missing")));
    }
    for host in folder.hosts()? {
        for file in &files {
            if !cluster::refuses(&file.path, &host.client_url()).await? {
                open.push(host.name);
                break;
            }
        }
    }
    if !open.is_empty() {
        return Ok(Err(format!(
            "These hosts accept {name}, or do not answer: {}",
            open.join(", ")
        )));
    }
    Ok(match super::rotate::check_members(context, folder).await {
        Ok(()) => Ok(format!("Every host refuses the revoked keys of {name}")),
        Err(error) => Err(format!("Some member may accept {name}, because {}", error.text)),
    })
}

/// The list cuts a host off. Without a quorum, the others could not even remove it then.
async fn check_quorum_remains(folder: &Folder, name: &str) -> Result<(), Error> {
    let (hosts, mut running) = (folder.hosts()?, Vec::new());
    for host in &hosts {
        if cluster::offer(&host.client_url()).await.is_ok() {
            running.push(host.name.as_str());
        }
    }
    let others = hosts.iter().filter(|host| host.name != name).count();
    let is_needed =
        others == 1 || (running.contains(&name) && running.len() <= hosts.len() / 2 + 1);
    let remedy = if others == 0 {
        format!("to replace its keys, run `pintle cert rotate {}`", folder.word())
    } else if is_needed && cluster::members(folder).await?.iter().any(|it| it.name == name) {
        format!("first start or add another host, or run `pintle member remove {name}`")
    } else {
        return Ok(());
    };
    Err(Error::failed(format!("the cluster would stop without {name}: {remedy}")))
}

/// Proves that another administrator has access, and gives its certificate to the contexts.
async fn hand_over(context: &mut Context, folder: &Folder, name: &str) -> Result<(), Error> {
    let mut others = folder.admins()?;
    others.retain(|other| other != name);
    let proof = cluster::call(folder, &others, async |it| it.read(&AuthUserListRequest {}).await);
    let (successor, _) = proof.await.map_err(|error| {
        Error::failed(match others.is_empty() {
            true => format!(
                "{name} is the last administrator: first run `pintle cert admin {} NAME`",
                folder.word()
            ),
            false => format!("{name} stays until another administrator works, but {}", error.text),
        })
    })?;
    own_contexts::change_client(context, folder, &successor, |client| client == name)
}

/// Records the revocation, and moves the directory away, so that nothing renews it.
fn withdraw(folder: &mut Folder, holder: &Holder, dir: &Path) -> Result<(), Error> {
    // An earlier version of pintle may have written these.
    for info in
        CertificateFile::all_of(holder, dir).iter().flat_map(|it| read_certificate(&it.path))
    {
        folder.register.add(holder, &info.serial);
    }
    folder.register.revoke(holder);
    if holder.kind == Kind::Host {
        folder.register.earlier_addresses.remove(&holder.name);
    }
    if !folder.register.is_complete && folder.register.rotation == Some(Rotation::Withdrawal) {
        // The last step sends the list, so it must be taken again.
        folder.register.rotation = Some(Rotation::HostKeys);
    }
    folder.note_change()?;
    folder.save()?;
    if !dir.exists() {
        return Ok(());
    }
    let away = folder.path.join(format!("revoked/{}-{}", holder.name, random_hex::<4>()?));
    create_parent(&away)?;
    std::fs::rename(dir, &away).map_err(at(dir))
}

fn describe_steps(folder: &Folder, holder: &Holder, pintle: &str) -> Result<Vec<String>, Error> {
    let (hosts, dir, name, mut all) = (folder.hosts()?, folder.word(), &holder.name, Vec::new());
    if holder.kind == Kind::Host {
        let mut step = format!(
            "Take the host out of the cluster, unless that is done. Do not go on while it is a member:\n     \
             {pintle} member remove {name}"
        );
        if folder.register.is_complete {
            step += &format!("\n     {pintle} user delete {}", host_user(name));
        }
        all.push(step);
    }
    all.push(match folder.register.is_complete {
        true => format!(
            "Give each host the new list. Its member needs no restart:\n{}\n   \
             Then try the revoked key at each host with `pintle cert revoke {dir} revoked/{name}`.",
            steps::send(folder, &hosts, REVOCATION_LIST)?
        ),
        false => format!(
            "This folder does not know all certificates that the hosts accept, so only a rotation\n   \
             withdraws them. Take all its steps:\n     pintle cert rotate {dir}"
        ),
    });
    match holder.kind {
        Kind::Host => {
            all.push(steps::update_join(&hosts));
            all.push(format!(
                "Its disk has the key of the backups. Add a new key, and keep the old ones:\n{}",
                steps::add_backup_keys(folder)?
            ));
        }
        Kind::Admin => all.push(format!(
            "If {name} has had more than its own three files, such as this folder or a login on the\n   \
             hosts, see \"Replace the authorities\" in docs/operate/certificates.md."
        )),
        Kind::Client => all.push(format!(
            "If {name} needs a new key, run `pintle cert client {dir} {name}`."
        )),
        Kind::Gateway => all.push(format!(
            "If {name} needs a new key, run `pintle cert client {dir} {name} --gateway`, and\n   \
             change its password with `{pintle} user passwd {name}`."
        )),
    }
    if matches!(holder.kind, Kind::Client | Kind::Gateway) && name != "root" {
        all.push(format!(
            "The user {name} keeps its roles. To end them, run `{pintle} user delete {name}`."
        ));
    }
    all.push(steps::update_copy(folder));
    Ok(all)
}

//! `cert rotate`: replaces both authorities and all keys while the cluster serves.
//!
//! 1. The hosts trust the new authorities beside the old ones.
//! 2. The clients trust both, and get new keys.
//! 3. The hosts get new keys.
//! 4. The old authorities are withdrawn.
//!
//! The guarantee: the folder gets the files of a step only when handshakes show that every member
//! has taken the previous one. So no step can be skipped, and each can be repeated. No key of an
//! old authority is needed.

use std::path::PathBuf;

use pintle_cli::{FlagKind, flag};
use pintle_net::{CertificateInfo, Offer};

use super::{old_clients, open};
use crate::commands::Command;
use crate::setup::authority::{Authority, add_to_bundle, addresses, read_certificate};
use crate::setup::files::{create_whole, read, write};
use crate::setup::folder::{
    CLIENT_CA, CONFIG, Folder, NEXT, PEER_CA, REVOCATION_LIST, create_authorities,
};
use crate::setup::register::{Holder, Kind, Rotation};
use crate::setup::steps::{self, AUTHORITY_FILES, KEY_FILES};
use crate::setup::{at, cluster, own_contexts};
use crate::{Context, Error};

pub(super) const COMMAND: Command = Command {
    usage: "rotate <dir>",
    short: "Replaces the authorities and all keys, in steps that it prints",
    long: "Replaces both authorities and all keys while the cluster serves.\n\
           Take the step that it prints, and run it again. It must reach the ports 2379 and 2380 \
           of all hosts.\nIf a step is not done, it prints that step again, and exits with 1.",
    flags: &[
        flag(
            "clients-ready",
            FlagKind::Bool,
            "",
            "confirm that all clients use the files of step 2",
        ),
        flag("force", FlagKind::Bool, "", "go on although clients with old files are connected"),
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

/// A revoked certificate, which shows whether a member obeys the list.
const PROBE: &str = "revoked/.probe";
/// The lines that the config file of an older folder lacks.
const LIST_SETTINGS: [&str; 2] = [
    "ClientTLSInfo: {CRLFile: /etc/etcd/pki/revoked.crl}",
    "PeerTLSInfo: {CRLFile: /etc/etcd/pki/revoked.crl}",
];

async fn run(context: &mut Context) -> Result<(), Error> {
    let (mut folder, _) = open(context, "rotate DIR")?;
    let Some(step) = folder.rotation() else { return begin(context, &folder) };
    let next = folder.path.join(NEXT);
    let ports = examine_ports(&folder).await?;
    let is_unused = step == Rotation::Trust && !ports.iter().any(Port::trusts_new_authority);
    if is_unused && Authority::open(&next.join(CLIENT_CA))?.is_older_than_a_day() {
        // The rotation may have begun by mistake, and the folder may have leaked since.
        std::fs::remove_dir_all(&next).map_err(at(&next))?;
        return begin(context, &folder);
    }
    if let Some((unfinished, problems)) = find_unfinished(context, &folder, step, &ports).await? {
        print_step(context, &folder, unfinished)?;
        return Err(Error::failed(format!("this step is not done:\n  {}", problems.join("\n  "))));
    }
    let next_step = match step {
        Rotation::Trust => replace_client_keys(context, &mut folder)?,
        Rotation::ClientKeys => replace_host_keys(&mut folder).await?,
        Rotation::HostKeys => withdraw_authorities(&mut folder).await?,
        Rotation::Withdrawal => return finish(context, &mut folder),
    };
    folder.register.rotation = Some(next_step);
    folder.note_change()?;
    folder.save()?;
    if next.exists() {
        std::fs::remove_dir_all(&next).map_err(at(&next))?;
    }
    if step == Rotation::Trust {
        check_members(context, &folder).await?;
    }
    print_step(context, &folder, next_step)
}

/// Fails if a member would refuse the names in the new certificates.
fn check_names_are_free(folder: &Folder) -> Result<(), Error> {
    for host in folder.hosts()? {
        let path = folder.host_dir(&host.name).join(CONFIG);
        if read(&path)?.lines().any(|line| line.trim_start().starts_with("allowed-cn")) {
            return Err(Error::failed(format!(
                "{} has allowed-cn, which could lock the new certificates out. To replace your own \
                 authority, see docs/install/own-authority.md",
                path.display()
            )));
        }
    }
    Ok(())
}

fn begin(context: &mut Context, folder: &Folder) -> Result<(), Error> {
    check_names_are_free(folder)?;
    folder.merge_backup_keys(Vec::new())?;
    create_whole(&folder.path.join(NEXT), create_authorities)?;
    add_trust(folder)?;
    // An earlier copy would send the hosts files without these authorities.
    folder.note_change()?;
    context.write_line("This begins a new rotation. The old keys are accepted until step 4.")?;
    print_step(context, folder, Rotation::Trust)
}

fn new_authority_path(folder: &Folder, name: &str) -> PathBuf {
    match folder.rotation() {
        Some(Rotation::Trust) => folder.path.join(NEXT).join(name),
        _ => folder.authority_path(name),
    }
}

fn add_trust(folder: &Folder) -> Result<(), Error> {
    for name in [CLIENT_CA, PEER_CA] {
        let authority = Authority::open(&new_authority_path(folder, name))?;
        folder.trusting_files(name)?.iter().try_for_each(|it| add_to_bundle(it, &authority))?;
    }
    Ok(())
}

/// A port of a member, as it is and as it should become.
struct Port {
    title: String,
    offer: Offer,
    certificate: CertificateInfo,
    /// The name of its new authority.
    authority: Vec<u8>,
}

impl Port {
    fn trusts_new_authority(&self) -> bool {
        self.offer.authorities.contains(&self.authority)
    }
}

async fn examine_ports(folder: &Folder) -> Result<Vec<Port>, Error> {
    let mut ports = Vec::new();
    for host in folder.hosts()? {
        for (url, file, authority) in [
            (host.client_url(), "pki/server.crt", CLIENT_CA),
            (host.peer_url(), "pki/peer.crt", PEER_CA),
        ] {
            let title = format!("{} ({url})", host.name);
            let offer = cluster::offer(&url).await.map_err(|reason| {
                Error::failed(format!(
                    "cannot examine {title}: {reason}. Start the member, and let this machine \
                     reach the port. If the host is gone for good, run `pintle cert revoke {} {}`",
                    folder.word(),
                    host.name
                ))
            })?;
            let certificate = read_certificate(&folder.host_dir(&host.name).join(file))?;
            let authority = read_certificate(&new_authority_path(folder, authority))?.subject;
            ports.push(Port { title, offer, certificate, authority });
        }
    }
    Ok(ports)
}

/// Returns the first of the printed steps that is not done, with the reasons.
async fn find_unfinished(
    context: &mut Context,
    folder: &Folder,
    step: Rotation,
    ports: &[Port],
) -> Result<Option<(Rotation, Vec<String>)>, Error> {
    let find = |is_wrong: fn(&Port) -> bool, text: &str| -> Vec<String> {
        ports.iter().filter(|it| is_wrong(it)).map(|it| format!("{} {text}", it.title)).collect()
    };
    let problems = find(
        |port| !port.trusts_new_authority(),
        "does not trust the new authority. If it runs etcd, it needs a restart too",
    );
    let is_early = matches!(step, Rotation::Trust | Rotation::ClientKeys);
    if is_early {
        // A host may have come into the folder since the first step.
        add_trust(folder)?;
    }
    if !problems.is_empty() {
        return Ok(Some((if is_early { Rotation::Trust } else { step }, problems)));
    }
    let problems = match step {
        Rotation::Trust => Vec::new(),
        Rotation::ClientKeys => {
            check_members(context, folder).await?;
            let text = "only you can tell whether the clients are ready, with --clients-ready";
            match (context.flags().bool("clients-ready"), context.flags().bool("force")) {
                (false, _) => vec![text.to_owned()],
                (true, false) => old_clients::find(context, folder).await?,
                (true, true) => Vec::new(),
            }
        }
        Rotation::HostKeys => {
            find(|port| port.offer.certificate != port.certificate, "shows an earlier certificate")
        }
        Rotation::Withdrawal => {
            let text = "still trusts an old authority. If it has the new files, restart it";
            let trusting = find(|port| port.offer.authorities.len() > 1, text);
            if trusting.is_empty() { find_ignored_lists(folder).await? } else { trusting }
        }
    };
    Ok((!problems.is_empty()).then_some((step, problems)))
}

async fn find_ignored_lists(folder: &Folder) -> Result<Vec<String>, Error> {
    let mut problems = Vec::new();
    for host in folder.hosts()?.iter().filter(|_| !folder.register.is_complete) {
        let probe = folder.path.join(PROBE).join("client.crt");
        if !cluster::refuses(&probe, &host.client_url()).await? {
            problems.push(format!(
                "{} ignores /etc/etcd/{REVOCATION_LIST}. If its config file names that list, \
                 upgrade pintle there, and restart it",
                host.name
            ));
        }
    }
    Ok(problems)
}

/// Fails if the cluster has a member that the folder does not know.
pub(super) async fn check_members(context: &Context, folder: &Folder) -> Result<(), Error> {
    let (hosts, members) = (folder.hosts()?, cluster::members(folder).await?);
    let mut unknown = members.iter().filter(|member| {
        hosts
            .iter()
            .all(|host| host.name != member.name && !member.peer_urls.contains(&host.peer_url()))
    });
    let Some(member) = unknown.next() else { return Ok(()) };
    Err(Error::failed(format!(
        "the member {:?} is not in {}/hosts, and would be left out: copy its /etc/etcd there, or \
         run `{} member remove {:x}`. Then repeat this command",
        member.name,
        folder.word(),
        own_contexts::pintle(context, folder)?,
        member.id
    )))
}

fn replace_client_keys(context: &mut Context, folder: &mut Folder) -> Result<Rotation, Error> {
    for name in ["ca.key", CLIENT_CA, "peer-ca.key", PEER_CA] {
        write(&folder.authority_path(name), read(&folder.path.join(NEXT).join(name))?)?;
    }
    if folder.admins()?.is_empty() {
        folder.add_client(&Holder::new(Kind::Admin, "root"))?;
        own_contexts::add_if_missing(context, folder, "root")?;
    }
    let both = read(&folder.host_dir(&folder.hosts()?[0].name).join("pki").join(CLIENT_CA))?;
    for file in folder.certificates()?.iter().filter(|file| file.holder.kind != Kind::Host) {
        write(&file.trusted(), &both)?;
        folder.issue(file, Vec::new())?;
    }
    Ok(Rotation::ClientKeys)
}

async fn replace_host_keys(folder: &mut Folder) -> Result<Rotation, Error> {
    for file in folder.certificates()?.iter().filter(|file| file.holder.kind == Kind::Host) {
        folder.issue(file, addresses(&read_certificate(&file.path)?))?;
    }
    // With expired certificates, there may be no leader before this step. The next one insists.
    let _ = cluster::add_admins(folder, &cluster::host_users(folder)?).await;
    Ok(Rotation::HostKeys)
}

async fn withdraw_authorities(folder: &mut Folder) -> Result<Rotation, Error> {
    cluster::add_admins(folder, &cluster::host_users(folder)?).await?;
    for name in [CLIENT_CA, PEER_CA] {
        let new = folder.authority(name)?.pem;
        folder.trusting_files(name)?.iter().try_for_each(|path| write(path, &new))?;
    }
    if !folder.register.is_complete {
        let probe = Holder::new(Kind::Client, "revoked probe");
        folder.fill(&probe, &folder.path.join(PROBE), &[])?;
        folder.register.revoke(&probe);
        for host in folder.hosts()? {
            let path = folder.host_dir(&host.name).join(CONFIG);
            let config = read(&path)?;
            if !config.contains("CRLFile") {
                write(&path, format!("{config}\n{}\n", LIST_SETTINGS.join("\n")))?;
            }
        }
    }
    folder.write_revocation_lists()?;
    Ok(Rotation::Withdrawal)
}

fn finish(context: &mut Context, folder: &mut Folder) -> Result<(), Error> {
    let register = &mut folder.register;
    (register.rotation, register.is_complete, register.has_prolonged_authority) =
        (None, true, false);
    folder.save()?;
    let (dir, created) = (folder.word(), folder.authority(CLIENT_CA)?.signed_at());
    context.write_line(format_args!(
        "The rotation is finished, and no member trusts the old authorities.\n\
         Give each client its ca.crt once more, so that it does not trust them either.\n\
         The new authorities are from {created}. If {dir} has leaked after that, rotate again.\n\
         Whoever had {dir} or the files of a host can still read new backups. To end that, see \
         \"Add a key for the backups\"\nin docs/operate/certificates.md.\n\
         Update your copy of {dir}."
    ))
}

fn print_step(context: &mut Context, folder: &Folder, step: Rotation) -> Result<(), Error> {
    let (hosts, dir) = (folder.hosts()?, folder.word());
    let send = |files: &[&str]| steps::send(folder, &hosts, &files.join(" "));
    let text = match step {
        Rotation::Trust => format!(
            "1 of 4. Let the hosts trust the new authorities too:\n{}",
            send(&[AUTHORITY_FILES])?
        ),
        Rotation::ClientKeys => {
            let clients = folder.holders()?.into_iter().filter(|it| it.kind != Kind::Host);
            return context.write_line(format_args!(
                "Step 2 of 4. Give each client its three new files in {dir}/clients, and let it \
                 load them: {}.\nContexts that use these directories have them already. For any \
                 other client, run `pintle cert client`.\nThe next step locks out each client with \
                 old files. When none is left, confirm that:\n     \
                 pintle cert rotate {dir} --clients-ready",
                Vec::from_iter(clients.map(|it| it.name)).join(", ")
            ));
        }
        Rotation::HostKeys => format!(
            "3 of 4. Give the hosts their new keys:\n{}",
            send(&[AUTHORITY_FILES, KEY_FILES])?
        ),
        Rotation::Withdrawal => format!(
            "4 of 4. Withdraw the old authorities. Older connections end, and clients reconnect:\n{}{}",
            send(&[AUTHORITY_FILES, KEY_FILES, REVOCATION_LIST])?,
            if folder.register.is_complete { String::new() } else { use_list(context, folder)? }
        ),
    };
    context.write_line(format_args!("Step {text}\nThen go on:\n     pintle cert rotate {dir}"))
}

/// Returns the commands that add the revocation list to the settings of hosts that lack it.
fn use_list(context: &Context, folder: &Folder) -> Result<String, Error> {
    let ([client, peer], pintle) = (LIST_SETTINGS, own_contexts::pintle(context, folder)?);
    Ok(format!(
        r#"
A member that has no revocation list so far needs two more settings, and a restart:
     USE_LIST='cd /etc/etcd && if test -e {REVOCATION_LIST} && ! grep -q CRLFile {CONFIG}
         then printf "\n%s\n%s\n" "{client}" \
         "{peer}" >>{CONFIG} && systemctl restart pintle; fi'
{}"#,
        steps::one_at_a_time(&folder.hosts()?, &pintle, "\"$USE_LIST\"")
    ))
}

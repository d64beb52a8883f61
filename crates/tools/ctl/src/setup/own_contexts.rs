//! The contexts that use a certificate of a folder. They follow its hosts and administrators.

use std::path::Path;

use pintle_client::split_endpoints;

use super::folder::Folder;
use super::host::{Host, list};
use super::shell_word;
use crate::contexts::{Contexts, Settings, text_of};
use crate::{Context, Error};

/// Returns the settings with which the client in a directory reaches these hosts.
pub(super) fn settings(client_dir: &Path, hosts: &[Host]) -> Result<Settings, Error> {
    let dir = std::path::absolute(client_dir)?;
    let dir = dir.to_str().ok_or_else(|| Error::bad_arguments("the path is not valid UTF-8"))?;
    let mut settings = Settings::from([("endpoints".into(), list(hosts, Host::client_url).into())]);
    for (flag, file) in [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key")] {
        settings.insert(flag.to_owned(), format!("{dir}/{file}").into());
    }
    Ok(settings)
}

/// Returns the client of the folder whose certificate a context uses.
pub(super) fn client_of(settings: &Settings, folder: &Folder) -> Option<String> {
    let dir = Path::new(settings.get("cert")?.as_str()?).parent()?;
    let is_own = dir.parent()?.canonicalize().ok()? == folder.client_dir("").canonicalize().ok()?;
    is_own.then_some(dir.file_name()?.to_str()?.to_owned())
}

/// Returns the program with the flags that select the folder's cluster. The current context may be
/// that of another cluster, whose members have the same names.
pub(super) fn pintle(context: &Context, folder: &Folder) -> Result<String, Error> {
    let (contexts, admins) =
        (Contexts::read(context).unwrap_or_default().contexts, folder.admins()?);
    let is_of_admin = |it: &Settings| client_of(it, folder).is_some_and(|it| admins.contains(&it));
    if let Some((name, _)) = contexts.iter().find(|(_, settings)| is_of_admin(settings)) {
        return Ok(format!("pintle --context {}", shell_word(Path::new(name))));
    }
    let hosts = folder.hosts()?;
    // A folder that was fetched from the hosts has only their certificates.
    let (dir, pair) = match admins.iter().find(|it| *it == "root").or(admins.first()) {
        Some(name) => (folder.client_dir(name), "client"),
        None => (folder.host_dir(&hosts[0].name).join("pki"), "join"),
    };
    let (dir, endpoints) = (shell_word(&dir), list(&hosts, Host::client_url));
    Ok(format!(
        "pintle --endpoints '{endpoints}' --cacert {dir}/ca.crt --cert {dir}/{pair}.crt --key \
         {dir}/{pair}.key"
    ))
}

/// Edits the contexts of the folder. `edit` returns the end of a sentence about a change.
fn update(
    context: &mut Context,
    folder: &Folder,
    edit: impl Fn(&mut Settings) -> Option<String>,
) -> Result<(), Error> {
    let mut contexts = Contexts::read(context).unwrap_or_default();
    let own = contexts.contexts.iter_mut().filter(|(_, it)| client_of(it, folder).is_some());
    let changes =
        own.filter_map(|(name, it)| Some(format!("The context {name} now {}.", edit(it)?)));
    let changes: Vec<_> = changes.collect();
    if changes.is_empty() {
        return Ok(());
    }
    contexts.write()?;
    context.write_line(changes.join("\n"))
}

/// Gives the certificate of an administrator to the contexts of some clients.
pub(super) fn change_client(
    context: &mut Context,
    folder: &Folder,
    admin: &str,
    is_replaced: impl Fn(&str) -> bool,
) -> Result<(), Error> {
    let mut files = settings(&folder.client_dir(admin), &[])?;
    files.remove("endpoints");
    update(context, folder, |settings| {
        is_replaced(&client_of(settings, folder)?).then(|| {
            settings.extend(files.clone());
            format!("has the certificate of {admin}")
        })
    })
}

/// Gives the folder's hosts to each context that has only endpoints of these earlier hosts. Others
/// reach the cluster in a way of their own, such as a tunnel.
pub(super) fn follow_hosts(
    context: &mut Context,
    folder: &Folder,
    earlier: &[Host],
) -> Result<(), Error> {
    let endpoints = list(&folder.hosts()?, Host::client_url);
    update(context, folder, |settings| {
        let stored = settings.get_mut("endpoints").filter(|it| text_of(it) != endpoints)?;
        let is_of_host = |url: &String| earlier.iter().any(|host| host.client_url() == *url);
        split_endpoints(&[text_of(stored)]).iter().all(is_of_host).then(|| {
            *stored = endpoints.clone().into();
            format!("has the endpoints {endpoints}")
        })
    })
}

/// Stores a context with the name of the folder, unless there is one that works.
pub(super) fn add_if_missing(
    context: &mut Context,
    folder: &Folder,
    admin: &str,
) -> Result<(), Error> {
    let mut contexts = Contexts::read(context)?;
    let name = folder.path.canonicalize()?.file_name().unwrap_or_default().display().to_string();
    let hosts = folder.hosts()?;
    if let Some(stored) = contexts.contexts.get(&name).filter(|it| !is_of_lost_folder(it, &hosts)) {
        let lost = client_of(stored, folder).filter(|client| !folder.client_dir(client).exists());
        return change_client(context, folder, admin, |client| Some(client) == lost.as_deref());
    }
    let stored = contexts.contexts.entry(name.clone()).or_default();
    stored.extend(settings(&folder.client_dir(admin), &hosts)?);
    contexts.write()?;
    context.write_line(format_args!(
        "The context {name} now has the certificate of {admin}. To select it, run `pintle context \
         use {}`.",
        shell_word(Path::new(&name))
    ))
}

/// Returns whether a context has an endpoint of these hosts, and a certificate that is gone.
fn is_of_lost_folder(settings: &Settings, hosts: &[Host]) -> bool {
    let text = |flag| settings.get(flag).map(text_of).unwrap_or_default();
    let endpoints = split_endpoints(&[text("endpoints")]);
    let is_of_hosts = hosts.iter().any(|host| endpoints.contains(&host.client_url()));
    is_of_hosts && settings.contains_key("cert") && !Path::new(&text("cert")).exists()
}

//! `cert settle`: makes the running cluster match the folder, and waits until all hosts serve.

use pintle_cli::{FlagKind, flag};
use pintle_client::{ClusterClient, Span};
use pintle_diagnose::Cluster;
use pintle_proto::etcdserverpb::{
    AuthEnableRequest, AuthStatusRequest, AuthUserDeleteRequest, AuthUserListRequest,
    MemberUpdateRequest, RangeRequest,
};
use serde_json::{Value, json};

use super::open;
use crate::commands::Command;
use crate::commands::restart::{Patience, WAIT};
use crate::report::WRITE_OUT;
use crate::setup::cluster;
use crate::setup::folder::{Folder, host_user};
use crate::setup::retired::Retired;
use crate::{Context, Error, Report};

pub(super) const COMMAND: Command = Command {
    usage: "settle <dir>",
    short: "Gives the cluster the users and addresses of its hosts, for the playbook deploy",
    long: "Gives the cluster the users and addresses of its hosts, and waits until all of them \
           serve.\nIt then writes `join` into the config files of the directory.",
    flags: &[
        flag("enable-auth", FlagKind::Bool, "", "also turn authentication on, in a new cluster"),
        WAIT,
        WRITE_OUT,
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "settle DIR")?;
    let connector = cluster::connector(&folder, &cluster::working_admin(&folder).await?)?;
    let (patience, enables_auth) = (Patience::new(context), context.flags().bool("enable-auth"));
    let mut changes = Vec::new();
    loop {
        let state = cluster::examine(&connector).await?;
        let mut reason = find_outage(&folder, &state)?;
        if let Some(endpoint) = state.working_endpoint() {
            let client = connector.client_at(endpoint)?.with_call_timeout(Some(cluster::TIMEOUT));
            let locks_out = if enables_auth { would_lock_out(&client).await } else { Ok(false) };
            if locks_out == Ok(true) {
                return Err(Error::failed(
                    "authentication is off, and turning it on would lock out the clients that have \
                     written keys. Give them users with `pintle grant`, and run `pintle auth \
                     enable`. To leave it off, add `join:` to the config files of the folder",
                ));
            }
            let settled = async {
                locks_out?;
                settle_users(&folder, &client, enables_auth, &mut changes).await?;
                settle_addresses(&folder, &state, &client, &mut changes).await
            };
            reason = settled.await.err().map(|error| error.text).or(reason);
        }
        match reason {
            Some(reason) => patience.pause(&reason).await?,
            None => break,
        }
    }
    if !folder.register.is_complete
        && folder.rotation().is_none()
        && !folder.register.revoked_serials()?.is_empty()
    {
        return Err(Error::failed(format!(
            "the revoked keys still work, because this folder can withdraw them only by a \
             rotation: run `pintle cert rotate {}`",
            folder.word()
        )));
    }
    if folder.write_join(true)? {
        changes.push(format!("wrote join into {}; update your copy of it", folder.word()));
    }
    let lines = String::from_iter(changes.iter().map(|change| format!("{change}\n")));
    Report { text: lines, json: json!({ "changes": changes }) }.print(context)
}

/// Returns the reason why a host does not have its part in the cluster yet.
fn find_outage(folder: &Folder, state: &Cluster) -> Result<Option<String>, Error> {
    for host in folder.hosts()? {
        let stays_learner =
            folder.settings(&host)?.get("auto-promote") == Some(&Value::Bool(false));
        let has_no_vote =
            !stays_learner && state.find_member(&host.name).is_ok_and(|it| it.is_learner);
        let outage = state.outage_of_named(&host.name);
        let outage = outage.or(has_no_vote.then(|| format!("{} has no vote", host.name)));
        if let Some(outage) = outage {
            return Ok(Some(format!(
                "{outage}\n`journalctl -u pintle` on the host has the reason."
            )));
        }
    }
    Ok(None)
}

/// Returns whether clients have written keys while authentication is off.
async fn would_lock_out(client: &ClusterClient) -> Result<bool, Error> {
    let all = RangeRequest { count_only: true, ..Span::of_prefix("".into()).request() };
    Ok(!client.read(&AuthStatusRequest {}).await?.enabled && client.read(&all).await?.count > 0)
}

async fn settle_users(
    folder: &Folder,
    client: &ClusterClient,
    enables_auth: bool,
    changes: &mut Vec<String>,
) -> Result<(), Error> {
    let users = client.read(&AuthUserListRequest {}).await?.users;
    let mut needed = cluster::host_users(folder)?;
    for name in Retired::all(folder)?.iter().map(|it| host_user(&it.host.name)) {
        let change = format!("deleted the user {name}");
        if users.contains(&name) && !needed.contains(&name) && !changes.contains(&change) {
            client.write(&AuthUserDeleteRequest { name }).await?;
            changes.push(change);
        }
    }
    let enables_auth = enables_auth && !client.read(&AuthStatusRequest {}).await?.enabled;
    if enables_auth {
        needed.extend(folder.admins()?.into_iter().filter(|name| name != "root"));
        needed.push("root".to_owned());
    }
    cluster::add_users(client, &needed).await?;
    needed.retain(|name| !users.contains(name));
    changes.extend(needed.iter().map(|name| format!("created the user {name}")));
    if enables_auth {
        client.write(&AuthEnableRequest {}).await?;
        changes.push("turned authentication on".to_owned());
    }
    Ok(())
}

/// Changes the peer URL of each member that has restarted at its new address.
async fn settle_addresses(
    folder: &Folder,
    state: &Cluster,
    client: &ClusterClient,
    changes: &mut Vec<String>,
) -> Result<(), Error> {
    for host in folder.hosts()? {
        let Ok(member) = state.find_member(&host.name) else { continue };
        let url = host.peer_url();
        let is_wanted =
            folder.settings(&host)?.get("initial-advertise-peer-urls") == Some(&json!(url));
        let has_moved = member.client_urls.contains(&host.client_url());
        if is_wanted && has_moved && !member.peer_urls.contains(&url) {
            let peer_urls = vec![url.clone()];
            client.write(&MemberUpdateRequest { id: member.id, peer_urls }).await?;
            changes.push(format!("gave {} the peer URL {url}", host.name));
        }
    }
    Ok(())
}

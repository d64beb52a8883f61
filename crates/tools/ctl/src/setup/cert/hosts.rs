//! `cert hosts`: the hosts that the playbook `deploy` visits, in the order of their restarts.

use pintle_cli::{FlagKind, flag};
use pintle_diagnose::Cluster;
use pintle_proto::etcdserverpb::Member;
use serde_json::json;

use super::open;
use crate::commands::Command;
use crate::report::WRITE_OUT;
use crate::setup::host::Host;
use crate::setup::retired::Retired;
use crate::setup::{cluster, host_plan, own_contexts, steps, survey};
use crate::{Context, Error, Report};

pub(super) const COMMAND: Command = Command {
    usage: "hosts <dir>",
    short: "Lists the hosts, and the retired ones that are still members, for the playbook deploy",
    flags: &[
        flag("note-changes", FlagKind::Bool, "", "let the hosts refuse a copy with other files"),
        WRITE_OUT,
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let (folder, _) = open(context, "hosts DIR")?;
    let (mut hosts, admin) = (folder.hosts()?, cluster::working_admin(&folder).await?);
    let state = cluster::examine(&cluster::connector(&folder, &admin)?).await?;
    let login = own_contexts::settings(&folder.client_dir(&admin), &hosts)?;
    let variables =
        login.into_iter().map(|(flag, it)| (crate::environment::variable_name(&flag), it));
    hosts.sort_by_key(|host| (serves(&state, host), leads(&state, host)));
    let (mut lines, mut listed, mut retired) = (String::new(), Vec::new(), Vec::new());
    for host in &hosts {
        let survey = survey::script(&host_plan::data_dir(&folder.settings(host)?));
        let Host { name, address } = host;
        lines += &format!("{name}={address}\n");
        let serves = serves(&state, host);
        listed
            .push(json!({ "name": name, "address": address, "serves": serves, "survey": survey }));
    }
    let all_retired = Retired::all(&folder)?;
    let mut members = Vec::from_iter(state.members());
    members.sort_by_key(|member| state.outage_of(member).is_none());
    for member in members {
        let same = all_retired.iter().filter(|it| it.is(member, &folder, &hosts));
        let best = same.max_by_key(|it| member.peer_urls.contains(&it.host.peer_url()));
        let Some(Retired { host: Host { name, address }, .. }) = best else { continue };
        lines += &format!("{name}={address} is retired, and still a member\n");
        let (id, survey) = (format!("{:x}", member.id), survey::script("/"));
        retired.push(json!({ "name": name, "address": address, "id": id, "survey": survey }));
    }
    let is_retired = |it: &&Member| all_retired.iter().any(|one| one.is(it, &folder, &hosts));
    let voters = state.members().iter().filter(|member| !member.is_learner);
    if !retired.is_empty() && voters.filter(|it| !is_retired(it)).count() < 2 {
        return Err(Error::failed(
            "the cluster would stop with its retired hosts, since fewer than two voters would be \
             left. While they still run, take them out with `pintle member remove NAME`",
        ));
    }
    let has_changed = context.flags().bool("note-changes") && folder.note_state()?;
    let changes = Vec::from_iter(has_changed.then(|| steps::update_copy(&folder)));
    let variables = serde_json::Map::from_iter(variables);
    let json =
        json!({ "hosts": listed, "retired": retired, "variables": variables, "changes": changes });
    Report { text: lines, json }.print(context)
}

fn serves(state: &Cluster, host: &Host) -> bool {
    state.outage_of_named(&host.name).is_none()
}

fn leads(state: &Cluster, host: &Host) -> bool {
    state.leader().is_some_and(|id| state.name(id) == host.name)
}

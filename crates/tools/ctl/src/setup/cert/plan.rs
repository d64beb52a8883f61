//! `cert plan`: compares the survey of a host with the folder, for the playbook `deploy`.

use std::fs;
use std::path::Path;

use pintle_cli::{FlagKind, flag};
use pintle_print::finding::Finding;
use serde_json::json;

use super::open;
use crate::commands::Command;
use crate::report::WRITE_OUT;
use crate::setup::files::{Files, read_all, text_of};
use crate::setup::folder::{CONFIG, Folder, REVOCATION_LIST};
use crate::setup::host::Host;
use crate::setup::host_plan::{self, HostPlan, Wanted};
use crate::setup::retired::Retired;
use crate::setup::survey::Survey;
use crate::setup::{cluster, config_file};
use crate::{Context, Error, Report};

pub(super) const COMMAND: Command = Command {
    usage: "plan <dir> <name>",
    short: "Compares a host with the directory, for the playbook deploy",
    long: "Compares a host with the directory, for the playbook deploy. It changes nothing.\n\
           Its input is the output of the script that `cert hosts -w json` has for the host.\n\
           With -w json, its own output has the host's keys.",
    flags: &[
        flag("overwrite-edits", FlagKind::Bool, "", "give up what was edited on the host"),
        flag("retired", FlagKind::Bool, "", "only tell whether the machine is this retired host"),
        WRITE_OUT,
    ],
    run: Some(|context| Box::pin(run(context))),
    is_newer: true,
    ..Command::EMPTY
};

const MAX_SURVEY_BYTES: usize = 256 << 20;

async fn run(context: &mut Context) -> Result<(), Error> {
    let input = context.read_to_end(MAX_SURVEY_BYTES).await?.unwrap_or_default();
    let survey = Survey::parse(&String::from_utf8_lossy(&input))?;
    let (folder, name) = open(context, "plan DIR NAME")?;
    let (hosts, retired) = (folder.hosts()?, Retired::all(&folder)?);
    let has_key = |dir: &Path| {
        fs::read(dir.join("pki/peer.key"))
            .is_ok_and(|it| survey.files.get("pki/peer.key") == Some(&it))
    };
    let predecessor = retired.iter().find(|it| has_key(&it.dir));
    if context.flags().bool("retired") {
        let is_retired = predecessor.is_some_and(|it| it.host.name == name);
        let json = json!({ "is_retired": is_retired });
        return Report { text: format!("{is_retired}\n"), json }.print(context);
    }
    let host = hosts.iter().find(|host| host.name == name);
    let host = host.ok_or_else(|| Error::bad_arguments(format!("there is no host {name}")))?;
    let predecessor = predecessor.filter(|_| !has_key(&folder.host_dir(&name)));
    let mut wanted = Wanted {
        files: wanted_files(&folder, host, &survey)?,
        moves: hosts.iter().map(|it| (folder.earlier_addresses(it), it.clone())).collect(),
        predecessor: predecessor.map(|it| it.host.name.clone()),
        overwrites: context.flags().bool("overwrite-edits"),
        ..Wanted::default()
    };
    let has_new_list = survey
        .files
        .get(REVOCATION_LIST)
        .is_some_and(|it| Some(it) != wanted.files.get(REVOCATION_LIST));
    let mut waits = None;
    if !retired.is_empty() && (has_new_list || predecessor.is_some()) {
        let members = cluster::members(&folder).await.ok();
        let stays = |it: &Retired| {
            members.as_ref().is_none_or(|all| all.iter().any(|one| it.is(one, &folder, &hosts)))
        };
        waits = retired.iter().find(|it| stays(it)).map(|it| it.host.name.as_str());
        wanted.holds_list = waits.is_some();
        if predecessor.is_some_and(stays) {
            return report(
                context,
                Ok(HostPlan { has_package: survey.has_package, ..HostPlan::default() }),
                waits,
            );
        }
        let is_listed = |name: &String| members.iter().flatten().any(|it| it.name == *name);
        wanted.predecessor_has_left = wanted.predecessor.as_ref().is_some_and(|it| !is_listed(it));
    }
    report(context, host_plan::plan(&wanted, &survey), waits)
}

/// Returns the files of a host's directory. Once the cluster is formed, `join` lists all hosts.
fn wanted_files(folder: &Folder, host: &Host, survey: &Survey) -> Result<Files, Error> {
    let mut files = read_all(&folder.host_dir(&host.name))?;
    let present = config_file::parse(&text_of(&survey.files, CONFIG)).unwrap_or_default();
    if config_file::is_formed(&folder.settings(host)?) || present.contains_key("join") {
        let text = config_file::with_join(&text_of(&files, CONFIG), &folder.hosts()?);
        files.insert(CONFIG.to_owned(), text.map_err(Error::failed)?.into());
    }
    Ok(files)
}

/// Prints a plan. `waits` is the retired host for whose removal a part of it waits.
fn report(
    context: &mut Context,
    plan: Result<HostPlan, Finding>,
    waits: Option<&str>,
) -> Result<(), Error> {
    let mut plan =
        plan.map_err(|it| Error::failed(format!("{}. Remedy: {}", it.text, it.remedy)))?;
    let wait =
        |name| format!("the rest, once a member has confirmed that the retired {name} has left");
    plan.is_waiting = waits.is_some();
    plan.changes.extend(waits.map(wait));
    let lines = String::from_iter(plan.changes.iter().map(|change| format!("{change}\n")));
    Report { text: lines, json: json!(plan) }.print(context)
}

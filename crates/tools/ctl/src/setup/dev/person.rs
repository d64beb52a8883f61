//! `dev` without a command: its greeting, and the lines with which a person stops members.

use serde_json::json;
use tokio::time::sleep;

use super::directory::Directory;
use super::member::Member;
use super::{DEFAULT_ADDRESS, POLL_INTERVAL};
use crate::contexts::Contexts;
use crate::{Context, Error, Report};

/// Serves until the only member fails.
pub(super) async fn serve(
    context: &mut Context,
    members: &mut [Member<'_>],
    dir: &Directory,
) -> Result<(), Error> {
    greeting(context, members, dir).print(context)?;
    // A job in the background would be suspended if it read from its terminal.
    let foreground = rustix::termios::tcgetpgrp(std::io::stdin()).ok();
    let mut reads =
        members.len() > 1 && foreground.is_none_or(|group| group == rustix::process::getpgrp());
    loop {
        tokio::select! {
            line = context.read_line(), if reads => match line.unwrap_or_default().as_slice() {
                [] => reads = false,
                line => run_line(members, &String::from_utf8_lossy(line)).await?.print(context)?,
            },
            () = sleep(POLL_INTERVAL) => {}
        }
        match members.iter_mut().try_for_each(Member::check_running) {
            Err(error) if members.len() > 1 => problem(error.text).print(context)?,
            result => result?,
        }
    }
}

async fn run_line(members: &mut [Member<'_>], line: &str) -> Result<Report, Error> {
    let (verb, name) = line.trim().split_once(' ').unwrap_or_default();
    let mut found = None;
    for member in members {
        let is_leader = name.trim() == "leader" && member.ask_if_leader().await == Some(true);
        if is_leader || member.name == name.trim() {
            found = Some(member);
        }
    }
    let (text, member) = match (verb, found) {
        ("stop", Some(member)) => {
            member.stop().await;
            ("stopped", member)
        }
        ("start", Some(member)) => ("started", member.start().map(|()| member)?),
        _ => {
            let lines = r#""stop m2", "stop leader" or "start m2""#;
            return Ok(problem(format!(
                "Type {lines} here, and other commands in another terminal."
            )));
        }
    };
    let name = &member.name;
    Ok(Report { text: format!("{name} is {text}.\n"), json: json!({ text: name }) })
}

fn problem(text: String) -> Report {
    Report { json: json!({ "error": text }), text: text + "\n" }
}

fn greeting(context: &Context, members: &[Member<'_>], dir: &Directory) -> Report {
    let first = members[0].address;
    let (endpoints, console) = (Member::endpoints(members), format!("http://{first}/console"));
    let export =
        format!("  export ETCDCTL_ENDPOINTS={}\n", endpoints.join(",").replace("http://", ""));
    let has_other_default = first.to_string() != DEFAULT_ADDRESS
        || context.variable("ETCDCTL_ENDPOINTS").is_some()
        || Contexts::read(context).is_ok_and(|contexts| contexts.current.is_some());
    let mut text = format!(
        "pintle runs on {first}, without encryption or passwords.\n\
         Its console is at {console}\n\n\
         Try this in another terminal:\n{}  pintle put color blue\n  pintle get color\n  \
         pintle status\n\n",
        if has_other_default { &export } else { "" }
    );
    if members.len() > 1 {
        text += "Type \"stop m2\" here to stop a member, and \"start m2\" to start it again.\n";
    }
    if members.len() > 1 && !has_other_default {
        text += &format!("Before you stop m1, tell your commands about the others:\n{export}\n");
    }
    let ending = match dir.is_temporary() {
        true => "They are temporary: Ctrl-C stops pintle and deletes them. --data-dir keeps them.",
        false => "Ctrl-C stops pintle, and keeps them.",
    };
    text += &format!("Data and logs are in {}.\n{ending}\n", dir.path.display());
    let data_dir = dir.path.to_string_lossy();
    let json = json!({ "endpoints": endpoints, "console": console, "data_dir": data_dir });
    Report { text, json }
}

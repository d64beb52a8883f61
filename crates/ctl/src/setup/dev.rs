//! `dev`: a cluster on loopback for trying things.
//!
//! The guarantee: no member outlives the command, and its end by a signal other than SIGKILL leaves
//! no temporary file.

mod member;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pintle_cli::{FlagKind, flag};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;

use super::{at, files};
use crate::commands::Command;
use crate::commands::signals::Signals;
use crate::contexts::Contexts;
use crate::{Context, Error};
use member::Member;

const DEFAULT_ADDRESS: &str = "127.0.0.1:2379";
const MAX_MEMBERS: u64 = 7;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `dev`.
pub(super) const COMMAND: Command = Command {
    usage: "dev [options]",
    short: "Runs a cluster on this machine for trying things, until Ctrl-C",
    flags: &[
        flag(
            "address",
            FlagKind::Text,
            DEFAULT_ADDRESS,
            "loopback address; the members take two ports each from there on",
        ),
        flag(
            "data-dir",
            FlagKind::Path,
            "",
            "directory that keeps the data; by default it is temporary",
        ),
        flag("members", FlagKind::Uint(16), "1", "number of members"),
    ],
    run: Some(|context| Box::pin(run(context))),
    ..Command::EMPTY
};

async fn run(context: &mut Context) -> Result<(), Error> {
    let addresses = free_addresses(context)?;
    let (mut signals, mut hangup) = (Signals::new()?, signal(SignalKind::hangup())?);
    let given = PathBuf::from(context.flags().path("data-dir"));
    let temporary =
        given.as_os_str().is_empty().then(|| tempfile::TempDir::with_prefix("pintle-dev-"));
    let temporary = temporary.transpose().map_err(at(&std::env::temp_dir()))?;
    let dir = temporary.as_ref().map_or(given.as_path(), tempfile::TempDir::path);
    claim_directory(dir, &addresses)?;
    let mut members = Member::all(dir, &addresses);
    let result = tokio::select! {
        result = serve(context, &mut members, dir, temporary.is_some()) => result,
        _ = signals.next() => Ok(()),
        _ = hangup.recv() => Ok(()),
    };
    futures_util::future::join_all(members.iter_mut().map(Member::stop)).await;
    result
}

/// Returns the client and peer address of each member.
fn free_addresses(context: &Context) -> Result<Vec<[SocketAddr; 2]>, Error> {
    let (count, text) = (context.flags().uint("members"), context.flags().text("address"));
    if !context.arguments().words.is_empty() {
        return Err(Error::bad_arguments(
            "dev takes only flags, such as --members 3 or --data-dir demo",
        ));
    }
    if !(1..=MAX_MEMBERS).contains(&count) {
        return Err(Error::bad_arguments(format!("--members must be from 1 to {MAX_MEMBERS}")));
    }
    let bad = || {
        Error::bad_arguments(format!(
            "--address {text:?} is no loopback address like 127.0.0.1:3379"
        ))
    };
    let first = text.replace("localhost", "127.0.0.1").parse::<SocketAddr>().ok();
    let first =
        first.filter(|first| first.ip().is_loopback() && first.port() > 0).ok_or_else(bad)?;
    let free = |offset| {
        let address =
            SocketAddr::new(first.ip(), first.port().checked_add(offset).ok_or_else(bad)?);
        std::net::TcpListener::bind(address).map(|_| address).map_err(|error| {
            let cause = pintle_goformat::os_error_text(&error);
            let remedy = "Stop the program that has the port, or choose another one with --address";
            Error::failed(format!("cannot listen on {address}: {cause}. {remedy}"))
        })
    };
    (0..count as u16).map(|number| Ok([free(2 * number)?, free(2 * number + 1)?])).collect()
}

/// Records the flags in a new directory. Those of a used one must not change.
fn claim_directory(dir: &Path, addresses: &[[SocketAddr; 2]]) -> Result<(), Error> {
    let flags = format!("--members {} --address {}\n", addresses.len(), addresses[0][0]);
    let path = dir.join("dev-flags");
    let problem = match std::fs::read_to_string(&path) {
        Ok(former) if former == flags => return Ok(()),
        Ok(former) => format!("has a cluster that needs {}", former.trim()),
        Err(_) if dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) => {
            "has other files: name a new directory".to_owned()
        }
        Err(_) => return files::write(&path, &flags),
    };
    Err(Error::failed(format!("{} {problem}", dir.display())))
}

async fn serve(
    context: &mut Context,
    members: &mut [Member],
    dir: &Path,
    is_temporary: bool,
) -> Result<(), Error> {
    members.iter_mut().try_for_each(Member::start)?;
    for at in 0..members.len() {
        while !members[at].answers().await {
            members.iter_mut().try_for_each(Member::check_running)?;
            sleep(POLL_INTERVAL).await;
        }
    }
    greet(context, members, dir, is_temporary)?;
    // A job in the background would be suspended if it read from its terminal.
    let foreground = rustix::termios::tcgetpgrp(std::io::stdin()).ok();
    let mut reads =
        members.len() > 1 && foreground.is_none_or(|group| group == rustix::process::getpgrp());
    loop {
        tokio::select! {
            line = context.read_line(), if reads => match line.unwrap_or_default().as_slice() {
                [] => reads = false,
                line => {
                    let answer = run_line(members, &String::from_utf8_lossy(line)).await?;
                    context.write_line(answer)?;
                }
            },
            () = sleep(POLL_INTERVAL) => {}
        }
        match members.iter_mut().try_for_each(Member::check_running) {
            Err(error) if members.len() > 1 => context.write_line(error)?,
            result => result?,
        }
    }
}

async fn run_line(members: &mut [Member], line: &str) -> Result<String, Error> {
    let (verb, name) = line.trim().split_once(' ').unwrap_or_default();
    match (verb, members.iter_mut().find(|member| member.name == name.trim())) {
        ("stop", Some(member)) => {
            member.stop().await;
            Ok(format!("{name} is stopped."))
        }
        ("start", Some(member)) => member.start().map(|()| format!("{name} is started.")),
        _ => Ok("Type \"stop m2\" or \"start m2\" here, and other commands in another terminal."
            .to_owned()),
    }
}

fn greet(
    context: &mut Context,
    members: &[Member],
    dir: &Path,
    is_temporary: bool,
) -> Result<(), Error> {
    let first = members[0].address;
    let all: Vec<_> = members.iter().map(|member| member.address.to_string()).collect();
    let export = format!("  export ETCDCTL_ENDPOINTS={}\n", all.join(","));
    let has_other_default = first.to_string() != DEFAULT_ADDRESS
        || context.variable("ETCDCTL_ENDPOINTS").is_some()
        || Contexts::read(context).is_ok_and(|contexts| contexts.current.is_some());
    let mut text = format!(
        "pintle runs on {first}, without encryption or passwords.\n\
         Its console is at http://{first}/console\n\n\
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
    let ending = match is_temporary {
        true => "They are temporary: Ctrl-C stops pintle and deletes them. --data-dir keeps them.",
        false => "Ctrl-C stops pintle, and keeps them.",
    };
    context.write_line(format_args!("{text}Data and logs are in {}.\n{ending}", dir.display()))
}

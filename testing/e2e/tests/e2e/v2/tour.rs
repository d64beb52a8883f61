//! Runs the commands in `docs/develop/v2.md`, and compares their output with the page.

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Member, RunningCommand, Server, TempDir, free_port, in_path};

use super::server::TIMEOUT;
use crate::takeover::documented_commands::code_blocks;

/// The address of the member in the pages.
pub(crate) const DOCUMENTED_ADDRESS: &str = "127.0.0.1:2379";

/// Returns the block with this name.
fn block<'a>(blocks: &'a [(String, String)], name: &str) -> &'a str {
    let found = blocks.iter().find(|(info, _)| info == name);
    found.map(|(_, text)| text.as_str()).expect("the page has the block")
}

/// Returns a script that prints the commands of a console session with their output. At the end of
/// each session, it waits for the commands in the background.
pub(crate) fn session_script(sessions: &str, address: &str) -> String {
    let mut script = String::new();
    for line in sessions.lines() {
        if let Some(command) = line.strip_prefix("$ ") {
            let command = command.replace(DOCUMENTED_ADDRESS, address);
            script.push_str(&format!("cat <<'END'\n{line}\nEND\n{command}\n"));
        } else if line.is_empty() {
            script.push_str("wait\n");
        }
    }
    script
}

/// Masks the times in replies.
fn mask_times(line: &str) -> String {
    let mut masked = line.trim_end().to_owned();
    for name in ["\"expiration\":", "\"ttl\":"] {
        let mut parts = masked.split(name);
        let mut rest = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            rest.push_str(name);
            rest.push_str(part.trim_start_matches(|c| c != ',' && c != '}'));
        }
        masked = rest;
    }
    masked
}

/// Starts the documented cluster of three members, which finds itself with the discovery service at
/// `address`.
fn start_cluster(pintle: &Server, text: &str, address: &str, dir: &Path) {
    let hosts: Vec<_> = (1..=3).map(|host| (host, free_port(), free_port())).collect();
    let start = |&(host, client, peer): &(i32, u16, u16)| {
        let text = text
            .replace("IP=10.0.0.1 ", &format!("IP=10.0.0.{host} "))
            .replace("10.0.0.9:2379", address)
            .replace("$IP:2379", &format!("127.0.0.1:{client}"))
            .replace("$IP:2380", &format!("127.0.0.1:{peer}"))
            .replace("blue.etcd", &format!("blue{host}.etcd"))
            .replace("\npintle ", &format!("\nexec {} ", pintle.path.display()));
        let mut command = Command::new("bash");
        command.args(["-euc", &text]).current_dir(dir);
        RunningCommand::start(&mut command, "", dir).expect("a member can be started")
    };
    let members: Vec<_> = hosts.iter().map(start).collect();
    let list_members = |client| {
        let url = format!("http://127.0.0.1:{client}/v3/cluster/member/list");
        let mut command = Command::new("curl");
        command.args(["-s", "-d", "{}", &url]);
        pintle_e2e::run(&mut command, "", dir).expect("curl can be started").stdout
    };
    for ((_, client, _), member) in hosts.iter().zip(&members) {
        let joined = pintle_e2e::wait_until(TIMEOUT, || {
            (list_members(*client).matches("\"name\":\"10.0.0.").count() == 3).then_some(())
        });
        assert!(joined.is_some(), "{}", member.stderr());
    }
}

#[test]
#[ignore = "needs curl and jq"]
fn the_documented_v2_commands_print_what_the_page_shows() {
    let pintle = Server::pintle();
    in_path("curl");
    in_path("jq");
    let temp_dir = TempDir::new("v2-tour");
    let dir = temp_dir.path();
    let blocks = code_blocks("develop/v2.md");
    let start = block(&blocks, "sh start").replace("demo.etcd", &format!("{}/demo", dir.display()));
    let flags: Vec<_> = start.split_whitespace().skip(1).collect();
    let member = Member::start(&pintle, dir, &flags).unwrap();

    let sessions: String = blocks
        .iter()
        .filter(|(info, _)| info == "console")
        .map(|(_, text)| format!("{text}\n"))
        .collect();
    let mut command = Command::new("bash");
    command.args(["-c", &session_script(&sessions, &member.endpoint())]);
    let output = pintle_e2e::run(&mut command, "", dir).unwrap();
    let documented: Vec<_> = sessions.lines().filter(|it| !it.is_empty()).map(mask_times).collect();
    let printed: Vec<_> = output.stdout.lines().map(mask_times).collect();
    for (documented, printed) in documented.iter().zip(&printed) {
        assert_eq!(printed, documented, "the output differs from the page\n{}", output.stdout);
    }
    assert_eq!(printed.len(), documented.len(), "{}\n{}", output.stdout, output.stderr);

    start_cluster(&pintle, block(&blocks, "sh member"), &member.endpoint(), dir);
}

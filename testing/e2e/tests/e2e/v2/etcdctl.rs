//! `ETCDCTL_API=2 etcdctl` prints the same for three members of pintle as for three of etcd 3.4.
//!
//! The scripts have the format of `transcripts/script.rs`. `@settle` waits until a watch has begun.
//! `ID0`, `PEER0` and `ENDPOINT0` are the id and the addresses of the first member.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir, in_path};

use super::differential::replies::{with_sorted_nodes, without_times};
use super::server::{TIMEOUT, V2Cluster, get, start_both};
use crate::gateway::http::{Connection, HttpRequest};
use crate::transcripts::difference;
use crate::transcripts::runner::{ScriptRunner, ScriptTarget};
use crate::transcripts::script::{Script, Step};

#[test]
#[ignore = "needs etcd"]
fn commands_about_keys_print_the_same() {
    compare(include_str!("scripts/keys.txt"), &["simple", "extended", "json"]);
}

#[test]
#[ignore = "needs etcd"]
fn commands_about_members_users_and_roles_print_the_same() {
    compare(include_str!("scripts/cluster.txt"), &["simple"]);
}

fn compare(script: &str, formats: &[&'static str]) {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let etcdctl = in_path("etcdctl");
    let (ours, theirs) = start_both(&pintle, &etcd, 3);
    let program = [etcdctl.as_path()];
    let mut ours = Target::new(ours, &program);
    let mut theirs = Target::new(theirs, &program);
    let script = Script::parse(script);
    let mut differences = Vec::new();
    for format in formats {
        let (expected, actual) = std::thread::scope(|scope| {
            let expected = scope.spawn(|| theirs.run(&script, format));
            let actual = ours.run(&script, format);
            (expected.join().expect("the run of etcd does not panic"), actual)
        });
        differences.extend(difference(&format!("etcdctl -o {format}"), &expected, &actual));
    }
    let count = differences.len();
    assert!(count == 0, "{count} steps differ\n{}", differences.join("\n"));
}

/// `backup` reads the files of a stopped member. Its result starts a new cluster.
#[test]
#[ignore = "needs etcd"]
fn a_backup_of_pintle_starts_with_both_programs() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let etcdctl = in_path("etcdctl");
    let temp_dir = TempDir::new("v2-backup");
    let flags = ["--enable-v2", "--heartbeat-interval=10", "--election-timeout=100"];
    // etcd 3.4 reads no backup of a newer cluster.
    let mut member = Member::start(&etcd, &temp_dir.join("first"), &flags).unwrap();
    let send = |member: &Member, method: &str, path: &str| {
        let request = HttpRequest::new(format!("/v2/keys/{path}"), "").method(method);
        let reply = Connection::new(member.address()).send(&request);
        assert!(reply.status < 300, "{request:?}: {reply:?}");
        without_times(&reply.text()).0
    };
    send(&member, "PUT", "by/etcd?value=1");
    member.restart(&pintle).unwrap();
    send(&member, "PUT", "by/pintle?value=2&ttl=5000");
    send(&member, "POST", "by/_queue?value=3");
    let all = "by?recursive=true&sorted=true";
    let expected = send(&member, "GET", all);
    member.stop().unwrap();
    let flags = [&flags[..], &["--force-new-cluster"]].concat();
    for (name, program, arguments) in
        [("etcdctl", &etcdctl, &["backup"][..]), ("pintle", &pintle.path, &["ctl", "backup"])]
    {
        let mut command = Command::new(program);
        command.env("ETCDCTL_API", "2").args(arguments).arg("--data-dir").arg(member.data_dir());
        command.arg("--backup-dir").arg(temp_dir.join(name).join("data"));
        let output = pintle_e2e::run(&mut command, "", temp_dir.path()).unwrap();
        assert_eq!(output.code, 0, "{name}: {output:?}");
        let mut copy = Member::start(&etcd, &temp_dir.join(name), &flags).unwrap();
        assert_eq!(send(&copy, "GET", all), expected, "{name}");
        copy.restart(&pintle).unwrap();
        assert_eq!(send(&copy, "GET", all), expected, "{name}");
    }
}

/// A cluster that the commands of a script use.
pub(super) struct Target<'a> {
    server: V2Cluster,
    /// The path of the program, and its first arguments.
    program: &'a [&'a Path],
    format: &'static str,
    /// The addresses of members that are added, which never answer.
    _silent: Vec<TcpListener>,
}

impl<'a> Target<'a> {
    pub(super) fn new(mut server: V2Cluster, program: &'a [&'a Path]) -> Self {
        let silent: Vec<_> =
            (0..3).map(|_| TcpListener::bind("127.0.0.1:0").expect("a port is free")).collect();
        for (number, listener) in silent.iter().enumerate() {
            let address = listener.local_addr().expect("it is bound").to_string();
            server.names.push((address, format!("NEW{number}")));
        }
        Self { server, program, format: "simple", _silent: silent }
    }

    /// Replaces the program.
    pub(super) fn with_program(self, program: &'a [&'a Path]) -> Self {
        Self { program, ..self }
    }

    /// Returns the output of each step.
    pub(super) fn run(&mut self, script: &Script, format: &'static str) -> Vec<String> {
        self.format = format;
        let mut runner = ScriptRunner::default();
        let mut outputs = Vec::new();
        for step in &script.steps {
            // A single member has no quorum after this, and would not answer.
            if let Step::Command { args, stdin } = step
                && self.server.size() > 1
                && args.starts_with(&["member".to_owned(), "add".to_owned()])
            {
                let output =
                    pintle_e2e::run(&mut self.command(args), stdin, self.folder()).unwrap();
                // Before the output is masked, since it contains the new id.
                self.find_added_member();
                outputs.push(self.show(args, &output));
            } else {
                outputs.push(runner.run_step(self, step));
            }
            // etcdctl sends each request to another member.
            self.server.synchronize();
        }
        outputs
    }

    fn find_added_member(&mut self) {
        for member in self.server.cluster.list_members().unwrap() {
            let id = format!("{:x}", member.id);
            if !self.server.names.iter().any(|(known, _)| *known == id) {
                self.server.names.push((id, "ADDED".to_owned()));
            }
        }
    }
}

impl ScriptTarget for Target<'_> {
    fn folder(&self) -> &Path {
        self.server.cluster.temp_dir().path()
    }

    fn format(&self) -> &str {
        self.format
    }

    fn command(&self, args: &[String]) -> Command {
        let mut command = Command::new(self.program[0]);
        command.args(&self.program[1..]);
        // The path is for `stty`, which it runs before it reads a password.
        let path = std::env::var_os("PATH").unwrap_or_default();
        command.env_clear().env("PATH", path).env("ETCDCTL_API", "2");
        command.current_dir(self.folder());
        let endpoints = (0..self.server.size())
            .map(|at| format!("http://{}", self.server.cluster.member(at).endpoint()));
        command.args(["--endpoints", &endpoints.collect::<Vec<_>>().join(",")]);
        command.args(["--timeout=60s", "--total-timeout=60s", "-o", self.format]);
        command.args(args.iter().map(|word| self.server.fill_in(word)));
        command
    }

    fn show(&self, args: &[String], output: &CommandOutput) -> String {
        let words = args.join(" ");
        let mask = |text: &str| {
            let renamed =
                |text: String, (own, common): &(String, String)| text.replace(own, common);
            let text = self.server.names.iter().fold(text.to_owned(), renamed);
            let text = with_sorted_nodes(&without_times(&text).0);
            let is_ttl = |line: &&str| line.starts_with("TTL: ") && *line != "TTL: 0";
            let lines = text.lines().map(|line| if is_ttl(&line) { "TTL: *" } else { line });
            let mut lines: Vec<_> = lines.map(sorted_members).collect();
            let is_help = text.contains("\nUSAGE:\n");
            if has_any_order(&words) && !is_help {
                lines.sort();
            }
            lines.join("\n")
        };
        let CommandOutput { code, stdout, stderr } = output;
        format!("$ etcdctl {words}\n{}\n[stderr]\n{}\n[exit {code}]\n", mask(stdout), mask(stderr))
    }

    /// Waits until a watch has begun at one of the members.
    fn settle(&self) {
        let watchers = |at| {
            let address = self.server.cluster.member(at).address();
            let stats = Connection::new(address).send(&get("/v2/stats/store")).json();
            stats["watchers"].as_u64().expect("there is a number of watchers")
        };
        let has_begun = || (0..self.server.size()).any(|at| watchers(at) > 0).then_some(());
        pintle_e2e::wait_until(TIMEOUT, has_begun).expect("a watch begins");
    }

    fn client(&self) -> Client {
        Client::connect(self.server.cluster.member(0)).unwrap()
    }
}

/// Returns whether the order of lines depends on the ids of members, or on chance in etcd.
fn has_any_order(command: &str) -> bool {
    let is_unsorted_list = command.contains("ls") && !command.contains("--sort");
    is_unsorted_list || ["member list", "cluster-health"].contains(&command)
}

/// Sorts the members in the line `ETCD_INITIAL_CLUSTER="m0=...,m1=..."`.
fn sorted_members(line: &str) -> String {
    let Some(members) = line.strip_prefix("ETCD_INITIAL_CLUSTER=") else { return line.to_owned() };
    let mut members: Vec<_> = members.trim_matches('"').split(',').collect();
    members.sort_unstable();
    format!("ETCD_INITIAL_CLUSTER={}", members.join(","))
}

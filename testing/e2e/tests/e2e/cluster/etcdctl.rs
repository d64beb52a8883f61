//! etcdctl prints the same for a cluster of pintle as for one of etcd, and so does `pintle ctl`.
//!
//! In the scripts, `ID0` and `PEER0` are the ID and the peer URL of the first member, and `ADDED`
//! is the ID of the member that was added last.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{Client, Cluster, CommandOutput, Server};
use pintle_proto::etcdserverpb::PutRequest;

use crate::transcripts::mask::{logs, mask, mask_cells};
use crate::transcripts::runner::{ScriptRunner, ScriptTarget};
use crate::transcripts::script::{Script, Step};
use crate::transcripts::transport::{ClientTransport, Transport};
use crate::transcripts::{clients, difference};

const MEMBERS: (&str, &str) = ("members", include_str!("etcdctl.txt"));
const AUTH: (&str, &str) = ("auth", include_str!("../scripts/auth.txt"));

/// Scripts about state that all members share. They remove what they create.
const PASSWORDS: (&str, &str) = ("passwords", include_str!("../scripts/passwords.txt"));
const ALARM: (&str, &str) = ("alarm", include_str!("../scripts/alarm.txt"));
const LOCK: (&str, &str) = ("lock", include_str!("../scripts/lock.txt"));
const ELECT: (&str, &str) = ("elect", include_str!("../scripts/elect.txt"));

#[test]
#[ignore = "needs etcd"]
fn member_and_endpoint_commands_print_the_same() {
    compare(Transport::Plain, &[MEMBERS], &["simple", "json", "fields", "table"]);
}

#[test]
#[ignore = "needs etcd"]
fn pintle_ctl_prints_the_same_about_members() {
    let server = Server::pintle();
    let etcdctl = pintle_e2e::etcd_binary("etcdctl");
    let programs =
        ClientPrograms { etcd: vec![etcdctl], pintle: vec![server.path, PathBuf::from("ctl")] };
    compare_programs(Transport::Plain, &[MEMBERS], &["simple", "json"], &[("pintle", programs)]);
}

#[test]
#[ignore = "needs etcd"]
fn auth_commands_print_the_same_json() {
    compare(Transport::Plain, &[AUTH], &["json"]);
}

#[test]
#[ignore = "needs etcd"]
fn alarm_and_elect_commands_print_the_same() {
    compare(Transport::Plain, &[ALARM, ELECT], &["simple"]);
}

#[test]
#[ignore = "needs etcd"]
fn lock_commands_print_the_same_over_tls() {
    compare(Transport::Tls, &[LOCK], &["simple"]);
}

#[test]
#[ignore = "needs etcd"]
fn password_commands_print_the_same_over_mutual_tls() {
    compare(Transport::MutualTls, &[PASSWORDS], &["simple"]);
}

/// The client programs for the clusters of etcd and pintle: a path, and the first arguments.
struct ClientPrograms {
    etcd: Vec<PathBuf>,
    pintle: Vec<PathBuf>,
}

/// Runs the scripts on one cluster of each server, in each format and with all versions of etcdctl.
fn compare(transport: Transport, scripts: &[(&str, &str)], formats: &[&str]) {
    let programs = clients().into_iter().map(|(version, path)| {
        (version, ClientPrograms { etcd: vec![path.clone()], pintle: vec![path] })
    });
    compare_programs(transport, scripts, formats, &programs.collect::<Vec<_>>());
}

/// Runs the scripts on one cluster of each server, in each format and with all these programs.
fn compare_programs(
    transport: Transport,
    scripts: &[(&str, &str)],
    formats: &[&str],
    programs: &[(&str, ClientPrograms)],
) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let client_transport = ClientTransport::new(transport);
    let mut expected = ClusterTarget::start(&etcd, &client_transport);
    let mut actual = ClusterTarget::start(&pintle, &client_transport);
    let mut differences = Vec::new();
    for (version, programs) in programs {
        for format in formats {
            for (name, text) in scripts {
                let script = Script::parse(text);
                let (expected, actual) = std::thread::scope(|scope| {
                    let expected =
                        scope.spawn(|| expected.run_script(&script, &programs.etcd, format));
                    let actual = actual.run_script(&script, &programs.pintle, format);
                    (expected.join().expect("the run of etcd does not panic"), actual)
                });
                let label = format!("{name} by {transport:?}: etcdctl {version} -w {format}");
                differences.extend(difference(&label, &expected, &actual));
            }
        }
    }
    let count = differences.len();
    assert!(count == 0, "{count} steps differ\n{}", differences.join("\n"));
}

/// A cluster, with placeholders for values that differ between clusters.
struct ClusterTarget<'a> {
    cluster: Cluster,
    client_transport: &'a ClientTransport,
    /// The path of the client program, and its first arguments.
    program: Vec<PathBuf>,
    format: String,
    /// Number of scripts that were run, for unique URLs.
    run_count: usize,
    /// Placeholders by member ID.
    ids: BTreeMap<u64, String>,
    added: Option<u64>,
}

impl<'a> ClusterTarget<'a> {
    fn start(server: &Server, client_transport: &'a ClientTransport) -> Self {
        let tls_flags = client_transport.server_flags();
        let flags = ["--unsafe-no-fsync", "--strict-reconfig-check=false", "--bcrypt-cost=4"];
        let flags: Vec<_> = flags.into_iter().chain(tls_flags.iter().map(String::as_str)).collect();
        let cluster = Cluster::start_with_stable_leader("etcdctl", &[server; 3], &flags).unwrap();
        let put = PutRequest { key: "foo".into(), value: "bar".into(), ..PutRequest::default() };
        cluster.call(0, &put).unwrap();
        cluster.check_equal_hashes().unwrap();
        for at in 0..cluster.size() {
            cluster.member(at).wait_for_storage_version().unwrap();
        }
        let ids = (0..cluster.size()).map(|at| (cluster.id(at).unwrap(), format!("ID{at}")));
        let ids = ids.collect();
        let (program, format) = Default::default();
        Self { cluster, client_transport, program, format, run_count: 0, ids, added: None }
    }

    /// Returns the output of each step.
    fn run_script(&mut self, script: &Script, program: &[PathBuf], format: &str) -> Vec<String> {
        self.program = program.to_owned();
        self.format = format.to_owned();
        self.run_count += 1;
        self.cluster.move_leader(0).unwrap();
        let mut runner = ScriptRunner::default();
        let mut outputs = Vec::new();
        for step in &script.steps {
            if let Step::Command { args, .. } = step
                && args.starts_with(&["member".to_owned(), "add".to_owned()])
            {
                let outcome = pintle_e2e::run(&mut self.command(args), "", self.folder()).unwrap();
                // Before the output is masked, since it contains the new ID.
                self.find_added_member();
                outputs.push(self.show(args, &outcome));
                continue;
            }
            outputs.push(runner.run_step(self, step));
            if let Step::Command { args, .. } = step {
                match (args[0].as_str(), args.get(1).map(String::as_str)) {
                    // The test cannot ask for the leader while authentication is enabled, so
                    // commands with `--user` are excluded.
                    ("move-leader", Some(_)) if args.len() == 2 => {
                        self.cluster.wait_for_leader().unwrap();
                    }
                    _ => {}
                }
            }
        }
        outputs
    }

    fn fill_in(&self, word: &str) -> String {
        let hex = |id: u64| format!("{id:x}");
        let mut word = word.replace("ADDED", &self.added.map(hex).unwrap_or_default());
        word = word.replace("TIME", &self.run_count.to_string());
        for (id, name) in &self.ids {
            word = word.replace(name, &hex(*id));
        }
        for at in 0..self.cluster.size() {
            word = word.replace(&format!("PEER{at}"), self.cluster.peer_url(at));
        }
        word
    }

    /// Finds the ID of the member that was added last.
    fn find_added_member(&mut self) {
        let known = |cluster: &Cluster| {
            let mut ids: Vec<_> =
                cluster.list_members().ok()?.into_iter().map(|it| it.id).collect();
            ids.retain(|id| *id != 0);
            Some(ids)
        };
        let ids = pintle_e2e::wait_until(Duration::from_secs(60), || known(&self.cluster))
            .unwrap_or_default();
        for id in ids {
            if self.ids.get(&id).is_none_or(|name| name == "ADDED") {
                self.ids.insert(id, "ADDED".to_owned());
                self.added = Some(id);
            }
        }
    }

    fn mask_ids(&self, text: &str, args: &[String]) -> String {
        let mut text = text.to_owned();
        for (id, name) in &self.ids {
            // In some places, an ID with leading zeros is padded with blanks.
            text = text.replace(&format!(" {id:16x}"), &format!(" {name}"));
            text = text.replace(&format!("{id:x}"), name).replace(&id.to_string(), name);
        }
        for at in 0..3 {
            text = text.replace(self.cluster.peer_url(at), &format!("PEER{at}"));
            text = text.replace(&self.cluster.member(at).endpoint(), &format!("ENDPOINT{at}"));
        }
        // The client chooses the endpoint, and terms and indexes depend on earlier steps.
        let text = mask(&text, &[], args);
        let text = mask_numbers(&if args[0] == "member" { mask_cells(&text) } else { text });
        let has_order = args[0] == "endpoint" && args[1] != "health"
            || args[0] == "member" && args[1] == "list" && !text.contains("ADDED");
        if has_order { text } else { sort_parts(&text) }
    }
}

impl ScriptTarget for ClusterTarget<'_> {
    fn folder(&self) -> &Path {
        self.cluster.temp_dir().path()
    }

    fn format(&self) -> &str {
        &self.format
    }

    fn command(&self, args: &[String]) -> Command {
        let mut command = Command::new(&self.program[0]);
        command.env_clear().current_dir(self.folder()).args(&self.program[1..]);
        let endpoints =
            (0..3).map(|at| self.client_transport.endpoint(&self.cluster.member(at).endpoint()));
        let mut endpoints: Vec<_> = endpoints.collect();
        let watches = ["watch", "lock", "elect"].contains(&args[0].as_str());
        if watches && args.iter().any(|arg| arg == "--user") {
            // An etcd member may refuse a watch with a token that another member has just issued,
            // and etcdctl does not retry it.
            endpoints.truncate(1);
        }
        command.args(["--endpoints", &endpoints.join(",")]);
        command.args(["--dial-timeout=60s", "--command-timeout=60s"]);
        command.args(self.client_transport.etcdctl_flags()).args(["-w", &self.format]);
        command.args(args.iter().map(|word| self.fill_in(word)));
        command
    }

    fn show(&self, args: &[String], outcome: &CommandOutput) -> String {
        let mut stdout = self.mask_ids(&outcome.stdout, args);
        if args.starts_with(&["lease".to_owned(), "list".to_owned()]) {
            // Leases of earlier locks have random IDs, but their number is the same.
            let is_id = |line: &str| line.len() == 16 && u64::from_str_radix(line, 16).is_ok();
            stdout = stdout.lines().map(|it| if is_id(it) { "ID\n" } else { it }).collect();
        }
        // A member of etcd may not know a token yet that another member has just issued. Then
        // etcdctl tries again, and logs it. `pintle ctl` has no such log lines.
        let kept = |line: &&str| !line.contains("retrying of unary invoker failed");
        let stderr = logs(&outcome.stderr);
        let stderr: Vec<_> = stderr.lines().filter(kept).collect();
        let stderr = self.mask_ids(stderr.join("\n").trim_end(), args);
        let words = args.join(" ");
        format!("$ etcdctl {words}\n{stdout}[stderr]\n{stderr}[exit {}]\n", outcome.code)
    }

    fn settle(&self) {
        for at in self.cluster.running() {
            self.cluster.member(at).wait_for_storage_version().unwrap();
            Client::connect(self.cluster.member(at)).unwrap().wait_for_applied_index().unwrap();
        }
    }

    fn client(&self) -> Client {
        Client::connect(self.cluster.member(0)).unwrap()
    }
}

/// Masks the values after these words.
fn mask_numbers(text: &str) -> String {
    const WORDS: [&str; 14] = [
        "\"member_id\":",
        "\"MemberID\" : ",
        "\"raft_term\":",
        "\"RaftTerm\" : ",
        "\"raftTerm\":",
        "\"raftIndex\":",
        "\"RaftIndex\" : ",
        "\"raftAppliedIndex\":",
        "\"RaftAppliedIndex\" : ",
        "\"cluster_id\":",
        "\"ClusterID\" : ",
        " to cluster ",
        " from cluster ",
        " in cluster ",
    ];
    let mut text = text.to_owned();
    for word in WORDS {
        let mut parts = text.split(word);
        let mut masked = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            masked.push_str(word);
            masked.push('*');
            let part = part.trim_start();
            masked.push_str(part.trim_start_matches(|c: char| c.is_ascii_alphanumeric()));
        }
        text = masked;
    }
    // Cells of a table or of a line.
    let number = |cell: &str| !cell.is_empty() && cell.bytes().all(|byte| byte.is_ascii_digit());
    let line = |line: &str| {
        let cells = line.split('|').map(|cell| if number(cell) { "#" } else { cell });
        cells.collect::<Vec<_>>().join("|")
    };
    text.lines().map(|it| line(it) + "\n").collect()
}

/// Sorts the parts of an output whose order depends on the ID of an added member, or on chance.
fn sort_parts(text: &str) -> String {
    let text = text
        .replace("}|{", "}\n{")
        .replace("[{", "[\n{")
        .replace("=\"m", "=\"\nm")
        .replace("|m", "\nm");
    let mut lines: Vec<_> =
        text.lines().map(|line| line.trim_matches(['"', '[', ']', '{', '}'])).collect();
    lines.sort_unstable();
    lines.join("\n") + "\n"
}

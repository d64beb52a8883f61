//! etcdctl prints the same with pintle as with etcd.
//!
//! The scripts are in `scripts/*.txt`, in the format of [`script`]. Scripts about users, locks,
//! elections and alarms run over all transports; `cluster/etcdctl` runs them on three members.

pub(crate) mod mask;
pub(crate) mod runner;
pub(crate) mod script;
pub(crate) mod transport;

use std::path::{Path, PathBuf};
use std::process::Command;

use mask::mask;
use pintle_e2e::{Client, CommandOutput, Member, Proxy, Server, TempDir};
use runner::{ScriptRunner, ScriptTarget};
use script::Script;
use transport::{ClientTransport, Transport};

use crate::comparison::side_by_side;
use crate::timing::ETCDCTL_TIMEOUTS;

/// A single member needs no slow elections, and the tests no slow password hashes or syncs.
pub(crate) const FLAGS: [&str; 4] =
    ["--heartbeat-interval=10", "--election-timeout=100", "--bcrypt-cost=4", "--unsafe-no-fsync"];

const PLAIN: [Transport; 2] = [Transport::Plain, Transport::Proxied];

macro_rules! scripts {
    ($($name:ident: $formats:expr, $transports:expr;)*) => {
        $(
            #[test]
            #[ignore = "needs etcd"]
            fn $name() {
                let text = include_str!(concat!("scripts/", stringify!($name), ".txt"));
                compare(stringify!($name), text, &$formats, &$transports);
            }
        )*

        #[test]
        fn every_script_is_run() {
            let folder = pintle_e2e::workspace_root().join("testing/e2e/tests/e2e/scripts");
            let there = std::fs::read_dir(folder).expect("the folder of scripts exists").count();
            assert_eq!(there, [$(stringify!($name)),*].len());
        }
    };
}

// JSON has all that the members send, and `ctl` tests the other formats.
scripts! {
    alarm: ["simple", "json"], Transport::ALL;
    auth: ["simple", "json"], [Transport::Plain, Transport::Proxied, Transport::MutualTls];
    compaction: ["simple", "json"], PLAIN;
    elect: ["simple"], Transport::ALL;
    endpoint: ["simple", "json"], PLAIN;
    errors: ["simple", "json"], PLAIN;
    get: ["simple", "json", "protobuf"], PLAIN;
    // Renewals of old clients do not always pass through etcd's proxy.
    lease: ["simple", "json"], [Transport::Plain];
    lock: ["simple"], Transport::ALL;
    maintenance: ["simple"], PLAIN;
    passwords: ["simple", "json"], Transport::ALL;
    put_and_del: ["simple", "json"], PLAIN;
    txn: ["simple", "json"], PLAIN;
    watch: ["simple", "json"], PLAIN;
}

/// Returns two versions of etcdctl.
pub(crate) fn clients() -> [(&'static str, PathBuf); 2] {
    [
        ("3.7.1", pintle_e2e::etcd_binary("etcdctl")),
        ("distribution's", pintle_e2e::in_path("etcdctl")),
    ]
}

/// Runs a script against both servers: in all formats over plain connections, and in the first
/// format over the others and with the older etcdctl, because neither depends on the format.
fn compare(name: &str, text: &str, formats: &[&str], transports: &[Transport]) {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let script = Script::parse(text);
    let clients = clients();
    let mut differences = Vec::new();
    for transport in transports {
        let client_transport = ClientTransport::new(*transport);
        let is_plain = client_transport.kind == Transport::Plain;
        for (index, (version, etcdctl)) in clients.iter().enumerate() {
            let formats = match (is_plain, index) {
                (true, 0) => formats,
                (false, 1..) => continue,
                _ => &formats[..1],
            };
            for format in formats {
                let [expected, actual] = side_by_side([&etcd, &pintle], |server| {
                    transcript(server, &client_transport, etcdctl, format, &script)
                });
                let label = format!("{transport:?}: etcdctl {version} -w {format}");
                differences.extend(difference(&label, &expected, &actual));
            }
        }
    }
    let count = differences.len();
    assert!(count == 0, "{name}: {count} steps differ\n{}", differences.join("\n"));
}

pub(crate) fn difference(label: &str, expected: &[String], actual: &[String]) -> Vec<String> {
    assert_eq!(expected.len(), actual.len());
    let pairs = expected.iter().zip(actual).filter(|(expected, actual)| expected != actual);
    let show = |(expected, actual)| format!("=== {label}\n{expected}--- pintle:\n{actual}");
    pairs.map(show).collect()
}

/// Returns the masked output of each step of a script.
fn transcript(
    server: &Server,
    client_transport: &ClientTransport,
    etcdctl: &Path,
    format: &str,
    script: &Script,
) -> Vec<String> {
    let temp_dir = TempDir::new("transcript");
    let tls_flags = client_transport.server_flags();
    let flags: Vec<_> = FLAGS.into_iter().chain(tls_flags.iter().map(String::as_str)).collect();
    let member = Member::start(server, temp_dir.path(), &flags).unwrap();
    let proxied = client_transport.kind == Transport::Proxied;
    let proxy = proxied.then(|| Proxy::grpc(server, &member.endpoint(), &[]).unwrap());
    let target = MemberTarget { member, proxy, client_transport, etcdctl, format, temp_dir };
    let mut runner = ScriptRunner::default();
    script.steps.iter().map(|step| runner.run_step(&target, step)).collect()
}

struct MemberTarget<'a> {
    member: Member,
    /// The proxy that clients connect to, if any.
    proxy: Option<Proxy>,
    client_transport: &'a ClientTransport,
    etcdctl: &'a Path,
    format: &'a str,
    temp_dir: TempDir,
}

impl MemberTarget<'_> {
    fn endpoint(&self) -> String {
        self.proxy.as_ref().map_or_else(|| self.member.endpoint(), |it| it.address().to_string())
    }
}

impl ScriptTarget for MemberTarget<'_> {
    fn folder(&self) -> &Path {
        self.temp_dir.path()
    }

    fn format(&self) -> &str {
        self.format
    }

    fn command(&self, args: &[String]) -> Command {
        let mut command = Command::new(self.etcdctl);
        command.env_clear().current_dir(self.temp_dir.path()).args(ETCDCTL_TIMEOUTS);
        command.args(["--endpoints", &self.client_transport.endpoint(&self.endpoint())]);
        command.args(self.client_transport.etcdctl_flags()).args(["-w", self.format]).args(args);
        command
    }

    fn show(&self, args: &[String], outcome: &CommandOutput) -> String {
        let CommandOutput { code, stdout, stderr } = outcome;
        let place =
            [(self.endpoint(), "ENDPOINT"), (self.temp_dir.path().display().to_string(), "FOLDER")];
        let stdout = mask(stdout, &place, args);
        let mut stderr = mask::logs(&mask(stderr, &place, args));
        if self.proxy.is_some() {
            // etcd's proxy drops the status code of most errors; pintle's passes it on.
            stderr = mask::codes(&stderr);
        }
        format!("$ etcdctl {}\n{stdout}[stderr]\n{stderr}[exit {code}]\n", args.join(" "))
    }

    fn settle(&self) {
        self.member.wait_for_storage_version().unwrap();
        self.client().wait_for_applied_index().unwrap();
    }

    fn client(&self) -> Client {
        Client::connect(&self.member).unwrap()
    }
}

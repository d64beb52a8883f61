//! `pintle ctl` prints the same as etcdctl 3.7.1, and ends with the same exit codes.
//!
//! The scripts of `transcripts` run with both programs, each on a member of pintle of its own.

mod backups;
mod diagnose;
mod endpoints;
mod scripting;
mod snapshot_defaults;
mod top;

use std::path::Path;
use std::process::Command;

use pintle_e2e::{Client, CommandOutput, Member, Server, TempDir};

use crate::comparison::side_by_side;
use crate::timing::ETCDCTL_TIMEOUTS;
use crate::transcripts::mask::{self, mask};
use crate::transcripts::runner::{ScriptRunner, ScriptTarget};
use crate::transcripts::script::Script;
use crate::transcripts::{FLAGS, difference};

/// Log lines of etcd's client library, which `pintle ctl` doesn't have.
const LIBRARY_LOGS: [&str; 3] = [
    "retrying of unary invoker failed",
    "opened snapshot stream; downloading",
    "completed snapshot read; closing",
];

/// Texts of etcdctl in steps that are not compared, with the reason.
const DIFFERENT: [(&str, &str); 3] = [
    ("stty binary not found", "etcdctl needs another program to read a password"),
    ("panic: Unknown result op", "etcdctl crashes where pintle ctl names the invalid operator"),
    ("TTL should be > 0", "pintle ctl says which flag is wrong, and which TTL is used"),
];

macro_rules! scripts {
    ($($name:ident: $formats:expr;)*) => {
        $(
            #[test]
            #[ignore = "needs etcd"]
            fn $name() {
                compare(include_str!(concat!("scripts/", stringify!($name), ".txt")), &$formats);
            }
        )*
    };
}

// Some scripts leave out formats to save time. The unit tests of `print` have recorded output in
// them.
scripts! {
    alarm: ["simple", "fields", "json"];
    auth: ["simple", "json"];
    compaction: ["simple", "json"];
    // The other formats print the random ID of the lease in several ways.
    elect: ["simple"];
    endpoint: ["simple", "fields", "json"];
    errors: ["simple", "json"];
    get: ["simple", "fields", "json"];
    lease: ["simple", "fields", "json"];
    // As for elections.
    lock: ["simple"];
    maintenance: ["simple"];
    passwords: ["simple", "json"];
    put_and_del: ["simple", "fields", "json"];
    txn: ["simple", "fields", "json"];
    watch: ["simple", "fields", "json"];
}

/// Runs a script with both programs in these formats.
fn compare(text: &str, formats: &[&str]) {
    let server = Server::pintle();
    let etcdctl = pintle_e2e::etcd_binary("etcdctl");
    let script = Script::parse(text);
    let etcdctl = [etcdctl.as_path()];
    let pintle_ctl = [server.path.as_path(), Path::new("ctl")];
    let mut differences = Vec::new();
    for format in formats {
        let [expected, actual] = side_by_side([&etcdctl[..], &pintle_ctl[..]], |program| {
            transcript(&server, program, format, &script)
        });
        let pairs = expected.into_iter().zip(actual);
        let (expected, actual): (Vec<_>, Vec<_>) =
            pairs.filter(|(expected, _)| !is_different(expected)).unzip();
        differences.extend(difference(&format!("-w {format}"), &expected, &actual));
    }
    let count = differences.len();
    assert!(count == 0, "{count} steps differ\n{}", differences.join("\n"));
}

fn is_different(expected: &str) -> bool {
    DIFFERENT.iter().any(|(text, _)| expected.contains(text))
}

/// Returns the masked output of each step of a script.
fn transcript(server: &Server, program: &[&Path], format: &str, script: &Script) -> Vec<String> {
    let temp_dir = TempDir::new("ctl");
    let member = Member::start(server, temp_dir.path(), &FLAGS).unwrap();
    let target = CtlTarget { member, program, format, temp_dir };
    let mut runner = ScriptRunner::default();
    script.steps.iter().map(|step| runner.run_step(&target, step)).collect()
}

/// A member, and the program that runs the commands.
struct CtlTarget<'a> {
    member: Member,
    /// The path of the program, and its first arguments.
    program: &'a [&'a Path],
    format: &'a str,
    temp_dir: TempDir,
}

impl ScriptTarget for CtlTarget<'_> {
    fn folder(&self) -> &Path {
        self.temp_dir.path()
    }

    fn format(&self) -> &str {
        self.format
    }

    fn command(&self, args: &[String]) -> Command {
        let mut command = Command::new(self.program[0]);
        command.env_clear().current_dir(self.temp_dir.path()).args(&self.program[1..]);
        command.args(ETCDCTL_TIMEOUTS);
        command.args(["--endpoints", &self.member.endpoint(), "-w", self.format]).args(args);
        command
    }

    fn show(&self, args: &[String], outcome: &CommandOutput) -> String {
        let CommandOutput { code, stdout, stderr } = outcome;
        let places =
            [(self.member.endpoint(), "ENDPOINT"), (format!("{}", self.folder().display()), "DIR")];
        let stdout = mask(&pintle_e2e::without_descriptions(stdout), &places, args);
        // Go's protobuf prints one or two spaces, which depends on the build of the program.
        let stdout = stdout.replace("  alarm:", " alarm:");
        let mut stderr =
            mask::logs(&mask(&pintle_e2e::without_descriptions(stderr), &places, args));
        // Only `pintle ctl` names the line of an invalid input, and has this flag.
        for message in LIBRARY_LOGS.into_iter().chain(["standard input, line ", "--kill-on-loss"]) {
            let lines = stderr.split_inclusive('\n');
            stderr = lines.filter(|line| !line.contains(message)).collect();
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

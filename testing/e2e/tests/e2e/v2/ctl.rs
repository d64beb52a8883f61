//! `ETCDCTL_API=2 pintle ctl` prints the same as etcdctl 3.4, and ends with the same exit codes.

use std::path::Path;

use pintle_e2e::{Server, in_path};

use super::etcdctl::Target;
use super::server::start_both;
use crate::transcripts::difference;
use crate::transcripts::script::Script;

/// The scripts, each with an output format.
const RUNS: [(&str, &str); 5] = [
    (include_str!("scripts/keys.txt"), "simple"),
    (include_str!("scripts/formats.txt"), "extended"),
    (include_str!("scripts/formats.txt"), "json"),
    (include_str!("scripts/usage.txt"), "simple"),
    (include_str!("scripts/users.txt"), "simple"),
];

/// `pintle ctl` uses pintle and etcd by turns, and etcdctl the other server. Other tests show that
/// etcdctl prints the same for both.
#[test]
#[ignore = "needs etcd"]
fn commands_print_the_same_as_those_of_etcdctl() {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    let etcdctl = in_path("etcdctl");
    let etcdctl = [etcdctl.as_path()];
    let pintle_ctl = [pintle.path.as_path(), Path::new("ctl")];
    let (with_pintle, with_etcd) = start_both(&pintle, &etcd, 1);
    let mut ours = Target::new(with_pintle, &pintle_ctl);
    let mut theirs = Target::new(with_etcd, &etcdctl);
    let mut differences = Vec::new();
    for (script, format) in RUNS {
        let script = Script::parse(script);
        let (expected, actual) = std::thread::scope(|scope| {
            let expected = scope.spawn(|| theirs.run(&script, format));
            let actual = ours.run(&script, format);
            (expected.join().expect("the run of etcdctl does not panic"), actual)
        });
        let [expected, actual] =
            [expected, actual].map(|all| all.into_iter().map(comparable).collect::<Vec<_>>());
        differences.extend(difference(&format!("-o {format}"), &expected, &actual));
        (ours, theirs) = (theirs.with_program(&pintle_ctl), ours.with_program(&etcdctl));
    }
    let count = differences.len();
    assert!(count == 0, "{count} steps differ\n{}", differences.join("\n"));
}

/// Hides the version, the id of an added member, descriptions and `import` in the help, and the
/// complaints of `stty`, which etcdctl runs before it reads a password.
fn comparable(transcript: String) -> String {
    let transcript = transcript.replace("3.4.23", "VERSION").replace("3.7.1", "VERSION");
    let is_own = |line: &str| line.starts_with("stty: ") || line.starts_with("   import ");
    let lines = transcript.split_inclusive('\n').filter(|line| !is_own(line));
    let lines: String = lines
        .map(|line| match line.split_once(" with ID ") {
            Some((before, _)) => format!("{before} with ID *\n"),
            None => line.to_owned(),
        })
        .collect();
    pintle_e2e::without_descriptions(&lines.replace("[stderr]\n[exit", "[stderr]\n\n[exit"))
}

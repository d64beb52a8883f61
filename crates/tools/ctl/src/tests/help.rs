//! The names and defaults in help texts, compared with those recorded from etcdctl 3.7.1.

use super::run;
use crate::commands::PROGRAM;

/// The commands and flags that etcdctl does not have.
const OWN: &[&str] = &[
    "backup",
    "console",
    "context",
    "diagnose",
    "du",
    "export",
    "history",
    "import",
    "quota",
    "probe",
    "takeover",
    "top",
    "undelete",
    "--allow-incomplete",
    "--drain",
    "--kill-on-loss",
    "--resync",
    "--skip-hidden",
    "--v2",
];

#[test]
fn commands_and_flags_are_those_of_etcdctl() {
    for record in include_str!("commands.txt").split("$ etcdctl").skip(1) {
        let (command, expected) = record.split_once('\n').expect("the first line is the command");
        for line in [format!("{command} --help"), format!("help {command}")] {
            let (code, output, errors) = run(&line.split_whitespace().collect::<Vec<_>>(), &[], "");
            let rows = output.split_inclusive('\n');
            let common: String = rows.filter(|row| !OWN.contains(&row.trim())).collect();
            assert_eq!((code, common.as_str(), errors.as_str()), (0, expected, ""), "{line}");
        }
    }
}

#[test]
fn global_flags_are_those_of_etcdctl() {
    let (code, output, errors) = run(&["options"], &[], "");
    assert_eq!((code, errors.as_str()), (0, ""));
    let expected = format!(
        "Usage:\nFlags of all commands:\n{}\
         Options that etcdctl does not have:\n  --context string\n  --decode string\n",
        include_str!("global_flags.txt")
    );
    assert_eq!(pintle_testkit::without_descriptions(&format!("Usage:\n{output}")), expected);
}

#[test]
fn newer_commands_take_no_abbreviation_from_older_ones() {
    for (short, name) in [("con", "context"), ("cons", "console"), ("h", "help"), ("u", "user")] {
        assert_eq!(run(&[short, "--help"], &[], ""), run(&[name, "--help"], &[], ""));
    }
}

#[test]
fn prints_the_help_without_arguments() {
    assert_eq!(run(&[], &[], ""), run(&["--help"], &[], ""));
}

#[test]
fn each_command_has_valid_examples() {
    assert_eq!(PROGRAM.check_examples(), [""; 0]);
}

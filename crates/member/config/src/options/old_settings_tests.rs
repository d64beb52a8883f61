use std::ffi::OsString;

use super::command_line::{Parsed, parse};
use super::removed::{REMOVED_OPTIONS, Replacement};
use super::{OPTIONS, Settings, Value, ValueKind, config_file, environment, old_settings};
use crate::log_options;
use crate::member::check::check;
use crate::sources::problems;

/// Reads flags, and variables as `NAME=VALUE`, separated by spaces.
fn read(flags: &str, variables: &str) -> Settings {
    let line: Vec<_> = flags.split_whitespace().map(OsString::from).collect();
    let Parsed::Settings(mut settings, rest) = parse(&line) else { panic!("{flags} is refused") };
    let variables = variables.split_whitespace().filter_map(|pair| pair.split_once('='));
    let variables: Vec<_> = variables.map(|(name, value)| (name.into(), value.into())).collect();
    let (_, conflicts) = environment::apply(&mut settings, &variables);
    assert!(rest.is_empty() && conflicts.is_empty(), "{flags}");
    old_settings::apply(&mut settings, problems);
    *settings
}

fn read_file(text: &str) -> Settings {
    let mut settings = config_file::parse(text);
    old_settings::apply(&mut settings, problems);
    settings
}

fn values(settings: &Settings) -> Vec<Value> {
    assert_eq!(settings.problems, []);
    OPTIONS.iter().map(|row| settings.value(row.name).clone()).collect()
}

fn warnings(settings: &Settings) -> Vec<String> {
    let fields = check(settings).warnings.into_iter().filter_map(|warning| warning.field);
    fields
        .filter(|(key, _)| *key == crate::check::WarningField::Option)
        .map(|(_, text)| text)
        .collect()
}

#[test]
fn every_old_flag_variable_and_key_equals_its_successor_and_warns() {
    for (name, replacement) in REMOVED_OPTIONS {
        let (value, in_file) = match replacement.kind() {
            None => continue,
            Some(ValueKind::Bool) => ("true", "yes"),
            Some(ValueKind::Duration) => ("7s", "7000000000"),
            Some(ValueKind::Paths) => ("stdout,f", "[stdout, f]"),
            Some(ValueKind::OneOf(words)) => (words[0], words[0]),
            Some(_) => ("7", "7"),
        };
        let successor = match replacement {
            Replacement::Renamed(new) => format!("--{new}={value}"),
            Replacement::Setting(new, value) => format!("--{new}={value}"),
            Replacement::FeatureGate(gate) => format!("--feature-gates={gate}=true"),
            _ => String::new(),
        };
        let variable = format!("ETCD_{}={value}", name.to_uppercase().replace('-', "_"));
        // This gate is valid only beside another one.
        let gates = if name.ends_with("-persist") { "LeaseCheckpoint=true" } else { "" };
        let read =
            |flags: &str, variables| read(&format!("--feature-gates={gates} {flags}"), variables);
        for settings in [
            read(&format!("--{name}={value}"), ""),
            read("", &variable),
            read_file(&format!("{name}: {in_file}\nfeature-gates: {gates}")),
        ] {
            assert_eq!(values(&settings), values(&read(&successor, "")), "{name}");
            assert!(warnings(&settings).len() == 1 || value.is_empty(), "{name}");
            assert_eq!(settings.ignored, []);
        }
    }
}

#[test]
fn the_new_name_counts_then_the_last_old_flag_then_the_old_variable() {
    for (flags, variables) in [
        ("--log-output a --log-outputs=b", ""),
        ("--log-outputs=b -log-output=a", ""),
        ("--log-output=a", "ETCD_LOG_OUTPUTS=b"),
        ("--log-outputs=b", "ETCD_LOG_OUTPUT=a"),
        ("--log-output=a --log-output=b", "ETCD_LOG_OUTPUT=c"),
    ] {
        assert_eq!(read(flags, variables).paths("log-outputs"), ["b"], "{flags} {variables}");
    }
    let file = read_file("log-level: warn\nDebug: true\n");
    assert_eq!(warnings(&file), ["debug (line 2) is overridden by log-level: warn; leave it out"]);
    assert_eq!(read("--debug --debug=false", "").text("log-level"), "info");
}

#[test]
fn old_flags_add_to_the_feature_gates_that_are_not_named() {
    let flags = "--experimental-initial-corrupt-check --experimental-compact-hash-check-enabled";
    let variable = "ETCD_FEATURE_GATES=AllAlpha=false,CompactHashCheck=false,PriorityRequest=true";
    let gates = read(flags, variable).gates("feature-gates");
    let names = ["InitialCorruptCheck", "CompactHashCheck", "PriorityRequest"];
    assert_eq!(names.map(|name| gates.enabled(name)), [true, false, true]);
}

#[test]
fn defaults_of_older_versions_are_accepted_with_a_warning() {
    let usual = check(&read("", "")).warnings.len();
    for flag in [
        "--logger=capnslog",
        "--discovery-fallback=proxy",
        "--v2-deprecation=not-yet",
        "--auto-compaction-mode=",
    ] {
        let settings = read(flag, "");
        let result = check(&settings);
        assert_eq!((result.problems.len(), result.warnings.len()), (0, usual + 1), "{flag}");
        assert!(log_options::read(&settings).is_ok());
    }
}

#[test]
fn an_old_option_that_cannot_be_applied_is_treated_as_in_etcd_3_7() {
    for flag in ["--proxy=on", "--experimental-enable-v2v3=/v2", "--ca-file=a", "--debug=x"] {
        assert!(matches!(parse(&[flag.into()]), Parsed::Invalid(_)), "{flag}");
    }
    assert_eq!(values(&read("", "ETCD_PROXY=on ETCD_DEBUG=x")), values(&read("", "")));
    let file = read_file("proxy: 'on'\ndebug: x\n");
    assert_eq!((file.problems.len(), file.ignored.len()), (0, 2));
}

#[test]
fn an_old_variable_or_key_that_would_stop_the_start_is_ignored() {
    let persist = "ETCD_EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT_PERSIST=true";
    let time = "ETCD_EXPERIMENTAL_COMPACT_HASH_CHECK_TIME=0s";
    for settings in [
        read("", &format!("{persist} {time} ETCD_LOG_OUTPUT=stdout,default")),
        read("", "ETCD_LOG_OUTPUT=missing/etcd.log"),
        read_file("experimental-compact-hash-check-time: 0s"),
    ] {
        assert_eq!(values(&settings), values(&read("", "")));
        let texts = warnings(&settings);
        assert!(!texts.is_empty() && texts.iter().all(|it| it.contains("is ignored")), "{texts:?}");
    }
    // Neither the order nor an error elsewhere matters.
    let all = format!("{persist} {time} ETCD_EXPERIMENTAL_ENABLE_LEASE_CHECKPOINT=true");
    let settings = read("--max-learners=-1", &all);
    assert!(settings.gates("feature-gates").enabled("LeaseCheckpointPersist"));
    assert_eq!(problems(&settings).len(), 1);
    assert_eq!(problems(&read("--experimental-compact-hash-check-time=0s", "")).len(), 1);
}

#[test]
fn the_key_discovery_fallback_causes_a_warning() {
    let texts = warnings(&read_file("discovery-fallback: proxy"));
    assert!(texts.concat().starts_with("discovery-fallback (line 1) has no effect"), "{texts:?}");
}

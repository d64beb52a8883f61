//! Times, sizes and names in pintle's own options.

use super::{Group, OPTIONS, Settings, ValueKind, config_file};
use crate::check::check;

fn problems(file: &str) -> String {
    check(&config_file::parse(file)).problems.iter().map(ToString::to_string).collect()
}

#[test]
fn flags_and_files_take_units() {
    for (name, given, expected) in [
        ("backup-retention", "7d", "168h0m0s"),
        ("backup-retention", "1 week", "168h0m0s"),
        ("backup-retention", "0", "0s"),
        ("scrub-interval", "1.5d 30min", "36h30m0s"),
        ("disk-stall-timeout", "500ms", "500ms"),
        ("value-memory-bytes", "1.5 GiB", "1610612736"),
        ("value-memory-bytes", "0x10000", "65536"),
        ("catch-up-log-bytes", "2GB", "2000000000"),
        ("catch-up-log-bytes", "-1", "-1"),
    ] {
        let mut flags = Settings::defaults();
        flags.set_by_name(name, given.as_ref());
        for settings in [flags, config_file::parse(&format!("{name}: {given}"))] {
            assert_eq!(check(&settings).problems, []);
            assert_eq!(settings.value(name).to_string(), expected);
        }
    }
}

#[test]
fn no_own_option_takes_seconds_for_nanoseconds() {
    for row in OPTIONS.iter().filter(|row| row.group == Group::Extensions) {
        let is_size = matches!(row.kind, ValueKind::Size | ValueKind::SignedSize);
        assert_eq!(is_size, row.name.ends_with("-bytes"), "{}", row.name);
        assert_ne!(row.kind, ValueKind::Duration, "{}", row.name);
        if let ValueKind::Time(_) = row.kind {
            assert!(problems(&format!("{}: 86400", row.name)).contains("with its unit"));
            let settings = config_file::parse(&format!("{}: 3600000000000", row.name));
            assert_eq!(settings.value(row.name).to_string(), "1h0m0s");
        }
    }
    for given in ["604800", "'604800'", "31536000000", "1.5", "1M", "7ns", "1 2h", "-7d", "[7d]"] {
        assert!(problems(&format!("backup-retention: {given}")).contains("backup-retention"));
    }
}

#[test]
fn values_that_were_meant_as_months_or_megabytes_draw_a_warning() {
    let warnings = check(&config_file::parse("backup-retention: 6m")).warnings;
    assert!(format!("{warnings:?}").contains("6m0s"));
    let warnings = check(&config_file::parse("request-memory-bytes: 64")).warnings;
    assert!(format!("{warnings:?}").contains("request-memory-bytes"));
}

#[test]
fn unknown_methods_of_the_audit_log_are_refused() {
    assert_eq!(problems("audit-log-methods: [' Put', v2.keys/PUT, etcdserverpb.Auth, '']"), "");
    assert!(problems("audit-log-methods: [Txn, put]").contains("did you mean Put?"));
    assert!(problems("audit-log-methods: [etcdserverpb.Auth/Put]").contains("Auth/Put"));
}

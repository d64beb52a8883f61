//! The texts of `--help`.

use std::fmt::Write;

use super::feature_gates::FEATURE_GATES;
use super::{Group, OPTIONS, OptionRow, ValueKind};

/// Returns the short usage, which goes to standard error.
pub fn usage(program: &str) -> String {
    format!(
        "\
Usage:

  {program} [flags]
    Run a member.

  {program} version | --version
    Print the version.

  {program} help [command] | -h | --help
    Print all flags, or the help of a command. `pintle help` lists all commands.

  {program} --config-file FILE
    Run a member with the options of a YAML or JSON file; other flags and the environment
    are then ignored. etcd's durations in the file are whole nanoseconds.

  {program} --check-config [flags]
    Check the options, print their values or the errors, and exit. --check-config=json prints JSON.

  {program} gateway
    Forward TCP connections to the members; `{program} gateway start --help` has its flags.

  {program} grpc-proxy
    Serve clients by forwarding requests to members. Flags: `{program} grpc-proxy start --help`.

  {program} v2-migration
    Copy keys of the v2 API to v3 keys. Flags: `{program} v2-migration start --help`.

  {program} ctl
    Run etcdctl, the client. Commands: `{program} ctl --help`.

  {program} utl
    Run etcdutl, the tool for snapshots and stopped members. Commands: `{program} utl --help`.

  {program} install-links DIR
    Create links to this program in DIR with the names etcd, etcdctl and etcdutl.
"
    )
}

const HEADINGS: &[(Group, &str)] = &[
    (Group::Member, "Member"),
    (Group::Clustering, "Clustering"),
    (Group::Security, "Security"),
    (Group::Auth, "Auth"),
    (Group::Monitoring, "Profiling and Monitoring"),
    (Group::Logging, "Logging"),
    (Group::Tracing, "Distributed tracing"),
    (Group::Features, "Features"),
    (Group::Unsafe, "Unsafe feature"),
];

/// The headings of pintle's own options, each with its first option in the table.
const OWN_HEADINGS: &[(&str, &str)] = &[
    ("join", "Pintle's own: joining and healing"),
    ("backup-url", "Pintle's own: backups"),
    ("enable-console", "Pintle's own: console"),
    ("disk-stall-timeout", "Pintle's own: sick disks and damage"),
    ("request-memory-bytes", "Pintle's own: limits of clients"),
    ("audit-log", "Pintle's own: audit log and metrics"),
    ("quota-file", "Pintle's own: space and memory"),
];

/// Returns the listed options under their headings.
pub fn sections() -> Vec<(&'static str, Vec<&'static OptionRow>)> {
    let rows = |group| OPTIONS.iter().filter(move |row| row.group == group);
    let mut sections: Vec<(_, Vec<_>)> =
        HEADINGS.iter().map(|(group, heading)| (*heading, rows(*group).collect())).collect();
    for row in rows(Group::Extensions) {
        match OWN_HEADINGS.iter().find(|(first, _)| *first == row.name) {
            Some((_, heading)) => sections.push((heading, vec![row])),
            None => sections.last_mut().expect("there are headings").1.push(row),
        }
    }
    sections
}

/// Returns the list of all flags, which goes to standard output.
pub fn flag_list() -> String {
    flags_about("")
        + "\nUnsafe features can lose data or break consistency.\n\
           etcd does not know pintle's own options, and does not start with them.\n"
}

/// Returns the list of the flags that have a word in their name or heading.
pub fn flags_about(word: &str) -> String {
    let (mut text, word) = (String::new(), word.to_lowercase());
    for (heading, mut rows) in sections() {
        rows.retain(|row| row.name.contains(&word) || heading.to_lowercase().contains(&word));
        if !rows.is_empty() {
            push_line(&mut text, format_args!("\n{heading}:"));
        }
        for row in rows {
            push_line(&mut text, format_args!("  --{} '{}'", row.name, row.default));
            for help in row.help() {
                push_line(&mut text, format_args!("    {help}"));
            }
            if row.kind == ValueKind::Gates {
                push_feature_gates(&mut text);
            }
        }
    }
    text
}

fn push_feature_gates(text: &mut String) {
    for gate in FEATURE_GATES {
        let (name, stage, default) = (gate.name, gate.stage.as_str(), gate.default);
        push_line(text, format_args!("    {name}=true|false ({stage} - default={default})"));
    }
}

fn push_line(text: &mut String, text_of_line: std::fmt::Arguments<'_>) {
    writeln!(text, "{text_of_line}").expect("writing to a String cannot fail");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tables() -> String {
        let mut text = String::new();
        for (heading, rows) in sections() {
            let head = "| option | default | meaning |\n|---|---|---|";
            push_line(&mut text, format_args!("\n## {heading}\n\n{head}"));
            for row in rows {
                let mut help = Vec::from_iter(row.help()).join(" ");
                if row.kind == ValueKind::Gates {
                    let gates =
                        FEATURE_GATES.iter().map(|it| format!("`{}={}`", it.name, it.default));
                    help = format!("{help} {}.", Vec::from_iter(gates).join(", "));
                }
                match row.key() {
                    Some(key) if key == row.name => {}
                    Some(key) => help = format!("{help} Key: `{key}`."),
                    None => help += " Not in the config file.",
                }
                let default = Some(row.default).filter(|it| !it.is_empty());
                let default = default.map(|it| format!("`{it}`")).unwrap_or_default();
                let (name, help) = (row.name, help.replace('|', "\\|"));
                push_line(&mut text, format_args!("| `--{name}` | {default} | {help} |"));
            }
        }
        text
    }

    #[test]
    fn the_reference_in_the_manual_is_generated_from_the_table() {
        pintle_testkit::check_generated_page(
            "docs/reference/options.md",
            "pintle-config",
            &tables(),
        );
    }
}

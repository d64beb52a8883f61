//! `--check-config`: prints the effective options, or the errors in them, and exits.

use std::ffi::OsString;
use std::process::ExitCode;

use pintle_config::MemberConfig;
use pintle_config::check::{Warning, check};
use pintle_config::log_options;
use pintle_config::options::command_line::{Parsed, parse, unexpected_argument};
use pintle_config::options::environment::Notice;
use pintle_config::options::{
    Finding, Group, OPTIONS, OptionRow, Settings, Source, Value, ValueKind, loggable,
};
use pintle_config::sources::{QUOTED_VALUE, Sources};
use pintle_server::program::{certificate_problems, check_healing_files, file_problems};
use serde_json::{Map, json};

use crate::empty_start;
use crate::run::print;

/// Prints all options with their values, ignored settings and warnings; errors go to stderr.
pub(crate) fn run(
    flags: Settings,
    arguments: &[OsString],
    variables: &[(OsString, OsString)],
) -> ExitCode {
    let given_flags: Vec<_> =
        OPTIONS.iter().filter(|row| flags.source(row.name) == Source::Flag).collect();
    let old_flags: Vec<_> = flags.old.iter().map(|old| old.name.clone()).collect();
    let print = if flags.checks_as_json { print_json } else { print_text };
    let sources = Sources::read(flags, variables);
    let mut problems = problems(&sources, arguments);
    problems.extend(empty_start::check(&sources.settings, variables));
    let mut certificate_warnings = Vec::new();
    // A start goes on in spite of these problems.
    if let (true, Ok(config)) = (problems.is_empty(), MemberConfig::new(&sources.settings, None)) {
        problems.extend(check_healing_files(&config).into_iter().map(Finding::new));
        for problem in certificate_problems(&config) {
            match problem.is_error {
                true => problems.push(Finding::new(problem.text)),
                false => certificate_warnings.push(problem.text),
            }
        }
    }
    let mut ignored = ignored_settings(&sources);
    ignored.extend(unused_flags_and_variables(
        &sources.settings,
        &given_flags,
        old_flags,
        variables,
    ));
    let (harmless, warnings): (Vec<_>, Vec<_>) =
        check(&sources.settings).warnings.into_iter().partition(|warning| warning.is_harmless);
    let quoted_values = sources.notices.iter().filter_map(|notice| match notice {
        Notice::QuotedValue { name, value } => {
            Some(format!("{QUOTED_VALUE}: {name}={:?}", loggable(name, value)))
        }
        _ => None,
    });
    let warnings =
        quoted_values.chain(warnings.into_iter().map(text_of)).chain(certificate_warnings);
    let notes = harmless.into_iter().map(text_of).collect();
    print(&sources.settings, [ignored, warnings.collect(), notes], &problems);
    if problems.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn text_of(warning: Warning) -> String {
    let value = warning.field.map(|(_, value)| format!(": {value}")).unwrap_or_default();
    format!("{}{value}", warning.message)
}

fn shown_options() -> impl Iterator<Item = &'static OptionRow> {
    OPTIONS.iter().filter(|row| row.group != Group::Hidden)
}

fn print_text(
    settings: &Settings,
    [ignored, warnings, notes]: [Vec<String>; 3],
    problems: &[Finding],
) {
    let mut text = String::new();
    if problems.is_empty() {
        let (set, unset): (Vec<_>, Vec<_>) =
            shown_options().partition(|row| settings.source(row.name) != Source::Default);
        for (heading, rows) in [("Settings", set), ("Defaults", unset)] {
            let lines = rows.iter().map(|row| setting_line(settings, row));
            push_section(&mut text, heading, lines.collect());
        }
    }
    push_section(&mut text, "Ignored", ignored);
    push_section(&mut text, "Warnings", [warnings, notes].concat());
    print(&text);
    for problem in problems {
        eprintln!("{problem}");
    }
}

fn print_json(
    settings: &Settings,
    [ignored, warnings, notes]: [Vec<String>; 3],
    problems: &[Finding],
) {
    let values =
        shown_options().map(|it| (it.name.into(), effective_value(settings, it.name).into()));
    let problems = problems.iter().map(|problem| {
        let text = problem.clone().with_advice(None).to_string();
        json!({ "text": text, "advice": problem.advice, "unknown_flag": problem.unknown_flag })
    });
    let (values, problems) = (Map::from_iter(values), Vec::from_iter(problems));
    let report = json!({
        "settings": values,
        "ignored": ignored,
        "warnings": warnings,
        "notes": notes,
        "problems": problems,
    });
    print(&format!("{report}\n"));
}

fn push_section(text: &mut String, heading: &str, lines: Vec<String>) {
    if !lines.is_empty() {
        text.push_str(&format!("{heading}:\n  {}\n", lines.join("\n  ")));
    }
}

/// Returns an option with its value and the source of the value.
fn setting_line(settings: &Settings, row: &OptionRow) -> String {
    let old = settings.old.iter().filter(|old| old.applied_to == Some(row.name));
    let old: Vec<_> = old.map(|old| old.name.as_str()).collect();
    let place = match (settings.source(row.name), settings.line(row.name)) {
        _ if !old.is_empty() => format!("  (with {})", old.join(", ")),
        (Source::Default, _) => String::new(),
        (Source::Flag, _) => format!("  (--{})", row.name),
        (Source::Environment, _) => format!("  ({})", row.variable()),
        (Source::File, Some(number)) => format!("  (line {number})"),
        (Source::File, None) => "  (config file)".to_owned(),
    };
    format!("{}={}{place}", row.name, effective_value(settings, row.name))
}

/// Returns flags and variables that a config file overrides, and flags without effect.
fn unused_flags_and_variables(
    settings: &Settings,
    given_flags: &[&OptionRow],
    old_flags: Vec<String>,
    variables: &[(OsString, OsString)],
) -> Vec<String> {
    if settings.path.is_none() {
        let old = given_flags.iter().filter(|row| row.kind == ValueKind::Ignored);
        return old.map(|row| format!("--{}: it has no effect", row.name)).collect();
    }
    let flags = given_flags.iter().filter(|row| row.name != "config-file");
    let flags = flags.map(|row| format!("--{}", row.name)).chain(old_flags);
    let names = variables.iter().map(|(name, _)| name.display().to_string());
    let names = names.filter(|name| name.starts_with("ETCD_") && name != "ETCD_CONFIG_FILE");
    let used = match settings.source("max-cluster-version") {
        Source::Flag => "--max-cluster-version",
        Source::Environment => "ETCD_MAX_CLUSTER_VERSION",
        _ => "",
    };
    let unused = flags.chain(names).filter(|name| name != used);
    unused.map(|name| format!("{name}: overridden by the config file")).collect()
}

/// Returns all errors that can be found without starting the member.
fn problems(sources: &Sources, arguments: &[OsString]) -> Vec<Finding> {
    let settings = &sources.settings;
    if let Parsed::Settings(_, rest) = parse(arguments)
        && let Some(problem) = unexpected_argument(arguments, &rest)
    {
        // Flags after this argument were not parsed, so other errors could be misleading.
        return vec![problem];
    }
    let mut problems = check(settings).problems;
    problems.extend(sources.conflicts.iter().map(|variable| {
        let advice = format!("unset {variable}, or leave out the flag");
        Finding::new(format!("{variable} and its flag are both given")).with_advice(Some(advice))
    }));
    problems.extend(match log_options::read(settings) {
        Ok(log) => {
            pintle_logging::check_writable(&log).err().map(|error| Finding::new(error.to_string()))
        }
        Err(problem) => Some(problem),
    });
    problems.extend(startup_problems(settings));
    problems
}

/// Returns errors that a start finds when it opens its listeners and files.
pub(crate) fn startup_problems(settings: &Settings) -> Vec<Finding> {
    if !settings.problems.is_empty() {
        // Options with an invalid value have their default here, so the errors would be misleading.
        return Vec::new();
    }
    let config = match MemberConfig::new(settings, None) {
        Ok(config) => config,
        Err(error) => return vec![error],
    };
    let of_listeners = config.listen.check(&config.tls).err().map(|problem| problem.text);
    of_listeners.into_iter().chain(file_problems(&config)).map(Finding::new).collect()
}

fn ignored_settings(sources: &Sources) -> Vec<String> {
    let with_advice = |setting: String, advice: &Option<String>| match advice {
        Some(advice) => format!("{setting}: {advice}"),
        None => setting,
    };
    let variables = sources.notices.iter().filter_map(|notice| match notice {
        Notice::Special { key, .. } => Some(key.clone()),
        Notice::Unknown { variable, advice } => Some(with_advice(variable.clone(), advice)),
        Notice::Used { .. } | Notice::QuotedValue { .. } => None,
    });
    let keys = sources.settings.ignored.iter().map(|key| {
        let line = key.line.map(|line| format!(" (line {line})")).unwrap_or_default();
        with_advice(format!("{}{line}", key.text), &key.advice)
    });
    variables.chain(keys).collect()
}

/// Returns the value that the member would use, including values derived from other options.
fn effective_value(settings: &Settings, name: &str) -> String {
    let config = || MemberConfig::new(settings, None).ok();
    let computed = match name {
        "data-dir" => Some(pintle_config::data_dir(settings).display().to_string()),
        "initial-cluster" => config().map(|config| config.bootstrap.initial_cluster),
        "advertise-client-urls" => {
            config().map(|config| Value::Urls(config.advertise.client).to_string())
        }
        "auto-promote" => config().map(|config| config.healing.auto_promote.to_string()),
        _ => None,
    };
    computed.unwrap_or_else(|| loggable(name, &settings.value(name).to_string()))
}

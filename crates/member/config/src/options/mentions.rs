//! The options that the flags, variables and keys are meant to turn on, whether or not they do.
//!
//! A start compares these with the resulting settings, to find a protection that was dropped.

use std::ffi::OsString;

use pintle_cli::most_similar;

use super::advice::trim_quotes;
use super::yaml::WrittenKey;
use super::{OPTIONS, OptionRow, Settings, Source, ValueKind, environment, find};

/// A flag, variable or key whose value is neither empty nor false.
#[derive(Debug, Clone)]
pub(crate) struct Mention {
    /// The flag, variable or key as it was written.
    pub(crate) name: String,
    /// The option that it sets, or was probably meant to.
    pub(crate) option: &'static str,
    pub(crate) line: Option<u64>,
    /// The explanation for the case that the option has not got its value.
    pub(crate) reason: &'static str,
}

/// The name for the key `allowed-cn` of clients, which has no flag.
pub(crate) const CLIENT_ALLOWED_CN: &str = "client-cert-allowed-cn";

const UNKNOWN: &str = "no option has this name";
const MISPLACED: &str = "no option has this name in this place of the file";
const REPEATED: &str = "a repeated key or section replaces it";
const LATER_DOCUMENT: &str = "only the first YAML document of the file is read";
const SWALLOWED: &str = "it is read as the value of the flag before it, which has none";
const BESIDE_FILE: &str = "the config file replaces all flags and variables";

/// Old and likely names of options that are too different to count as misspellings.
const OTHER_NAMES: [(&str, &[&str]); 12] = [
    ("client-cert-auth", &["cert-auth"]),
    ("trusted-ca-file", &["ca-file", "trusted-ca", "client-trusted-ca-file"]),
    (CLIENT_ALLOWED_CN, &["allowed-cn"]),
    ("client-cert-allowed-hostname", &["allowed-hostname"]),
    ("client-crl-file", &["crl-file"]),
    ("peer-client-cert-auth", &["peer-cert-auth"]),
    ("peer-trusted-ca-file", &["peer-ca-file", "peer-trusted-ca", "peer-client-trusted-ca-file"]),
    ("peer-cert-allowed-cn", &["peer-allowed-cn", "peer-client-cert-allowed-cn"]),
    ("peer-cert-allowed-hostname", &["peer-allowed-hostname"]),
    ("peer-crl-file", &["peer-client-crl-file"]),
    ("backup-key-file", &["backup-key", "backup-keys", "backup-key-path"]),
    ("audit-log", &["audit-log-file", "audit-log-path"]),
];

/// The sections of a config file with TLS options, each with its side.
const TLS_SECTIONS: [(&str, &str); 4] = [
    ("client-transport-security", "client"),
    ("ClientTLSInfo", "client"),
    ("peer-transport-security", "peer"),
    ("PeerTLSInfo", "peer"),
];

/// Returns the mentions among flags that a config file replaces.
pub(crate) fn of_flags(flags: &Settings) -> impl Iterator<Item = Mention> {
    let is_given = |row: &&OptionRow| {
        flags.source(row.name) == Source::Flag
            && is_on(row.name, &flags.value(row.name).to_string())
    };
    OPTIONS.iter().filter(is_given).map(|row| Mention {
        name: format!("--{}", row.name),
        option: row.name,
        line: None,
        reason: BESIDE_FILE,
    })
}

/// Returns the flags that became the value of another one, as in `--name $UNSET --audit-log=x`.
pub(crate) fn of_swallowed_flags(flags: &Settings) -> Vec<Mention> {
    let mention = |row: &OptionRow| {
        let text = flags.value(row.name).to_string();
        let flag = text.strip_prefix('-')?.trim_prefix('-');
        let (name, value) = flag.split_once('=').unwrap_or((flag, "true"));
        let option = meant_option(&[name.to_owned()]).filter(|option| is_on(option, value))?;
        Some(Mention { name: format!("--{option}"), option, line: None, reason: SWALLOWED })
    };
    OPTIONS
        .iter()
        .filter(|row| flags.source(row.name) == Source::Flag)
        .filter_map(mention)
        .collect()
}

/// Returns the mentions among variables.
pub(crate) fn of_variables(variables: &[(OsString, OsString)], has_file: bool) -> Vec<Mention> {
    let reason = if has_file { BESIDE_FILE } else { UNKNOWN };
    let mention = |(name, value): &(OsString, OsString)| {
        let name = name.display().to_string();
        let option = meant_option(&[environment::option_name(&name)?])?;
        is_on(option, &value.to_string_lossy()).then_some(Mention {
            name,
            option,
            line: None,
            reason,
        })
    };
    variables.iter().filter_map(mention).collect()
}

/// Returns the mentions among the keys of a config file, which must be in the order of the file.
pub(super) fn of_keys(keys: &[WrittenKey]) -> Vec<Mention> {
    let mut mentions = Vec::new();
    // The side of the last section, while the keys after it may have lost their indentation.
    let mut open_side = None;
    for key in keys {
        let Some((last, sections)) = key.path.split_last() else { continue };
        let is_known = is_known_key(&key.path);
        if sections.is_empty() {
            open_side = side_of(last).or(open_side.filter(|_| !is_known));
        }
        let name = key.path.join(".");
        // The manual writes nested keys with dots, so some files do too.
        let mut parts = name.rsplit('.');
        let (leaf, side) = (parts.next().unwrap_or_default(), parts.find_map(side_of));
        let mut options = vec![match side {
            Some(side) => option_in_section(side, leaf),
            None => meant_option(std::slice::from_ref(&name)),
        }];
        if sections.is_empty() {
            options.extend(open_side.map(|side| option_in_section(side, leaf)));
            options.dedup();
        }
        let reason = match (key.is_in_first_document, is_known) {
            (false, _) => LATER_DOCUMENT,
            (true, true) => REPEATED,
            (true, false) => MISPLACED,
        };
        let mention = |option| Mention { name: name.clone(), option, line: Some(key.line), reason };
        let is_asked_for = |option: &&str| key.values.iter().any(|value| is_on(option, value));
        mentions.extend(options.into_iter().flatten().filter(is_asked_for).map(mention));
    }
    mentions
}

/// Returns whether a value would turn an option on. A path is no value for a switch, so a client's
/// `ETCD_CLIENT_CERT_PATH` is no misspelling of `ETCD_CLIENT_CERT_AUTH`.
fn is_on(option: &str, value: &str) -> bool {
    let value = trim_quotes(value).to_ascii_lowercase();
    match find(option).map(|row| row.kind) {
        Some(ValueKind::Bool) => matches!(value.as_str(), "true" | "t" | "1" | "yes" | "y" | "on"),
        _ => !matches!(value.as_str(), "" | "false" | "f" | "0" | "no" | "n" | "off"),
    }
}

fn is_known_key(path: &[String]) -> bool {
    let (key, known) = (path.join("."), super::config_file::known_keys());
    path.iter().all(|part| !part.contains('.'))
        && known.iter().any(|known| known.eq_ignore_ascii_case(&key))
}

fn side_of(section: &str) -> Option<&'static str> {
    most_similar(section, TLS_SECTIONS.into_iter())
}

fn option_in_section(side: &str, key: &str) -> Option<&'static str> {
    meant_option(&[format!("{side}-{key}"), format!("{side}-cert-{key}"), key.to_owned()])
}

/// Returns the option that has one of these names, or else a similar one. Letter case,
/// punctuation and the prefix of variables do not count.
fn meant_option(names: &[String]) -> Option<&'static str> {
    let letters = |name: &str| {
        let mut letters = name.to_ascii_lowercase();
        letters.retain(|letter| letter.is_ascii_alphanumeric());
        letters.trim_prefix("etcd").trim_prefix("experimental").to_owned()
    };
    let options = OPTIONS.iter().map(|row| row.name).chain([CLIENT_ALLOWED_CN]);
    let options: Vec<_> = options.map(|option| (letters(option), option)).collect();
    let exact = |name: &String| {
        let other = || OTHER_NAMES.iter().find(|row| row.1.iter().any(|it| letters(it) == *name));
        let own = options.iter().find(|(known, _)| known == name);
        own.map(|(_, option)| *option).or_else(|| other().map(|(option, _)| *option))
    };
    let similar = |name: &String| {
        let known = options.iter().map(|(known, option)| (known.as_str(), *option));
        // `client-ca-file` and `peer-url-file` are no misspellings of a revocation list.
        most_similar(name, known).filter(|option| !option.contains("crl") || name.contains("crl"))
    };
    let names: Vec<_> = names.iter().map(|name| letters(name)).collect();
    names.iter().find_map(exact).or_else(|| names.iter().find_map(similar))
}

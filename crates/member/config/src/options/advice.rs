//! Advice for options and values that do not exist.

use pintle_cli::most_similar;
use pintle_goformat::{GoDuration, parse_bool};

use super::feature_gates::FEATURE_GATES;
use super::removed::Replacement;
use super::secrets::HIDDEN;
use super::yaml::YamlDocument;
use super::{FileKey, Group, OPTIONS, OptionRow, Settings, Source, ValueKind, find, loggable};

/// Returns the replacement of an unknown option: its successor, or the option with the most similar
/// name.
pub(crate) fn for_option(name: &str, value: Option<&str>, source: Source) -> Option<String> {
    let name = name.trim_start_matches('\u{feff}').trim().to_ascii_lowercase().replace('_', "-");
    if let Some(replacement) = Replacement::of(&name) {
        return Some(replacement.advice(value, source));
    }
    if let Some(row) = name.strip_prefix("experimental-").and_then(find) {
        return Some(format!("use {}", setting_text(row, value, source)));
    }
    let known =
        OPTIONS.iter().filter(|row| row.group != Group::Hidden || row.name == "config-file");
    let row = find(&name).or_else(|| most_similar(&name, known.map(|row| (row.name, row))))?;
    let is_unknown_variable = source == Source::Environment && row.name != name;
    let value =
        value.map(|it| if is_unknown_variable { HIDDEN.into() } else { loggable(&name, it) });
    let value = value.as_deref();
    Some(match (source, row.file) {
        (Source::File, FileKey::None) => {
            format!("--{} has no key in the config file", row.name)
        }
        _ => format!("did you mean {}?", setting_text(row, value, source)),
    })
}

/// Returns the option with the most similar key in a config file, including keys in nested objects.
pub(crate) fn for_key(key: &str, value: &str) -> Option<String> {
    let keys: Vec<_> = OPTIONS.iter().filter_map(|row| Some((row.key()?, row))).collect();
    let row = most_similar(key, keys.iter().map(|(key, row)| (key.as_str(), *row)))?;
    Some(format!("did you mean {}?", setting_text(row, Some(&loggable(key, value)), Source::File)))
}

/// Returns a valid value to write instead of an invalid one.
pub(crate) fn for_value(row: &OptionRow, given: &str, source: Source) -> Option<String> {
    let text = match guess_value(row, given) {
        Some(value) => setting_text(row, Some(&value), source),
        None if known_words(row.name).is_empty() => expected_form(row.kind)?,
        None => known_words(row.name).join(" or "),
    };
    Some(format!("write {text}"))
}

/// Returns advice if the option's value is not one of its known words.
pub(crate) fn for_word(settings: &Settings, name: &str) -> Option<String> {
    let given = settings.value(name).to_string();
    if given.is_empty()
        || known_words(name).is_empty()
        || known_words(name).contains(&given.as_str())
    {
        return None;
    }
    for_value(find(name)?, &given, settings.source(name))
}

/// Returns the words that an option accepts, for options that are checked only after all are read.
fn known_words(name: &str) -> &'static [&'static str] {
    match name {
        "auto-compaction-mode" => &["periodic", "revision"],
        "initial-cluster-state" => &["new", "existing", "auto"],
        "log-format" => &["json", "console"],
        "log-level" => &["debug", "info", "warn", "error", "panic", "fatal"],
        "logger" => &["zap"],
        "tls-min-version" | "tls-max-version" => &["TLS1.2", "TLS1.3"],
        _ => &[],
    }
}

/// Removes white space and quotes around a text, which some tools leave in variables.
pub(crate) fn trim_quotes(text: &str) -> &str {
    let text = text.trim_matches(|letter: char| letter.is_whitespace() || letter == '\u{feff}');
    let quoted = |quote: char| text.strip_prefix(quote)?.strip_suffix(quote);
    quoted('"').or_else(|| quoted('\'')).unwrap_or(text)
}

impl Replacement {
    /// Returns what to write instead of the old option with this value.
    pub(super) fn advice(self, value: Option<&str>, source: Source) -> String {
        let option = |name: &str, value: Option<&str>| {
            let row = find(name).expect("tests check that all replacements are options");
            format!("use {}", setting_text(row, value, source))
        };
        match self {
            Replacement::Renamed(name) | Replacement::Similar(name) => option(name, value),
            Replacement::Setting(..) if value.and_then(parse_bool) == Some(false) => {
                "leave it out".to_owned()
            }
            Replacement::Setting(name, value) => option(name, Some(value)),
            Replacement::FeatureGate(gate) => {
                let on = value.map(trim_quotes).filter(|value| !value.is_empty()).unwrap_or("true");
                option("feature-gates", Some(&format!("{gate}={on}")))
            }
            Replacement::NoEffect(_, reason) => reason.to_owned(),
        }
    }
}

/// Formats an option and value as written on the command line, in the environment or in a config
/// file.
pub(crate) fn setting_text(row: &OptionRow, value: Option<&str>, source: Source) -> String {
    let value = value.map(|value| loggable(row.name, value));
    match (source, value.as_deref()) {
        (Source::Environment, value) => format!("{}={}", row.variable(), value.unwrap_or_default()),
        (Source::File, value) => file_setting(row, value.unwrap_or_default()),
        (_, Some(value)) => format!("--{}={value}", row.name),
        (_, None) => format!("--{}", row.name),
    }
}

fn file_setting(row: &OptionRow, value: &str) -> String {
    let (mut value, mut note) = (value.to_owned(), String::new());
    let is_list = matches!(row.kind, ValueKind::Names | ValueKind::List | ValueKind::Paths);
    if row.kind == ValueKind::Duration {
        if let Ok(duration) = GoDuration::parse(&value) {
            (value, note) = (duration.0.to_string(), format!(" ({value} in nanoseconds)"));
        }
    } else if is_list && row.file != FileKey::CommaSeparated {
        value = format!("[{}]", value.trim_matches(['[', ']']));
    } else if !matches!(row.kind, ValueKind::Bool | ValueKind::Uint(_) | ValueKind::Int)
        && !is_yaml_string(&value)
    {
        // A string of JSON is also one of YAML.
        value = serde_json::Value::from(value).to_string();
    }
    let (last, objects) = match row.file {
        FileKey::Path([objects @ .., last]) => (*last, objects),
        _ => (row.name, &[][..]),
    };
    let mut text = format!("{last}: {value}");
    for object in objects.iter().rev() {
        text = format!("{object}: {{{text}}}");
    }
    text + &note
}

/// Returns whether YAML reads an unquoted text as a string.
fn is_yaml_string(value: &str) -> bool {
    let document = YamlDocument::parse(&format!("key: {value}"));
    document.is_ok_and(|document| document.values.get("key").is_some_and(|key| key == value))
}

/// Returns the valid value that was probably meant.
fn guess_value(row: &OptionRow, given: &str) -> Option<String> {
    let given = trim_quotes(given);
    let words = known_words(row.name);
    if !words.is_empty() {
        return most_similar(given, words.iter().map(|word| (*word, (*word).to_owned())));
    }
    let guess = match row.kind {
        ValueKind::Bool => match given.to_ascii_lowercase().as_str() {
            "yes" | "y" | "on" | "true" => Some("true".to_owned()),
            "no" | "n" | "off" | "false" => Some("false".to_owned()),
            _ => None,
        },
        ValueKind::Uint(_) | ValueKind::Int => convert_unit(row.name, given),
        ValueKind::Urls | ValueKind::Origins => {
            let port = if row.name.contains("peer") { "2380" } else { "2379" };
            let urls: Vec<_> = given.split(',').map(|url| complete_url(url, port)).collect();
            Some(urls.join(","))
        }
        ValueKind::OneOf(words) | ValueKind::SomeOf(words) => {
            most_similar(given, words.iter().map(|word| (*word, (*word).to_owned())))
        }
        ValueKind::Gates => Some(correct_gates(given)),
        _ => None,
    };
    let reads = |text: &String| row.kind.read(text, &row.default_value()).is_ok();
    [Some(given.to_owned()), guess]
        .into_iter()
        .flatten()
        .find(|text| !text.is_empty() && reads(text))
}

/// Converts a duration or size to a number in the option's unit.
fn convert_unit(name: &str, given: &str) -> Option<String> {
    let unit = match name {
        "heartbeat-interval" | "election-timeout" => 1_000_000,
        "auth-token-ttl" => 1_000_000_000,
        _ if name.ends_with("-bytes") => {
            let digits = given.trim_end_matches(|letter: char| !letter.is_ascii_digit());
            let shift = match given[digits.len()..].trim().to_ascii_lowercase().as_str() {
                "k" | "kb" | "ki" | "kib" => 10,
                "m" | "mb" | "mi" | "mib" => 20,
                "g" | "gb" | "gi" | "gib" => 30,
                _ => return None,
            };
            return Some(digits.parse::<u64>().ok()?.checked_mul(1 << shift)?.to_string());
        }
        _ => return None,
    };
    let duration = GoDuration::parse(given).ok()?.0;
    (duration >= unit).then(|| (duration / unit).to_string())
}

fn complete_url(url: &str, port: &str) -> String {
    let url = url.trim().trim_end_matches('/');
    let url = if url.contains("://") { url.to_owned() } else { format!("http://{url}") };
    match pintle_net::Url::parse(&url) {
        Err(pintle_net::UrlError::NoPort(_)) => format!("{url}:{port}"),
        _ => url,
    }
}

fn correct_gates(given: &str) -> String {
    let gates = given.split(',').filter(|gate| !gate.trim().is_empty()).map(|gate| {
        let (name, value) = gate.split_once('=').unwrap_or((gate, "true"));
        let known = FEATURE_GATES.iter().map(|gate| (gate.name, gate.name));
        let name = most_similar(name.trim(), known).unwrap_or(name.trim());
        format!("{name}={}", value.trim().to_ascii_lowercase())
    });
    gates.collect::<Vec<_>>().join(",")
}

/// Returns a general description of valid values.
fn expected_form(kind: ValueKind) -> Option<String> {
    Some(match kind {
        ValueKind::Bool => "true or false".to_owned(),
        ValueKind::Uint(_) | ValueKind::Int => "a whole number".to_owned(),
        ValueKind::Duration => "a number with its unit, such as 5s or 100ms".to_owned(),
        ValueKind::Time(_) => "a number with its unit, such as 500ms, 90s, 12h or 7d".to_owned(),
        ValueKind::Size | ValueKind::SignedSize => "a size such as 64MiB or 1.5GB".to_owned(),
        ValueKind::Urls | ValueKind::Origins => "URLs such as http://127.0.0.1:2379".to_owned(),
        ValueKind::OneOf(words) | ValueKind::SomeOf(words) => words.join(" or "),
        ValueKind::Gates => "gates such as InitialCorruptCheck=true".to_owned(),
        _ => return None,
    })
}

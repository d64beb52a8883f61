//! Options from a config file in YAML or JSON.
//!
//! A config file replaces all flags and variables. Unknown keys are ignored with a warning, so that
//! files for other versions can be loaded. Keys match in any letter case, as in Go's decoder.

use std::borrow::Cow;

use pintle_goformat::{FileText, GoDuration, InvalidText};
use serde_json::{Map, Value as Json};

use super::old_settings::OldSetting;
use super::removed::Replacement;
use super::yaml::YamlDocument;
use super::{
    ClientCertSettings, FileKey, Finding, Group, OPTIONS, OptionRow, Settings, Source, Value,
    ValueKind, advice, mentions,
};

/// Reads the contents of a config file.
pub fn read(bytes: &[u8]) -> Settings {
    match decode(bytes) {
        Ok(text) => parse(&text),
        Err(problem) => {
            let mut settings = Settings::defaults();
            settings.problems.push(problem);
            settings
        }
    }
}

/// Returns the text of a file. The error shows the first invalid line, because its option would
/// have a wrong value.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Finding> {
    let file = FileText::decode(bytes);
    if let Err(InvalidText { line }) = file.valid() {
        let shown = file.text.lines().nth(line - 1).unwrap_or_default();
        return Err(decode_error(line, &format!("invalid characters: {shown:?}")));
    }
    match file.text.lines().position(|line| line.contains('\0')) {
        Some(before) => Err(decode_error(before + 1, "a zero byte")),
        None => Ok(file.text),
    }
}

fn decode_error(line: usize, reason: &str) -> Finding {
    Finding::new(format!("error converting YAML to JSON: yaml: line {line}: {reason}"))
        .at_line(u64::try_from(line).ok())
        .with_advice(Some("save the file as UTF-8".to_owned()))
}

/// Parses a config file. Errors are in [`Settings::problems`].
pub fn parse(text: &str) -> Settings {
    let mut settings = Settings::defaults();
    let document = match YamlDocument::parse(text) {
        Ok(document) => document,
        Err(problem) => {
            settings.problems.push(problem);
            return settings;
        }
    };
    settings.file_keys = document.values.keys().cloned().collect();
    for (key, group, go_type) in OBJECTS {
        if let Err(text) = check_object(&document.values, key, group, go_type) {
            let line = document.locations.get(&key.to_ascii_lowercase()).map(|it| it.line);
            settings.problems.push(Finding::new(text).at_line(line));
        }
    }
    for row in OPTIONS {
        let Some((key, json)) = find_value(&document.values, row) else { continue };
        let location = document.locations.get(&key.to_ascii_lowercase());
        settings.set_line(row, location.map(|location| location.line));
        match parse_value(row, &key, json, settings.value(row.name)) {
            Ok(Some(value)) => settings.set_value(row, value, Source::File),
            Ok(None) => {}
            Err(text) => {
                let given = location.and_then(|location| location.flag_value.as_deref());
                let advice = given.and_then(|given| advice::for_value(row, given, Source::File));
                settings.reject(row, Finding::new(text).with_advice(advice));
            }
        }
    }
    match parse_client_cert_settings(&document.values) {
        Ok(certs) => settings.client_cert_settings = certs,
        Err((key, text)) => {
            let line = document
                .locations
                .get(&format!("{CLIENT_TLS}.{key}"))
                .map(|location| location.line);
            settings.problems.push(Finding::new(text).at_line(line));
        }
    }
    settings.problems.extend(super::tls_info_keys::problems(&document));
    settings.problems.sort_by_key(|problem| problem.line);
    settings.old =
        document.locations.keys().filter_map(|key| old_setting(&document, key)).collect();
    settings.ignored = ignored_keys(&document, &settings.old);
    settings.mentions = mentions::of_keys(&document.written);
    apply_file_defaults(&mut settings);
    settings
}

/// Reads a key of an older version. With an invalid value it is unknown, as in etcd 3.7.
fn old_setting(document: &YamlDocument, key: &str) -> Option<OldSetting> {
    let (replacement, location) = (Replacement::of_key(key)?, document.locations.get(key)?);
    let json = get_ignoring_case(&document.values, key)?;
    let given = match (replacement.kind()?, json.as_bool(), integer(json)) {
        (ValueKind::Bool, Some(on), _) => on.to_string(),
        (ValueKind::Duration, _, Some(number)) => format!("{number}ns"),
        (ValueKind::Uint(_) | ValueKind::Int, _, Some(number)) => number.to_string(),
        _ => location.flag_value.clone().filter(|given| !given.is_empty())?,
    };
    let mut old = OldSetting::read(key.into(), replacement, given.as_ref(), Source::File).ok()?;
    old.line = Some(location.line);
    Some(old)
}

/// Returns the keys of all options, with dots between those of nested objects.
pub(super) fn known_keys() -> Vec<String> {
    let mut known: Vec<String> = OPTIONS.iter().filter_map(OptionRow::key).collect();
    known.extend(CLIENT_CERT_KEYS.map(|key| format!("{CLIENT_TLS}.{key}")));
    known
}

/// Returns the keys that have a value but no option, sorted by line.
fn ignored_keys(document: &YamlDocument, old: &[OldSetting]) -> Vec<Finding> {
    let mut known = known_keys();
    known.extend(old.iter().map(|old| old.name.clone()));
    let mut findings = Vec::new();
    for (key, location) in &document.locations {
        let Some(given) = location.flag_value.as_deref().filter(|given| !given.is_empty()) else {
            continue;
        };
        if known.iter().any(|it| it.eq_ignore_ascii_case(key)) {
            continue;
        }
        let name = match key.split_once('.') {
            Some(("peer-transport-security", name)) => format!("peer-{name}"),
            Some((_, name)) => name.to_owned(),
            None => key.clone(),
        };
        let advice = advice::for_option(&name, Some(given), Source::File)
            .or_else(|| advice::for_key(key, given));
        findings.push(Finding::new(key).at_line(Some(location.line)).with_advice(advice));
    }
    findings.sort_by_key(|finding| finding.line);
    findings
}

const CLIENT_TLS: &str = "client-transport-security";
/// Keys of [`CLIENT_TLS`] without a flag.
const CLIENT_CERT_KEYS: [&str; 2] = ["allowed-cn", "skip-client-san-verification"];

/// Parses the client certificate settings that have no flag. An error comes with its key.
fn parse_client_cert_settings(
    document: &Map<String, Json>,
) -> Result<ClientCertSettings, (&'static str, String)> {
    let Some(Json::Object(object)) = get_ignoring_case(document, CLIENT_TLS) else {
        return Ok(ClientCertSettings::default());
    };
    let wrong = |key: &'static str, json: &Json, wanted: &str| {
        let field = format!("securityConfig.configJSON.{CLIENT_TLS}.{key}");
        (key, type_error(json, &field, wanted))
    };
    let allowed_cns = match get_ignoring_case(object, "allowed-cn") {
        None | Some(Json::Null) => Vec::new(),
        Some(json) => {
            let texts = json.as_array().and_then(|items| {
                items.iter().map(|item| Some(item.as_str()?.to_owned())).collect::<Option<_>>()
            });
            texts.ok_or_else(|| wrong("allowed-cn", json, "[]string"))?
        }
    };
    let key = "skip-client-san-verification";
    let skip_san = match get_ignoring_case(object, key) {
        None | Some(Json::Null) => false,
        Some(json) => json.as_bool().ok_or_else(|| wrong(key, json, "bool"))?,
    };
    Ok(ClientCertSettings { allowed_cns, skip_san })
}

/// Returns the error text of Go's decoder for a value of the wrong type.
fn type_error(json: &Json, field: &str, wanted: &str) -> String {
    format!(
        "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {} into Go struct \
         field {field} of type {wanted}",
        json_type_name(json, wanted)
    )
}

/// Replaces empty values that are valid only in a config file.
fn apply_file_defaults(settings: &mut Settings) {
    let empty = Value::Text(String::new());
    for row in OPTIONS {
        match row.name {
            "self-signed-cert-validity" if settings.uint(row.name) == 0 => {
                settings.set_value(row, Value::Uint(1), Source::File);
            }
            "initial-cluster-state" if *settings.value(row.name) == empty => {
                settings.set_value(row, Value::Text("new".to_owned()), Source::File);
            }
            _ => {}
        }
    }
}

/// Keys that hold objects, with the Go struct that contains them and their Go type.
const OBJECTS: [(&str, &str, &str); 6] = [
    ("ClientTLSInfo", "Config", "transport.TLSInfo"),
    ("PeerTLSInfo", "Config", "transport.TLSInfo"),
    (CLIENT_TLS, "configJSON", "embed.securityConfig"),
    ("peer-transport-security", "configJSON", "embed.securityConfig"),
    ("socket-options", "Config", "transport.SocketOpts"),
    ("discovery-config", "Config", "v3discovery.DiscoveryConfig"),
];

fn check_object(
    document: &Map<String, Json>,
    key: &str,
    group: &str,
    go_type: &str,
) -> Result<(), String> {
    match get_ignoring_case(document, key) {
        None | Some(Json::Null | Json::Object(_)) => Ok(()),
        Some(other) => Err(type_error(other, &format!("configYAML.{group}.{key}"), go_type)),
    }
}

/// Returns the value of an option, with its full key.
fn find_value<'a>(document: &'a Map<String, Json>, row: &OptionRow) -> Option<(String, &'a Json)> {
    let path = match &row.file {
        FileKey::FlagName | FileKey::CommaSeparated => std::slice::from_ref(&row.name),
        FileKey::Path(path) => path,
        FileKey::None => return None,
    };
    let (last, objects) = path.split_last()?;
    let mut location = document;
    for object in objects {
        location = get_ignoring_case(location, object)?.as_object()?;
    }
    get_ignoring_case(location, last).map(|value| (path.join("."), value))
}

/// Returns the value of a key in any letter case, as Go's decoder does.
pub(crate) fn get_ignoring_case<'a>(map: &'a Map<String, Json>, key: &str) -> Option<&'a Json> {
    let same_word = || map.iter().find(|(name, _)| name.eq_ignore_ascii_case(key));
    map.get(key).or_else(|| same_word().map(|found| found.1))
}

/// Parses a value. Returns `None` if the default stays.
fn parse_value(
    row: &OptionRow,
    key: &str,
    json: &Json,
    current: &Value,
) -> Result<Option<Value>, String> {
    if json.is_null() {
        return Ok(None);
    }
    let is_own = row.group == Group::Extensions;
    let wrong = || match is_own {
        true => format!("{key} cannot be this {}", json_type_name(json, "")),
        false => type_error(json, &go_field(row, key), go_type(row.kind)),
    };
    let is_list = row.file != FileKey::CommaSeparated || is_own && json.is_array();
    let value = match row.kind {
        ValueKind::Time(_) | ValueKind::Size | ValueKind::SignedSize => {
            parse_with_unit(row.kind, json, current)
                .map_err(|reason| format!("invalid value {json} for {key}: {reason}"))?
        }
        ValueKind::Bool => Value::Bool(json.as_bool().ok_or_else(wrong)?),
        ValueKind::Uint(bits) => {
            let number = integer(json).and_then(|number| u64::try_from(number).ok());
            let number = number.filter(|number| bits == 64 || number >> bits == 0);
            Value::Uint(number.ok_or_else(wrong)?)
        }
        ValueKind::Int => Value::Int(signed(json).ok_or_else(wrong)?),
        ValueKind::Duration => Value::Duration(GoDuration(signed(json).ok_or_else(wrong)?)),
        ValueKind::Paths => {
            let items = json.as_array().ok_or_else(wrong)?;
            Value::Paths(
                items
                    .iter()
                    .map(|item| Some(item.as_str()?.into()))
                    .collect::<Option<_>>()
                    .ok_or_else(wrong)?,
            )
        }
        ValueKind::Names | ValueKind::List if is_list => {
            let items = json.as_array().ok_or_else(wrong)?;
            let items = items.iter().map(|item| Some(item.as_str()?.to_owned()));
            Value::List(items.collect::<Option<_>>().ok_or_else(wrong)?)
        }
        // YAML reads `3.6` as a number.
        _ if row.name == "max-cluster-version" && json.is_number() => Value::Text(json.to_string()),
        // Words are checked later with the other options, to report errors in etcd's order.
        ValueKind::OneOf(_) | ValueKind::SomeOf(_) | ValueKind::Text => {
            Value::Text(json.as_str().ok_or_else(wrong)?.to_owned())
        }
        ValueKind::Path => Value::Path(json.as_str().ok_or_else(wrong)?.into()),
        ValueKind::Ignored => return Ok(None),
        ValueKind::Urls
        | ValueKind::Origins
        | ValueKind::Gates
        | ValueKind::Names
        | ValueKind::List => {
            let text = json.as_str().ok_or_else(wrong)?;
            if text.is_empty() {
                return Ok(None);
            }
            row.kind.read(text, current).map_err(|reason| match row.kind {
                ValueKind::Urls => format!("unexpected error setting up {key}: {reason}"),
                _ => reason,
            })?
        }
    };
    // The value is ignored; only its type is checked.
    let is_only_checked = matches!(row.kind, ValueKind::SomeOf(_));
    Ok((!is_only_checked).then_some(value))
}

/// Parses a time or a size. A number without a unit is one of nanoseconds or bytes.
fn parse_with_unit(kind: ValueKind, json: &Json, current: &Value) -> Result<Value, String> {
    let text = match (kind, integer(json)) {
        (ValueKind::Time(least), Some(number)) => {
            if number > 0 && number.unsigned_abs() < least.as_nanos() {
                return Err("without a unit, these would be nanoseconds".to_owned());
            }
            format!("{number}ns")
        }
        (_, Some(number)) => number.to_string(),
        (_, None) => json.as_str().unwrap_or_default().to_owned(),
    };
    kind.read(&text, current)
}

/// Returns a whole number, which may be written as `1e9` or `5.0`.
fn integer(json: &Json) -> Option<i128> {
    let whole = |number: &f64| number.fract() == 0.0 && number.abs() < 1e19;
    let number = json.as_number()?;
    number.as_i128().or_else(|| number.as_f64().filter(whole).map(|number| number as i128))
}

fn signed(json: &Json) -> Option<i64> {
    i64::try_from(integer(json)?).ok()
}

/// Numeric Go types.
const NUMBERS: &[&str] = &["uint", "uint32", "int", "time.Duration"];

/// Returns the name that Go's decoder has for a value's type, with the number itself if a number is
/// wanted.
pub(crate) fn json_type_name(json: &Json, wanted: &str) -> String {
    match json {
        Json::Null => "null".to_owned(),
        Json::Bool(_) => "bool".to_owned(),
        Json::Number(number) if NUMBERS.contains(&wanted) => {
            format!("number {number}")
        }
        Json::Number(_) => "number".to_owned(),
        Json::String(_) => "string".to_owned(),
        Json::Array(_) => "array".to_owned(),
        Json::Object(_) => "object".to_owned(),
    }
}

/// Returns the struct field that Go's decoder names for a key.
fn go_field(row: &OptionRow, key: &str) -> String {
    let translated = matches!(row.kind, ValueKind::Urls | ValueKind::Origins | ValueKind::Gates)
        && row.name != "listen-metrics-urls";
    match key.split('.').collect::<Vec<_>>()[..] {
        ["client-transport-security" | "peer-transport-security", _] => {
            format!("securityConfig.configJSON.{key}")
        }
        ["ClientTLSInfo" | "PeerTLSInfo", _] => format!("TLSInfo.Config.{key}"),
        ["socket-options", _] => format!("SocketOpts.Config.{key}"),
        ["discovery-config", _] => format!("DiscoveryConfig.Config.{key}"),
        ["discovery-config", _, _] => format!("ConfigSpec.Config.{key}"),
        ["discovery-config", _, "secure", _] => format!("SecureConfig.Config.{key}"),
        ["discovery-config", ..] => format!("AuthConfig.Config.{key}"),
        _ if translated || row.file == FileKey::CommaSeparated => {
            format!("configYAML.configJSON.{key}")
        }
        _ => format!("configYAML.Config.{key}"),
    }
}

fn go_type(kind: ValueKind) -> &'static str {
    match kind {
        ValueKind::Bool => "bool",
        ValueKind::Uint(32) => "uint32",
        ValueKind::Uint(_) => "uint",
        ValueKind::Int => "int",
        ValueKind::Duration => "time.Duration",
        ValueKind::Names | ValueKind::List | ValueKind::Paths => "[]string",
        _ => "string",
    }
}

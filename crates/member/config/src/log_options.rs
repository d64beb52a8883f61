//! The logging options, checked in etcd's order.

use std::ffi::OsString;

use pintle_goformat::quoted;
use pintle_logging::{Format, JOURNAL, Level, LogConfig, Rotation};
use serde_json::error::Category;
use serde_json::{Map, Value as Json};

use crate::options::config_file::{get_ignoring_case, json_type_name};
use crate::options::{Finding, Settings, advice};

/// Reads the options; the error texts are etcd's.
pub fn read(settings: &Settings) -> Result<LogConfig, Finding> {
    read_all(settings).map_err(|(name, text)| {
        let advice = advice::for_word(settings, name);
        Finding::new(text).at_line(settings.line(name)).with_advice(advice)
    })
}

/// Reads the options. An error comes with the name of the option.
fn read_all(settings: &Settings) -> Result<LogConfig, (&'static str, String)> {
    match settings.text("logger").as_str() {
        "zap" | "capnslog" => {}
        other => return Err(("logger", format!("unknown logger option {other:?}"))),
    }
    let mut outputs = settings.paths("log-outputs");
    if outputs.is_empty() {
        outputs.push("default".into());
    }
    check_outputs(&outputs).map_err(|error| ("log-outputs", error))?;
    let rotate = settings.flag("enable-log-rotation");
    let json = settings.text("log-rotation-config-json");
    let rotation = rotate.then(|| rotation(&outputs, &json)).transpose();
    let rotation = rotation.map_err(|error| ("log-rotation-config-json", error))?;
    let level = settings.text("log-level");
    let level = Level::parse(&level)
        .ok_or_else(|| ("log-level", format!("unrecognized level: {level:?}")))?;
    let format = match settings.text("log-format").as_str() {
        "json" | "" => Format::Json,
        "console" => Format::Console,
        other => {
            let text = format!("unknown log format: {other}, supported values json, console");
            return Err(("log-format", text));
        }
    };
    Ok(LogConfig { level, format, outputs, rotation })
}

fn check_outputs(outputs: &[OsString]) -> Result<(), String> {
    let has = |name: &str| outputs.iter().any(|output| output == name);
    if outputs.len() > 1 && has("default") {
        return Err("multi logoutput for \"default\" is not supported yet".to_owned());
    }
    if outputs.len() > 1 && has(JOURNAL) {
        let outputs = outputs.iter().map(|output| quoted(output));
        let outputs = outputs.collect::<Vec<_>>().join(" ");
        return Err(format!(
            "running with systemd/journal but other '--log-outputs' values ([{outputs}]) are \
             configured with 'default'; override 'default' value with something else"
        ));
    }
    Ok(())
}

fn rotation(outputs: &[OsString], json: &str) -> Result<Rotation, String> {
    let is_file =
        |output: &&OsString| !matches!(output.to_str(), Some("default" | "stderr" | "stdout"));
    let files = outputs.iter().filter(is_file).count();
    if files > 1 || (files == 0 && outputs.len() == 1) {
        return Err("--log-outputs requires a single file path when --log-rotate-config-json is \
                    defined"
            .to_owned());
    }
    parse_rotation(json)
}

/// Parses the JSON value of `--log-rotation-config-json`.
pub(crate) fn parse_rotation(json: &str) -> Result<Rotation, String> {
    let given: Json = serde_json::from_str(json).map_err(|error| {
        let reason = match error.classify() {
            Category::Eof => "unexpected end of JSON input".to_owned(),
            _ => error.to_string(),
        };
        format!("improperly formatted log rotation config: {reason}")
    })?;
    let given = match given {
        Json::Object(given) => given,
        Json::Null => Map::new(),
        other => {
            let found = json_type_name(&other, "");
            return Err(format!(
                "invalid log rotation config: json: cannot unmarshal {found} into Go value of \
                     type embed.logRotationConfig"
            ));
        }
    };
    Ok(Rotation {
        max_size_megabytes: non_negative(&given, "maxsize")?,
        max_age_days: non_negative(&given, "maxage")?,
        max_backups: usize::try_from(non_negative(&given, "maxbackups")?).unwrap_or(usize::MAX),
        local_time: boolean(&given, "localtime")?,
        compress: boolean(&given, "compress")?,
    })
}

/// Returns a number of the object. Negative ones count as 0, as in the lumberjack library.
fn non_negative(object: &Map<String, Json>, key: &str) -> Result<u64, String> {
    match get_ignoring_case(object, key) {
        None | Some(Json::Null) => Ok(0),
        Some(value) => {
            let number = value.as_i64().ok_or_else(|| type_error(value, key, "int"))?;
            Ok(u64::try_from(number).unwrap_or(0))
        }
    }
}

fn boolean(object: &Map<String, Json>, key: &str) -> Result<bool, String> {
    match get_ignoring_case(object, key) {
        None | Some(Json::Null) => Ok(false),
        Some(value) => value.as_bool().ok_or_else(|| type_error(value, key, "bool")),
    }
}

fn type_error(value: &Json, key: &str, wanted: &str) -> String {
    let found = json_type_name(value, wanted);
    format!(
        "invalid log rotation config: json: cannot unmarshal {found} into Go struct field \
         logRotationConfig.Logger.{key} of type {wanted}"
    )
}

#[cfg(test)]
mod tests;

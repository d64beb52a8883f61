//! The YAML of a config file: its values, with the line and original text of each.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value as Json};
use serde_saphyr::Spanned;
use serde_saphyr::options::{DuplicateKeyPolicy, NonFiniteFloatPolicy};

use super::Finding;

/// The keys and values of a config file.
#[derive(Debug, Default)]
pub(super) struct YamlDocument {
    pub(super) values: Map<String, Json>,
    /// By key in lower case, with dots between the keys of nested objects.
    pub(super) locations: BTreeMap<String, KeyLocation>,
    /// All keys in the order of the file, also repeated ones and those of later documents.
    pub(super) written: Vec<WrittenKey>,
}

/// A key as it stands in the file.
#[derive(Debug)]
pub(super) struct WrittenKey {
    /// The keys of the objects around it, and its own.
    pub(super) path: Vec<String>,
    pub(super) line: u64,
    /// Its value, or the items of its list. An object or a missing value has none.
    pub(super) values: Vec<String>,
    pub(super) is_in_first_document: bool,
}

/// The line of a key, and its value.
#[derive(Debug)]
pub(super) struct KeyLocation {
    pub(super) line: u64,
    /// The value as a flag would take it; `None` for objects and missing values.
    pub(super) flag_value: Option<String>,
}

impl YamlDocument {
    pub(super) fn parse(text: &str) -> Result<YamlDocument, Finding> {
        let options = serde_saphyr::options! {
            duplicate_keys: DuplicateKeyPolicy::LastWins,
            legacy_octal_numbers: true,
            with_snippet: false,
            non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        };
        let documents: Vec<YamlNode> = serde_saphyr::from_str_multiple_with_options(text, options)
            .map_err(|error| {
                let line = error.location().map(|location| location.line());
                Finding::new(format!("error converting YAML to JSON: yaml: {error}")).at_line(line)
            })?;
        let mut document = YamlDocument::default();
        for (number, root) in documents.iter().enumerate() {
            document.record_keys(root, &[], number == 0);
        }
        let Some(root) = documents.into_iter().next() else { return Ok(document) };
        let line = root.line;
        match document.convert(root, text, "")? {
            Json::Object(values) => document.values = values,
            Json::Null => {}
            other => {
                let found = super::config_file::json_type_name(&other, "");
                return Err(Finding::new(format!(
                    "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal {found} \
                     into Go value of type embed.configYAML"
                ))
                .at_line(Some(line))
                .with_advice(Some("write one option per line, as name: value".to_owned())));
            }
        }
        Ok(document)
    }

    fn record_keys(&mut self, node: &YamlNode, path: &[String], is_in_first_document: bool) {
        let YamlValue::Map(entries) = &node.value else { return };
        for (key, value) in entries {
            let path = [path, std::slice::from_ref(&key.value)].concat();
            let (line, values) = (key.referenced.line(), value.value.texts());
            self.written.push(WrittenKey {
                path: path.clone(),
                line,
                values,
                is_in_first_document,
            });
            self.record_keys(value, &path, is_in_first_document);
        }
    }

    /// Converts a node to JSON and records the locations of its keys.
    fn convert(&mut self, node: YamlNode, text: &str, path: &str) -> Result<Json, Finding> {
        let before = text.get(..node.span.start).unwrap_or_default().trim_end_matches(' ');
        let has_string_tag = before.ends_with("!str") || before.ends_with('!');
        let raw = text.get(node.span).unwrap_or_default();
        match node.value {
            YamlValue::Scalar(Json::Bool(_) | Json::Number(_)) | YamlValue::Float(_)
                if has_string_tag =>
            {
                Ok(raw.into())
            }
            YamlValue::Scalar(Json::Bool(_)) if !has_yaml_letter_case(raw) => Ok(raw.into()),
            YamlValue::Scalar(Json::String(_)) if has_leading_zero(raw) && !has_string_tag => {
                inexact_integer_json(raw, node.line)
            }
            YamlValue::LargeInteger => inexact_integer_json(raw, node.line),
            YamlValue::Scalar(scalar) => Ok(scalar),
            YamlValue::Float(float) => float_json(float, raw, node.line),
            YamlValue::List(items) => {
                let items = items.into_iter().map(|item| self.convert(item, text, path));
                Ok(Json::Array(items.collect::<Result<_, _>>()?))
            }
            YamlValue::Map(entries) => {
                let mut map = Map::new();
                for (key, value) in entries {
                    let line = key.referenced.line();
                    let inner = match path {
                        "" => key.value.to_ascii_lowercase(),
                        path => format!("{path}.{}", key.value.to_ascii_lowercase()),
                    };
                    let raw = text.get(value.span.clone()).unwrap_or_default();
                    let json = self.convert(value, text, &inner)?;
                    self.locations
                        .insert(inner, KeyLocation { line, flag_value: as_flag_value(&json, raw) });
                    map.insert(key.value, json);
                }
                Ok(Json::Object(map))
            }
        }
    }
}

fn as_flag_value(json: &Json, raw: &str) -> Option<String> {
    match json {
        Json::String(text) => Some(text.clone()),
        Json::Array(items) => {
            let items = items.iter().map(|item| as_flag_value(item, &item.to_string()));
            Some(items.collect::<Option<Vec<_>>>()?.join(","))
        }
        Json::Object(_) | Json::Null => None,
        Json::Bool(_) | Json::Number(_) => Some(raw.to_owned()),
    }
}

/// Returns whether a word is written like `yes`, `Yes` or `YES`. Go reads other forms, such as
/// `yEs`, as strings.
fn has_yaml_letter_case(word: &str) -> bool {
    let rest = word.get(1..).unwrap_or_default();
    word == word.to_ascii_uppercase() || rest == rest.to_ascii_lowercase()
}

/// Returns whether a word is an integer that begins with a zero.
fn has_leading_zero(word: &str) -> bool {
    let digits = word.trim_prefix(['+', '-']);
    digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit())
}

/// Converts an integer that needs more than 64 bits, or that looks octal but is not, such as `08`.
/// Go reads it as a floating-point number if it can.
fn inexact_integer_json(raw: &str, line: u64) -> Result<Json, Finding> {
    raw.parse().map_or_else(|_| Ok(raw.into()), |float| float_json(float, raw, line))
}

/// Converts a floating-point number. One that is out of range is a string, as in Go: `8e512345` may
/// be part of a hash.
fn float_json(float: f64, raw: &str, line: u64) -> Result<Json, Finding> {
    if float.is_finite() {
        return Ok(float.into());
    }
    if raw.bytes().any(|byte| byte.is_ascii_digit()) {
        return Ok(raw.into());
    }
    let value = match float {
        f64::INFINITY => "+Inf",
        f64::NEG_INFINITY => "-Inf",
        _ => "NaN",
    };
    let text = format!("error converting YAML to JSON: json: unsupported value: {value}");
    let advice = format!("put {raw} in quotes if it is a string");
    Err(Finding::new(text).at_line(Some(line)).with_advice(Some(advice)))
}

/// A YAML value with its location.
struct YamlNode {
    value: YamlValue,
    line: u64,
    span: std::ops::Range<usize>,
}

enum YamlValue {
    Scalar(Json),
    Float(f64),
    LargeInteger,
    List(Vec<YamlNode>),
    Map(Vec<(Spanned<String>, YamlNode)>),
}

impl YamlValue {
    /// Returns the strings, booleans and integers of a scalar or a list.
    fn texts(&self) -> Vec<String> {
        match self {
            Self::Scalar(Json::String(text)) => vec![text.clone()],
            Self::Scalar(Json::Null) | Self::Float(_) | Self::LargeInteger | Self::Map(_) => {
                Vec::new()
            }
            Self::Scalar(other) => vec![other.to_string()],
            Self::List(items) => items.iter().flat_map(|item| item.value.texts()).collect(),
        }
    }
}

impl<'de> Deserialize<'de> for YamlNode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<YamlNode, D::Error> {
        let spanned = Spanned::<YamlValue>::deserialize(deserializer)?;
        let span = spanned.defined.span();
        let start = span.byte_offset().and_then(|start| usize::try_from(start).ok());
        let length = span.byte_len().and_then(|length| usize::try_from(length).ok());
        let start = start.unwrap_or_default();
        let span = start..start.saturating_add(length.unwrap_or_default());
        Ok(YamlNode { value: spanned.value, line: spanned.referenced.line(), span })
    }
}

impl<'de> Deserialize<'de> for YamlValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<YamlValue, D::Error> {
        deserializer.deserialize_any(YamlVisitor)
    }
}

struct YamlVisitor;

impl<'de> Visitor<'de> for YamlVisitor {
    type Value = YamlValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<YamlValue, E> {
        Ok(YamlValue::Scalar(Json::Null))
    }

    fn visit_bool<E>(self, value: bool) -> Result<YamlValue, E> {
        Ok(YamlValue::Scalar(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<YamlValue, E> {
        Ok(YamlValue::Scalar(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<YamlValue, E> {
        Ok(YamlValue::Scalar(value.into()))
    }

    fn visit_i128<E>(self, _: i128) -> Result<YamlValue, E> {
        Ok(YamlValue::LargeInteger)
    }

    fn visit_u128<E>(self, _: u128) -> Result<YamlValue, E> {
        Ok(YamlValue::LargeInteger)
    }

    fn visit_f64<E>(self, value: f64) -> Result<YamlValue, E> {
        Ok(YamlValue::Float(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<YamlValue, E> {
        Ok(YamlValue::Scalar(value.into()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<YamlValue, A::Error> {
        let mut list = Vec::new();
        while let Some(item) = items.next_element()? {
            list.push(item);
        }
        Ok(YamlValue::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<YamlValue, A::Error> {
        let mut map = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            map.push(entry);
        }
        Ok(YamlValue::Map(map))
    }
}

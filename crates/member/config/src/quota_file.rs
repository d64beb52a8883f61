//! The file of `--quota-file`.

use pintle_api::{QuotaLimits, QuotaRules};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use crate::options::{Finding, config_file};

const NO_VALUE: &str = r#"a value is missing; write "" for all keys, or unlimited for no limit"#;
const FORM: &str = "the file is a list of rules such as `- { prefix: /app/, bytes: 500MB }`";

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Rule {
    prefix: Spanned<String>,
    #[serde(default, deserialize_with = "not_empty")]
    bytes: Option<Spanned<String>>,
    #[serde(default, deserialize_with = "not_empty")]
    keys: Option<Spanned<String>>,
    #[serde(default, deserialize_with = "not_empty")]
    history_bytes: Option<Spanned<String>>,
    enforce: Option<bool>,
}

/// Refuses a limit without a value, which a template leaves if its variable is not set.
fn not_empty<'de, D: Deserializer<'de>>(yaml: D) -> Result<Option<Spanned<String>>, D::Error> {
    Spanned::deserialize(yaml).map(Some)
}

/// Reads the contents of a quota file. The error is the first problem, with its line.
pub fn parse(bytes: &[u8]) -> Result<QuotaRules, Finding> {
    let options = serde_saphyr::options! { with_snippet: false, coerce_quoted_scalars: true };
    let documents: Vec<Vec<Rule>> =
        serde_saphyr::from_str_multiple_with_options(&config_file::decode(bytes)?, options)
            .map_err(|error| {
                let text = match error {
                    serde_saphyr::Error::NullIntoString { .. } => NO_VALUE.to_owned(),
                    _ => format!("{error}; {FORM}"),
                };
                Finding::new(text).at_line(error.location().map(|it| it.line()))
            })?;
    let mut rules = QuotaRules::default();
    for Rule { prefix, bytes, keys, history_bytes, enforce } in documents.into_iter().flatten() {
        if bytes.is_none() && keys.is_none() && history_bytes.is_none() {
            return Err(problem(&prefix, "the rule needs bytes, keys or history-bytes"));
        }
        let size =
            |value| limit(value, pintle_goformat::parse_bytes, "write a size like 500MB or 1.5GiB");
        let limits = QuotaLimits {
            bytes: size(bytes)?,
            keys: limit(keys, parse_count, "write a number of keys like 500000 or 500k")?,
            history_bytes: size(history_bytes)?,
            is_enforced: enforce.unwrap_or(true),
        };
        rules.add(&prefix.value, limits).map_err(|error| problem(&prefix, &error.to_string()))?;
    }
    Ok(rules)
}

fn parse_count(text: &str) -> Option<u64> {
    pintle_goformat::parse_bytes(text).filter(|_| !text.contains(['b', 'B', 'i']))
}

fn limit(
    value: Option<Spanned<String>>,
    parse: fn(&str) -> Option<u64>,
    advice: &str,
) -> Result<Option<u64>, Finding> {
    let value = value.filter(|it| !it.value.eq_ignore_ascii_case("unlimited"));
    value
        .map(|it| parse(&it.value).ok_or_else(|| problem(&it, &format!("{advice}, or unlimited"))))
        .transpose()
}

fn problem(value: &Spanned<String>, text: &str) -> Finding {
    Finding::new(format!("{:?}: {text}", value.value)).at_line(Some(value.referenced.line()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULES: &str = "- prefix: /a/*/\n  bytes: 1.5 GiB\n  keys: 500000\n";

    #[test]
    fn files_are_read_as_editors_save_them() {
        let expected = format!("{:?}", parse(RULES.as_bytes()).unwrap());
        let windows = format!("\u{feff}# Quotas\n---\n{RULES}").replace('\n', "\r\n");
        let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let json =
            br#"[{"prefix": "/a/*/", "bytes": 1610612736, "keys": "500k", "enforce": "true"}]"#;
        for file in [windows.as_bytes(), &utf16, json] {
            assert_eq!(format!("{:?}", parse(file).unwrap()), expected);
        }
        parse(b"# No rules yet.\n").unwrap();
    }

    #[test]
    fn a_mistake_is_named_with_its_line() {
        for (last_line, cause) in [
            ("  history-bytes: 1,5 GB", "write a size"),
            ("  history_bytes: 1GB", "history-bytes"),
            ("  keys: 1", "duplicate"),
            ("- { prefix: b, keys: 5MB }", "number of keys"),
            ("- { prefix: /b/*, keys: 1 }", "whole name"),
            ("- { prefix: /a/*/, keys: 1 }", "earlier rule"),
            ("- prefix: /b/", "needs bytes"),
            ("- { prefix: , keys: 1 }", "missing"),
            ("- { prefix: b, keys: 1, bytes: }", "missing"),
        ] {
            let text = parse(format!("{RULES}{last_line}").as_bytes()).unwrap_err().to_string();
            assert!(text.starts_with("line 4: ") && text.contains(cause), "{text}");
        }
    }
}

//! Conditions such as `mod("key") > "0"`.

use pintle_proto::etcdserverpb::Compare;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};

use super::invalid_line;
use crate::Error;
use crate::go_number::parse_int;
use crate::quoted::{is_line_end, take_quoted};

/// Parses `TARGET("KEY") OPERATOR "VALUE"`.
pub(super) fn parse(line: &[u8]) -> Result<Compare, Error> {
    let malformed = |reason: &str| {
        let line = String::from_utf8_lossy(line);
        Error::invalid_input(format!("malformed comparison: {line}{reason}"))
    };
    let bracket = line.iter().position(|byte| *byte == b'(').ok_or_else(|| malformed(""))?;
    let (target, rest) = line.split_at(bracket);
    let target = String::from_utf8_lossy(target);
    let rest = rest.get(1..).unwrap_or_default();
    let Parts { key, operator, value } = Parts::split(rest);
    let Some((value, rest)) = value else {
        let (key, operator) = (pintle_print::text::quote(&key), String::from_utf8_lossy(operator));
        return Err(malformed(&format!("; got {target}({key}) {operator} \"\"")));
    };
    if !is_line_end(rest) {
        return Err(malformed(" (text follows the value; write one comparison per line)"));
    }
    let number = |radix| {
        let value = String::from_utf8_lossy(&value);
        parse_int(&value, radix).map_err(|_| invalid_line("invalid txn compare request", line))
    };
    let (target, union) = match &*target {
        "ver" | "version" => (CompareTarget::Version, TargetUnion::Version(number(10)?)),
        "c" | "create" => (CompareTarget::Create, TargetUnion::CreateRevision(number(10)?)),
        "m" | "mod" => (CompareTarget::Mod, TargetUnion::ModRevision(number(10)?)),
        "val" | "value" => (CompareTarget::Value, TargetUnion::Value(value.clone().into())),
        // Ids of leases are hexadecimal in all commands.
        "lease" => (CompareTarget::Lease, TargetUnion::Lease(number(16)?)),
        _ => return Err(malformed(&format!(" (unknown target {target})"))),
    };
    let result = match operator {
        b"=" => CompareResult::Equal,
        b"!=" => CompareResult::NotEqual,
        b">" => CompareResult::Greater,
        b"<" => CompareResult::Less,
        _ => {
            let operator = String::from_utf8_lossy(operator);
            return Err(malformed(&format!(" (unknown operator {operator}; use =, !=, < or >)")));
        }
    };
    Ok(Compare {
        result: result.into(),
        target: target.into(),
        key: key.into(),
        target_union: Some(union),
        ..Compare::default()
    })
}

/// The parts of a condition after the opening bracket, as far as they could be read.
#[derive(Default)]
struct Parts<'a> {
    key: Vec<u8>,
    operator: &'a [u8],
    /// The value, and the rest of the line.
    value: Option<(Vec<u8>, &'a [u8])>,
}

impl Parts<'_> {
    /// Splits `"KEY") OPERATOR "VALUE"`. There must be spaces around the operator.
    fn split(text: &[u8]) -> Parts<'_> {
        let Some((key, rest)) = take_quoted(text) else { return Parts::default() };
        let Some(rest) = rest.strip_prefix(b") ") else { return Parts { key, ..Parts::default() } };
        let rest = rest.trim_ascii_start();
        let end = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
        let (operator, rest) = rest.split_at(end);
        Parts { key, operator, value: take_quoted(rest) }
    }
}

#[cfg(test)]
mod tests {
    use pintle_proto::etcdserverpb::compare::TargetUnion;

    use super::parse;

    #[test]
    fn parses_conditions() {
        for (line, result, union) in [
            (r#"mod("k") > "0""#, 1, TargetUnion::ModRevision(0)),
            (r#"m( "k")  <   "7" # more"#, 2, TargetUnion::ModRevision(7)),
            (r#"c("k") != "-1""#, 3, TargetUnion::CreateRevision(-1)),
            (r#"version(`k`) = `2`"#, 0, TargetUnion::Version(2)),
            (r#"val("k") = "a\nb""#, 0, TargetUnion::Value("a\nb".into())),
            (r#"lease("k") = "1f""#, 0, TargetUnion::Lease(31)),
        ] {
            let compare = parse(line.as_bytes()).expect(line);
            assert_eq!((compare.result, &*compare.key), (result, &b"k"[..]), "{line}");
            assert_eq!(compare.target_union, Some(union), "{line}");
        }
    }

    /// The texts are those of etcdctl 3.7.1, except for operators, for which it panics.
    #[test]
    fn explains_invalid_conditions() {
        for (line, expected) in [
            (r#"mod "a" > "0""#, r#"malformed comparison: mod "a" > "0""#),
            (r#"mod("a")> "0""#, r#"malformed comparison: mod("a")> "0"; got mod("a")  """#),
            (r#"mod("a") >"0""#, r#"malformed comparison: mod("a") >"0"; got mod("a") >"0" """#),
            (r#"mod("a" ) > "0""#, r#"malformed comparison: mod("a" ) > "0"; got mod("a")  """#),
            (r#"mod("a") > 0"#, r#"malformed comparison: mod("a") > 0; got mod("a") > """#),
            (
                r#"mod ("a") > "0""#,
                r#"malformed comparison: mod ("a") > "0" (unknown target mod )"#,
            ),
            (r#"mod("a") > "x""#, r#"invalid txn compare request: mod("a") > "x""#),
            (
                r#"mod("a") ~ "0""#,
                r#"malformed comparison: mod("a") ~ "0" (unknown operator ~; use =, !=, < or >)"#,
            ),
        ] {
            let error = parse(line.as_bytes()).expect_err(line);
            assert_eq!((error.code, error.text.as_str()), (3, expected));
        }
    }
}

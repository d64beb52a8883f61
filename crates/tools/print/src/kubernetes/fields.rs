//! The fields of messages, from the table `fields.txt`.

use std::collections::HashMap;
use std::sync::LazyLock;

/// Each package is followed by its messages, one on a line: ` Volume 1name:string 2:VolumeSource`.
/// `xtask/src/kubernetes.rs` writes the table, and describes its parts.
const TABLE: &str = include_str!("fields.txt");

/// A field of a message.
#[derive(Debug)]
pub(super) struct Field {
    pub(super) number: u32,
    /// The name in JSON. It is empty if the value takes the place of the message, or if its fields
    /// are those of the message.
    pub(super) name: &'static str,
    /// An empty value is omitted.
    pub(super) omits_empty: bool,
    /// A missing value is `null`.
    pub(super) is_null_if_missing: bool,
    pub(super) shape: Shape,
    pub(super) kind: Kind,
}

/// The number of values of a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    One,
    List,
    /// A map from strings.
    Map,
}

/// The type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bool,
    Int,
    Text,
    Bytes,
    /// Seconds and nanoseconds, shown with seconds.
    Time,
    /// The same, shown with microseconds.
    MicroTime,
    /// A number or a text.
    IntOrString,
    /// A message with JSON in its only field.
    Json,
    /// A message with its package: `("core/v1", "Pod")`.
    Message(&'static str, &'static str),
}

/// The fields of all messages, by package and name.
type Messages = HashMap<&'static str, HashMap<&'static str, Vec<Field>>>;

/// Returns the fields of a message; none if it is unknown.
pub(super) fn fields_of(package: &str, message: &str) -> &'static [Field] {
    static MESSAGES: LazyLock<Messages> = LazyLock::new(parse);
    let fields = MESSAGES.get(package).and_then(|messages| messages.get(message));
    fields.map_or(&[], Vec::as_slice)
}

fn parse() -> Messages {
    let mut messages = Messages::new();
    let mut package = "";
    // The first line is a comment.
    for line in TABLE.lines().skip(1) {
        match line.strip_prefix(' ') {
            None => package = line,
            Some(line) => {
                let mut words = line.split(' ');
                let name = words.next().unwrap_or_default();
                let fields = words.filter_map(|word| parse_field(package, word)).collect();
                messages.entry(package).or_default().insert(name, fields);
            }
        }
    }
    messages
}

/// Parses a field such as `2rules!:[]PolicyRule`.
fn parse_field(package: &'static str, word: &'static str) -> Option<Field> {
    let (declared, kind) = word.split_once(':')?;
    let name = declared.trim_start_matches(|c: char| c.is_ascii_digit());
    let (shape, kind) = match (kind.strip_prefix("[]"), kind.strip_prefix("{}")) {
        (Some(kind), _) => (Shape::List, kind),
        (_, Some(kind)) => (Shape::Map, kind),
        _ => (Shape::One, kind),
    };
    let kind = match kind {
        "bool" => Kind::Bool,
        "int32" | "int64" => Kind::Int,
        "string" => Kind::Text,
        "bytes" => Kind::Bytes,
        "time" => Kind::Time,
        "microtime" => Kind::MicroTime,
        "intstr" => Kind::IntOrString,
        "json" => Kind::Json,
        message => {
            let (package, message) = message.split_once('.').unwrap_or((package, message));
            Kind::Message(package, message)
        }
    };
    Some(Field {
        number: declared.strip_suffix(name)?.parse().ok()?,
        name: name.trim_end_matches(['?', '!']),
        omits_empty: name.ends_with('?'),
        is_null_if_missing: name.ends_with('!'),
        shape,
        kind,
    })
}

#[cfg(test)]
mod tests {
    use super::{Kind, TABLE, fields_of, parse};

    #[test]
    fn all_fields_of_the_table_are_valid() {
        let messages = parse();
        let words: usize = TABLE.lines().skip(1).map(|line| line.matches(':').count()).sum();
        let fields: Vec<_> = messages.values().flat_map(|it| it.values().flatten()).collect();
        assert_eq!(fields.len(), words);
        for field in fields {
            if let Kind::Message(package, message) = field.kind {
                assert!(messages[package].contains_key(message), "{package}.{message}");
            }
        }
        assert!(fields_of("core/v1", "Nothing").is_empty());
    }
}

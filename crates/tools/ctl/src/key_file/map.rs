//! A map of keys to values in YAML, which includes JSON: `import --map`.
//!
//! ```text
//! web:
//!   port: 0080        web/port   0080
//!   hosts: [a, b]     web/hosts  ["a","b"]
//! ```

use std::fmt;
use std::io::Read;

use pintle_proto::etcdserverpb::PutRequest;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_saphyr::options::NonFiniteFloatPolicy;
use serde_saphyr::{Spanned, UserMessageFormatter};

use super::Item;

const MAX_BYTES: usize = 64 << 20;

enum Node {
    Text(String),
    /// A number, a truth value or null. It keeps the text that the file has.
    Literal,
    List(Vec<Spanned<Node>>),
    Map(Vec<(Spanned<String>, Spanned<Node>)>),
}

/// Passes the keys to `take`, each with its line.
pub(super) fn read(
    file: impl Read,
    mut take: impl FnMut(u64, Item) -> Result<(), String>,
) -> Result<(), String> {
    let mut bytes = Vec::new();
    let read = file.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes);
    if read.map_err(|it| pintle_goformat::os_error_text(&it))? > MAX_BYTES {
        return Err("a map may have 64 MiB: split it, or use the format of `export`".to_owned());
    }
    let source = str::from_utf8(&bytes).map_err(|error| {
        let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
        format!("line {line}: this is not UTF-8; save the file as UTF-8")
    })?;
    // As YAML, JSON with a comment or without its quotes would have other keys.
    if source.trim_start().starts_with('{') {
        let json = serde_json::from_str::<IgnoredAny>(source);
        json.map_err(|it| format!("a file that begins with {{ must be JSON: {it}"))?;
    }
    let options = serde_saphyr::options! {
        with_snippet: false,
        null_as_string: true,
        reject_unsupported_tags: true,
        non_finite_float_policy: NonFiniteFloatPolicy::PassThrough,
        budget: serde_saphyr::budget! { max_events: MAX_BYTES, max_nodes: MAX_BYTES },
    };
    let root: Spanned<Node> = serde_saphyr::from_str_with_options(source, options)
        .map_err(|it| it.render_with_formatter(&UserMessageFormatter))?;
    let Node::Map(entries) = root.value else {
        return Err("this is no map of keys to values, such as `port: 8080`".to_owned());
    };
    flatten(source, "", entries, &mut take)
}

fn flatten(
    source: &str,
    parent: &str,
    entries: Vec<(Spanned<String>, Spanned<Node>)>,
    take: &mut impl FnMut(u64, Item) -> Result<(), String>,
) -> Result<(), String> {
    for (name, node) in entries {
        let has_slash = parent.is_empty() || parent.ends_with('/') || name.value.starts_with('/');
        let key = format!("{parent}{}{}", if has_slash { "" } else { "/" }, name.value);
        let value = match node.value {
            Node::Map(entries) => {
                flatten(source, &key, entries, take)?;
                continue;
            }
            Node::Text(text) => text,
            Node::Literal => literal(source, &node).to_owned(),
            Node::List(_) => json(source, &node),
        };
        let put = PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() };
        let line = name.referenced.line();
        take(line, Item::Key(put)).map_err(|text| format!("line {line}: {text}"))?;
    }
    Ok(())
}

fn literal<'a>(source: &'a str, node: &Spanned<Node>) -> &'a str {
    let span = node.defined.span();
    let start = span.byte_offset().unwrap_or_default() as usize;
    source.get(start..start + span.byte_len().unwrap_or_default() as usize).unwrap_or_default()
}

/// Returns a list or its content as JSON. Literals that JSON lacks, such as `0x1F`, are strings.
fn json(source: &str, node: &Spanned<Node>) -> String {
    let string = |text: &str| serde_json::Value::from(text).to_string();
    match &node.value {
        Node::Text(text) => string(text),
        Node::Literal => match literal(source, node) {
            text if serde_json::from_str::<IgnoredAny>(text).is_ok() => text.to_owned(),
            text => string(text),
        },
        Node::List(items) => pintle_print::json::array(items.iter().map(|it| json(source, it))),
        Node::Map(entries) => {
            let fields =
                entries.iter().map(|(name, it)| string(&name.value) + ":" + &json(source, it));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

macro_rules! literals {
    ($($method:ident($($kind:ty)?))*) => {$(
        fn $method<E>(self $(, _: $kind)?) -> Result<Node, E> {
            Ok(Node::Literal)
        }
    )*};
}

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("text, a number, a list or a map")
    }

    literals! {
        visit_unit() visit_bool(bool) visit_f64(f64)
        visit_i64(i64) visit_u64(u64) visit_i128(i128) visit_u128(u128)
    }

    fn visit_str<E>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let items = std::iter::from_fn(|| items.next_element().transpose());
        items.collect::<Result<_, _>>().map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let entries = std::iter::from_fn(|| entries.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Node::Map)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(text: &str) -> Result<Vec<String>, String> {
        let mut all = Vec::new();
        read(text.as_bytes(), |_, item| {
            let Item::Key(put) = item else { panic!("{item:?}") };
            all.push(String::from_utf8([put.key, "=".into(), put.value].concat()).unwrap());
            Ok(())
        })?;
        Ok(all)
    }

    #[test]
    fn scalars_keep_their_text() {
        let large = "1".repeat(50);
        let literals = ["1.10", "0080", "0x1F", "1_000", "1e3", "-0", ".inf", "no", "True", "null"];
        for text in literals.into_iter().chain(["", "~", "2027-01-09", "12:30", "1e999", &large]) {
            let file = format!("ä: {text} # note\nb: 1\n");
            assert_eq!(keys(&file).unwrap(), [format!("ä={text}"), "b=1".to_owned()]);
            assert_eq!(keys(&format!("{text}x: 1")).unwrap(), [format!("{text}x=1")]);
        }
        assert_eq!(
            keys("1.10: a\n1.1: b\nno: c\nnull: d").unwrap(),
            ["1.10=a", "1.1=b", "no=c", "null=d"]
        );
    }

    #[test]
    fn maps_become_paths_and_lists_json() {
        let yaml = "/app/: &a\n  n: 1.50\nweb:\n  <<: *a\n  db: {hosts: [a, 0x1, {b: 2.0}]}\n";
        let mut found = keys(yaml).unwrap();
        found.sort();
        assert_eq!(found, ["/app/n=1.50", r#"web/db/hosts=["a","0x1",{"b":2.0}]"#, "web/n=1.50"]);
    }

    #[test]
    fn json_is_read_as_its_programs_write_it() {
        let json = "{\r\n\t\"a\":{\"b\":1.0E+2},\r\n\t\"c\":\t\"\\ud83d\\ude00\\/\\u0000\"\r\n}";
        assert_eq!(keys(json).unwrap(), ["a/b=1.0E+2", "c=😀/\0"]);
    }

    #[test]
    fn other_files_are_refused() {
        for text in ["", "port=80", "[1]", "a: 1\na: 2", "a: 1\n---\nb: 2", "{\"a\": 1", "a: *b"] {
            assert!(keys(text).is_err(), "{text}");
        }
        for text in ["{\n// port\n\"a\": 1}", "{\nport:80}", "a: 1\nb: !include b.yaml"] {
            assert!(keys(text).unwrap_err().contains("line 2"), "{text}");
        }
    }
}

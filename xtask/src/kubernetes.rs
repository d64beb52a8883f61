//! `cargo xtask kubernetes`: writes `crates/tools/print/src/kubernetes/fields.txt`, the table with
//! which objects of Kubernetes are decoded.
//!
//! The sources are the Go modules `k8s.io/api` and `k8s.io/apimachinery`: numbers and types of
//! fields are in their `generated.proto` files, names in JSON and the treatment of zero values in
//! the tags of the Go structs beside them.
//!
//! ```text
//! cargo xtask kubernetes $(go -C testing/e2e/peers/kubernetes list -m -f '{{.Dir}}' \
//!     k8s.io/api k8s.io/apimachinery)
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};

/// Packages whose objects are requests and answers, which are never stored.
const NOT_STORED: [&str; 4] = ["apidiscovery", "authentication", "authorization", "imagepolicy"];
/// Types with an own form in JSON.
const SPECIAL: [(&str, &str); 5] = [
    ("meta/v1.Time", "time"),
    ("meta/v1.MicroTime", "microtime"),
    ("pkg/runtime.RawExtension", "json"),
    ("meta/v1.FieldsV1", "json"),
    ("util/intstr.IntOrString", "intstr"),
];
/// The type of the metadata that each object has.
const METADATA: &str = "meta/v1.ObjectMeta";

/// A field as declared in a `.proto` file.
struct Field {
    number: u32,
    name: String,
    /// `[]` for a list, `{}` for a map, or nothing.
    prefix: &'static str,
    /// The scalar type, or the name of the message with its package: `core/v1.Pod`.
    kind: String,
}

/// All messages by their names, with the paths of their directories.
type Messages = BTreeMap<String, (PathBuf, Vec<Field>)>;

/// The tags of the fields of Go structs, by directory, struct and field number. The text is that of
/// the line from the Go type on.
type Tags = BTreeMap<(PathBuf, String, u32), String>;

pub(crate) fn run(root: &Path, modules: &[String]) -> anyhow::Result<()> {
    if modules.is_empty() {
        bail!("no directories given: those of the Go modules k8s.io/api and k8s.io/apimachinery");
    }
    let (mut messages, mut tags) = (Messages::new(), Tags::new());
    let mut versions = Vec::new();
    for module in modules.iter().map(Path::new) {
        read_directory(module, &mut messages, &mut tags)?;
        versions.push(module.file_name().unwrap_or_default().to_string_lossy());
    }
    let mut text = format!(
        "# A table of data: the fields of Kubernetes' objects. Written by `cargo xtask \
         kubernetes` from {} (Copyright The Kubernetes Authors, Apache License 2.0).\n",
        versions.join(" and ")
    );
    let mut package = "";
    for name in stored_messages(&messages) {
        let (directory, fields) = messages.get(name).with_context(|| format!("no {name}"))?;
        let (package_of_name, short) = name.split_once('.').context("the name has a package")?;
        if package_of_name != package {
            package = package_of_name;
            text.push_str(&format!("{package}\n"));
        }
        text.push_str(&format!(" {short}"));
        for field in fields {
            let tag = tags.get(&(directory.clone(), short.to_owned(), field.number));
            text.push_str(&format!(" {}", describe(field, package, fields.len(), tag)));
        }
        text.push('\n');
    }
    let path = root.join("crates/tools/print/src/kubernetes/fields.txt");
    fs::write(&path, text).with_context(|| path.display().to_string())
}

/// Reads all `.proto` and `.go` files below a directory.
fn read_directory(
    directory: &Path,
    messages: &mut Messages,
    tags: &mut Tags,
) -> anyhow::Result<()> {
    let entries = fs::read_dir(directory).with_context(|| directory.display().to_string())?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if path.is_dir() {
            read_directory(&path, messages, tags)?;
        } else if name == "generated.proto" {
            read_messages(directory, &fs::read_to_string(&path)?, messages)
                .with_context(|| path.display().to_string())?;
        } else if name.ends_with(".go") && !name.contains("generated") && !name.contains("_test") {
            read_tags(directory, &fs::read_to_string(&path)?, tags);
        }
    }
    Ok(())
}

/// Reads the messages of a `.proto` file, which has one declaration on each line.
fn read_messages(directory: &Path, text: &str, messages: &mut Messages) -> anyhow::Result<()> {
    let (mut package, mut message) = (String::new(), String::new());
    for line in text.lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("package ") {
            package = short_package(name.trim_end_matches(';'));
        } else if let Some(name) = line.strip_prefix("message ") {
            message = format!("{package}.{}", name.trim_end_matches(" {"));
            messages.insert(message.clone(), (directory.to_owned(), Vec::new()));
        } else if let Some((declared, number)) = line.trim_end_matches(';').split_once(" = ")
            && let Some((_, fields)) = messages.get_mut(&message)
            && !line.starts_with("//")
        {
            let (kind, name) = declared.rsplit_once(' ').context("a field has a type")?;
            let (prefix, kind) = match kind.split_once(' ') {
                Some(("map<string,", kind)) => ("{}", kind.trim_end_matches('>')),
                Some(("repeated", kind)) => ("[]", kind),
                Some(("optional", kind)) => ("", kind),
                _ => bail!("not a field: {line}"),
            };
            let kind = match kind.strip_prefix('.') {
                Some(name) => {
                    let (package, name) = name.rsplit_once('.').context("a type has a package")?;
                    format!("{}.{name}", short_package(package))
                }
                None if kind.starts_with(char::is_uppercase) => format!("{package}.{kind}"),
                None => kind.to_owned(),
            };
            fields.push(Field { number: number.parse()?, name: name.to_owned(), prefix, kind });
        }
    }
    Ok(())
}

/// Returns `apps/v1` for `k8s.io.api.apps.v1`.
fn short_package(package: &str) -> String {
    let mut parts = package.rsplitn(3, '.');
    let (version, group) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    format!("{group}/{version}")
}

/// Reads the fields of Go structs that have a field number. They look like this:
///
/// ```text
///     Replicas *int32 `json:"replicas,omitempty" protobuf:"varint,1,opt,name=replicas"`
/// ```
fn read_tags(directory: &Path, text: &str, tags: &mut Tags) {
    let mut name = "";
    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("type ") {
            name = declared.split(' ').next().unwrap_or_default();
        } else if let Some((before, tag)) = line.trim().split_once('`')
            && let Some((_, protobuf)) = tag.split_once("protobuf:\"")
            && let Some(Ok(number)) = protobuf.split(',').nth(1).map(str::parse)
        {
            // An embedded struct has no name.
            let kind = before.split_whitespace().last().unwrap_or_default();
            tags.insert((directory.to_owned(), name.to_owned(), number), format!("{kind} {tag}"));
        }
    }
}

/// Returns the names of all objects, and of the messages in them.
fn stored_messages(messages: &Messages) -> BTreeSet<&str> {
    let is_object = |name: &str, fields: &[Field]| {
        fields.first().is_some_and(|field| field.kind == METADATA)
            && !NOT_STORED.contains(&name.split('/').next().unwrap_or_default())
            && !name.starts_with("testapigroup")
    };
    let mut next: Vec<&str> = messages
        .iter()
        .filter(|(name, (_, fields))| is_object(name, fields))
        .map(|(name, _)| name.as_str())
        .collect();
    let mut found = BTreeSet::new();
    while let Some(name) = next.pop() {
        let Some((_, fields)) = messages.get(name) else { continue };
        if special(name).is_none() && found.insert(name) {
            next.extend(fields.iter().map(|field| field.kind.as_str()));
        }
    }
    found
}

fn special(kind: &str) -> Option<&'static str> {
    SPECIAL.iter().find(|(name, _)| *name == kind).map(|(_, special)| *special)
}

/// Returns a field as `NUMBER NAME MARK : TYPE` without spaces. The mark is `?` if an empty value
/// is omitted, and `!` if a missing one is `null`. The name is empty if the value takes the place
/// of the message, or its fields are those of the message.
fn describe(field: &Field, package: &str, fields: usize, tag: Option<&String>) -> String {
    let Field { number, name, prefix, kind } = field;
    let short = kind.strip_prefix(package).and_then(|kind| kind.strip_prefix('.'));
    let shown = special(kind).or(short).unwrap_or(kind);
    let Some((go_type, tag)) = tag.and_then(|tag| tag.split_once(' ')) else {
        // The Go type is no struct but the value itself, as with `type ExtraValue []string`.
        let name = if fields == 1 { "" } else { name };
        return format!("{number}{name}:{prefix}{shown}");
    };
    let json = tag.split_once("json:\"").and_then(|(_, json)| json.split('"').next());
    let json = json.unwrap_or(name);
    let (name, options) = json.split_once(',').unwrap_or((json, ""));
    let may_be_missing = go_type.starts_with('*') || !prefix.is_empty() || kind == "bytes";
    let is_message = kind.contains('.');
    let mark = match (options.contains("omitempty"), may_be_missing) {
        _ if name.is_empty() => "",
        _ if options.contains("omitzero") => "?",
        (false, true) => "!",
        (true, false) if !is_message => "?",
        (true, true) if kind == "bytes" && prefix.is_empty() => "?",
        _ => "",
    };
    format!("{number}{name}{mark}:{prefix}{shown}")
}

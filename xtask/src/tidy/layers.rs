//! Checks the dependencies between crates: a crate uses only lower layers, and not all of them.

use super::Finding;
use super::files::TextFile;

/// A crate of the workspace with its layer.
struct Crate {
    name: &'static str,
    layer: u8,
    /// Crates of lower layers that it must not use.
    forbidden: &'static [&'static str],
}

const fn row(layer: u8, name: &'static str, forbidden: &'static [&'static str]) -> Crate {
    Crate { name, layer, forbidden }
}

/// All crates, the highest layer first. A crate may use only crates of lower layers.
const CRATES: &[Crate] = &[
    row(9, "bench", &[]),
    row(9, "e2e", &[]),
    row(9, "oracle", &[]),
    row(9, "pintle", &[]),
    row(9, "sim", &[]),
    // It is a library, and so calls no command line.
    row(8, "pintle-server", &["utl"]),
    // It works on files only through `utl`.
    row(8, "ctl", &["state", "mvcc", "bolt", "wal", "raft", "node", "restore"]),
    // These two are clients of the API.
    row(7, "console", &["api", "raft", "wal", "bolt", "mvcc", "state", "node"]),
    row(6, "diagnose", &["api", "raft", "wal", "bolt", "mvcc", "state", "node"]),
    // It knows no flags and no terminal.
    row(6, "mirror", &["cli", "print", "utl", "raft", "wal", "bolt", "mvcc", "state", "node"]),
    // It sends requests to members through `client`.
    row(6, "proxy", &["raft", "wal", "bolt", "mvcc", "state", "node"]),
    row(6, "config", &[]),
    // It uses `node` only for the trial start of `check`.
    row(6, "utl", &["raft"]),
    // These crates serve clients and members. They do not access the storage directly.
    row(5, "api", &["raft", "wal", "bolt"]),
    row(5, "client", &["raft", "wal", "bolt", "mvcc", "state", "node"]),
    row(5, "peer", &["bolt", "mvcc", "state"]),
    // It knows no terminal.
    row(5, "restore", &["print", "raft", "node"]),
    row(5, "targets", &["raft", "wal", "bolt", "mvcc", "state", "node"]),
    row(4, "backup", &["raft", "wal"]),
    row(4, "net", &["proto", "raft", "wal", "bolt", "mvcc", "state"]),
    row(4, "node", &["cli"]),
    row(4, "print", &["raft", "wal", "bolt", "mvcc", "state"]),
    // It must not depend on the clock, the log or the leader.
    row(3, "state", &["raft", "wal"]),
    row(2, "mvcc", &["raft", "wal"]),
    row(2, "v2store", &["raft", "wal", "bolt"]),
    row(1, "bolt", &["proto"]),
    row(1, "cli", &[]),
    row(1, "http2", &["proto", "env"]),
    row(1, "logging", &[]),
    row(1, "raft", &["proto", "env"]),
    row(1, "wal", &[]),
    row(0, "datadir", &[]),
    row(0, "env", &[]),
    row(0, "goformat", &[]),
    row(0, "proto", &[]),
    row(0, "urltext", &[]),
    row(0, TEST_SUPPORT, &[]),
];

/// The crate with shared support for tests, which only tests may use.
const TEST_SUPPORT: &str = "testkit";

/// The layer of the binaries. Crates of lower layers must not use them, not even in tests.
const BINARY_LAYER: u8 = 9;

/// The lowest layer that may use sockets and async tasks.
const ASYNC_LAYER: u8 = 4;
const ASYNC_CRATES: [&str; 8] =
    ["axum", "h2", "hyper", "hyper-util", "tokio", "tokio-rustls", "tokio-util", "tonic"];

pub(crate) fn check(files: &[TextFile], findings: &mut Vec<Finding>) {
    for file in files {
        let Some(name) = crate_of_manifest(&file.path) else { continue };
        let mut report = |line, message| {
            findings.push(Finding { path: file.path.clone(), line, message });
        };
        if !file.text.contains("[lints]\nworkspace = true\n") {
            report(1, "add `[lints]` with `workspace = true`".to_owned());
        }
        let Some(user) = find_crate(name) else {
            report(1, format!("{name} has no layer: add it to xtask/src/tidy/layers.rs"));
            continue;
        };
        for used in dependencies(&file.text) {
            if let Some(message) = find_violation(user, &used) {
                report(used.line, message);
            }
        }
    }
}

/// Returns the name of a crate in `crates/` or `testing/` from the path of its manifest. Other
/// manifests, such as those of xtask and of the tests' clients, have no layer.
fn crate_of_manifest(path: &str) -> Option<&str> {
    let (parent, name) = path.strip_suffix("/Cargo.toml")?.rsplit_once('/')?;
    (parent == "testing" || path.starts_with("crates/")).then_some(name)
}

fn find_crate(name: &str) -> Option<&'static Crate> {
    // A crate is in the table by its folder.
    CRATES.iter().find(|one| one.name == name).or_else(|| find_crate(name.strip_prefix("pintle-")?))
}

/// Returns a message if `user` must not have this dependency.
fn find_violation(user: &Crate, used: &Dependency<'_>) -> Option<String> {
    let (user_name, name) = (user.name, used.name);
    if let Some(used_crate) = find_crate(name) {
        let name = used_crate.name;
        if used.is_dev {
            let is_binary = used_crate.layer == BINARY_LAYER && user.layer < BINARY_LAYER;
            return is_binary.then(|| format!("tests of {user_name} use the binary {name}"));
        }
        // The crate e2e consists of tests.
        if name == TEST_SUPPORT && user_name != "e2e" {
            return Some(format!("{name} is for [dev-dependencies] only"));
        }
        if used_crate.layer >= user.layer {
            let (layer, below) = (user.layer, used_crate.layer);
            return Some(format!("{user_name} (layer {layer}) uses {name} (layer {below})"));
        }
        return user.forbidden.contains(&name).then(|| format!("{user_name} must not use {name}"));
    }
    let is_async_too_low = !used.is_dev && user.layer < ASYNC_LAYER && ASYNC_CRATES.contains(&name);
    is_async_too_low.then(|| {
        let layer = user.layer;
        format!(
            "{user_name} (layer {layer}) uses {name}, which is for layer {ASYNC_LAYER} and above"
        )
    })
}

/// A line of a manifest that declares a dependency.
struct Dependency<'a> {
    name: &'a str,
    /// Whether it is a dev-dependency.
    is_dev: bool,
    /// The line number, from 1.
    line: usize,
}

/// Returns the dependencies of a manifest: lines in `[dependencies]` and similar tables, and tables
/// such as `[dependencies.name]`. Includes the dependencies for a single target.
fn dependencies(manifest: &str) -> Vec<Dependency<'_>> {
    let mut found = Vec::new();
    // In a table of dependencies, whether they are dev-dependencies; in other tables, `None`.
    let mut table = None;
    for (at, line) in manifest.lines().enumerate() {
        let line = line.trim();
        if let Some(header) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            table = None;
            let (before, after) = header.split_once("dependencies").unwrap_or((header, "-"));
            let is_dev = before.ends_with("dev-");
            if after.is_empty() {
                table = Some(is_dev);
            } else if let Some(name) = after.strip_prefix('.') {
                found.push(Dependency { name: unquoted(name), is_dev, line: at + 1 });
            }
        } else if let Some(is_dev) = table
            && !line.is_empty()
            && !line.starts_with('#')
        {
            let end = line.find(['.', '=', ' ']).unwrap_or(line.len());
            found.push(Dependency { name: unquoted(&line[..end]), is_dev, line: at + 1 });
        }
    }
    found
}

fn unquoted(name: &str) -> &str {
    name.trim_matches('"')
}

#[cfg(test)]
mod tests {
    use super::{TextFile, check};

    fn findings(name: &str, dependencies: &str) -> Vec<String> {
        let path = format!("crates/store/{name}/Cargo.toml");
        let text =
            format!("[package]\nname = \"{name}\"\n[lints]\nworkspace = true\n{dependencies}");
        let mut findings = Vec::new();
        check(&[TextFile { path, text }], &mut findings);
        findings.iter().map(|finding| format!("{}: {}", finding.line, finding.message)).collect()
    }

    #[test]
    fn dependencies_point_downwards() {
        assert!(
            findings("mvcc", "[dependencies]\nbolt.workspace = true\nbytes = \"1\"\n").is_empty()
        );
        let upwards =
            "[dependencies]\n# why\nstate = { workspace = true }\nmvcc.workspace = true\n";
        assert_eq!(
            findings("mvcc", upwards),
            ["7: mvcc (layer 2) uses state (layer 3)", "8: mvcc (layer 2) uses mvcc (layer 2)"]
        );
    }

    #[test]
    fn api_does_not_use_the_storage() {
        let manifest = "[dependencies.bolt]\nworkspace = true\nfeatures = []\n";
        assert_eq!(findings("api", manifest), ["5: api must not use bolt"]);
    }

    #[test]
    fn the_server_does_not_use_the_offline_tool() {
        let manifest = "[dependencies]\nrestore.workspace = true\nutl.workspace = true\n";
        assert_eq!(findings("pintle-server", manifest), ["7: pintle-server must not use utl"]);
    }

    #[test]
    fn tests_may_use_higher_layers_except_binaries() {
        assert!(findings("bolt", "[dev-dependencies]\nmvcc.workspace = true\n").is_empty());
        assert_eq!(
            findings("bolt", "[dev-dependencies]\npintle.workspace = true\n"),
            ["6: tests of bolt use the binary pintle"]
        );
    }

    #[test]
    fn test_support_is_for_tests() {
        assert!(findings("bolt", "[dev-dependencies]\ntestkit.workspace = true\n").is_empty());
        assert!(findings("e2e", "[dependencies]\ntestkit.workspace = true\n").is_empty());
        assert_eq!(
            findings("bolt", "[dependencies]\ntestkit.workspace = true\n"),
            ["6: testkit is for [dev-dependencies] only"]
        );
    }

    #[test]
    fn only_upper_layers_use_async_crates() {
        let manifest = "[target.'cfg(unix)'.dependencies]\ntokio = \"1\"\n";
        assert_eq!(
            findings("wal", manifest),
            ["6: wal (layer 1) uses tokio, which is for layer 4 and above"]
        );
        assert!(findings("node", manifest).is_empty());
    }

    #[test]
    fn a_new_crate_needs_a_layer() {
        let message = "1: common has no layer: add it to xtask/src/tidy/layers.rs";
        assert_eq!(findings("common", ""), [message]);
    }
}

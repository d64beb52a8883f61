//! Runs the scripts in `tests/scripts/*.txt` and compares their output.
//!
//! `RAFT_BLESS=1 cargo test -p pintle-raft` updates the expected output. Review the changes before
//! committing them.

#[path = "../../examples/raft-script"]
mod example {
    pub(crate) mod runner;
}

use std::fs;
use std::path::Path;

pub(crate) use example::runner;

#[test]
fn scripts_print_the_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts");
    let mut paths: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() >= 20, "scripts are missing");
    let mut different = Vec::new();
    for path in paths {
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        let text = fs::read_to_string(&path).unwrap();
        let output = runner::run(&text).unwrap_or_else(|error| panic!("{name}: {error}"));
        if output == text {
            continue;
        }
        if std::env::var_os("RAFT_BLESS").is_some() {
            fs::write(&path, output).unwrap();
            continue;
        }
        let at = text.lines().zip(output.lines()).position(|(a, b)| a != b).unwrap_or_default();
        let line = |text: &str| text.lines().nth(at).unwrap_or("").to_string();
        different.push(format!(
            "{name}:{}\n  expected {}\n  actual   {}",
            at + 1,
            line(&text),
            line(&output)
        ));
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
}

//! Mutation tests with the planted bugs of `tests/mutants.txt`, each of which some test must
//! detect. Running all of them takes a quarter of an hour:
//!
//! ```text
//! cargo test -p pintle-raft mutants -- --ignored --nocapture
//! ```
//!
//! Set `RAFT_MUTANTS` to a part of a description to run only some. They run on a copy of the crate.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

#[derive(Default)]
struct Mutant {
    description: String,
    file: String,
    old: Vec<String>,
    new: Vec<String>,
    /// One of these tests must fail. If empty, any failing test is accepted.
    tests: Vec<String>,
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn mutants() -> Vec<Mutant> {
    let text =
        fs::read_to_string(root().join("tests/mutants.txt")).expect("mutants.txt is readable");
    let mut mutants: Vec<Mutant> = Vec::new();
    for line in text.lines().filter(|line| !line.starts_with('#') && !line.is_empty()) {
        let (mark, rest) = line.split_at(1);
        if mark == "=" {
            mutants.push(Mutant { description: rest.trim().to_owned(), ..Mutant::default() });
            continue;
        }
        let mutant = mutants.last_mut().expect("a mutant starts with =");
        match mark {
            "@" => mutant.file = rest.trim().to_owned(),
            "-" => mutant.old.push(rest.to_owned()),
            "+" => mutant.new.push(rest.to_owned()),
            "?" => mutant.tests = rest.split('|').map(|test| test.trim().to_owned()).collect(),
            _ => panic!("invalid line: {line}"),
        }
    }
    mutants
}

impl Mutant {
    /// Returns the contents of the file with the mutation.
    fn apply(&self) -> String {
        let source = fs::read_to_string(root().join(&self.file)).expect(&self.file);
        let old = self.old.join("\n");
        let times = source.matches(&old).count();
        assert_eq!(times, 1, "{}: the original lines occur {times} times", self.description);
        source.replacen(&old, &self.new.join("\n"), 1)
    }

    /// Runs the tests with the mutation. Returns an error if they do not fail as expected.
    fn run_tests(&self, workspace: &Path) -> Option<String> {
        let file = workspace.join("crates/store/raft").join(&self.file);
        fs::write(&file, self.apply()).expect("the copy is writable");
        let tested = Command::new(env!("CARGO"))
            .args(["test", "--quiet", "--package", "pintle-raft", "--lib", "--test", "it"])
            .args(["--no-fail-fast", "--", "--skip", "mutants"])
            .current_dir(workspace)
            .env("CARGO_TARGET_DIR", workspace.join("target"))
            .env("RUST_BACKTRACE", "0")
            .output()
            .expect("cargo runs");
        let original = fs::read(root().join(&self.file)).expect(&self.file);
        fs::write(&file, original).expect("the copy is writable");
        let output = String::from_utf8_lossy(&tested.stdout);
        let failed: Vec<&str> =
            output.lines().filter(|line| line.starts_with("    ") && line.contains("::")).collect();
        if tested.status.success() {
            return Some(format!("{} is not detected", self.description));
        }
        if failed.is_empty() {
            let why = String::from_utf8_lossy(&tested.stderr);
            return Some(format!("{} does not build:\n{why}", self.description));
        }
        let meant = |test: &String| failed.iter().any(|line| line.contains(test.as_str()));
        if !self.tests.is_empty() && !self.tests.iter().any(meant) {
            return Some(format!("{} is detected only by {failed:?}", self.description));
        }
        None
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("a folder for the copy");
    for entry in fs::read_dir(from).expect("the crate is readable") {
        let path = entry.expect("the crate is readable").path();
        let to = to.join(path.file_name().expect("it has a name"));
        if path.is_dir() {
            copy(&path, &to);
        } else {
            fs::copy(&path, to).expect("the copy is writable");
        }
    }
}

/// Creates a workspace that contains only this crate.
fn workspace() -> PathBuf {
    let workspace = Path::new(env!("CARGO_TARGET_TMPDIR")).join("mutants");
    let workspace_root = root().ancestors().nth(3).expect("the crate is in a workspace");
    let manifest = fs::read_to_string(workspace_root.join("Cargo.toml")).expect("a root manifest");
    let manifest_for_raft: String = manifest
        .lines()
        .map(|line| match line.starts_with("members = ") {
            true => "members = [\"crates/store/raft\"]\n".to_owned(),
            false => format!("{line}\n"),
        })
        .collect();
    let _ = fs::remove_dir_all(workspace.join("crates"));
    copy(root(), &workspace.join("crates/store/raft"));
    fs::write(workspace.join("Cargo.toml"), manifest_for_raft).expect("the copy is writable");
    fs::copy(workspace_root.join("Cargo.lock"), workspace.join("Cargo.lock")).expect("a lock file");
    workspace
}

#[test]
fn mutants_apply_to_the_source() {
    let mutants = mutants();
    assert!(mutants.len() > 60, "{} mutants", mutants.len());
    for mutant in &mutants {
        assert_ne!(mutant.apply(), "", "{}", mutant.description);
    }
}

#[test]
#[ignore = "long run: builds and tests the crate once per mutant"]
fn mutants_are_detected() {
    let filter = std::env::var("RAFT_MUTANTS").unwrap_or_default();
    let mut mutants = mutants();
    mutants.retain(|mutant| mutant.description.contains(&filter));
    assert!(!mutants.is_empty(), "no description in tests/mutants.txt contains {filter:?}");
    let workspace = workspace();
    let mut undetected = Vec::new();
    for mutant in &mutants {
        let result = mutant.run_tests(&workspace);
        eprintln!("{}: {}", mutant.description, result.as_deref().unwrap_or("detected"));
        undetected.extend(result);
    }
    assert!(undetected.is_empty(), "{}", undetected.join("\n"));
}

//! The identity of what a check tests, and of the check itself.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use sha2::{Digest as _, Sha256};

use crate::command::output_of;

/// Git's patterns for the files from which a release is made, without its documents.
const SHIPPED: &str = "Cargo.toml Cargo.lock .cargo crates packaging xtask/src/dist* \
    testing/e2e/long/released-program :!*.md :!xtask/src/dist/tests* :!crates/*/tests/* \
    :!crates/*/tests.rs :!crates/*_tests.rs :!crates/*/examples/*";
/// Git's patterns that leave out the documents. The example programs in `docs` are sources.
const WITHOUT_DOCUMENTS: &str = ":!*.md :!docs/*.png :!docs/*.svg";
/// The start of the paths of the report and of the logs of failures.
const RESULTS: &str = "testing/qualification";
const STATUS: &str = "status --porcelain --untracked-files=all";

/// Returns a hash of the shipped sources. Fails unless all files but the documents are committed.
pub(super) fn shipped(root: &Path) -> anyhow::Result<String> {
    let changes = git(root, STATUS, WITHOUT_DOCUMENTS)?;
    ensure!(changes.is_empty(), "commit or remove these changes first:\n{changes}");
    Ok(hash(&git(root, "ls-files --stage", SHIPPED)?))
}

/// Returns a hash of the shipped sources, of a script, and of the files with these patterns. With
/// an uncommitted document among them, it is the hash of no commit.
pub(super) fn of_check(root: &Path, script: &str, patterns: &str) -> anyhow::Result<String> {
    let files = git(root, "ls-files --stage --error-unmatch", patterns)?;
    let changes = git(root, STATUS, patterns)?;
    Ok(hash(&[&shipped(root)?, script, &files, &changes].join("\n")))
}

/// Returns the lines that git prints about files, except those about results.
fn git(root: &Path, arguments: &str, patterns: &str) -> anyhow::Result<String> {
    let mut git = Command::new("git");
    git.args(arguments.split(' ')).arg("--").args(patterns.split_whitespace());
    // A pattern cannot leave these out: git 2.39 then also drops files with a long common prefix.
    let output = output_of(git.current_dir(root))?;
    Ok(output.split_inclusive('\n').filter(|line| !line.contains(RESULTS)).collect())
}

/// Returns 12 hexadecimal digits.
fn hash(text: &str) -> String {
    Sha256::digest(text)[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}

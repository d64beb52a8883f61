//! The identity of what a check tests, and of the check itself.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use sha2::{Digest as _, Sha256};

use crate::command::output_of;

/// Git's patterns for the files from which a release is made, without its documents.
const SHIPPED: &str = "Cargo.toml Cargo.lock .cargo crates packaging xtask/src/dist* :!*.md \
    :!crates/*/tests/* :!crates/*/tests.rs :!crates/*_tests.rs :!crates/*/examples/*";
/// Git's patterns that leave out the documents. The example programs in `docs` are sources.
const WITHOUT_DOCUMENTS: &str = ":!*.md :!docs/*.png :!docs/*.svg";
/// Git's pattern that leaves out the report and the logs of failures.
const WITHOUT_RESULTS: &str = ":!testing/qualification*";

/// Returns a hash of the shipped sources. Fails unless all files but the documents are committed.
pub(super) fn shipped(root: &Path) -> anyhow::Result<String> {
    let changes = git(root, "status --porcelain --untracked-files=normal", WITHOUT_DOCUMENTS)?;
    ensure!(changes.is_empty(), "commit or remove these changes first:\n{changes}");
    Ok(hash(&git(root, "ls-files --stage -z", SHIPPED)?))
}

/// Returns a hash of the shipped sources, of a script, and of the files with these patterns.
pub(super) fn of_check(root: &Path, script: &str, patterns: &str) -> anyhow::Result<String> {
    let files = git(root, "ls-files --stage -z --error-unmatch", patterns)?;
    Ok(hash(&format!("{}\n{script}\n{files}", shipped(root)?)))
}

fn git(root: &Path, arguments: &str, patterns: &str) -> anyhow::Result<String> {
    let mut git = Command::new("git");
    git.args(arguments.split(' ')).arg("--").args(patterns.split_whitespace());
    output_of(git.arg(WITHOUT_RESULTS).current_dir(root))
}

/// Returns 12 hexadecimal digits.
fn hash(text: &str) -> String {
    Sha256::digest(text)[..6].iter().map(|byte| format!("{byte:02x}")).collect()
}

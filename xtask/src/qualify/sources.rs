//! The identity of the sources: all files of the repository except the documents.

use std::path::Path;
use std::process::Command;

use anyhow::ensure;
use sha2::{Digest as _, Sha256};

use crate::command::output_of;

/// Git's patterns that leave out the documents. The example programs in `docs` are sources.
const WITHOUT_DOCUMENTS: [&str; 3] = [":!*.md", ":!docs/*.png", ":!docs/*.svg"];

/// Returns 12 hexadecimal digits of a hash of the sources. Fails unless they are committed.
pub(super) fn hash(root: &Path) -> anyhow::Result<String> {
    let git = |arguments: &[&str]| {
        output_of(Command::new("git").args(arguments).args(WITHOUT_DOCUMENTS).current_dir(root))
    };
    let changes = git(&["status", "--porcelain", "--untracked-files=normal"])?;
    ensure!(changes.is_empty(), "commit or remove these changes first:\n{changes}");
    let digest = Sha256::digest(git(&["ls-files", "--stage", "-z"])?);
    Ok(digest[..6].iter().map(|byte| format!("{byte:02x}")).collect())
}

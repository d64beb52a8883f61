//! The files to check.

use std::fs;
use std::path::Path;

use anyhow::Context as _;

/// A text file and its path relative to the root, with `/` as separator.
pub(crate) struct TextFile {
    pub(crate) path: String,
    pub(crate) text: String,
}

/// Extensions of files that are written by hand. Expected outputs and fixtures are not checked.
const KINDS: [&str; 9] = ["rs", "c", "proto", "toml", "md", "yml", "yaml", "sh", "service"];

/// Hidden directories that belong to the project.
const DOTTED: [&str; 3] = [".cargo", ".ci", ".github"];

/// Returns all files to check below `root`, sorted by path.
pub(crate) fn text_files(root: &Path) -> anyhow::Result<Vec<TextFile>> {
    let mut files = Vec::new();
    collect(root, "", &mut files)?;
    files.sort_by(|first, other| first.path.cmp(&other.path));
    Ok(files)
}

fn collect(dir: &Path, prefix: &str, files: &mut Vec<TextFile>) -> anyhow::Result<()> {
    for entry in fs::read_dir(dir).with_context(|| format!("listing {}", dir.display()))? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let path = format!("{prefix}{name}");
        let kind = entry.file_type()?;
        if kind.is_dir() {
            let hidden = name.starts_with('.') && !DOTTED.contains(&name.as_str());
            if !hidden && name != "target" && name != "fixtures" {
                collect(&entry.path(), &format!("{path}/"), files)?;
            }
        } else if kind.is_file() && is_text(&path) {
            let text =
                fs::read_to_string(entry.path()).with_context(|| format!("reading {path}"))?;
            files.push(TextFile { path, text });
        }
    }
    Ok(())
}

fn is_text(path: &str) -> bool {
    match Path::new(path).extension() {
        Some(extension) => KINDS.iter().any(|kind| extension == *kind),
        None => path.starts_with(".ci/"),
    }
}

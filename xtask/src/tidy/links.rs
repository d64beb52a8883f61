//! Links between documents, and paths of documents in other files, must lead to a page and section.

use std::path::{Component, Path, PathBuf};

use super::Finding;
use super::files::TextFile;

pub(crate) fn check(root: &Path, files: &[TextFile], findings: &mut Vec<Finding>) {
    for file in files {
        let directory = Path::new(&file.path).parent().unwrap_or(Path::new(""));
        for (line, text) in (1..).zip(file.text.lines()) {
            let targets: Vec<_> = match file.path.ends_with(".md") {
                true => links(text).map(|link| (directory, link)).collect(),
                false => pages(text).map(|page| (Path::new(""), page)).collect(),
            };
            for (directory, target) in targets {
                let (path, section) = target.split_once('#').unwrap_or((target, ""));
                let path = match path {
                    "" => PathBuf::from(&file.path),
                    path => normalize(&directory.join(path)),
                };
                let page = files.iter().find(|file| Path::new(&file.path) == path);
                let has_section = |page: &TextFile| sections(&page.text).any(|it| it == section);
                if !root.join(&path).exists()
                    || !section.is_empty() && !page.is_some_and(has_section)
                {
                    let message = format!("the link {target} leads nowhere");
                    findings.push(Finding { path: file.path.clone(), line, message });
                }
            }
        }
    }
}

/// Returns the targets of the Markdown links of a line, without those to other sites.
fn links(line: &str) -> impl Iterator<Item = &str> {
    let targets = line.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
    targets.filter(|target| !target.contains("://"))
}

/// Returns the paths of pages of the manual in a line.
fn pages(line: &str) -> impl Iterator<Item = &str> {
    let is_end = |it: char| !it.is_ascii_alphanumeric() && !"/-.#".contains(it);
    let paths =
        line.match_indices("docs/").filter_map(move |(at, _)| line[at..].split(is_end).next());
    paths.map(|path| path.trim_end_matches('.')).filter(|path| path.contains(".md"))
}

/// Returns the anchors of the headings of a page, as GitHub makes them.
fn sections(page: &str) -> impl Iterator<Item = String> {
    let headings = page.lines().filter_map(|line| line.strip_prefix('#'));
    headings.map(|heading| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "")
    })
}

fn normalize(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(normal.pop()),
            part => normal.push(part),
        }
    }
    normal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_pages_and_sections_are_found() {
        let file = |path: &str, text: &str| TextFile { path: path.into(), text: text.into() };
        let page =
            "## `A` b: c\n[1](#a-b-c) [2](https://example.com/x)\n[3](#a)\n[4](../none.md)\n";
        let code = concat!("// docs", "/README.md#a-b-c.\n// `docs", "/none.md`\n");
        let (files, mut findings) =
            ([file("docs/README.md", page), file("a.rs", code)], Vec::new());
        check(&pintle_testkit::workspace_root(), &files, &mut findings);
        let found: Vec<_> = findings.iter().map(|it| (it.path.as_str(), it.line)).collect();
        assert_eq!(found, [("docs/README.md", 3), ("docs/README.md", 4), ("a.rs", 2)]);
    }
}

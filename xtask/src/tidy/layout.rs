//! Checks that only the crate `datadir` spells the paths of a data directory. Test code is exempt.

use super::Finding;
use super::files::TextFile;
use super::mask::mask;
use super::source::{is_test_file, line_of, test_lines};

/// The calls that take a part of a path.
const CALLS: [&str; 4] = [".join(", ".with_file_name(", "Path::new(", "PathBuf::from("];
/// The directories in a data directory and in that of a member.
const NAMES: [&str; 6] = ["member", "member.tmp", "fixtures", "snap", "wal", "pintle"];
/// The code that may spell them: `datadir`, and a file whose `pintle` is in the user's
/// configuration directory.
const EXEMPT: [&str; 2] = ["crates/base/datadir/", "crates/tools/ctl/src/contexts.rs"];

pub(crate) fn check(file: &TextFile, findings: &mut Vec<Finding>) {
    let path = &file.path;
    let is_product = path.starts_with("crates/") && path.ends_with(".rs") && !is_test_file(path);
    if !is_product || EXEMPT.iter().any(|start| path.starts_with(start)) {
        return;
    }
    let code = mask(&file.text);
    let tests = test_lines(&code);
    for (at, call) in CALLS.iter().flat_map(|call| code.match_indices(*call)) {
        let line = line_of(&code, at);
        let argument = file.text[at + call.len()..].trim_start().strip_prefix('"');
        let name = argument.and_then(|text| text.split(['"', '/']).next());
        if let Some(name) = name.filter(|name| NAMES.contains(name))
            && !tests.iter().any(|range| range.contains(&line))
        {
            let message = format!("`{name}` is a name in the data directory: use `datadir`");
            findings.push(Finding { path: path.clone(), line, message });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{TextFile, check};

    fn findings(name: &str, text: &str) -> Vec<String> {
        let file = TextFile { path: format!("crates/base/{name}/src/x.rs"), text: text.to_owned() };
        let mut findings = Vec::new();
        check(&file, &mut findings);
        findings.iter().map(|finding| format!("{}: {}", finding.line, finding.message)).collect()
    }

    #[test]
    fn only_datadir_and_tests_spell_the_layout() {
        let text = "// Größe\nfn f() {\n    dir.join(\"member/snap\");\n}\n";
        let message = "3: `member` is a name in the data directory: use `datadir`";
        assert_eq!(findings("node", text), [message]);
        assert!(findings("datadir", text).is_empty());
        assert!(findings("node", &format!("#[cfg(test)]\nmod tests {{\n{text}}}\n")).is_empty());
        assert!(findings("node", "// dir.join(\"wal\")\nfn f() { dir.join(\"walk\") }").is_empty());
    }
}

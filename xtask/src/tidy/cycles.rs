//! Checks that the top-level modules of a crate import each other in no cycle.
//!
//! An import is a path that begins with `crate` or `super`, in a `use` or elsewhere. A name that
//! `lib.rs` re-exports counts for the module that it comes from. Test code is exempt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Finding;
use super::files::TextFile;
use super::mask::{is_word, mask};
use super::source::{end_of_item, is_test_file, line_of, test_lines, words};

/// The source directories of the crates that are checked.
const CHECKED: &[&str] = &["crates/member/api/src/", "crates/member/node/src/"];

/// File and line of the first import, by importing and imported module.
type Imports<'a> = BTreeMap<(&'a str, &'a str), (&'a str, usize)>;

pub(crate) fn check(files: &[TextFile], findings: &mut Vec<Finding>) {
    for dir in CHECKED {
        let is_found = files.iter().any(|file| file.path.starts_with(dir));
        assert!(is_found, "{dir} has no files: mend CHECKED in {}", file!());
        findings.extend(check_crate(dir, files));
    }
}

/// Returns a finding for each import that is part of a cycle.
fn check_crate(dir: &str, files: &[TextFile]) -> Vec<Finding> {
    let imports = imports(dir, files);
    let findings = imports.iter().filter_map(|(&(from, to), &(path, line))| {
        let message = format!("cycle of imports: {from} -> {}", chain(&imports, to, from)?);
        Some(Finding { path: path.to_owned(), line, message })
    });
    findings.collect()
}

/// Returns the shortest chain of imports between two modules, such as `a -> b -> c`.
fn chain(imports: &Imports<'_>, start: &str, end: &str) -> Option<String> {
    let mut seen = BTreeSet::from([start]);
    let mut queue = VecDeque::from([(start, start.to_owned())]);
    while let Some((module, text)) = queue.pop_front() {
        if module == end {
            return Some(text);
        }
        let next = imports.keys().filter(|&&(from, to)| from == module && seen.insert(to));
        queue.extend(next.map(|&(_, to)| (to, format!("{text} -> {to}"))));
    }
    None
}

fn imports<'a>(dir: &str, files: &'a [TextFile]) -> Imports<'a> {
    let sources = files.iter().filter(|file| !is_test_file(&file.path)).filter_map(|file| {
        let module = file.path.strip_prefix(dir)?.strip_suffix(".rs")?.trim_end_matches("/mod");
        Some((file, module.split('/').collect::<Vec<_>>(), mask(&file.text)))
    });
    let (root, sources): (Vec<_>, Vec<_>) = sources.partition(|(_, module, _)| module == &["lib"]);
    let mut owners: BTreeMap<&str, &str> =
        sources.iter().map(|(_, module, _)| (module[0], module[0])).collect();
    for (_, _, code) in &root {
        for path in words(code, "use").flat_map(|at| paths(&mut &code[at + "use".len()..])) {
            let owner = name_in_root(&path, 0).and_then(|name| owners.get(name).copied());
            owners.extend(path.last().copied().zip(owner));
        }
    }
    let mut imports = Imports::new();
    for (file, module, code) in &sources {
        for (name, line) in used_root_names(code, module.len()) {
            if let Some(&owner) = owners.get(name).filter(|&&owner| owner != module[0]) {
                imports.entry((module[0], owner)).or_insert((&file.path, line));
            }
        }
    }
    imports
}

/// Returns the names in the crate root that a file `depth` modules below it uses, with their lines.
fn used_root_names(code: &str, depth: usize) -> Vec<(&str, usize)> {
    let tests = test_lines(code);
    let inline_modules: Vec<_> =
        words(code, "mod").filter_map(|at| Some(at..end_of_item(code, at)?)).collect();
    let mut names = Vec::new();
    for at in words(code, "crate").chain(words(code, "super")) {
        let line = line_of(code, at);
        if code[..at].ends_with("::") || tests.iter().any(|lines| lines.contains(&line)) {
            continue;
        }
        let depth = depth + inline_modules.iter().filter(|module| module.contains(&at)).count();
        let paths = paths(&mut &code[at..]);
        names.extend(paths.iter().filter_map(|path| Some((name_in_root(path, depth)?, line))));
    }
    names
}

/// Returns the segment that names an item of the crate root, for a path that is written `depth`
/// modules below the root.
fn name_in_root<'a>(path: &[&'a str], depth: usize) -> Option<&'a str> {
    match *path {
        ["crate", ref rest @ ..] => name_in_root(rest, 0),
        ["self", ref rest @ ..] => name_in_root(rest, depth),
        ["super", ref rest @ ..] => name_in_root(rest, depth.checked_sub(1)?),
        _ => path.first().copied().filter(|_| depth == 0),
    }
}

/// Consumes a path or a tree of paths, and returns their segments. An alias is a further segment:
/// `a::{b, c as d}` gives `[a, b]` and `[a, c, d]`.
fn paths<'a>(code: &mut &'a str) -> Vec<Vec<&'a str>> {
    if skip(code, "{") {
        let mut all = paths(code);
        while skip(code, ",") {
            all.extend(paths(code));
        }
        skip(code, "}");
        return all;
    }
    let length = code.bytes().take_while(|&byte| is_word(byte) || byte == b'*').count();
    let (segment, rest) = code.split_at(length);
    *code = rest;
    let tails = if skip(code, "::") || skip(code, "as ") { paths(code) } else { vec![Vec::new()] };
    tails.into_iter().map(|tail| [vec![segment], tail].concat()).collect()
}

/// Consumes white space, and `token` if it follows. Returns whether it did follow.
fn skip(code: &mut &str, token: &str) -> bool {
    *code = code.trim_start();
    code.strip_prefix(token).map(|rest| *code = rest).is_some()
}

#[cfg(test)]
mod tests {
    use super::{TextFile, check_crate};

    /// Returns the findings after adding a file to a crate in which `a` uses `b`, and `b` uses `c`.
    fn findings(path: &str, text: &str) -> Vec<String> {
        let files = [
            ("lib.rs", "pub use a::{One, inner::Two as Renamed};\npub use crate::a::Three;"),
            ("a.rs", "use crate::b::B;"),
            ("b/mod.rs", "\nuse super::c;"),
            ("c/other.rs", ""),
            (path, text),
        ];
        let files =
            files.map(|(path, text)| TextFile { path: format!("src/{path}"), text: text.into() });
        check_crate("src/", &files).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn each_import_of_a_cycle_is_reported() {
        for (path, text) in [
            ("c.rs", "use crate::a::One;"),
            ("c.rs", "use crate::{c::{x::*, Y as _,}, a};"),
            ("c.rs", "fn f() { crate::a::f::<u8>() }"),
            ("c.rs", "use crate::One;"),
            ("c.rs", "use crate::Renamed;"),
            ("c.rs", "use super::Three;"),
            ("c.rs", "mod inline { use super::super::a; }"),
            ("c/d.rs", "use super::super::a;"),
        ] {
            let expected = [
                "src/a.rs:1: cycle of imports: a -> b -> c -> a",
                "src/b/mod.rs:2: cycle of imports: b -> c -> a -> b",
                &format!("src/{path}:1: cycle of imports: c -> a -> b -> c"),
            ];
            assert_eq!(findings(path, text), expected, "{text}");
        }
    }

    #[test]
    fn tests_comments_and_imports_within_a_module_are_exempt() {
        for (path, text) in [
            ("c/tests.rs", "use crate::a;"),
            ("c.rs", "#[cfg(test)]\nmod tests {\n    use crate::a;\n}"),
            ("c.rs", "/// See [`crate::a`].\npub(crate) use crate::c::a;"),
            ("c.rs", "mod inline { use super::a; }"),
            ("c/d.rs", "use super::a;"),
        ] {
            assert_eq!(findings(path, text), [""; 0], "{text}");
        }
    }
}

//! Runs the commands of `docs/develop/testing.md`.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use pintle_e2e::{RunningCommand, Server, TempDir, workspace_root};

use super::page::TIMEOUT;
use crate::clients::find_client;
use crate::takeover::documented_commands::code_blocks;

fn block(language: &str) -> String {
    code_blocks("develop/testing.md").into_iter().find(|(info, _)| info == language).unwrap().1
}

/// Runs the page's command for a language in a copy of its directory, with and without the seed
/// data. `install` puts the installed libraries there.
fn check(language: &str, install: impl Fn(&Path)) {
    let (dir, develop) = (TempDir::new("testing-page"), workspace_root().join("docs/develop"));
    for file in fs::read_dir(develop.join("recipes").join(language)).unwrap().flatten() {
        if file.path().is_file() {
            fs::copy(file.path(), dir.path().join(file.file_name())).unwrap();
        }
    }
    symlink(Server::pintle().path, dir.join("pintle")).unwrap();
    install(dir.path());
    let page = fs::read_to_string(develop.join("testing.md")).unwrap();
    let mut rows = page.lines().filter(|line| line.starts_with("| ["));
    let row = rows.find(|row| row.contains(&format!("](recipes/{language}/"))).unwrap();
    let script = block("sh").replace("pytest", row.rsplit('`').nth(1).unwrap());
    for (seed, succeeds) in [(block("yaml"), true), ("other: 1".to_owned(), false)] {
        fs::write(dir.join("seed.yaml"), seed).unwrap();
        let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).current_dir(dir.path()).env("PATH", path);
        let output = RunningCommand::start(&mut shell, "", dir.path()).unwrap().wait(TIMEOUT);
        let output = output.unwrap();
        assert_eq!(output.code == 0, succeeds, "{output:?}");
    }
}

#[test]
fn the_page_quotes_its_test_exactly() {
    let path = workspace_root().join("docs/develop/recipes/python/test_store.py");
    assert!(fs::read_to_string(path).unwrap().contains(&block("python")));
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_python_test_passes() {
    let pytest = find_client("python").join("python/bin/pytest");
    check("python", |dir| symlink(&pytest, dir.join("pytest")).unwrap());
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_go_test_passes() {
    let test = find_client("go-recipes").join("go-recipes.test");
    // This script turns `go test` into a call of the installed build.
    check("go", |dir| {
        fs::write(dir.join("go"), format!("#!/bin/sh\nexec '{}'\n", test.display())).unwrap();
        fs::set_permissions(dir.join("go"), fs::Permissions::from_mode(0o755)).unwrap();
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_java_test_passes() {
    let libraries = find_client("jetcd").join("jetcd");
    check("java", |dir| {
        fs::create_dir(dir.join("target")).unwrap();
        symlink(&libraries, dir.join("target/dependency")).unwrap();
    });
}

#[test]
#[ignore = "needs clients in other languages"]
fn the_node_test_passes() {
    let libraries = find_client("node").join("node/node_modules");
    check("node", |dir| symlink(&libraries, dir.join("node_modules")).unwrap());
}

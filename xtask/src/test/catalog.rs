//! The list of all tests, and the command that runs each.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

use anyhow::Context as _;
use serde_json::Value;

use crate::command::{cargo, output_of, path_with_tools};

/// The crates whose tests are simulations, which would take too long without optimisation.
const SIMULATIONS: [&str; 2] = ["testing/sim", "testing/oracle"];

/// The tests of the workspace, or of one crate.
pub(super) struct Catalog {
    pub(super) tests: Vec<Test>,
    /// The server under test: `$PINTLE_BIN`, or the one that was built with the tests.
    server: Option<PathBuf>,
    root: PathBuf,
}

/// A function with `#[test]`.
pub(super) struct Test {
    pub(super) program: Rc<Program>,
    pub(super) name: String,
    /// The text of its `#[ignore]`, if it has one.
    pub(super) ignore_reason: Option<String>,
}

/// An executable with tests.
#[derive(Default)]
pub(super) struct Program {
    pub(super) package: String,
    /// The directory of the package, in which cargo would run the program.
    pub(super) directory: PathBuf,
    pub(super) path: PathBuf,
}

impl Catalog {
    /// Builds the test programs of one crate or of all, and lists their tests.
    pub(super) fn build(root: &Path, package: Option<&str>) -> anyhow::Result<Self> {
        let mut messages = String::new();
        for arguments in build_commands(root, package)? {
            let mut build = cargo(root, &arguments);
            build.args(["--locked", "--message-format=json-render-diagnostics"]);
            messages += &output_of(&mut build)?;
        }
        let mut server = std::env::var_os("PINTLE_BIN").map(PathBuf::from);
        let mut tests = Vec::new();
        for line in messages.lines() {
            let message: Value =
                serde_json::from_str(line).context("reading the output of cargo")?;
            let Some(path) = message["executable"].as_str().map(PathBuf::from) else { continue };
            if message["profile"]["test"] == true {
                tests.extend(list(
                    Program::new(path, &message).context("cargo names no manifest")?,
                )?);
            } else if message["target"]["name"] == "pintle" {
                server.get_or_insert(path);
            }
        }
        Ok(Self { tests, server, root: root.to_owned() })
    }

    /// Returns the command that runs one test.
    pub(super) fn command(&self, test: &Test) -> anyhow::Result<Command> {
        let mut command = Command::new(&test.program.path);
        command.args([&test.name, "--exact", "--include-ignored", "--nocapture"]);
        command.current_dir(&test.program.directory).env("PATH", path_with_tools(&self.root));
        command.envs(self.server.iter().map(|server| ("PINTLE_BIN", server)));
        command.env("PINTLE_XTASK", std::env::current_exe()?);
        if test.ignore_reason.is_none() {
            command.env("PINTLE_NO_PREREQUISITES", "1");
        }
        Ok(command)
    }
}

impl Test {
    /// Returns the names of the crate and of the test.
    pub(super) fn full_name(&self) -> String {
        format!("{} {}", self.program.package, self.name)
    }
}

impl Program {
    fn new(path: PathBuf, message: &Value) -> Option<Self> {
        let directory = Path::new(message["manifest_path"].as_str()?).parent()?.to_owned();
        Some(Self { package: directory.file_name()?.to_str()?.to_owned(), directory, path })
    }
}

/// Returns the arguments for each run of cargo that the tests need.
fn build_commands(root: &Path, package: Option<&str>) -> anyhow::Result<Vec<String>> {
    let Some(package) = package else {
        // This also builds the server, with the same features as the tests.
        return Ok(vec!["test --tests --no-run --workspace".to_owned()]);
    };
    let directory = crate_directory(root, package)?;
    let profile = if SIMULATIONS.contains(&directory.as_str()) { "test" } else { "dev" };
    let manifest = format!("--manifest-path={directory}/Cargo.toml");
    let mut commands = vec![format!("test --tests --no-run --profile={profile} {manifest}")];
    if directory == "testing/e2e" && std::env::var_os("PINTLE_BIN").is_none() {
        commands.push("build -p pintle".to_owned());
    }
    Ok(commands)
}

/// Returns the directory of a crate, whose name may lack the prefix `pintle-`.
fn crate_directory(root: &Path, package: &str) -> anyhow::Result<String> {
    let names = [package, package.trim_start_matches("pintle-")].into_iter();
    let mut parents = vec!["crates/".to_owned(), "testing/".to_owned(), String::new()];
    for group in std::fs::read_dir(root.join("crates"))? {
        parents.push(format!("crates/{}/", group?.file_name().display()));
    }
    let mut paths = names.flat_map(|it| parents.iter().map(move |at| format!("{at}{it}")));
    let found = paths.find(|path| root.join(path).join("Cargo.toml").is_file());
    found.with_context(|| format!("there is no crate {package:?}: see crates/ and testing/"))
}

fn list(program: Program) -> anyhow::Result<Vec<Test>> {
    let program = Rc::new(program);
    let names = |options: &[&str]| -> anyhow::Result<Vec<String>> {
        let list = output_of(Command::new(&program.path).arg("--list").args(options))?;
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    };
    let ignored = names(&["--ignored"])?;
    // The list lacks the reasons. They are printed by an attempt to run the tests.
    let attempt = match ignored.is_empty() {
        true => String::new(),
        false => output_of(Command::new(&program.path).arg("--exact").args(&ignored))?,
    };
    let test = |name: String| {
        let start = format!("test {name} ... ignored, ");
        let reason = attempt.lines().find_map(|line| line.strip_prefix(&start));
        let ignore_reason = ignored.contains(&name).then(|| reason.unwrap_or("ignored").to_owned());
        Test { program: program.clone(), name, ignore_reason }
    };
    Ok(names(&[])?.into_iter().map(test).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tests_of_one_crate_are_optimised_only_if_they_are_simulations() {
        let root = crate::repository_root().unwrap();
        for (package, expected) in [
            ("node", "dev --manifest-path=crates/member/node/"),
            ("pintle-node", "dev --manifest-path=crates/member/node/"),
            ("pintle", "dev --manifest-path=crates/pintle/"),
            ("pintle-server", "dev --manifest-path=crates/member/pintle-server/"),
            ("xtask", "dev --manifest-path=xtask/"),
            ("sim", "test --manifest-path=testing/sim/"),
        ] {
            let commands = build_commands(&root, Some(package)).unwrap();
            assert!(matches!(&commands[..], [only] if only.contains(expected)), "{commands:?}");
        }
        assert!(build_commands(&root, Some("nodes")).is_err());
    }
}

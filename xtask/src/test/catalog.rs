//! The list of all tests, and the command that runs each.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::rc::Rc;

use anyhow::Context as _;
use serde_json::Value;

use crate::command::{cargo, output_of, path_with_tools};

/// The tests of the workspace.
pub(super) struct Catalog {
    pub(super) tests: Vec<Test>,
    /// The server under test: `$PINTLE_BIN`, or the one that was built with the tests.
    server: PathBuf,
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
    /// Builds the test programs and the server, with one set of features, and lists the tests.
    pub(super) fn build(root: &Path) -> anyhow::Result<Self> {
        let mut build = cargo(root, "test --workspace --locked --tests --no-run");
        let messages = output_of(build.arg("--message-format=json-render-diagnostics"))?;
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
        let server = server.context("cargo has not built pintle")?;
        Ok(Self { tests, server, root: root.to_owned() })
    }

    /// Returns the command that runs one test.
    pub(super) fn command(&self, test: &Test) -> anyhow::Result<Command> {
        let mut command = Command::new(&test.program.path);
        command.args([&test.name, "--exact", "--include-ignored", "--nocapture"]);
        command.current_dir(&test.program.directory).env("PATH", path_with_tools(&self.root));
        command.env("PINTLE_BIN", &self.server).env("PINTLE_XTASK", std::env::current_exe()?);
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

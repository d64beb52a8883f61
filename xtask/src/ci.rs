//! `cargo xtask ci`: runs `cargo xtask test`, the lints, and the tests that need outside programs.
//!
//! The remaining steps run even if one fails, so that one run reports all problems.

pub(crate) mod advisories;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::command::{cargo, path_with_tools};
use crate::outcome::{Outcome, Prerequisites};
use crate::part::Part;
use crate::{codegen, test, tidy};

type Step = fn(&mut Ci<'_>) -> anyhow::Result<Outcome>;

const STEPS: &[(&str, Step)] = &[
    ("test", |ci| ci.test(false)),
    ("fmt", |ci| ci.cargo("fmt --all --check")),
    ("tidy", |ci| tidy::run(ci.root).map(|()| Outcome::Passed)),
    ("typos", |ci| ci.tool("typos", "")),
    ("codegen", |ci| codegen::run(ci.root, true).map(|()| Outcome::Passed)),
    ("shell", |ci| ci.lint("shell")),
    ("python", |ci| ci.lint("python")),
    ("go", |ci| ci.lint("go")),
    ("javascript", |ci| ci.lint("javascript")),
    ("c", |ci| ci.lint("c")),
    ("java", |ci| ci.lint("java")),
    ("rust", |ci| ci.lint("rust")),
    ("ansible-lint", |ci| ci.lint("ansible")),
    ("workflows", |ci| ci.tool("actionlint", "-no-color")),
    ("deny", |ci| ci.tool("cargo-deny", "check bans licenses sources")),
    ("advisories", |ci| ci.advisories()),
    ("clippy", |ci| ci.cargo("clippy --workspace --all-targets --locked -- -D warnings")),
    // The other steps turn on features of dependencies that a release lacks.
    ("server", |ci| ci.cargo("check -p pintle --locked")),
    ("library", |ci| ci.cargo("check -p pintle-server --no-default-features --locked")),
    ("package", |ci| ci.package()),
    ("fuzz", |ci| ci.fuzz()),
    ("doc", |ci| ci.doc()),
    ("ignored", |ci| ci.test(true)),
    ("kubelet", |ci| ci.script("testing/e2e/kubelet/run", "chart-install", "root, or a kubelet")),
    ("ansible", |ci| ci.script("testing/e2e/ansible/run", "trial deploy", "root, or Ansible")),
];

/// The exit code of a script whose prerequisite is missing.
const NOT_INSTALLED: i32 = 127;

/// Runs the steps with these names, or all if there are no names. With a part, runs only its steps.
pub(crate) fn run(
    root: &Path,
    names: &[String],
    part: Option<Part>,
    prerequisites: Prerequisites,
) -> anyhow::Result<()> {
    let steps = STEPS.iter().filter(|(name, _)| part.is_none_or(|part| part.has_step(name)));
    let known: Vec<_> = steps.clone().map(|(name, _)| *name).collect();
    if let Some(name) = names.iter().find(|name| !known.contains(&name.as_str())) {
        bail!("unknown step {name}: choose from {}", known.join(", "));
    }
    let mut ci = Ci { root, part, prerequisites, tests: None };
    let mut failed = Vec::new();
    let mut summary = Vec::new();
    for &(name, step) in steps {
        if !names.is_empty() && !names.iter().any(|wanted| wanted == name) {
            continue;
        }
        eprintln!("== {name}");
        let started = crate::now();
        let outcome = step(&mut ci).unwrap_or_else(|error| Outcome::Failed(format!("{error:#}")));
        let line = format!("{name:<14}{}", describe(&outcome, started.elapsed()));
        eprintln!("== {line}");
        summary.push(line);
        if matches!(outcome, Outcome::Failed(_)) {
            failed.push(name);
        }
    }
    if let Some(report) = ci.tests {
        eprint!("{report}");
    }
    eprintln!("\n{}", summary.join("\n"));
    match failed.is_empty() {
        true => Ok(()),
        false => bail!("ci: failed: {}", failed.join(", ")),
    }
}

fn describe(outcome: &Outcome, took: Duration) -> String {
    let seconds = took.as_secs_f64();
    match outcome {
        Outcome::Passed => format!("ok       {seconds:>7.1} s"),
        Outcome::Failed(why) => format!("FAILED   {seconds:>7.1} s   {why}"),
        Outcome::Skipped(why) => format!("skipped  {seconds:>7.1} s   {why}"),
    }
}

/// The state that the steps share.
struct Ci<'a> {
    root: &'a Path,
    part: Option<Part>,
    prerequisites: Prerequisites,
    tests: Option<test::Report>,
}

impl Ci<'_> {
    fn test(&mut self, ignored: bool) -> anyhow::Result<Outcome> {
        let Self { part, prerequisites, .. } = *self;
        let options = test::Options { ignored, part, prerequisites, ..Default::default() };
        let report = test::run_tests(self.root, &options)?;
        let result = report.check();
        self.tests.get_or_insert_default().continue_with(report);
        result.map(|()| Outcome::Passed)
    }

    /// Runs the linters and the type checker of code outside the Rust workspace.
    fn lint(&self, language: &str) -> anyhow::Result<Outcome> {
        self.script(".ci/lint", language, &format!("a linter for {language}"))
    }

    fn script(&self, path: &str, arguments: &str, prerequisite: &str) -> anyhow::Result<Outcome> {
        let status = self.command(path, arguments).status();
        let status = status.with_context(|| format!("running {path}"))?;
        Ok(match status.code() {
            Some(NOT_INSTALLED) => self.prerequisites.missing(prerequisite),
            _ => Outcome::of_status(status),
        })
    }

    /// Checks that the published crates can be packaged. It does not build the archives again.
    fn package(&self) -> anyhow::Result<Outcome> {
        let mut package = cargo(self.root, "package --workspace --exclude pintle-e2e");
        outcome_of(package.args(["--no-verify", "--allow-dirty", "--offline", "--quiet"]))
    }

    /// Checks that the fuzz targets compile. The qualification runs them.
    fn fuzz(&self) -> anyhow::Result<Outcome> {
        let mut check = cargo(self.root, "check --locked --bins --examples");
        check.args(["--manifest-path=fuzz/Cargo.toml", "--target-dir=target"]);
        // Nothing is linked, so libFuzzer need not be compiled.
        outcome_of(check.env("CUSTOM_LIBFUZZER_PATH", "/dev/null"))
    }

    fn doc(&self) -> anyhow::Result<Outcome> {
        let mut command = cargo(self.root, "doc --workspace --no-deps --locked");
        outcome_of(command.env("RUSTDOCFLAGS", "-D warnings"))
    }

    fn advisories(&self) -> anyhow::Result<Outcome> {
        match self.tool("cargo-deny", "--version")? {
            Outcome::Passed => advisories::check(self.command("cargo-deny", "")),
            other => Ok(other),
        }
    }

    fn cargo(&self, arguments: &str) -> anyhow::Result<Outcome> {
        outcome_of(&mut cargo(self.root, arguments))
    }

    /// Runs a program that may not be installed.
    fn tool(&self, program: &str, arguments: &str) -> anyhow::Result<Outcome> {
        match self.command(program, "--version").output() {
            Ok(_) => outcome_of(&mut self.command(program, arguments)),
            Err(_) => Ok(self.prerequisites.missing(program)),
        }
    }

    fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split_whitespace()).env("PATH", path_with_tools(self.root));
        command.current_dir(self.root);
        command
    }
}

fn outcome_of(command: &mut Command) -> anyhow::Result<Outcome> {
    let status = command.stdin(Stdio::null()).status();
    let status = status.with_context(|| format!("starting {}", command.get_program().display()))?;
    Ok(Outcome::of_status(status))
}

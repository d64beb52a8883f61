//! Development tasks: `test`, `ci`, `qualify`, `tidy`, `codegen`, `kubernetes`, `dist`.

mod ci;
mod codegen;
mod command;
mod dist;
mod kubernetes;
mod outcome;
mod part;
mod qualify;
mod test;
mod tidy;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::{Context as _, bail, ensure};
use lexopt::{Arg, ValueExt as _};

use crate::outcome::Prerequisites;
use crate::part::Part;

const USAGE: &str = "\
usage: cargo xtask <task>

  test [-p CRATE] [--ignored] [--require-all] [FILTER...]
                      run the tests that need only this repository, or with --ignored those that
                      need outside programs or root; a filter is a part of 'CRATE TEST'; with -p,
                      build only the tests of one crate, which is much quicker after an edit
  ci [--require-all] [--part core|extended] [STEP...]
                      run all tests and lints, or only one part or these steps; with
                      --require-all, fail instead of skipping if a program or privilege is missing
  qualify [CHECK...]  run the long checks that these sources have not passed yet, or only these,
                      and record the results in testing/qualification.md
  tidy                check the layers of crates, the length of functions and files, line widths,
                      and links to documents
  codegen [--check]   generate crates/base/proto/src/generated from crates/base/proto/proto,
                      or only check whether it is up to date
  kubernetes DIR...   write the table of the fields of Kubernetes objects from the Go modules
                      k8s.io/api and k8s.io/apimachinery
  dist [packages|image] [--program FILE]... [--target TRIPLE]... [--output DIR]
                      build the program for x86-64 and arm64, with glibc and static, and from it
                      packages and container images, by default in target/dist; or only from
                      existing programs and for some targets
  dist release [--output DIR]
                      check the tag, the compiler and the advisories, then build all files of a
                      release and its notes; it publishes nothing
  dist publish [--output DIR]
                      push the images and the chart of that release, and create it on GitHub
";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> anyhow::Result<()> {
    let mut parser = lexopt::Parser::from_env();
    let mut task: Option<String> = None;
    let mut check = false;
    let mut dist = dist::Options::default();
    let mut package = None;
    let mut ignored = false;
    let mut part = None;
    let mut prerequisites = Prerequisites::Optional;
    let mut values = Vec::new();
    while let Some(arg) = parser.next()? {
        let is = |name| task.as_deref() == Some(name);
        match arg {
            Arg::Value(name) if task.is_none() => task = Some(name.string()?),
            Arg::Value(value) if is("test") || is("ci") || is("qualify") || is("kubernetes") => {
                values.push(value.string()?)
            }
            Arg::Value(name) if is("dist") && dist.part.is_none() => {
                dist.part = Some(name.string()?);
            }
            Arg::Short('p') if is("test") => {
                ensure!(package.is_none(), "-p is given twice: test one crate at a time");
                package = Some(parser.value()?.string()?);
            }
            Arg::Long("ignored") if is("test") => ignored = true,
            Arg::Long("require-all") if is("test") || is("ci") => {
                prerequisites = Prerequisites::Required
            }
            Arg::Long("part") if is("ci") => part = Some(Part::parse(&parser.value()?.string()?)?),
            Arg::Long("check") => check = true,
            Arg::Long("program") if is("dist") => dist.programs.push(parser.value()?.into()),
            Arg::Long("target") if is("dist") => dist.targets.push(parser.value()?.string()?),
            Arg::Long("output") if is("dist") => dist.output = Some(parser.value()?.into()),
            Arg::Long("help") | Arg::Short('h') => {
                eprint!("{USAGE}");
                return Ok(());
            }
            other => return Err(other.unexpected().into()),
        }
    }
    let root = repository_root()?;
    match task.as_deref() {
        Some("test") => {
            let filters = values;
            test::run(
                &root,
                &test::Options { package, ignored, filters, part: None, prerequisites },
            )
        }
        Some("ci") => ci::run(&root, &values, part, prerequisites),
        Some("qualify") => qualify::run(&root, &values),
        Some("tidy") => tidy::run(&root),
        Some("codegen") => codegen::run(&root, check),
        Some("dist") => dist::run(&root, dist),
        Some("kubernetes") => kubernetes::run(&root, &values),
        Some(name) => bail!("unknown task: {name}\n{USAGE}"),
        None => bail!("no task given\n{USAGE}"),
    }
}

#[expect(clippy::disallowed_methods, reason = "measures the durations of tests and steps")]
fn now() -> Instant {
    Instant::now()
}

/// Returns the root directory of the workspace, which is the parent of xtask.
fn repository_root() -> anyhow::Result<PathBuf> {
    let xtask = Path::new(env!("CARGO_MANIFEST_DIR"));
    Ok(xtask.parent().context("xtask has no parent directory")?.to_owned())
}

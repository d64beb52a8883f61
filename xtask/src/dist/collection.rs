//! The Ansible collection, `pintle-etcd-VERSION.tar.gz`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context as _, ensure};

use super::VERSION;
use crate::command::{output_of, path_with_tools};

const SOURCES: &str = "packaging/ansible";

pub(super) fn check_version(root: &Path) -> anyhow::Result<()> {
    let (path, expected) = (format!("{SOURCES}/galaxy.yml"), format!("version: {VERSION}"));
    let is_current = fs::read_to_string(root.join(&path))?.lines().any(|line| line == expected);
    ensure!(is_current, "{path} differs from Cargo.toml: set `{expected}`");
    Ok(())
}

pub(super) fn build(root: &Path, output: &Path) -> anyhow::Result<()> {
    check_version(root)?;
    let mut galaxy = Command::new("ansible-galaxy");
    galaxy.env("PATH", path_with_tools(root)).env("LC_ALL", "C.UTF-8").stdin(Stdio::null());
    galaxy.args(["collection", "build", "--force", "--output-path"]).arg(output);
    let built = output_of(galaxy.arg(root.join(SOURCES)));
    built.map(drop).context("the collection needs ansible-core: run `.ci/install ansible`")
}

//! `cargo xtask dist`: builds the programs, and from them what users install.
//!
//! ```text
//!   program: for each target ---> tree: manual pages, ... ---> packages: .deb, .rpm, .tar.gz
//!                            |--> etcd_archive: the layout that installers of etcd expect
//!                            '--> image: container images
//!   collection: the playbooks for Ansible
//!
//!   components, system_files: what is in them ---> licenses, sbom
//! ```
//!
//! `toolchain` makes the programs reproducible. `.github/workflows/release.yml` calls `release`,
//! which checks and adds the chart and the notes, and then `publish`. Both take their addresses
//! from `repository`.

mod collection;
mod components;
mod etcd_archive;
mod image;
mod licenses;
mod packages;
mod program;
mod publish;
mod release;
mod repository;
mod sbom;
mod system_files;
#[cfg(test)]
mod tests;
mod toolchain;
mod tree;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

use self::repository::Repository;
use crate::command::{output_of, path_with_tools};

/// The version of the workspace, for example `0.1.0`.
const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The arguments of the task.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// `packages`, `image`, `release` or `publish`; `None` for all that users install.
    pub(crate) part: Option<String>,
    /// Existing programs to package.
    pub(crate) programs: Vec<PathBuf>,
    /// The targets to build programs for, for example `aarch64-unknown-linux-gnu`.
    pub(crate) targets: Vec<String>,
    /// The directory for the results.
    pub(crate) output: Option<PathBuf>,
}

/// A program to distribute, and the files that are built from it.
#[derive(Debug)]
pub(crate) struct Release {
    /// The root directory of the workspace.
    pub(crate) root: PathBuf,
    /// The file of the program `pintle`.
    pub(crate) program: PathBuf,
    /// The version of the workspace, for example `0.1.0`.
    pub(crate) version: String,
    /// The architecture of the program.
    pub(crate) architecture: Architecture,
    /// Whether the program needs no shared libraries.
    pub(crate) is_static: bool,
    /// Whether zig has linked the program, which adds parts of its own.
    pub(crate) is_linked_by_zig: bool,
    /// The directory for the results. It exists.
    pub(crate) output: PathBuf,
}

impl Release {
    /// Returns the name of its tarball without the extension.
    fn name(&self) -> String {
        let suffix = if self.is_static { "-static" } else { "" };
        format!("pintle-{}-linux-{}{suffix}", self.version, self.architecture.debian_name())
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Architecture {
    X86_64,
    Arm64,
}

impl Architecture {
    /// Returns the name that Debian, Go and container images use.
    pub(crate) fn debian_name(self) -> &'static str {
        match self {
            Self::X86_64 => "amd64",
            Self::Arm64 => "arm64",
        }
    }

    /// Returns the name that Rust uses.
    pub(crate) fn rust_name(self) -> &'static str {
        match self {
            Self::X86_64 => "x86_64",
            Self::Arm64 => "aarch64",
        }
    }
}

/// Runs the task.
pub(crate) fn run(root: &Path, options: Options) -> anyhow::Result<()> {
    let output = options.output.clone().unwrap_or_else(|| root.join("target/dist"));
    let output = std::path::absolute(output)?;
    let repository = || Repository::from_variables(|name| std::env::var(name).ok());
    let selects_programs = !options.programs.is_empty() || !options.targets.is_empty();
    match options.part.as_deref() {
        None | Some("packages" | "image") => {
            build(root, options, &output)?;
            write_checksums(&output)
        }
        Some("release" | "publish") if selects_programs => {
            bail!(
                "a release has its own programs for all targets: leave out --program and --target"
            )
        }
        Some("release") => release::run(root, &repository()?, &output),
        Some("publish") => publish::run(&repository()?, &output, &path_with_tools(root)),
        Some(other) => {
            bail!("unknown part {other:?}: use packages, image, release, publish or none")
        }
    }
}

/// Builds packages, images or everything. Returns the programs that they were built from.
fn build(root: &Path, options: Options, output: &Path) -> anyhow::Result<Vec<Release>> {
    let with_packages = options.part.as_deref() != Some("image");
    let with_image = options.part.as_deref() != Some("packages");
    fs::create_dir_all(output).with_context(|| format!("creating {}", output.display()))?;
    let output = fs::canonicalize(output)?;
    let is_whole = options.part.is_none();
    if is_whole {
        collection::build(root, &output)?;
    }
    let mut releases = Vec::<Release>::new();
    for (program, is_linked_by_zig) in program::build_all(root, options.programs, options.targets)?
    {
        let read = || format!("reading {}", program.display());
        let program = fs::canonicalize(&program).with_context(read)?;
        let release = Release {
            root: root.to_owned(),
            version: VERSION.to_owned(),
            architecture: program::architecture(&program)?,
            is_static: !image::is_dynamic(&fs::read(&program)?),
            is_linked_by_zig,
            program,
            output: output.clone(),
        };
        if releases.iter().any(|other| other.name() == release.name()) {
            bail!("two programs would become {}: leave one out", release.name());
        }
        releases.push(release);
    }
    if with_packages {
        packages::build(&releases, &one_per_architecture(&releases, false))?;
    }
    if is_whole {
        one_per_architecture(&releases, true).into_iter().try_for_each(etcd_archive::build)?;
    }
    if with_image {
        image::build(&one_per_architecture(&releases, true))?;
    }
    Ok(releases)
}

/// Returns a release for each architecture: if there are two, the one that is or is not static.
fn one_per_architecture(releases: &[Release], is_static: bool) -> Vec<&Release> {
    let best = |architecture| {
        let candidates = releases.iter().filter(|it| it.architecture == architecture);
        candidates.max_by_key(|it| it.is_static == is_static)
    };
    [Architecture::X86_64, Architecture::Arm64].into_iter().filter_map(best).collect()
}

/// Writes `SHA256SUMS` for all other files in the directory.
fn write_checksums(directory: &Path) -> anyhow::Result<()> {
    let mut names = file_names(directory)?;
    names.retain(|name| name != "SHA256SUMS");
    let sums = output_of(Command::new("sha256sum").current_dir(directory).arg("--").args(names))?;
    let path = directory.join("SHA256SUMS");
    fs::write(&path, sums).with_context(|| format!("writing {}", path.display()))
}

/// Returns the sorted names of the files in a directory, without its subdirectories.
fn file_names(directory: &Path) -> anyhow::Result<Vec<OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            names.push(entry.file_name());
        }
    }
    names.sort();
    Ok(names)
}

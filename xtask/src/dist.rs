//! `cargo xtask dist`: builds what users install from the program.
//!
//! ```text
//!   program: the program ---> tree: manual pages, licenses, ... ---> packages: .deb, .rpm, .tar.gz
//!                         '-> image: container images
//! ```

mod image;
mod packages;
mod program;
mod sbom;
mod tree;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, bail};

use crate::command::output_of;

/// The arguments of the task.
#[derive(Debug, Default)]
pub(crate) struct Options {
    /// The part to build, `packages` or `image`; `None` for everything.
    pub(crate) part: Option<String>,
    /// An existing program to package.
    pub(crate) program: Option<PathBuf>,
    /// The target to build a program for, for example `aarch64-unknown-linux-gnu`.
    pub(crate) target: Option<String>,
    /// The directory for the results.
    pub(crate) output: Option<PathBuf>,
}

/// The program to distribute, and the files that are built from it.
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
    /// The directory for the results. It exists.
    pub(crate) output: PathBuf,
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

/// Builds packages and images, and writes their checksums.
pub(crate) fn run(root: &Path, options: Options) -> anyhow::Result<()> {
    let (with_packages, with_image) = match options.part.as_deref() {
        None => (true, true),
        Some("packages") => (true, false),
        Some("image") => (false, true),
        Some(other) => bail!("cannot build {other:?}: expected `packages`, `image` or nothing"),
    };
    let program = match (options.program, options.target) {
        (Some(_), Some(_)) => {
            bail!("--target is the target of a new build: remove it, or remove --program")
        }
        (Some(program), None) => program,
        (None, target) => program::build(root, target.as_deref())?,
    };
    let program =
        fs::canonicalize(&program).with_context(|| format!("reading {}", program.display()))?;
    let architecture = program::architecture(&program)?;
    let output = options.output.unwrap_or_else(|| root.join("target/dist"));
    fs::create_dir_all(&output).with_context(|| format!("creating {}", output.display()))?;
    let release = Release {
        root: root.to_owned(),
        program,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        architecture,
        output: fs::canonicalize(output)?,
    };
    if with_packages {
        packages::build(&release)?;
    }
    if with_image {
        image::build(&release)?;
    }
    write_checksums(&release.output)
}

/// Writes `SHA256SUMS` for all other files in the directory.
fn write_checksums(directory: &Path) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if entry.file_type()?.is_file() && entry.file_name() != "SHA256SUMS" {
            names.push(entry.file_name());
        }
    }
    names.sort();
    let sums = output_of(Command::new("sha256sum").current_dir(directory).arg("--").args(names))?;
    let path = directory.join("SHA256SUMS");
    fs::write(&path, sums).with_context(|| format!("writing {}", path.display()))
}

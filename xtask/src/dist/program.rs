//! The programs: builds them, and finds out their architecture.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::{Architecture, toolchain};
use crate::command::{cargo, output_of};

/// The targets of a release.
///
/// Only those with musl are static. A static program with glibc crashes when it looks up a name on
/// a host with another version of glibc whose `/etc/nsswitch.conf` has `resolve` or `myhostname`,
/// as Fedora and Ubuntu have.
const TARGETS: [&str; 4] = [
    "x86_64-unknown-linux-gnu",
    "x86_64-unknown-linux-musl",
    "aarch64-unknown-linux-gnu",
    "aarch64-unknown-linux-musl",
];

/// Returns the given programs, and new ones for the targets; without either, for all targets. Each
/// comes with whether zig has linked it.
pub(super) fn build_all(
    root: &Path,
    programs: Vec<PathBuf>,
    mut targets: Vec<String>,
) -> anyhow::Result<Vec<(PathBuf, bool)>> {
    let has_zig = toolchain::has_zig(root);
    let plain = || cargo(root, "build --release --locked --package pintle");
    if programs.is_empty() && targets.is_empty() {
        if !has_zig {
            eprintln!("other machines than this one: SKIPPED, run `.ci/install zig` for them");
            return Ok(vec![(program_of(&mut plain())?, false)]);
        }
        targets = TARGETS.map(str::to_owned).into();
    }
    // All targets are checked before the first long build.
    let cargo_home = toolchain::cargo_home()?;
    let mut builds = Vec::new();
    for target in &targets {
        let is_known = TARGETS.contains(&target.as_str());
        ensure!(is_known || !has_zig, "unknown target {target}: use {}", TARGETS.join(", "));
        let mut build = plain();
        build.args(["--target", target]);
        builds.push(if has_zig {
            toolchain::build_command(root, &cargo_home, target)?
        } else {
            build
        });
    }
    let mut all: Vec<_> = programs.into_iter().map(|program| (program, false)).collect();
    for build in &mut builds {
        let hint = if has_zig { "building" } else { "building without zig (`.ci/install zig`)" };
        let program = program_of(build).context(hint)?;
        if has_zig {
            toolchain::strip_debug_information(&program)?;
        }
        all.push((program, has_zig));
    }
    Ok(all)
}

/// Runs a build. Settings of cargo can change the place of the program, so cargo must name it.
pub(super) fn program_of(build: &mut Command) -> anyhow::Result<PathBuf> {
    let messages = output_of(build.arg("--message-format=json-render-diagnostics"))?;
    let program = messages.lines().rev().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        message["executable"].as_str().map(PathBuf::from)
    });
    program.context("cargo has built no program")
}

/// Reads the architecture from the header of an ELF file.
pub(super) fn architecture(program: &Path) -> anyhow::Result<Architecture> {
    let mut header = [0; 20];
    let read = File::open(program).and_then(|mut file| file.read_exact(&mut header));
    read.with_context(|| format!("reading {}", program.display()))?;
    architecture_of(&header).with_context(|| {
        format!("{} is not a Linux program for x86-64 or arm64", program.display())
    })
}

/// Returns the architecture of an ELF file.
pub(super) fn architecture_of(file: &[u8]) -> Option<Architecture> {
    match file.first_chunk::<20>()? {
        [0x7f, b'E', b'L', b'F', .., 62, 0] => Some(Architecture::X86_64),
        [0x7f, b'E', b'L', b'F', .., 183, 0] => Some(Architecture::Arm64),
        _ => None,
    }
}

/// Returns the lowest minor version of glibc 2 with which the program runs, or `None` if it is
/// static.
pub(super) fn glibc_version(program: &Path) -> anyhow::Result<Option<u32>> {
    const PREFIX: &[u8] = b"GLIBC_2.";
    let bytes = std::fs::read(program)?;
    let minor = |rest: &[u8]| {
        let digits: String =
            rest.iter().map(|&byte| char::from(byte)).take_while(char::is_ascii_digit).collect();
        digits.parse().ok()
    };
    let versions = bytes.windows(PREFIX.len() + 3).filter_map(|it| minor(it.strip_prefix(PREFIX)?));
    Ok(versions.max())
}

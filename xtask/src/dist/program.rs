//! The programs: builds them, and finds out their architecture.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use super::Architecture;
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
/// The oldest version of glibc that Rust supports, which RHEL 7 has.
const GLIBC: &str = "2.17";
/// The Python environment with zig and `cargo-zigbuild`, from `.ci/install zig`.
const ZIG_ENVIRONMENT: &str = "target/tools/zig";
/// The sources of Rust's library, from `.ci/install rust-src`.
const LIBRARY_SOURCES: &str = "target/tools/rust-src/library";

/// Returns the given programs, and new ones for the targets; without either, for all targets. Each
/// comes with whether zig has linked it.
pub(super) fn build_all(
    root: &Path,
    programs: Vec<PathBuf>,
    mut targets: Vec<String>,
) -> anyhow::Result<Vec<(PathBuf, bool)>> {
    let has_zig = root.join(ZIG_ENVIRONMENT).exists();
    let plain = || cargo(root, "build --release --locked --package pintle");
    if programs.is_empty() && targets.is_empty() {
        if !has_zig {
            eprintln!("other machines than this one: SKIPPED, run `.ci/install zig` for them");
            return Ok(vec![(program_of(&mut plain())?, false)]);
        }
        targets = TARGETS.map(str::to_owned).into();
    }
    // All targets are checked before the first long build.
    let mut builds = Vec::new();
    for target in &targets {
        let mut build = plain();
        build.args(["--target", target]);
        builds.push(if has_zig { build_with_zig(root, target)? } else { build });
    }
    let hint = if has_zig { "building" } else { "building without zig (`.ci/install zig`)" };
    let built = builds.iter_mut().map(|build| Ok((program_of(build).context(hint)?, has_zig)));
    programs.into_iter().map(|program| Ok((program, false))).chain(built).collect()
}

/// Returns the command that builds for a target.
fn build_with_zig(root: &Path, target: &str) -> anyhow::Result<Command> {
    ensure!(TARGETS.contains(&target), "unknown target {target}: use {}", TARGETS.join(", "));
    let tools = root.join(ZIG_ENVIRONMENT).join("bin");
    let mut build = Command::new(tools.join("cargo-zigbuild"));
    build.current_dir(root).env("CARGO_ZIGBUILD_PYTHON_PATH", tools.join("python"));
    build.args(["zigbuild", "--release", "--locked", "--package=pintle", "--target"]);
    let is_static = target.ends_with("musl");
    build.arg(if is_static { target.to_owned() } else { format!("{target}.{GLIBC}") });
    if !rustc_path(&["target-libdir", "--target", target])?.exists() {
        if !rustc_path(&["sysroot"])?.join("lib/rustlib/src").exists() {
            let sources = root.join(LIBRARY_SOURCES).canonicalize().with_context(|| {
                format!(
                    "Rust's library for {target} is missing: run `rustup target add {target}`, or \
                     `.ci/install rust-src` to have it built"
                )
            })?;
            // Cargo has no other setting for sources outside of the compiler's directory.
            build.env("__CARGO_TESTS_ONLY_SRC_ROOT", sources);
        }
        build.env("RUSTC_BOOTSTRAP", "1").arg("-Zbuild-std=std,panic_abort");
        if is_static {
            // The start files of musl are a part of the missing library. zig has its own.
            let variable = target.to_uppercase().replace('-', "_");
            build.env(format!("CARGO_TARGET_{variable}_RUSTFLAGS"), "-Clink-self-contained=no");
        }
    }
    Ok(build)
}

fn rustc_path(arguments: &[&str]) -> anyhow::Result<PathBuf> {
    Ok(output_of(Command::new("rustc").arg("--print").args(arguments))?.trim().into())
}

/// Runs a build. Settings of cargo can change the place of the program, so cargo must name it.
fn program_of(build: &mut Command) -> anyhow::Result<PathBuf> {
    let messages = output_of(build.arg("--message-format=json-render-diagnostics"))?;
    let program = messages.lines().rev().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        message["executable"].as_str().map(PathBuf::from)
    });
    program.context("cargo has built no program")
}

/// Returns the directory of zig, with the sources of the libraries that it links.
pub(super) fn zig_directory(root: &Path) -> anyhow::Result<PathBuf> {
    let mut python = Command::new(root.join(ZIG_ENVIRONMENT).join("bin/python"));
    let script = "import ziglang; print(ziglang.__path__[0])";
    Ok(output_of(python.args(["-c", script]))?.trim().into())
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

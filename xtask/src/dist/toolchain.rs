//! The compiler, the linker and the flags of a release.
//!
//! A program depends on the commit and on the versions of Rust and zig. It does not depend on the
//! time, on the targets that rustup has, or on the places of the checkout, the crates and the
//! tools.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::command::{cargo, output_of, run_command};

/// The compiler of a release. `.github/workflows/release.yml` names it too.
pub(super) const RUST_VERSION: &str = "1.95.0";
/// The oldest version of glibc that Rust supports, which RHEL 7 has.
const GLIBC: &str = "2.17";
/// The Python environment with zig and `cargo-zigbuild`, from `.ci/install zig`.
const ZIG_ENVIRONMENT: &str = "target/tools/zig";
/// The parent of the sources of Rust's library, from `.ci/install rust-src`.
const RUST_SOURCES: &str = "target/tools/rust-src";

pub(super) fn has_zig(root: &Path) -> bool {
    root.join(ZIG_ENVIRONMENT).exists()
}

/// Returns the directory of zig, with the sources of the libraries that it links.
pub(super) fn zig_directory(root: &Path) -> anyhow::Result<PathBuf> {
    let mut python = Command::new(root.join(ZIG_ENVIRONMENT).join("bin/python"));
    let script = "import ziglang; print(ziglang.__path__[0])";
    Ok(output_of(python.args(["-c", script]))?.trim().into())
}

/// Returns the version of the compiler that is in use, for example `1.95.0`.
pub(super) fn rust_version() -> anyhow::Result<String> {
    let line = output_of(Command::new("rustc").arg("--version"))?;
    Ok(line.split(' ').nth(1).context("rustc has printed no version")?.to_owned())
}

/// Returns the time of the sources in seconds since 1970: `SOURCE_DATE_EPOCH`, or the time of the
/// commit. Sources outside of git have none.
pub(super) fn source_time(root: &Path) -> anyhow::Result<Option<i64>> {
    if let Ok(time) = std::env::var("SOURCE_DATE_EPOCH") {
        return time.parse().map(Some).with_context(|| format!("SOURCE_DATE_EPOCH is {time:?}"));
    }
    if !root.join(".git").exists() {
        return Ok(None);
    }
    let mut git = Command::new("git");
    git.current_dir(root).args(["--git-dir=.git", "log", "-1", "--no-show-signature"]);
    Ok(Some(output_of(git.arg("--format=%ct"))?.trim().parse()?))
}

/// Returns the directory in which cargo keeps the sources of crates.
pub(super) fn cargo_home() -> anyhow::Result<PathBuf> {
    let named = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    named.or_else(|| Some(std::env::home_dir()?.join(".cargo"))).context("set CARGO_HOME")
}

/// Returns the command that builds pintle for a target, with Rust's library from its sources.
pub(super) fn build_command(
    root: &Path,
    cargo_home: &Path,
    target: &str,
) -> anyhow::Result<Command> {
    let metadata = output_of(&mut cargo(root, "metadata --format-version=1 --no-deps"))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let target_directory =
        metadata["target_directory"].as_str().context("cargo names no target")?;
    let sysroot = Path::new(target_directory).join("sysroot");
    create_sysroot(root, &sysroot)?;

    let mut replacements =
        [(root, "/pintle"), (target_directory.as_ref(), "/pintle/target"), (cargo_home, "/cargo")];
    // The last match counts, so a directory comes before those inside of it.
    replacements.sort_by_key(|(path, _)| path.as_os_str().len());
    let mut rust_flags = format!("--sysroot={}", sysroot.display());
    let mut c_flags = "-g0".to_owned();
    for (path, replacement) in replacements {
        let path = path.display().to_string();
        ensure!(!path.contains(char::is_whitespace), "use a path without spaces for {path:?}");
        rust_flags += &format!(" --remap-path-prefix={path}={replacement}");
        c_flags += &format!(" -ffile-prefix-map={path}={replacement}");
    }

    let tools = root.join(ZIG_ENVIRONMENT).join("bin");
    let mut build = Command::new(tools.join("cargo-zigbuild"));
    build.current_dir(root).env("CARGO_ZIGBUILD_PYTHON_PATH", tools.join("python"));
    build.args(["zigbuild", "--release", "--locked", "--package=pintle"]);
    build.env("RUSTC_BOOTSTRAP", "1").arg("-Zbuild-std=std,panic_abort");
    // The library has build scripts, so these need the same sysroot.
    build.args(["-Zhost-config", "-Ztarget-applies-to-host"]);
    build.env("CARGO_HOST_RUSTFLAGS", &rust_flags);
    if target.ends_with("musl") {
        build.args(["--target", target]);
        // The start files of musl are a part of rustup's library. zig has its own.
        rust_flags += " -Clink-self-contained=no";
        if target.starts_with("x86_64") {
            // Rust asks for `-static-pie` on this architecture, which zig ignores.
            rust_flags += " -Clink-arg=-pie";
        }
    } else {
        build.args(["--target", &format!("{target}.{GLIBC}")]);
    }
    build.env("CARGO_ENCODED_RUSTFLAGS", rust_flags.replace(' ', "\x1f"));
    build.env("CFLAGS", c_flags).env("CARGO_HOME", cargo_home);
    // Told to strip debug information, zig would also strip the names that backtraces show.
    build.env("CARGO_PROFILE_RELEASE_STRIP", "none");
    build.envs(source_time(root)?.map(|time| ("SOURCE_DATE_EPOCH", time.to_string())));
    Ok(build)
}

/// Creates a sysroot of two links: to the compiler's library for this machine, and to our sources
/// of the library. Cargo puts a hash of the path of the sources into the names of all symbols, and
/// only for sources inside the sysroot is that path relative.
fn create_sysroot(root: &Path, sysroot: &Path) -> anyhow::Result<()> {
    let sources = root.join(RUST_SOURCES).canonicalize();
    let sources = sources.context("Rust's library is missing: run `.ci/install rust-src`")?;
    let libraries = sysroot.join("lib/rustlib");
    fs::create_dir_all(libraries.join("src"))?;
    let host = host_directory()?;
    let host_link = libraries.join(rustc_print("host-tuple")?);
    for (original, link) in [(host, host_link), (sources, libraries.join("src/rust"))] {
        if fs::read_link(&link).is_ok_and(|old| old == original) {
            continue;
        }
        if link.is_symlink() {
            fs::remove_file(&link)?;
        }
        symlink(original, &link).with_context(|| format!("creating {}", link.display()))?;
    }
    Ok(())
}

/// Removes the debug information of zig's libraries, which has their paths. The symbols stay.
pub(super) fn strip_debug_information(program: &Path) -> anyhow::Result<()> {
    let mut objcopy = Command::new(host_directory()?.join("bin/rust-objcopy"));
    objcopy.env("LD_LIBRARY_PATH", rustc_print("sysroot")?.join("lib"));
    run_command(objcopy.arg("--strip-debug").arg(program))
}

/// Returns the compiler's directory with the library and the tools for this machine.
fn host_directory() -> anyhow::Result<PathBuf> {
    Ok(rustc_print("sysroot")?.join("lib/rustlib").join(rustc_print("host-tuple")?))
}

fn rustc_print(name: &str) -> anyhow::Result<PathBuf> {
    Ok(output_of(Command::new("rustc").args(["--print", name]))?.trim().into())
}

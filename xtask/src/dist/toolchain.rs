//! The compiler, the linker and the flags of a release.
//!
//! A program depends on the commit and on the versions of Rust and zig. It does not depend on the
//! time, on the components that rustup has, or on the places of the checkout, the crates and the
//! tools.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;

use crate::command::{cargo, output_of, run_command};

/// The compiler of a release. `.github/workflows/release.yml` names it too.
pub(super) const RUST_VERSION: &str = "1.100.1";
/// The oldest version of glibc that Rust supports, which RHEL 7 has.
const GLIBC: &str = "2.17";
/// The Python environment with zig and `cargo-zigbuild`, from `.ci/install zig`.
const ZIG_ENVIRONMENT: &str = "target/tools/zig";

pub(super) fn has_zig(root: &Path) -> bool {
    root.join(ZIG_ENVIRONMENT).exists()
}

/// Returns the directory of zig, with the sources of the libraries that it links.
pub(super) fn zig_directory(root: &Path) -> anyhow::Result<PathBuf> {
    let mut python = Command::new(root.join(ZIG_ENVIRONMENT).join("bin/python"));
    let script = "import ziglang; print(ziglang.__path__[0])";
    Ok(output_of(python.args(["-c", script]))?.trim().into())
}

/// Returns the version of the compiler that is in use, for example `1.100.1`.
pub(super) fn rust_version() -> anyhow::Result<String> {
    rustc_fact("release")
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

/// Returns the command that builds pintle for a target.
pub(super) fn build_command(
    root: &Path,
    cargo_home: &Path,
    target: &str,
) -> anyhow::Result<Command> {
    let mut print = Command::new("rustc");
    let library = output_of(print.args(["--print=target-libdir", "--target", target]))?;
    let has_library = Path::new(library.trim()).exists();
    ensure!(has_library, "Rust lacks the target: run `rustup target add {target}`");

    let metadata = output_of(&mut cargo(root, "metadata --format-version=1 --no-deps"))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let target_directory =
        metadata["target_directory"].as_str().context("cargo names no target")?;
    // If rustup has the sources of Rust's library, the compiler prefers their path to this one.
    let library_path = format!("/rustc/{}", rustc_fact("commit-hash")?);
    let library_sources = rustc_print("sysroot")?.join("lib/rustlib/src/rust");

    let mut replacements = [
        (root, "/pintle"),
        (target_directory.as_ref(), "/pintle/target"),
        (cargo_home, "/cargo"),
        (&library_sources, &library_path),
    ];
    // The last match counts, so a directory comes before those inside of it.
    replacements.sort_by_key(|(path, _)| path.as_os_str().len());
    let mut rust_flags = String::new();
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
    build.env("CARGO_ENCODED_RUSTFLAGS", rust_flags.trim_start().replace(' ', "\x1f"));
    build.env("CFLAGS", c_flags).env("CARGO_HOME", cargo_home);
    // Told to strip debug information, zig would also strip the names that backtraces show.
    build.env("CARGO_PROFILE_RELEASE_STRIP", "none");
    build.envs(source_time(root)?.map(|time| ("SOURCE_DATE_EPOCH", time.to_string())));
    Ok(build)
}

/// Removes the debug information of zig's libraries, which has their paths. The symbols stay.
pub(super) fn strip_debug_information(program: &Path) -> anyhow::Result<()> {
    let libraries = rustc_print("sysroot")?.join("lib");
    let tools = libraries.join("rustlib").join(rustc_fact("host")?).join("bin");
    let mut objcopy = Command::new(tools.join("rust-objcopy"));
    objcopy.env("LD_LIBRARY_PATH", libraries);
    run_command(objcopy.arg("--strip-debug").arg(program))
}

/// Returns the value of a line of `rustc --version --verbose`.
fn rustc_fact(name: &str) -> anyhow::Result<String> {
    let lines = output_of(Command::new("rustc").args(["--version", "--verbose"]))?;
    let value = lines.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    Ok(value.with_context(|| format!("rustc has printed no {name}"))?.to_owned())
}

fn rustc_print(name: &str) -> anyhow::Result<PathBuf> {
    Ok(output_of(Command::new("rustc").args(["--print", name]))?.trim().into())
}

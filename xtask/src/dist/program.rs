//! The program: builds it, and finds out its architecture.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, bail};
use serde_json::Value;

use super::Architecture;
use crate::command::{cargo, output_of};

/// Builds the program for this machine, or for a target. Returns its path.
///
/// It is static only for targets with musl. A static program with glibc crashes when it looks up a
/// name on a host with another version of glibc whose `/etc/nsswitch.conf` has `resolve` or
/// `myhostname`, as Fedora and Ubuntu have.
pub(super) fn build(root: &Path, target: Option<&str>) -> anyhow::Result<PathBuf> {
    let mut cargo = cargo(root, "build --release --locked --package pintle");
    if let Some(target) = target {
        check_library(target)?;
        cargo.args(["--target", target]);
        if let Some((variable, linker)) = linker(target)? {
            cargo.env(variable, linker);
        }
    }
    // Settings of cargo can change the directory of the program, so cargo must say where it is.
    let messages = output_of(cargo.arg("--message-format=json-render-diagnostics"))?;
    let program = messages.lines().rev().find_map(|line| {
        let message: Value = serde_json::from_str(line).ok()?;
        message["executable"].as_str().map(PathBuf::from)
    });
    program.context("cargo has built no program")
}

/// Checks that Rust's library for a target is installed.
fn check_library(target: &str) -> anyhow::Result<()> {
    let library =
        output_of(Command::new("rustc").args(["--print", "target-libdir", "--target", target]))
            .with_context(|| format!("the compiler does not know the target {target}"))?;
    if !Path::new(library.trim()).exists() {
        bail!("Rust's library for {target} is missing: run `rustup target add {target}`");
    }
    Ok(())
}

/// Returns the linker for another architecture, with the variable that tells it to cargo. Returns
/// `None` if the default one is right or the user has set another one.
fn linker(target: &str) -> anyhow::Result<Option<(String, String)>> {
    let (architecture, system) = target.split_once('-').context("a target has several parts")?;
    let variable =
        format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace(['-', '.'], "_"));
    if architecture == std::env::consts::ARCH || std::env::var_os(&variable).is_some() {
        return Ok(None);
    }
    let library = if system.ends_with("musl") { "musl" } else { "gnu" };
    let linker = format!("{architecture}-linux-{library}-gcc");
    let mut probe = Command::new(&linker);
    probe.arg("--version").stdout(Stdio::null()).stderr(Stdio::null());
    if !probe.status().is_ok_and(|status| status.success()) {
        bail!(
            "there is no C compiler for {target}: install {linker} (in Debian, \
             {linker} is in the package gcc-{}-linux-gnu), or set {variable}",
            architecture.replace('_', "-")
        );
    }
    Ok(Some((variable, linker)))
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

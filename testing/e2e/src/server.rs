//! Server binaries: pintle and several versions of etcd.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use pintle_testkit::{configured_path, etcd_binary, require, workspace_root};

/// A server program: pintle, or an etcd to compare it with.
#[derive(Debug, Clone)]
pub struct Server {
    /// The name for messages and log files.
    pub name: &'static str,
    /// The path of the binary.
    pub path: PathBuf,
}

impl Server {
    /// Returns pintle: `$PINTLE_BIN`, or else the binary of this workspace, which is built first.
    pub fn pintle() -> Self {
        static PATH: OnceLock<PathBuf> = OnceLock::new();
        let path = PATH.get_or_init(|| own_program("pintle", "PINTLE_BIN"));
        Self { name: "pintle", path: path.clone() }
    }

    /// Returns etcd 3.7.1, whose behaviour pintle reproduces.
    pub fn etcd() -> Self {
        Self { name: "etcd", path: etcd_binary("etcd") }
    }

    /// Returns etcd `3.minor`, from 3.2 to 3.7: `$PINTLE_PEER_3_x`, or the binary that
    /// `.ci/install` provides.
    pub fn etcd_3(minor: u32) -> Self {
        let (name, dir) = match minor {
            2 => ("etcd-3.2", "bin-3.2.32"),
            3 => ("etcd-3.3", "bin-3.3.27"),
            4 => ("etcd-3.4", "/usr/bin"),
            5 => ("etcd-3.5", "bin-3.5.35"),
            6 => ("etcd-3.6", "bin-3.6.16"),
            7 => return Self::etcd(),
            _ => panic!("the tests know etcd 3.2 to 3.7, not 3.{minor}"),
        };
        let default = PathBuf::from_iter(["target/peers", dir, "etcd"]);
        let path = configured_path(&format!("PINTLE_PEER_3_{minor}"), default);
        require(name, path.is_file());
        Self { name, path }
    }

    /// Returns pintle and the etcd to compare it with.
    pub fn pintle_and_etcd() -> (Self, Self) {
        (Self::pintle(), Self::etcd())
    }
}

/// Returns the program that builds packages and images.
pub fn xtask() -> PathBuf {
    static PATH: OnceLock<PathBuf> = OnceLock::new();
    PATH.get_or_init(|| own_program("xtask", "PINTLE_XTASK")).clone()
}

/// Returns the directory `target/PROFILE` of a test program.
fn profile_dir(test: &Path) -> &Path {
    let is_profile = |dir: &&Path| dir.join(".cargo-lock").exists();
    test.ancestors().find(is_profile).expect("cargo has locked the directory of the profile")
}

/// Returns the path in `variable`, which `cargo xtask` sets. Under `cargo test`, builds the program
/// in the target directory and profile of the running test.
fn own_program(package: &str, variable: &str) -> PathBuf {
    if let Some(path) = std::env::var_os(variable) {
        return workspace_root().join(path);
    }
    let test = std::env::current_exe().expect("the path of the test binary is known");
    let profile = profile_dir(&test);
    let target = profile.parent().expect("the profile is in the target directory");
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["build", "--bin", package, "--target-dir"]).arg(target);
    match profile.file_name().and_then(|name| name.to_str()) {
        // With a test among its targets, cargo selects the features that `cargo test` has built.
        Some("debug") | None => command.args(["--workspace", "--test=program", "--profile=test"]),
        Some(name) => command.args(["-p", package, "--profile", name]),
    };
    let status = command.current_dir(workspace_root()).status().expect("cargo can be started");
    assert!(status.success(), "cargo build --bin {package}: {status}");
    profile.join(package)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_the_profile_is_found_from_a_test_program() {
        let test = std::env::current_exe().unwrap();
        assert!(test.starts_with(profile_dir(&test).join("build")), "{}", test.display());
    }
}

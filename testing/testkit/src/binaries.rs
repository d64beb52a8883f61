//! Outside programs that `.ci/install` provides. A missing one ends the test.

use std::path::{Path, PathBuf};

use crate::{require, required, workspace_root};

/// Returns the path of a program of etcd 3.7.1 (`etcd`, `etcdctl`, `etcdutl`, `etcd-dump-logs`) or
/// of `bbolt`.
pub fn etcd_binary(name: &str) -> PathBuf {
    binary(name, "PINTLE_PEERS", "bin-3.7.1")
}

/// Returns the path of `kube-apiserver` or `kubeadm`.
pub fn kubernetes_binary(name: &str) -> PathBuf {
    binary(name, "PINTLE_KUBERNETES", "kubelet")
}

/// Looks in the directory that the environment variable names, by default in
/// `target/peers/DEFAULT`.
fn binary(name: &str, variable: &str, default: &str) -> PathBuf {
    let path = configured_path(variable, Path::new("target/peers").join(default)).join(name);
    require(name, path.is_file());
    path
}

/// Returns the path of a program in `target/tools/bin` or in the `PATH`, such as the distribution's
/// etcdctl (3.4 in Debian).
pub fn in_path(name: &str) -> PathBuf {
    let variable = std::env::var_os("PATH").unwrap_or_default();
    let tools = workspace_root().join("target/tools/bin");
    let directories = std::iter::once(tools).chain(std::env::split_paths(&variable));
    required(name, directories.map(|directory| directory.join(name)).find(|path| path.is_file()))
}

/// Returns the path in an environment variable, or else `default`. Relative paths start at the root
/// of the workspace, not in the directory of the crate, where tests run.
pub fn configured_path(variable: &str, default: impl Into<PathBuf>) -> PathBuf {
    workspace_root().join(std::env::var_os(variable).map_or_else(|| default.into(), PathBuf::from))
}

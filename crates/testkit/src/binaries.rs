//! Outside programs that `.ci/install` provides. A missing one ends the test.

use std::path::PathBuf;

use crate::{require, required, workspace_root};

/// Returns the path of a program of etcd 3.7.1 (`etcd`, `etcdctl`, `etcdutl`, `etcd-dump-logs`) or
/// of `bbolt`.
pub fn etcd_binary(name: &str) -> PathBuf {
    binary(name, "PINTLE_PEERS", "bin-3.7.1")
}

/// Returns the path of `kube-apiserver` or of its client `kubeclient`.
pub fn kubernetes_binary(name: &str) -> PathBuf {
    binary(name, "PINTLE_KUBERNETES", "kubernetes-1.37.2")
}

/// Looks in the directory that the environment variable names, by default in
/// `target/peers/DEFAULT`.
fn binary(name: &str, variable: &str, default: &str) -> PathBuf {
    let directory = match std::env::var_os(variable) {
        Some(directory) => PathBuf::from(directory),
        None => workspace_root().join("target/peers").join(default),
    };
    let path = directory.join(name);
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

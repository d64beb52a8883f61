//! Shared support for tests: binaries of etcd, fixtures, free ports and temporary directories.
//!
//! Other crates use it as a dev-dependency only (`cargo xtask tidy` checks this).
//!
//! A test that needs something besides the clone, such as etcd or root, is marked with
//! `#[ignore = "needs etcd"]` and asks for it with [`require`] or a function that calls it. It
//! never returns early, so it cannot pass without having run.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `PINTLE_PEERS` | directory of etcd 3.7.1, etcdctl, etcdutl, bbolt | `target/peers/bin-3.7.1` |
//! | `PINTLE_KUBERNETES` | directory of kube-apiserver and kubeadm | `target/peers/kubelet` |
//!
//! It knows no other crate of the workspace.

mod binaries;
mod fixtures;
mod generated_page;
mod help;
mod ports;
mod prerequisites;
mod temp_dir;

use std::path::{Path, PathBuf};

pub use binaries::{configured_path, etcd_binary, in_path, kubernetes_binary};
pub use fixtures::{ETCD_DATA, unpack_fixture};
pub use generated_page::check_generated_page;
pub use help::without_descriptions;
pub use ports::free_port;
pub use prerequisites::{require, required};
pub use temp_dir::TempDir;

/// Returns the root directory of the workspace.
pub fn workspace_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

//! An archive with pintle in the layout of etcd's own, for installers such as Kubespray.

use std::fs;
use std::process::Command;

use super::{Release, components, licenses, packages, tree};
use crate::command::run_command;

/// The version that `etcd --version` prints, which installers compare with the archive's name.
pub(super) const ETCD_VERSION: &str = "3.7.1";

/// Writes `etcd-vVERSION-linux-ARCHITECTURE.tar.gz`.
pub(super) fn build(release: &Release) -> anyhow::Result<()> {
    let name = format!("etcd-v{ETCD_VERSION}-linux-{}", release.architecture.debian_name());
    let directory = release.output.join(&name);
    // Links would break an installer that extracts only one of the programs.
    for program in ["etcd", "etcdctl", "etcdutl"] {
        tree::copy(&release.program, &directory.join(program), 0o755)?;
    }
    tree::copy(&release.root.join("LICENSE"), &directory.join("LICENSE"), 0o644)?;
    let licenses = licenses::text(&components::of_program(release)?);
    fs::write(directory.join("THIRD-PARTY-LICENSES"), licenses)?;
    let readme = format!(
        "This is pintle {}, and not etcd. Its three programs take the place of those of etcd \
         {ETCD_VERSION}.\n",
        release.version
    );
    fs::write(directory.join("README.md"), readme)?;
    run_command(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-st"]).arg(&directory))?;
    packages::write_archive(&release.output, &name, "tar.gz", tree::time(release)?)?;
    Ok(fs::remove_dir_all(directory)?)
}

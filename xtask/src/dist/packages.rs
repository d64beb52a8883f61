//! Packages for Debian and for distributions with RPM, a tarball, and a list of what the program
//! is made of (SBOM).

use std::fs;
use std::path::Path;
use std::process::Command;

use super::{Release, components, program, sbom, tree};
use crate::command::run_command;

/// Builds a tarball and an SBOM for each release, and packages for some.
pub(super) fn build(releases: &[Release], packaged: &[&Release]) -> anyhow::Result<()> {
    let native = releases.iter().find(|it| it.architecture.rust_name() == std::env::consts::ARCH);
    for release in releases {
        let (name, output, time) = (release.name(), &release.output, tree::time(release)?);
        let components = components::of_program(release)?;
        let sbom = sbom::spdx(release, &name, &components, time)?;
        fs::write(output.join(format!("{name}.spdx.json")), sbom)?;

        let directory = output.join(&name);
        if directory.exists() {
            fs::remove_dir_all(&directory)?;
        }
        tree::write(release, &directory, &components)?;
        tree::write_help(native.unwrap_or(release), &directory)?;
        // Without this, the umask would decide the modes of directories and generated files.
        run_command(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-st"]).arg(&directory))?;
        if packaged.iter().any(|other| other.name() == name) {
            for format in ["deb", "rpm"] {
                run_nfpm(release, &directory, format, time)?;
            }
        }
        write_archive(output, &name, "tar.gz", time)?;
        fs::remove_dir_all(&directory)?;
    }
    Ok(())
}

/// Builds a package. `packaging/linux/go.mod` has the version of nfpm.
fn run_nfpm(release: &Release, tree: &Path, format: &str, time: i64) -> anyhow::Result<()> {
    let installed = release.root.join("target/tools/bin/nfpm");
    let mut nfpm = Command::new(&installed);
    if !installed.exists() {
        nfpm = Command::new("go");
        nfpm.args(["tool", "nfpm"]);
    }
    nfpm.current_dir(release.root.join("packaging/linux"));
    nfpm.args(["package", "--packager", format, "--target"]).arg(&release.output);
    nfpm.env("PINTLE_ARCHITECTURE", release.architecture.debian_name());
    nfpm.env("PINTLE_VERSION", &release.version);
    // nfpm leaves out an empty dependency.
    let glibc = program::glibc_version(&release.program)?.filter(|_| !release.is_static);
    let (deb, rpm) = match glibc {
        Some(minor) => {
            (format!("libc6 (>= 2.{minor})"), format!("libc.so.6(GLIBC_2.{minor})(64bit)"))
        }
        None => (String::new(), String::new()),
    };
    nfpm.env("PINTLE_LIBC_DEB", deb).env("PINTLE_LIBC_RPM", rpm);
    nfpm.env("PINTLE_TREE", tree).env("SOURCE_DATE_EPOCH", time.to_string());
    run_command(&mut nfpm)
}

/// Packs the directory `name` of `output` into a file beside it. The extension selects the
/// compression.
pub(super) fn write_archive(
    output: &Path,
    name: &str,
    extension: &str,
    time: i64,
) -> anyhow::Result<()> {
    let mut tar = Command::new("tar");
    tar.current_dir(output).args(["--create", "--auto-compress", "--sort=name", "--format=gnu"]);
    tar.args(["--owner=0", "--group=0", "--numeric-owner", &format!("--mtime=@{time}")]);
    tar.arg(format!("--file={name}.{extension}")).arg(name);
    run_command(&mut tar)
}

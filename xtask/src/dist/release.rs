//! `cargo xtask dist release`: checks the sources, and builds all files of a release.
//!
//! The files in the output directory are attached to the release. Its subdirectory `workflow` has
//! the notes, and the checksums that the record of origin will sign.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, bail, ensure};

use super::repository::Repository;
use super::{Architecture, Options, Release, VERSION, image, packages, toolchain, tree};
use crate::ci::advisories;
use crate::command::{output_of, path_with_tools, run_command};
use crate::outcome::Outcome;

/// The release notes, in the output directory.
pub(super) const NOTES: &str = "workflow/notes.md";
/// The checksums of all files and the digests of the images, in the format of `sha256sum`.
pub(super) const SUBJECTS: &str = "workflow/subjects.txt";
/// The variants of the image, as suffixes of its tag and of the name of its archive.
pub(super) const IMAGE_VARIANTS: [&str; 3] = ["", "-root", "-shell"];

const CHART: &str = "packaging/helm/pintle";
const ARCHITECTURES: [Architecture; 2] = [Architecture::X86_64, Architecture::Arm64];

/// Builds a release. All checks come before the long builds.
pub(super) fn run(root: &Path, repository: &Repository, output: &Path) -> anyhow::Result<()> {
    repository.check_tag()?;
    check_chart_version(&fs::read_to_string(root.join(CHART).join("Chart.yaml"))?)?;
    let is_empty = fs::read_dir(output).map_or(true, |mut entries| entries.next().is_none());
    ensure!(is_empty, "all files in {} would be published: remove it", output.display());
    let mut cargo_deny = Command::new("cargo-deny");
    cargo_deny.current_dir(root).env("PATH", path_with_tools(root));
    require_no_advisory(advisories::check(cargo_deny)?)?;
    check_tools(root)?;
    complete(&super::build(root, Options::default(), output)?, repository)
}

/// Checks the text of `Chart.yaml`. Its `appVersion` selects the image.
pub(super) fn check_chart_version(chart: &str) -> anyhow::Result<()> {
    for key in ["version", "appVersion"] {
        let expected = format!("{key}: {VERSION}");
        let is_current = chart.lines().any(|line| line == expected);
        ensure!(is_current, "{CHART}/Chart.yaml differs from Cargo.toml: set `{expected}`");
    }
    Ok(())
}

/// Fails if a tool is missing without which other builds leave out a part.
fn check_tools(root: &Path) -> anyhow::Result<()> {
    let (found, wanted) = (toolchain::rust_version()?, toolchain::RUST_VERSION);
    ensure!(found == wanted, "rustc is {found}, but a release needs {wanted}: install that");
    ensure!(toolchain::has_zig(root), "zig is missing: run `.ci/install zig`");
    for architecture in ARCHITECTURES {
        let has_sources = image::busybox_directory(root, architecture).join("sources").exists();
        let name = architecture.debian_name();
        ensure!(
            has_sources,
            "BusyBox or its sources are missing: run `.ci/install busybox-{name}`"
        );
    }
    let has_own_busybox = std::env::var_os("BUSYBOX").is_some_and(|path| !path.is_empty());
    ensure!(!has_own_busybox, "a release has the sources of Debian's BusyBox: unset BUSYBOX");
    Ok(())
}

/// Fails unless the check for advisories has run and passed.
fn require_no_advisory(outcome: Outcome) -> anyhow::Result<()> {
    match outcome {
        Outcome::Passed => Ok(()),
        Outcome::Skipped(why) => bail!("{why}: a release needs this check, so try again later"),
        Outcome::Failed(why) => {
            bail!("the check for advisories failed ({why}): update the crates that it names above")
        }
    }
}

/// Adds the remaining files to the packages and images of all four programs.
pub(super) fn complete(releases: &[Release], repository: &Repository) -> anyhow::Result<()> {
    let release = releases.first().context("a release has a program")?;
    let Release { root, output, .. } = release;
    fs::create_dir(output.join("workflow"))?;
    write_chart(release, repository)?;
    write_busybox_sources(release)?;
    super::write_checksums(output)?;

    let mut subjects = fs::read_to_string(output.join("SHA256SUMS"))?;
    subjects += &output_of(Command::new("sha256sum").current_dir(output).arg("SHA256SUMS"))?;
    for variant in IMAGE_VARIANTS {
        let digest = image::digest(&output.join(image_file(variant)))?;
        subjects += &format!("{digest}  {}\n", repository.image());
    }
    fs::write(output.join(SUBJECTS), subjects)?;

    let notes = fs::read_to_string(root.join("packaging/release-notes.txt"))?
        .replace("{downloads}", &format!("{}/releases/download/v{VERSION}", repository.url))
        .replace("{sources}", &format!("{}/blob/v{VERSION}", repository.url))
        .replace("{repository}", &repository.name)
        .replace("{image}", &repository.image())
        .replace("{charts}", &repository.charts())
        .replace("{etcd}", super::etcd_archive::ETCD_VERSION)
        .replace("{version}", VERSION);
    Ok(fs::write(output.join(NOTES), notes)?)
}

/// Returns the name of the archive that has a variant of the image for both architectures.
pub(super) fn image_file(variant: &str) -> String {
    format!("pintle-{VERSION}-image{variant}.tar")
}

/// Packages the chart as `pintle-VERSION.tgz`, with the address of its image.
fn write_chart(release: &Release, repository: &Repository) -> anyhow::Result<()> {
    let Release { root, output, .. } = release;
    let copy = output.join("workflow/pintle");
    run_command(Command::new("cp").arg("-R").arg(root.join(CHART)).arg(&copy))?;
    let mut chart = fs::read_to_string(copy.join("Chart.yaml"))?;
    chart += &format!("sources: [{:?}]\n", repository.url);
    chart += &format!("annotations:\n  pintle/image: {:?}\n", repository.image());
    fs::write(copy.join("Chart.yaml"), chart)?;
    let mut helm = Command::new("helm");
    helm.env("PATH", path_with_tools(root)).arg("package").arg(&copy);
    run_command(helm.arg("--destination").arg(output))?;
    Ok(fs::remove_dir_all(copy)?)
}

/// Packs Debian's source packages of BusyBox and of the C library that is linked into it.
fn write_busybox_sources(release: &Release) -> anyhow::Result<()> {
    let name = format!("pintle-{VERSION}-busybox-sources");
    let directory = release.output.join(&name);
    fs::create_dir(&directory)?;
    // The names have the versions, which may differ between the architectures.
    for architecture in ARCHITECTURES {
        let sources = image::busybox_directory(&release.root, architecture).join("sources");
        for file in super::file_names(&sources)? {
            fs::copy(sources.join(&file), directory.join(&file))?;
        }
    }
    packages::write_archive(&release.output, &name, "tar", tree::time(release)?)?;
    Ok(fs::remove_dir_all(directory)?)
}

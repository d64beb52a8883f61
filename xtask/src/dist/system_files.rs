//! The Debian packages that files of an image come from: certificates, libraries and BusyBox.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;

use super::components::Component;

/// The directory of the licenses that the `copyright` files of packages only name.
const COMMON_LICENSES: &str = "/usr/share/common-licenses";

/// Returns the package of a file, and the C library if that is linked into it. The file is
/// installed, or in a package that `dpkg-deb --raw-extract` has unpacked.
pub(super) fn components_of(file: &Path) -> anyhow::Result<Vec<Component>> {
    let unpacked = file.ancestors().find(|directory| directory.join("DEBIAN/control").exists());
    let control = match unpacked {
        Some(root) => Some(fs::read_to_string(root.join("DEBIAN/control"))?),
        None => installed_package(file),
    };
    let Some(control) = control else {
        eprintln!("the license of {}: SKIPPED, it is from no Debian package", file.display());
        return Ok(Vec::new());
    };
    let field =
        |name: &str| control.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let name = field("Package").context("a package has a name")?;
    let version = field("Version").context("a package has a version")?;
    // As in `busybox (1:1.35.0-4)`, with the version only if it is another one.
    let source = field("Source").unwrap_or(name).trim_end_matches(')');
    let source = source.split_once(" (").unwrap_or((source, version));
    let root = unpacked.unwrap_or(Path::new("/"));
    let mut all = vec![component((name, version), source, &root.join("usr/share/doc").join(name))?];
    let linked = field("Built-Using").and_then(|it| it.split_once("glibc (= ")?.1.split_once(')'));
    if let Some((version, _)) = linked {
        let glibc = ("glibc", version);
        all.push(component(glibc, glibc, Path::new("/usr/share/doc/libc6"))?);
    }
    Ok(all)
}

/// Returns the control fields of the installed package that has a file.
fn installed_package(file: &Path) -> Option<String> {
    let query = |option: &str, argument: &str| {
        let output = Command::new("dpkg-query").args([option, argument]).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    };
    // dpkg knows a file by one of its paths.
    let real = fs::canonicalize(file).ok()?;
    let paths = [file.to_str()?, real.to_str()?, real.to_str()?.trim_start_matches("/usr")];
    let owner = paths.into_iter().find_map(|path| query("--search", path))?;
    query("--status", owner.lines().last()?.split_once(": ")?.0)
}

/// Returns a package by name and version, with those of its source package.
fn component(
    (name, version): (&str, &str),
    (source, source_version): (&str, &str),
    documents: &Path,
) -> anyhow::Result<Component> {
    let path = documents.join("copyright");
    let copyright =
        fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
    let sources = format!("https://snapshot.debian.org/package/{source}/{source_version}/");
    let mut license_texts = vec![format!("The sources are at {sources}\n\n{copyright}")];
    for named in copyright.split(COMMON_LICENSES).skip(1) {
        let is_end = |it: char| !it.is_ascii_alphanumeric() && !"/-.".contains(it);
        let name = named.split(is_end).next().unwrap_or_default().trim_end_matches('.');
        license_texts.extend(fs::read_to_string(format!("{COMMON_LICENSES}{name}")));
    }
    // The `copyright` files have no SPDX expressions.
    let license = match source {
        "busybox" => Some("GPL-2.0-only"),
        "ca-certificates" => Some("MPL-2.0"),
        "glibc" => Some("LGPL-2.1-or-later"),
        gcc if gcc.starts_with("gcc") => Some("GPL-3.0-or-later WITH GCC-exception-3.1"),
        _ => None,
    };
    Ok(Component {
        name: name.to_owned(),
        version: version.to_owned(),
        license: license.map(str::to_owned),
        license_texts,
        purl: Some(format!("pkg:deb/debian/{name}@{}", version.replace('+', "%2B"))),
        download: Some(sources),
        ..Component::default()
    })
}

//! The parts of the program: crates, the libraries of the console, and those of compiler and
//! linker.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Context as _;
use serde_json::Value;

use super::{Release, licenses, toolchain};
use crate::command::{cargo, output_of};

/// A part of the program or of an image.
#[derive(Debug, Clone, Default)]
pub(super) struct Component {
    pub(super) name: String,
    pub(super) version: String,
    /// An SPDX expression such as `MIT OR Apache-2.0`.
    pub(super) license: Option<String>,
    /// The texts of its licenses, and its notices.
    pub(super) license_texts: Vec<String>,
    /// The package URL, such as `pkg:cargo/bytes@1.0.0`. Crates of this workspace have none.
    pub(super) purl: Option<String>,
    /// The address of its sources.
    pub(super) download: Option<String>,
    /// The SHA-256 checksum of the archive at that address.
    pub(super) checksum: Option<String>,
    /// Names and versions of the components that this one uses.
    pub(super) uses: Vec<(String, String)>,
}

/// Returns pintle and all that its program contains, sorted by name and version.
pub(super) fn of_program(release: &Release) -> anyhow::Result<Vec<Component>> {
    let mut all = crates(release)?;
    all.extend(console_libraries(&release.root)?);
    all.extend(runtime_libraries(release)?);
    all.sort_by(|one, other| (&one.name, &one.version).cmp(&(&other.name, &other.version)));
    Ok(all)
}

/// Returns pintle and all crates that it uses. Crates for builds and tests alone are left out.
fn crates(release: &Release) -> anyhow::Result<Vec<Component>> {
    let target = format!("{}-unknown-linux-gnu", release.architecture.rust_name());
    let mut cargo = cargo(&release.root, "metadata --format-version=1 --locked");
    let metadata = output_of(cargo.args(["--filter-platform", &target]))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let checksums = checksums(&fs::read_to_string(release.root.join("Cargo.lock"))?);

    let packages: BTreeMap<&str, &Value> =
        array(&metadata["packages"]).map(|package| (text(&package["id"]), package)).collect();
    let nodes: BTreeMap<&str, &Value> =
        array(&metadata["resolve"]["nodes"]).map(|node| (text(&node["id"]), node)).collect();
    let pintle = packages.iter().find(|(_, package)| package["name"] == "pintle");
    let mut open = vec![*pintle.context("the workspace has no pintle")?.0];
    let mut found = BTreeSet::from([open[0]]);
    let mut components = Vec::new();
    while let Some(id) = open.pop() {
        let package = packages.get(id).with_context(|| format!("no package {id}"))?;
        let node = nodes.get(id).with_context(|| format!("no dependencies of {id}"))?;
        let used = array(&node["deps"]).filter(|dependency| is_linked(dependency));
        let used: Vec<&str> = used.map(|dependency| text(&dependency["pkg"])).collect();
        open.extend(used.iter().filter(|id| found.insert(**id)));
        let name_and_version = |package: &Value| {
            (text(&package["name"]).to_owned(), text(&package["version"]).to_owned())
        };
        let (name, version) = name_and_version(package);
        let manifest = Path::new(text(&package["manifest_path"]));
        let directory = manifest.parent().context("a manifest is in a directory")?;
        let checksum = checksums.get(&(name.clone(), version.clone())).cloned();
        let mut component = Component {
            license: package["license"].as_str().map(|license| license.replace('/', " OR ")),
            uses: used.iter().filter_map(|id| Some(name_and_version(packages.get(id)?))).collect(),
            ..Component::default()
        };
        if checksum.is_some() {
            component.license_texts = licenses::of_crate(&name, directory)?;
            component.purl = Some(format!("pkg:cargo/{name}@{version}"));
            let url = format!("https://crates.io/api/v1/crates/{name}/{version}/download");
            component.download = Some(url);
        }
        components.push(Component { name, version, checksum, ..component });
    }
    Ok(components)
}

/// Returns the libraries that `bundle.js` has bundled. Each license follows a line with the name
/// and version of its library.
fn console_libraries(root: &Path) -> anyhow::Result<Vec<Component>> {
    let console = root.join("crates/tools/console");
    let lock: Value = serde_json::from_slice(&fs::read(console.join("package-lock.json"))?)?;
    let mut libraries = Vec::<Component>::new();
    for line in fs::read_to_string(console.join("web/vendor/LICENSES.txt"))?.lines() {
        let (name, version) = line.split_once(' ').unwrap_or_default();
        let package = &lock["packages"][format!("node_modules/{name}")];
        if package["version"] == version {
            libraries.push(Component {
                name: name.to_owned(),
                version: version.to_owned(),
                license: package["license"].as_str().map(str::to_owned),
                license_texts: vec![String::new()],
                purl: Some(format!("pkg:npm/{name}@{version}")),
                ..Component::default()
            });
        } else {
            let library =
                libraries.last_mut().context("LICENSES.txt is outdated: run bundle.js")?;
            library.license_texts[0].extend([line, "\n"]);
        }
    }
    Ok(libraries)
}

/// Returns the libraries that compiler and linker add.
fn runtime_libraries(release: &Release) -> anyhow::Result<Vec<Component>> {
    let library = |name: &str, version: &str, license: &str, file: &Path| {
        let text = fs::read_to_string(file).with_context(|| format!("reading {}", file.display()));
        anyhow::Ok(Component {
            name: name.to_owned(),
            version: version.to_owned(),
            license: Some(license.to_owned()),
            license_texts: vec![text?],
            purl: Some(format!("pkg:generic/{name}@{version}")),
            ..Component::default()
        })
    };
    let rust = toolchain::rust_version()?;
    let apache = release.root.join("LICENSE");
    let mut libraries = vec![library("rust-std", &rust, "MIT OR Apache-2.0", &apache)?];
    if release.is_linked_by_zig {
        let zig = toolchain::zig_directory(&release.root)?;
        let version = output_of(Command::new(zig.join("zig")).arg("version"))?;
        // These are zig's copies, so they have its version.
        let parts = [
            ("zig-compiler-rt", "MIT", "LICENSE"),
            ("zig-libunwind", "Apache-2.0 WITH LLVM-exception", "lib/libunwind/LICENSE.TXT"),
        ];
        let musl = release.is_static.then_some(("zig-musl", "MIT", "lib/libc/musl/COPYRIGHT"));
        for (name, license, file) in parts.into_iter().chain(musl) {
            libraries.push(library(name, version.trim(), license, &zig.join(file))?);
        }
    } else if release.is_static {
        eprintln!("the license of the C library in {}: SKIPPED", release.program.display());
    }
    Ok(libraries)
}

/// Returns whether a dependency is one of the program, and not only of its build or tests.
fn is_linked(dependency: &Value) -> bool {
    array(&dependency["dep_kinds"]).any(|kind| kind["kind"].is_null())
}

fn array(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Reads the checksums of crates from `Cargo.lock`, by name and version.
fn checksums(lock: &str) -> BTreeMap<(String, String), String> {
    let mut checksums = BTreeMap::new();
    for package in lock.split("[[package]]").skip(1) {
        let value = |key: &str| {
            let line = package.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(" = "));
            line.map(|value| value.trim_matches('"').to_owned())
        };
        if let (Some(name), Some(version), Some(checksum)) =
            (value("name"), value("version"), value("checksum"))
        {
            checksums.insert((name, version), checksum);
        }
    }
    checksums
}

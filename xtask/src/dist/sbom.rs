//! The list of the crates in the program (SBOM), in the format SPDX 2.3.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Context as _;
use serde_json::{Value, json};

use super::Release;
use crate::command::{cargo, output_of};

/// A crate in the program.
#[derive(Debug)]
pub(super) struct Component {
    pub(super) name: String,
    pub(super) version: String,
    /// An SPDX expression such as `MIT OR Apache-2.0`.
    license: Option<String>,
    /// The SHA-256 checksum of the archive at crates.io. Crates of this workspace have none.
    pub(super) checksum: Option<String>,
    /// The directory of the sources.
    pub(super) directory: PathBuf,
    /// Names and versions of the crates that this one uses.
    uses: Vec<(String, String)>,
}

/// Returns pintle and all crates that it uses, sorted by name and version. Crates for builds and
/// tests alone are left out.
pub(super) fn components(release: &Release) -> anyhow::Result<Vec<Component>> {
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
        let manifest = PathBuf::from(text(&package["manifest_path"]));
        components.push(Component {
            license: package["license"].as_str().map(|license| license.replace('/', " OR ")),
            checksum: checksums.get(&(name.clone(), version.clone())).cloned(),
            directory: manifest.parent().context("a manifest is in a directory")?.to_owned(),
            uses: used
                .iter()
                .filter_map(|id| packages.get(id))
                .copied()
                .map(name_and_version)
                .collect(),
            name,
            version,
        });
    }
    components.sort_by(|one, other| (&one.name, &one.version).cmp(&(&other.name, &other.version)));
    Ok(components)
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

/// Returns the SPDX document.
pub(super) fn spdx(
    release: &Release,
    components: &[Component],
    time: i64,
) -> anyhow::Result<String> {
    let packages: Vec<_> = components.iter().map(package).collect();
    let pintle = spdx_id("pintle", &release.version);
    let mut relationships = vec![relationship("SPDXRef-DOCUMENT", "DESCRIBES", &pintle)];
    for component in components {
        let id = spdx_id(&component.name, &component.version);
        for (name, version) in &component.uses {
            relationships.push(relationship(&id, "DEPENDS_ON", &spdx_id(name, version)));
        }
    }
    let name = format!("pintle-{}-linux-{}", release.version, release.architecture.debian_name());
    let checksum = output_of(Command::new("sha256sum").arg(&release.program))?;
    let checksum = checksum.split(' ').next().unwrap_or_default();
    let document = json!({
        "spdxVersion": "SPDX-2.3",
        "dataLicense": "CC0-1.0",
        "SPDXID": "SPDXRef-DOCUMENT",
        "name": name,
        "documentNamespace": format!("https://spdx.org/spdxdocs/{name}-{checksum}"),
        "creationInfo": {
            "created": jiff::Timestamp::from_second(time)?.to_string(),
            "creators": [format!("Tool: pintle-xtask-{}", release.version)],
        },
        "packages": packages,
        "relationships": relationships,
    });
    Ok(serde_json::to_string_pretty(&document)? + "\n")
}

fn package(component: &Component) -> Value {
    let Component { name, version, license, checksum, .. } = component;
    let mut package = json!({
        "SPDXID": spdx_id(name, version),
        "name": name,
        "versionInfo": version,
        "downloadLocation": "NOASSERTION",
        "filesAnalyzed": false,
        "licenseConcluded": "NOASSERTION",
        "licenseDeclared": license.as_deref().unwrap_or("NOASSERTION"),
        "copyrightText": "NOASSERTION",
    });
    if let Some(checksum) = checksum {
        let url = format!("https://crates.io/api/v1/crates/{name}/{version}/download");
        package["downloadLocation"] = url.into();
        package["checksums"] = json!([{ "algorithm": "SHA256", "checksumValue": checksum }]);
        package["externalRefs"] = json!([{
            "referenceCategory": "PACKAGE-MANAGER",
            "referenceType": "purl",
            "referenceLocator": format!("pkg:cargo/{name}@{version}"),
        }]);
    }
    package
}

fn relationship(from: &str, kind: &str, to: &str) -> Value {
    json!({ "spdxElementId": from, "relationshipType": kind, "relatedSpdxElement": to })
}

/// Returns an identifier, which may have only letters, digits, dots and hyphens.
fn spdx_id(name: &str, version: &str) -> String {
    format!("SPDXRef-{name}-{version}")
        .replace(|it: char| !it.is_ascii_alphanumeric() && it != '.', "-")
}

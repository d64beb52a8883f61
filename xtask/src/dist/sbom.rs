//! The list of the components of a program or image (SBOM), in the format SPDX 2.3.

use std::collections::BTreeSet;
use std::process::Command;

use serde_json::{Value, json};

use super::Release;
use super::components::Component;
use crate::command::output_of;

/// Returns the SPDX document with this name. `time` is in seconds since 1970.
pub(super) fn spdx(
    release: &Release,
    name: &str,
    components: &[Component],
    time: i64,
) -> anyhow::Result<String> {
    let packages: Vec<_> = components.iter().map(package).collect();
    let pintle = spdx_id("pintle", &release.version);
    let mut relationships = vec![relationship("SPDXRef-DOCUMENT", "DESCRIBES", &pintle)];
    let used = components.iter().flat_map(|component| &component.uses);
    let used: BTreeSet<_> = used.map(|(name, version)| spdx_id(name, version)).collect();
    for component in components {
        let id = spdx_id(&component.name, &component.version);
        if id != pintle && !used.contains(&id) {
            relationships.push(relationship(&pintle, "DEPENDS_ON", &id));
        }
        for (name, version) in &component.uses {
            relationships.push(relationship(&id, "DEPENDS_ON", &spdx_id(name, version)));
        }
    }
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
    let Component { name, version, license, purl, download, checksum, .. } = component;
    let mut package = json!({
        "SPDXID": spdx_id(name, version),
        "name": name,
        "versionInfo": version,
        "downloadLocation": download.as_deref().unwrap_or("NOASSERTION"),
        "filesAnalyzed": false,
        "licenseConcluded": "NOASSERTION",
        "licenseDeclared": license.as_deref().unwrap_or("NOASSERTION"),
        "copyrightText": "NOASSERTION",
    });
    if let Some(checksum) = checksum {
        package["checksums"] = json!([{ "algorithm": "SHA256", "checksumValue": checksum }]);
    }
    if let Some(purl) = purl {
        package["externalRefs"] = json!([{
            "referenceCategory": "PACKAGE-MANAGER",
            "referenceType": "purl",
            "referenceLocator": purl,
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

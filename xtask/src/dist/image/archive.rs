//! Archives of images, which `docker load`, `podman load` and `skopeo` read.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, bail};
use serde_json::{Value, json};
use tar::Header;

use super::layer::{Blob, PackedLayer};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar+gzip";

/// Images have no time, so that the same input gives the same digest.
const CREATED: &str = "1970-01-01T00:00:00Z";

/// An image of pintle.
#[derive(Debug, Clone)]
pub(super) struct Image {
    pub(super) tag: String,
    /// In Go's notation, for example `amd64`.
    pub(super) architecture: &'static str,
    /// The user, command and other settings of containers.
    pub(super) settings: Value,
    pub(super) layers: Vec<PackedLayer>,
}

/// Writes an OCI layout with one image, or with the same one for several architectures. A single
/// one also gets `manifest.json`, which older versions of Docker need.
pub(super) fn write(images: &[Image], path: &Path) -> anyhow::Result<()> {
    let tag = &images.first().context("an archive has an image")?.tag;
    let mut archive = tar::Builder::new(Vec::new());
    let mut manifests = Vec::new();
    for image in images {
        let (config, manifest) = image.config_and_manifest()?;
        let layers = image.layers.iter().map(|layer| &layer.blob);
        for blob in [&config, &manifest].into_iter().chain(layers.clone()) {
            append(&mut archive, &blob_path(blob), &blob.content)?;
        }
        if images.len() == 1 {
            let docker = json!([{
                "Config": blob_path(&config),
                "RepoTags": [format!("pintle:{tag}")],
                "Layers": layers.map(blob_path).collect::<Vec<_>>(),
            }]);
            append(&mut archive, "manifest.json", &serde_json::to_vec(&docker)?)?;
        }
        let mut entry = descriptor(MANIFEST, &manifest);
        entry["platform"] = json!({ "architecture": image.architecture, "os": "linux" });
        manifests.push(entry);
    }
    let mut tagged = match &manifests[..] {
        [only] => only.clone(),
        all => {
            let index = Blob::new(index(all)?);
            append(&mut archive, &blob_path(&index), &index.content)?;
            descriptor(INDEX, &index)
        }
    };
    tagged["annotations"] = json!({
        "io.containerd.image.name": format!("docker.io/library/pintle:{tag}"),
        "org.opencontainers.image.ref.name": tag,
    });
    append(&mut archive, "index.json", &index(&[tagged])?)?;
    let layout = json!({ "imageLayoutVersion": "1.0.0" });
    append(&mut archive, "oci-layout", &serde_json::to_vec(&layout)?)?;

    // The name appears when the file is complete.
    let partial = path.with_extension(format!("{}.part", std::process::id()));
    fs::write(&partial, archive.into_inner()?)
        .and_then(|()| fs::rename(&partial, path))
        .with_context(|| format!("write {}", path.display()))
}

/// Returns the digest that the image of an archive has in a registry, without `sha256:`.
pub(in crate::dist) fn digest(path: &Path) -> anyhow::Result<String> {
    let file = fs::File::open(path).with_context(|| format!("read {}", path.display()))?;
    for entry in tar::Archive::new(file).entries_with_seek()? {
        let entry = entry?;
        if *entry.path_bytes() == *b"index.json" {
            let index: Value = serde_json::from_reader(entry)?;
            let digest = index["manifests"][0]["digest"].as_str();
            let digest = digest.and_then(|digest| digest.strip_prefix("sha256:"));
            return Ok(digest.context("the index has no digest")?.to_owned());
        }
    }
    bail!("{} has no index.json", path.display())
}

impl Image {
    fn config_and_manifest(&self) -> anyhow::Result<(Blob, Blob)> {
        let diff_ids: Vec<&str> = self.layers.iter().map(|it| it.diff_id.as_str()).collect();
        let step = json!({ "created": CREATED, "created_by": "cargo xtask dist" });
        let config = Blob::new(serde_json::to_vec(&json!({
            "architecture": self.architecture,
            "os": "linux",
            "created": CREATED,
            "config": self.settings,
            "rootfs": { "type": "layers", "diff_ids": diff_ids },
            "history": vec![step; self.layers.len()],
        }))?);
        let layers: Vec<&Blob> = self.layers.iter().map(|layer| &layer.blob).collect();
        let manifest = Blob::new(serde_json::to_vec(&json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": descriptor(CONFIG, &config),
            "layers": layers.iter().map(|it| descriptor(LAYER, it)).collect::<Vec<_>>(),
        }))?);
        Ok((config, manifest))
    }
}

fn index(manifests: &[Value]) -> serde_json::Result<Vec<u8>> {
    serde_json::to_vec(&json!({ "schemaVersion": 2, "mediaType": INDEX, "manifests": manifests }))
}

/// Returns a reference to a blob.
fn descriptor(media_type: &str, blob: &Blob) -> Value {
    json!({ "mediaType": media_type, "digest": blob.digest, "size": blob.content.len() })
}

fn blob_path(blob: &Blob) -> String {
    format!("blobs/{}", blob.digest.replace(':', "/"))
}

fn append(archive: &mut tar::Builder<Vec<u8>>, path: &str, content: &[u8]) -> anyhow::Result<()> {
    let mut header = Header::new_gnu();
    header.set_mode(0o644);
    header.set_size(content.len().try_into()?);
    header.set_mtime(0);
    archive.append_data(&mut header, path, content)?;
    Ok(())
}

//! Container images in the OCI format, built without a container engine.
//!
//! | image | contents | replaces |
//! |---|---|---|
//! | `pintle:VERSION` | the program and what it needs | `quay.io/coreos/etcd` |
//! | `pintle:VERSION-root` | the same, but runs as root | the same, under etcd-operator |
//! | `pintle:VERSION-shell` | also BusyBox and `packaging/image/bitnami` | `bitnami/etcd` |
//!
//! The same input gives the same digests. Files: `layer` packs files, `archive` writes an image,
//! `elf` finds out what a program needs.

mod archive;
mod elf;
mod layer;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use serde_json::{Value, json};

use self::archive::Image;
pub(super) use self::archive::digest;
pub(super) use self::elf::is_dynamic;
use self::layer::Layer;
use super::components::{self, Component};
use super::program::architecture_of;
use super::{Architecture, Release, licenses, sbom, system_files, tree};

/// The unprivileged user, as in Bitnami's image. Its group is 0, which OpenShift gives all users.
const USER: u32 = 1001;

const PASSWD: &str = "\
root:x:0:0:root:/root:/sbin/nologin
etcd:x:1001:0:etcd:/var/lib/etcd:/sbin/nologin
nobody:x:65534:65534:nobody:/nonexistent:/sbin/nologin
";
const GROUP: &str = "root:x:0:\nnogroup:x:65534:\n";
/// Lets the C library resolve names by `/etc/hosts` first.
const NSSWITCH: &str = "passwd: files\ngroup: files\nhosts: files dns\n";

/// Files with the certificates of public authorities: Debian, Fedora, Alpine.
const CA_CERTIFICATES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// Data directories that people mount volumes at. A new volume gets the owner of the directory.
const DATA_DIRECTORIES: [&str; 5] = ["data", "etcd", "etcd-data", "var/etcd", "var/lib/etcd"];
/// Values of `PINTLE_DATA_DIRS`: the default data directory, then those in which other images keep
/// their data. A member does not start empty in the first while another one has data.
const DATA_SEARCH: &str = "/var/lib/etcd/default.etcd:/*:/var/lib/etcd:/var/etcd:/var/etcd/*:\
    /bitnami/etcd/data";
const BITNAMI_DATA_SEARCH: &str = "/bitnami/etcd/data:/bitnami/etcd:/opt/bitnami/etcd/*:/*:\
    /var/lib/etcd:/var/lib/etcd/*:/var/etcd:/var/etcd/*";
const BITNAMI_DIRECTORIES: [&str; 7] = [
    "bitnami/etcd",
    "bitnami/etcd/data",
    "init-snapshot",
    "opt/bitnami/etcd/certs",
    "opt/bitnami/etcd/conf",
    "opt/bitnami/etcd/tmp",
    "snapshots",
];

/// The commands of BusyBox that get a link in `/bin`.
const BUSYBOX_COMMANDS: &str = "\
    ash awk base64 basename cat chmod chown clear cmp cp cut date dd df diff dirname du echo env \
    expr false find free grep gunzip gzip head hostname id ip kill less ln ls md5sum mkdir mktemp \
    more mv nc netstat nslookup od pidof ping printf ps pwd readlink realpath rm rmdir \
    sed seq sh sha1sum sha256sum sleep sort stat sync tail tar tee telnet test timeout top touch \
    tr true uname uniq uptime vi watch wc wget which whoami xargs yes";

/// Writes `pintle-VERSION-KIND-ARCHITECTURE.tar` with its SBOM for the kinds `image`, `image-root`
/// and `image-shell`, and for several architectures each without `-ARCHITECTURE`. An image with a
/// shell is left out if there is no BusyBox to put into it.
pub(super) fn build(releases: &[&Release]) -> anyhow::Result<()> {
    let (mut plain, mut as_root, mut with_shell) = (Vec::new(), Vec::new(), Vec::new());
    for release in releases {
        let (version, architecture) = (&release.version, release.architecture.debian_name());
        let mut components = components::of_program(release)?;
        let base = base_layer(release, &mut components)?.pack()?;
        let mut image = Image {
            tag: version.clone(),
            architecture,
            settings: plain_settings(version),
            layers: vec![base],
        };
        write(release, &image, &components, "image")?;
        plain.push(image.clone());

        // etcd-operator can set neither the user of a pod nor the owner of its volume.
        let mut root_image = Image { tag: format!("{version}-root"), ..image.clone() };
        root_image.settings["User"] = json!("0");
        write(release, &root_image, &components, "image-root")?;
        as_root.push(root_image);

        let Some(busybox) = find_busybox(release)? else {
            eprintln!(
                "image with a shell: SKIPPED, there is no static BusyBox for {architecture}: run \
                 `.ci/install busybox-{architecture}`, or name the program in the variable BUSYBOX"
            );
            continue;
        };
        add_components(&mut components, &busybox)?;
        image.layers.push(shell_layer(&release.root, read(&busybox)?, &components)?.pack()?);
        (image.tag, image.settings) = (format!("{version}-shell"), shell_settings(version));
        write(release, &image, &components, "image-shell")?;
        with_shell.push(image);
    }
    for (images, kind) in [(plain, "image"), (as_root, "image-root"), (with_shell, "image-shell")] {
        if let ([_, _, ..], [Release { version, output, .. }, ..]) = (&images[..], releases) {
            archive::write(&images, &output.join(format!("pintle-{version}-{kind}.tar")))?;
        }
    }
    Ok(())
}

/// Writes the image of one architecture, and its SBOM.
fn write(
    release: &Release,
    image: &Image,
    components: &[Component],
    kind: &str,
) -> anyhow::Result<()> {
    let name = format!("pintle-{}-{kind}-{}", release.version, image.architecture);
    let sbom = sbom::spdx(release, &name, components, tree::time(release)?)?;
    fs::write(release.output.join(format!("{name}.spdx.json")), sbom)?;
    archive::write(std::slice::from_ref(image), &release.output.join(format!("{name}.tar")))
}

/// Adds the packages that a file comes from, unless they are there.
fn add_components(components: &mut Vec<Component>, file: &Path) -> anyhow::Result<()> {
    for new in system_files::components_of(file)? {
        if components.iter().all(|known| known.purl != new.purl) {
            components.push(new);
        }
    }
    Ok(())
}

fn plain_settings(version: &str) -> Value {
    settings(
        &["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"],
        "/var/lib/etcd",
        &[format!("PINTLE_DATA_DIRS={DATA_SEARCH}")],
        json!({ "Cmd": ["/usr/local/bin/etcd"] }),
        version,
    )
}

fn shell_settings(version: &str) -> Value {
    settings(
        &["/opt/bitnami/etcd/bin", "/usr/local/bin", "/usr/bin", "/bin"],
        "/opt/bitnami/etcd",
        &[
            format!("PINTLE_DATA_DIRS={BITNAMI_DATA_SEARCH}"),
            "PINTLE_CHECK_ROOT_PASSWORD=yes".to_owned(),
        ],
        json!({
            "Entrypoint": ["/opt/bitnami/scripts/etcd/entrypoint.sh"],
            "Cmd": ["/opt/bitnami/scripts/etcd/run.sh"],
        }),
        version,
    )
}

/// Returns the settings of a container. `start` has its entry point and default command.
fn settings(
    path: &[&str],
    directory: &str,
    variables: &[String],
    mut start: Value,
    version: &str,
) -> Value {
    start["User"] = json!(USER.to_string());
    start["ExposedPorts"] = json!({ "2379/tcp": {}, "2380/tcp": {} });
    start["Env"] = json!([&[format!("PATH={}", path.join(":"))], variables].concat());
    start["WorkingDir"] = json!(directory);
    start["Labels"] = json!({
        "org.opencontainers.image.title": "pintle",
        "org.opencontainers.image.description": "etcd in Rust, with etcdctl and etcdutl",
        "org.opencontainers.image.licenses": "Apache-2.0",
        "org.opencontainers.image.version": version,
    });
    start
}

/// Returns the program under etcd's names, its libraries, and the files that they read. Adds their
/// packages to the components.
fn base_layer(release: &Release, components: &mut Vec<Component>) -> anyhow::Result<Layer> {
    let program = read(&release.program)?;
    let mut layer = Layer::default();
    if !release.is_static {
        let libraries = elf::libraries(&release.program)?;
        for library in &libraries {
            layer.file(&elf::path_in_image(library, &libraries), 0o755, read(Path::new(library))?);
            add_components(components, Path::new(library))?;
        }
    }
    layer.file("usr/local/bin/etcd", 0o755, program);
    for name in ["etcdctl", "etcdutl", "pintle"] {
        layer.link(&format!("usr/local/bin/{name}"), "etcd");
    }
    layer.file("usr/share/doc/pintle/LICENSE", 0o644, read(&release.root.join("LICENSE"))?);
    let certificates = CA_CERTIFICATES.iter().map(Path::new).find(|path| path.exists());
    let certificates = certificates.context("no CA certificates: install ca-certificates")?;
    layer.file(CA_CERTIFICATES[0], 0o644, read(certificates)?);
    // The file belongs to no package, since this program writes it.
    add_components(components, Path::new("/usr/sbin/update-ca-certificates"))?;
    layer.file(&format!("usr/{}", licenses::FILE), 0o644, licenses::text(components));
    layer.file("etc/passwd", 0o644, PASSWD);
    layer.file("etc/group", 0o644, GROUP);
    layer.file("etc/nsswitch.conf", 0o644, NSSWITCH);
    layer.directory("tmp", 0o1777, 0);
    for directory in DATA_DIRECTORIES {
        layer.directory(directory, 0o770, USER);
    }
    Ok(layer)
}

/// Returns a shell and the files that Bitnami's image has.
fn shell_layer(root: &Path, busybox: Vec<u8>, components: &[Component]) -> anyhow::Result<Layer> {
    let mut layer = Layer::default();
    layer.file(&format!("usr/{}", licenses::FILE), 0o644, licenses::text(components));
    layer.file("bin/busybox", 0o755, busybox);
    for command in BUSYBOX_COMMANDS.split_whitespace() {
        layer.link(&format!("bin/{command}"), "busybox");
    }
    // BusyBox's shell knows much of bash, but not its name.
    layer.file("bin/bash", 0o755, "#!/bin/sh\nexec /bin/sh \"$@\"\n");
    // Scripts begin with `#!/usr/bin/env`.
    layer.link("usr/bin/env", "/bin/busybox");
    for name in ["etcd", "etcdctl", "etcdutl"] {
        layer.link(&format!("opt/bitnami/etcd/bin/{name}"), &format!("/usr/local/bin/{name}"));
    }
    for directory in BITNAMI_DIRECTORIES {
        layer.directory(directory, 0o770, USER);
    }
    // The working directory, for commands such as `etcdctl snapshot save FILE`.
    layer.directory("opt/bitnami/etcd", 0o775, USER);
    for name in ["member.sh", "auth.sh", "snapshots.sh"] {
        let shared = read(&root.join("packaging/helm/pintle/files").join(name))?;
        layer.file(&format!("opt/bitnami/scripts/etcd/{name}"), 0o755, shared);
    }
    let scripts = root.join("packaging/image/bitnami");
    for entry in fs::read_dir(&scripts).with_context(|| format!("read {}", scripts.display()))? {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_str().context("the name of a script is not UTF-8")?;
        layer.file(&format!("opt/bitnami/scripts/etcd/{name}"), 0o755, read(&entry.path())?);
    }
    Ok(layer)
}

/// Returns a static BusyBox for the architecture of a release: the program that the variable
/// `BUSYBOX` names, that of `.ci/install`, or the one that is installed.
fn find_busybox(release: &Release) -> anyhow::Result<Option<PathBuf>> {
    let architecture = release.architecture;
    let named = std::env::var_os("BUSYBOX").filter(|path| !path.is_empty()).map(PathBuf::from);
    if let Some(path) = &named {
        let program = read(path)?;
        if architecture_of(&program).is_none() || elf::is_dynamic(&program) {
            bail!("BUSYBOX={} is not a static program for x86-64 or arm64", path.display());
        }
    }
    let unpacked = busybox_directory(&release.root, architecture);
    let installed = [&unpacked, Path::new("/")]
        .map(|root| [root.join("bin/busybox"), root.join("usr/bin/busybox")]);
    for path in named.into_iter().chain(installed.concat()).filter(|path| path.exists()) {
        let program = read(&path)?;
        if architecture_of(&program) == Some(architecture) && !elf::is_dynamic(&program) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}

/// Returns the directory in which `.ci/install` unpacks BusyBox.
pub(super) fn busybox_directory(root: &Path, architecture: Architecture) -> PathBuf {
    root.join(format!("target/tools/busybox-{}", architecture.debian_name()))
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("read {}", path.display()))
}

//! Builds the container images and runs them without a container engine: unpacked, in the root
//! directory, and with the user, the environment and the commands that the image says.
//!
//! Each test with containers runs in a network of its own, in which the default ports are free.

use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{CommandOutput, RunningCommand, Server, TempDir};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(30);
const USER: u32 = 1001;
const PASSWORD: &str = "correct-horse";
const SCRIPTS: &str = "/opt/bitnami/scripts/etcd";

/// Starts a command in an unpacked image. Arguments: root directory, mount point, volume, working
/// directory, user, command. A container engine provides `/dev` too.
const START: &str = "set -e
    root=$1 mount_point=$2 volume=$3 directory=$4 user=$5
    shift 5
    mount --bind /dev/null \"$root/dev/null\"
    mkdir -p \"$root$mount_point\"
    mount --bind \"$volume\" \"$root$mount_point\"
    exec unshare --root=\"$root\" --wd=\"$directory\" --setgid=0 --setuid=\"$user\" \"$@\"";

#[test]
#[ignore = "needs BusyBox"]
fn the_parts_of_an_image_belong_together_and_a_second_build_gives_the_same() {
    let pintle = Server::pintle();
    let dir = TempDir::new("image-parts");
    let (first, second) = (dir.join("first"), dir.join("second"));
    build(&pintle, &first);
    build(&pintle, &second);
    let mut names = Vec::new();
    for entry in std::fs::read_dir(&first).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        if !name.contains("-image-") || !name.ends_with(".tar") {
            continue;
        }
        let same = shell("cmp \"$1\" \"$2\"", &[&first.join(&name), &second.join(&name)]);
        assert_eq!(same, "", "{name} differs");
        let image = dir.join(&format!("{name}.d"));
        std::fs::create_dir(&image).unwrap();
        shell("tar -xf \"$1\" -C \"$2\"", &[&first.join(&name), &image]);
        check_parts(&image);
        names.push(name);
    }
    assert_eq!(names.len(), 3, "{names:?}");
}

#[test]
#[ignore = "needs BusyBox"]
fn an_image_has_both_architectures_and_the_licenses_of_its_contents() {
    let dir = TempDir::new("image-index");
    // The header of a static program stands in for the one of the other architecture.
    let machine = if cfg!(target_arch = "x86_64") { 183 } else { 62 };
    let header = [&b"\x7fELF"[..], &[0; 14], &[machine], &[0; 45]].concat();
    std::fs::write(dir.join("other"), header).unwrap();
    build_with(&Server::pintle(), &["--program=other"], dir.path());

    shell("mkdir \"$1/all\" && tar -xf \"$1\"/pintle-*-image.tar -C \"$1/all\"", &[dir.path()]);
    let all = dir.join("all");
    let index = json(&check_blob(&all, &json(&all.join("index.json"))["manifests"][0]));
    let architectures = index["manifests"].as_array().unwrap().iter().map(|entry| {
        let manifest = json(&check_blob(&all, entry));
        check_blob(&all, &manifest["layers"][0]);
        let config = json(&check_blob(&all, &manifest["config"]));
        assert_eq!(entry["platform"]["architecture"], config["architecture"]);
        config["architecture"].clone()
    });
    assert_eq!(Vec::from_iter(architectures), ["amd64", "arm64"]);

    let own = if cfg!(target_arch = "x86_64") { "amd64" } else { "arm64" };
    let name = format!("pintle-{}-image-shell-{own}", env!("CARGO_PKG_VERSION"));
    let script = "layer=$(tar -xOf \"$1\" manifest.json | jq -r '.[0].Layers[-1]')
        tar -xOf \"$1\" \"$layer\" | tar -xzO usr/share/doc/pintle/third-party-licenses.txt";
    let licenses = shell(script, &[&dir.join(&format!("{name}.tar"))]);
    let sbom = json(&dir.join(&format!("{name}.spdx.json")));
    let packages = sbom["packages"].as_array().unwrap();
    for name in ["aws-lc-sys", "preact", "rust-std", "libc6", "ca-certificates", "busybox-static"] {
        let package = packages.iter().find(|it| it["name"] == name).expect(name);
        assert_ne!(package["licenseDeclared"], "NOASSERTION", "{name}");
        let version = package["versionInfo"].as_str().unwrap();
        assert!(licenses.contains(&format!("{name} {version}")), "{name}");
    }
    // Those of BusyBox, of the certificates, and of the C code of zstd.
    for text in ["GNU GENERAL PUBLIC LICENSE", "Mozilla Public License", "For Zstandard software"] {
        assert!(licenses.contains(text), "{text}");
    }
}

/// Checks the digests and sizes in the files of an image, and that Docker's manifest names the same
/// files.
fn check_parts(image: &Path) {
    let index = json(&image.join("index.json"));
    let manifest = json(&check_blob(image, &index["manifests"][0]));
    let config = check_blob(image, &manifest["config"]);
    let layers = manifest["layers"].as_array().unwrap();
    let diff_ids = &json(&config)["rootfs"]["diff_ids"];
    assert_eq!(diff_ids.as_array().unwrap().len(), layers.len());

    let docker = &json(&image.join("manifest.json"))[0];
    assert_eq!(image.join(docker["Config"].as_str().unwrap()), config);
    for (at, layer) in layers.iter().enumerate() {
        let path = check_blob(image, layer);
        assert_eq!(image.join(docker["Layers"][at].as_str().unwrap()), path);
        let digest = shell("gzip -dc \"$1\" | sha256sum | cut -c -64", &[&path]);
        assert_eq!(diff_ids[at], format!("sha256:{digest}"));
    }
}

/// Checks the file that an entry of a manifest describes. Returns its path.
fn check_blob(image: &Path, entry: &Value) -> PathBuf {
    let digest = entry["digest"].as_str().unwrap().strip_prefix("sha256:").unwrap();
    let path = image.join("blobs/sha256").join(digest);
    assert_eq!(shell("sha256sum <\"$1\" | cut -c -64", &[&path]), digest);
    assert_eq!(entry["size"], std::fs::metadata(&path).unwrap().len());
    path
}

#[test]
#[ignore = "needs root"]
fn the_small_image_runs_like_that_of_etcd() {
    let Some((_dir, images)) = prepare("the_small_image_runs_like_that_of_etcd") else { return };
    let image = images.unpack("", "/var/lib/etcd");
    let volume = image.volume("data");
    let member = image.start(&volume, &[], &[]);
    image.wait_until_healthy(&member, &volume, &[]);
    assert_eq!(image.run(&volume, &[], &["etcdctl", "put", "color", "blue"]).stdout, "OK\n");
    let get = ["/usr/local/bin/etcdctl", "--endpoints=localhost:2379", "get", "color"];
    assert_eq!(image.run(&volume, &[], &get).stdout, "color\nblue\n");
    member.interrupt().unwrap();
    let check = image.run(&volume, &[], &["etcdutl", "check", "default.etcd"]);
    assert_eq!(check.code, 0, "{check:?}");

    // The command of etcd's guide for containers, with other directories and addresses.
    let url = "http://127.0.0.1:23790";
    let flags = ["--name=s1", "--data-dir=/var/lib/etcd/s1", "--listen-client-urls", url];
    let command = [&["/usr/local/bin/etcd"], &flags[..], &["--advertise-client-urls", url]];
    let member = image.start(&volume, &[], &command.concat());
    image.wait_until_healthy(&member, &volume, &[("ETCDCTL_ENDPOINTS", url)]);
    member.interrupt().unwrap();

    // A new volume gets the owner of the directory in the image.
    assert_eq!(std::fs::metadata(image.root.join("etcd")).unwrap().uid(), USER);

    // Older images of etcd have their data in /default.etcd, where only root may be able to look.
    let (image, data) = (image.mounted_at("/default.etcd"), volume.join("default.etcd"));
    for owner in [0, USER] {
        chown(&data, Some(owner), None).unwrap();
        let refused = image.run(&data, &[], &[]);
        assert!(refused.stderr.contains("data-dir to /default.etcd."), "{refused:?}");
    }
    let member = image.start(&data, &[("ETCD_DATA_DIR", "/default.etcd")], &[]);
    image.wait_until_healthy(&member, &data, &[]);
    assert_eq!(image.run(&data, &[], &get).stdout, "color\nblue\n");
}

/// Checks that the image with a shell finds its data with other commands and in other places.
fn check_data_directories(image: &Image) {
    let volume = image.volume("plain");
    let member = image.start(&volume, &[], &["etcd"]);
    image.wait_until_healthy(&member, &volume, &[]);
    let put = ["etcdctl", "--endpoints=127.0.0.2:2379", "put", "color", "green"];
    assert_eq!(image.run(&volume, &[], &put).stdout, "OK\n");
    let saved = image.run(&volume, &[], &["etcdctl", "snapshot", "save", "s.db"]);
    assert_eq!(saved.code, 0, "{saved:?}");
    member.interrupt().unwrap();
    // A flag replaces the default.
    let checked = image.run(&volume, &[], &["etcd", "--data-dir=/tmp/d", "--check-config"]);
    assert_eq!(checked.code, 0, "{checked:?}");

    let open = ("ALLOW_NONE_AUTHENTICATION", "yes");
    let settings = [open, ("ETCD_DATA_DIR", "/etcd_data")];
    let (old_image, data) = (image.mounted_at("/etcd_data"), volume.join("data"));
    let script = &["sh", "-c", "exec etcd"][..];
    for (image, volume, command) in
        [(image, &volume, script), (image, &volume, &[]), (&old_image, &data, &[])]
    {
        let member = image.start(volume, &settings, command);
        image.wait_until_healthy(&member, volume, &[]);
        assert_eq!(image.run(volume, &[], &["etcdctl", "get", "color"]).stdout, "color\ngreen\n");
        member.interrupt().unwrap();
    }
    let refused = old_image.run(&data, &[open], &[]);
    assert!(refused.stderr.contains("data-dir to /etcd_data."), "{refused:?}");

    // A script keeps its directory in the volume, but starts no empty member there.
    std::fs::create_dir(volume.join("new")).unwrap();
    let unused = [("ETCD_DATA_DIR", "/bitnami/etcd/new"), ("ETCD_NAME_FILE", "/missing")];
    assert!(image.run(&volume, &unused, &["env"]).stdout.contains("DIR=/bitnami/etcd/new\n"));
    let refused = image.run(&volume, &unused, script);
    assert!(refused.stderr.contains("data-dir to /bitnami/etcd/data."), "{refused:?}");
}

#[test]
#[ignore = "needs root"]
fn the_image_with_a_shell_replaces_bitnamis() {
    let test = "the_image_with_a_shell_replaces_bitnamis";
    let Some((_dir, images)) = prepare(test) else { return };
    let image = images.unpack("shell-", "/bitnami/etcd");
    let volume = image.volume("data");
    let refused = image.run(&volume, &[], &[]);
    assert_eq!(refused.code, 1);
    for name in ["ETCD_ROOT_PASSWORD", "ALLOW_NONE_AUTHENTICATION=yes"] {
        assert!(refused.stderr.contains(name), "{}", refused.stderr);
    }

    // The password can be in a file, which is a secret of the container engine.
    std::fs::write(volume.join("secret"), PASSWORD).unwrap();
    let settings = [("ETCD_ROOT_PASSWORD_FILE", "/bitnami/etcd/secret"), ("ETCD_CFG_NAME", "m0")];
    let root = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", PASSWORD)];
    let member = image.start(&volume, &settings, &[]);
    image.wait_until_healthy(&member, &volume, &root);
    assert_eq!(image.run(&volume, &root, &["etcdctl", "put", "color", "blue"]).stdout, "OK\n");
    let denied = image.run(&volume, &[], &["etcdctl", "get", "color"]);
    assert!(denied.code != 0 && denied.stderr.contains("user name is empty"), "{denied:?}");
    let health = image.run(&volume, &settings, &[&format!("{SCRIPTS}/healthcheck.sh")]);
    assert_eq!(health.code, 0, "{health:?}");
    let backup = [("ETCD_SNAPSHOTS_DIR", "/bitnami/etcd"), settings[0]];
    let snapshot = image.run(&volume, &backup, &[&format!("{SCRIPTS}/snapshot.sh")]);
    assert_eq!(snapshot.code, 0, "{snapshot:?}");
    let log = member.stderr() + &member.stdout();
    assert!(log.contains("authentication is enabled") && !log.contains(PASSWORD), "{log}");
    member.interrupt().unwrap();

    let get = ["etcdctl", "get", "color", "--print-value-only"];
    let member = image.start(&volume, &settings, &[]);
    image.wait_until_healthy(&member, &volume, &root);
    assert_eq!(image.run(&volume, &root, &get).stdout, "blue\n");
    member.interrupt().unwrap();

    // A volume of etcd lacks this file. Settings that etcd ignores must not stop the script.
    std::fs::remove_file(volume.join("data/member/auth-enabled")).unwrap();
    let flags = format!("--user root:{PASSWORD}");
    let own = [
        ("ETCDCTL_WRITE_OUT", "json"),
        ("ETCDCTL_CACERT", "/missing"),
        ("ETCD_EXTRA_AUTH_FLAGS", &flags),
        ("ETCD_INITIAL_CLUSTER", "m0=http://localhost:2380,m1=127.0.0.2:2380"),
        ("ETCD_INITIAL_CLUSTER_STATE", "existing"),
    ];
    let member = image.start(&volume, &[&settings[..], &own].concat(), &[]);
    image.wait_until_healthy(&member, &volume, &root);
    member.interrupt().unwrap();

    // After the loss of the data, the newest snapshot is restored.
    std::fs::remove_dir_all(volume.join("data")).unwrap();
    let recovery = [&settings[..], &backup[..1], &[("ETCD_DISASTER_RECOVERY", "yes")]].concat();
    let two_snapshots = [&recovery[..], &[("ETCD_START_FROM_SNAPSHOT", "yes")]].concat();
    assert!(image.run(&volume, &two_snapshots, &[]).stderr.contains("unset the other variable"));
    let member = image.start(&volume, &recovery, &[]);
    image.wait_until_healthy(&member, &volume, &root);
    assert_eq!(image.run(&volume, &root, &get).stdout, "blue\n");
    member.interrupt().unwrap();

    check_data_directories(&image);
    check_initial_cluster_is_never_ignored(&image);
}

#[test]
#[ignore = "needs root"]
fn another_command_with_a_password_starts_only_a_member_that_has_data() {
    let test = "another_command_with_a_password_starts_only_a_member_that_has_data";
    let Some((_dir, images)) = prepare(test) else { return };
    let image = images.unpack("shell-", "/bitnami/etcd");
    let volume = image.volume("data");
    std::fs::write(volume.join("secret"), PASSWORD).unwrap();
    let password = [("ETCD_ROOT_PASSWORD", PASSWORD)];
    let file = [("ETCD_ROOT_PASSWORD_FILE", "/bitnami/etcd/secret")];
    let run = format!("{SCRIPTS}/run.sh");
    let commands = [&["etcd"][..], &["sh", "-c", "exec etcd"], &["sh", "-c", &run]];

    // The `command` of a pod replaces the entry point.
    let mut pod = image.clone();
    pod.config["Entrypoint"].take();
    for command in commands {
        for (image, settings) in [(&image, &password), (&image, &file), (&pod, &file)] {
            let refused = image.start(&volume, settings, command).wait(TIMEOUT).unwrap();
            assert!(refused.stderr.contains("would serve everybody"), "{command:?}: {refused:?}");
            assert!(refused.code != 0 && !refused.stderr.contains(PASSWORD), "{refused:?}");
        }
    }
    assert_eq!(image.run(&volume, &password, &["etcd", "--version"]).code, 0);

    let member = image.start(&volume, &[], &["etcd"]);
    image.wait_until_healthy(&member, &volume, &[]);
    member.interrupt().unwrap();
    for command in commands {
        let member = image.start(&volume, &password, command);
        image.wait_until_healthy(&member, &volume, &[]);
        assert!(!member.stderr().contains(PASSWORD), "{}", member.stderr());
        member.interrupt().unwrap();
    }

    // The command that the refusal names.
    let (volume, script) = (image.volume("new"), format!("exec {SCRIPTS}/entrypoint.sh {run}"));
    let member = pod.start(&volume, &password, &["sh", "-c", &script]);
    let root = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", PASSWORD)];
    image.wait_until_healthy(&member, &volume, &root);
    let denied = image.run(&volume, &[], &["etcdctl", "get", "color"]);
    assert!(denied.stderr.contains("user name is empty"), "{denied:?}");
}

fn check_initial_cluster_is_never_ignored(image: &Image) {
    let (volume, members) = (image.volume("empty"), "a=http://127.0.0.1:1,b=http://127.0.0.1:2");
    std::fs::write(volume.join("members"), members).unwrap();
    let settings = [
        ("ALLOW_NONE_AUTHENTICATION", "yes"),
        ("ETCD_INITIAL_CLUSTER_FILE", "/bitnami/etcd/members"),
    ];
    assert!(image.run(&volume, &settings, &["env"]).stdout.contains(members));
    let config_file = image.root.join("opt/bitnami/etcd/conf/etcd.yaml");
    std::fs::write(config_file, "data-dir: /bitnami/etcd/data\n").unwrap();
    let refused = image.run(&volume, &settings, &[]);
    assert!(refused.stderr.contains("has no effect with a config file"), "{refused:?}");
    let refused = image.run(&volume, &[settings[0], ("ETCD_START_FROM_SNAPSHOT", "yes")], &[]);
    assert!(refused.stderr.contains("add `initial-snapshot: "), "{refused:?}");
}

#[test]
#[ignore = "needs root"]
fn a_member_that_has_lost_its_volume_joins_again() {
    let test = "a_member_that_has_lost_its_volume_joins_again";
    let Some((_dir, images)) = prepare(test) else { return };
    let image = images.unpack("shell-", "/bitnami/etcd");
    let start = |number: usize| {
        let host = format!("127.0.0.{}", number + 1);
        let [client, peer] = [2379, 2380].map(|port| format!("http://{host}:{port}"));
        let name = format!("m{number}");
        let settings = [
            ("ETCD_ROOT_PASSWORD", PASSWORD),
            ("ETCD_NAME", &name),
            ("ETCD_LISTEN_CLIENT_URLS", &client),
            ("ETCD_ADVERTISE_CLIENT_URLS", &client),
            ("ETCD_LISTEN_PEER_URLS", &peer),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer),
            ("ETCD_TRUSTED_CA_FILE", "/unused/ca.crt"),
            (
                "ETCD_INITIAL_CLUSTER",
                "m0=http://127.0.0.1:2380,m1=http://127.0.0.2:2380,m2=http://127.0.0.3:2380",
            ),
        ];
        image.start(&image.volume(&name), &settings, &[])
    };
    let mut members: Vec<_> = (0..3).map(start).collect();
    let volume = image.volume("client");
    let at = |endpoint| {
        let root = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", PASSWORD)];
        [&root[..], &[("ETCDCTL_ENDPOINTS", endpoint)]].concat()
    };
    for (member, endpoint) in
        members.iter().zip(["127.0.0.1:2379", "127.0.0.2:2379", "127.0.0.3:2379"])
    {
        image.wait_until_healthy(member, &volume, &at(endpoint));
    }
    let put = image.run(&volume, &at("127.0.0.1:2379"), &["etcdctl", "put", "color", "blue"]);
    assert_eq!(put.stdout, "OK\n", "{put:?}");

    members.pop().unwrap().interrupt().unwrap();
    std::fs::remove_dir_all(image.volume("m2")).unwrap();
    // So far, the data is on the file system of the image, as after a wrong mount path.
    let refused = start(2).wait(TIMEOUT).unwrap();
    for words in ["ETCD_AUTO_REJOIN=true", "has already been bootstrapped"] {
        assert!(refused.code == 1 && refused.stderr.contains(words), "{refused:?}");
    }
    shell("mount -t tmpfs volume \"$1\"", &[&image.volume("m2")]);
    let member = start(2);
    image.wait_until_healthy(&member, &volume, &at("127.0.0.3:2379"));
    let get = ["etcdctl", "get", "color", "--consistency=s", "--print-value-only"];
    assert_eq!(image.run(&volume, &at("127.0.0.3:2379"), &get).stdout, "blue\n");
    shell("umount --lazy \"$1\"", &[&image.volume("m2")]);
}

#[test]
#[ignore = "needs root"]
fn a_learner_with_a_password_may_start_before_the_voters() {
    let test = "a_learner_with_a_password_may_start_before_the_voters";
    let Some((_dir, images)) = prepare(test) else { return };
    let image = images.unpack("shell-", "/bitnami/etcd");
    let start = |number: usize| {
        let host = format!("127.0.0.{}", number + 1);
        let [client, peer] = [2379, 2380].map(|port| format!("http://{host}:{port}"));
        let name = format!("m{number}");
        let members = ["m0=http://127.0.0.1:2380", "m1=http://127.0.0.2:2380"][..=number].join(",");
        let settings = [
            ("ETCD_ROOT_PASSWORD", PASSWORD),
            ("ETCD_NAME", &name),
            ("ETCD_LISTEN_CLIENT_URLS", &client),
            ("ETCD_ADVERTISE_CLIENT_URLS", &client),
            ("ETCD_LISTEN_PEER_URLS", &peer),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer),
            ("ETCD_INITIAL_CLUSTER", &members),
            ("ETCD_INITIAL_CLUSTER_STATE", ["new", "existing"][number]),
        ];
        image.start(&image.volume(&name), &settings, &[])
    };
    let wait_for = |is_done: &dyn Fn() -> bool, member: &RunningCommand| {
        let done = pintle_e2e::wait_until(TIMEOUT, || is_done().then_some(()));
        assert!(done.is_some(), "{}", member.stderr());
    };
    let has_checked = |name| image.volume(name).join("data/member/auth-enabled").exists();
    let voter = start(0);
    wait_for(&|| has_checked("m0") && voter.stderr().contains("ready to serve"), &voter);
    let root = [("ETCDCTL_USER", "root"), ("ETCDCTL_PASSWORD", PASSWORD)];
    let add = ["etcdctl", "member", "add", "m1", "--learner", "--peer-urls=http://127.0.0.2:2380"];
    assert_eq!(image.run(&image.volume("client"), &root, &add).code, 0);
    let learner = start(1);
    wait_for(&|| learner.stderr().contains("ready to serve"), &learner);
    wait_for(&|| learner.stderr().contains("this member stays a learner"), &learner);
    learner.interrupt().unwrap();
    voter.interrupt().unwrap();

    assert!(!has_checked("m1"));
    let learner = start(1);
    wait_for(&|| learner.stderr().contains("to enable authentication"), &learner);
    let voter = start(0);
    // The server that the script starts for a moment logs only warnings.
    wait_for(&|| learner.stderr().contains("ready to serve"), &learner);

    // The founder still lists only itself, but the calls of the learner show that a cluster exists.
    voter.interrupt().unwrap();
    std::fs::remove_dir_all(image.volume("m0")).unwrap();
    let founder = start(0);
    wait_for(&|| founder.stderr().contains("so a cluster exists"), &founder);
}

#[test]
#[ignore = "needs root"]
fn a_joiner_with_a_password_serves_only_once_authentication_is_on() {
    let test = "a_joiner_with_a_password_serves_only_once_authentication_is_on";
    let Some((_dir, images)) = prepare(test) else { return };
    let image = images.unpack("shell-", "/bitnami/etcd");
    let start = |name: &str, host: &str, more: &[(&str, &str)]| {
        let [client, peer] = [2379, 2380].map(|port| format!("http://{host}:{port}"));
        let settings = [
            ("ETCD_NAME", name),
            ("ETCD_LISTEN_CLIENT_URLS", &client),
            ("ETCD_ADVERTISE_CLIENT_URLS", &client),
            ("ETCD_LISTEN_PEER_URLS", &peer),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", &peer),
        ];
        let member = image.start(&image.volume(name), &[&settings, more].concat(), &[]);
        let serves = || member.stderr().contains("ready to serve").then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, serves).is_some(), "{}", member.stderr());
        member
    };
    let _founder = start("m0", "127.0.0.1", &[("ALLOW_NONE_AUTHENTICATION", "yes")]);
    // A copy with the list of this cluster neither joins it nor enables authentication there.
    let copy = [
        ("ETCD_ROOT_PASSWORD", PASSWORD),
        ("ETCD_INITIAL_CLUSTER", "m0=http://127.0.0.1:2380"),
        ("ETCD_LISTEN_CLIENT_URLS", "http://127.0.0.3:2379"),
        ("ETCD_LISTEN_PEER_URLS", "http://127.0.0.3:2380"),
        ("ETCD_INITIAL_ADVERTISE_PEER_URLS", "http://127.0.0.3:2380"),
    ];
    for state in ["new", "existing"] {
        let settings = [&copy[..], &[("ETCD_INITIAL_CLUSTER_STATE", state)]].concat();
        assert_eq!(image.run(&image.volume("copy"), &settings, &[]).code, 1);
    }
    assert_eq!(image.run(&image.volume("client"), &[], &["etcdctl", "put", "a", "b"]).code, 0);

    let more = [("ETCD_ROOT_PASSWORD", PASSWORD), ("ETCD_JOIN", "http://127.0.0.1:2380")];
    let _joiner = start("m1", "127.0.0.2", &more);
    let get = ["etcdctl", "--endpoints=127.0.0.2:2379", "get", "color", "--consistency=s"];
    let output = image.run(&image.volume("client"), &[], &get);
    assert!(output.stderr.contains("user name is empty"), "{output:?}");
}

/// Follows `internal/controller` of etcd-io/etcd-operator, at commit 77c7f10.
#[test]
#[ignore = "needs root"]
fn the_root_image_runs_in_the_pods_of_etcd_operator() {
    let test = "the_root_image_runs_in_the_pods_of_etcd_operator";
    let Some((_dir, images)) = prepare(test) else { return };
    let unprivileged = images.unpack("", "/var/lib/etcd");
    let refused = pintle_e2e::run(&mut operator_pod(&unprivileged, 0, 1), "", &images.dir).unwrap();
    assert!(refused.code != 0 && refused.stderr.contains("Permission denied"), "{refused:?}");

    let image = images.unpack("root-", "/var/lib/etcd");
    let client = image.volume("client");
    let ctl = |pod: usize, arguments: &[&str]| {
        let endpoint = format!("--endpoints=http://{}:2379", pod_host(pod));
        let command = [&["pintle", &endpoint, "--write-out=json"], arguments].concat();
        // The operator repeats its calls too.
        let mut last = None;
        let reply = pintle_e2e::wait_until(TIMEOUT, || {
            let output = last.insert(image.run(&client, &[], &command));
            (output.code == 0).then(|| output.stdout.clone())
        });
        reply.unwrap_or_else(|| panic!("{command:?}: {last:?}"))
    };
    let healthy_status = |pod| {
        ctl(pod, &["get", "health", "--consistency=s"]);
        let mut reply: Value = serde_json::from_str(&ctl(pod, &["endpoint", "status"])).unwrap();
        let status = reply[0]["Status"].take();
        assert!(status["errors"].is_null(), "{status}");
        status
    };
    let id = |pod| format!("{:x}", healthy_status(pod)["header"]["member_id"].as_u64().unwrap());
    let start = |pod, replicas| {
        let mut container = operator_pod(&image, pod, replicas);
        let member = RunningCommand::start(&mut container, "", &image.dir).unwrap();
        // Kubernetes publishes the name of a pod only after its container has started.
        let has_started = || member.stderr().contains("starting an etcd server").then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, has_started).is_some(), "{}", member.stderr());
        let record = format!("echo {} {} >>\"$1/etc/hosts\"", pod_address(pod), pod_host(pod));
        shell(&record, &[&image.root]);
        member
    };

    let mut pods = vec![start(0, 1)];
    ctl(0, &["put", "color", "blue"]);
    for pod in 1..3 {
        let peer_urls = format!("--peer-urls=http://{}:2380", pod_host(pod));
        ctl(0, &["member", "add", "unused", "--learner", &peer_urls]);
        pods.push(start(pod, pod + 1));
        assert_eq!(healthy_status(pod)["isLearner"], true);
        ctl(0, &["member", "promote", &id(pod)]);
    }

    // After a restart, the first pod has the variables of the grown cluster.
    pods.remove(0).interrupt().unwrap();
    pods.push(start(0, 3));
    for pod in 0..3 {
        assert!(ctl(pod, &["get", "color"]).contains("\"count\":1"));
    }
    ctl(0, &["member", "remove", &id(2)]);
    ctl(1, &["put", "color", "green"]);
}

/// Returns the DNS name of a pod of the `EtcdCluster` "store".
fn pod_host(pod: usize) -> String {
    format!("store-{pod}.store.default.svc.cluster.local")
}

fn pod_address(pod: usize) -> String {
    format!("127.0.0.{}", pod + 1)
}

/// Creates the volume for a pod of etcd-operator, and returns its container.
/// The pods share a network here, so each listens on an address of its own instead of 0.0.0.0.
fn operator_pod(image: &Image, pod: usize, replicas: usize) -> Command {
    let volume = image.dir.join(format!("store-{pod}"));
    shell("install -d -o 0 -g 0 -m 755 \"$1\"", &[&volume]);

    let members = (0..replicas).map(|it| format!("store-{it}=http://{}:2380", pod_host(it)));
    let env = [
        ("ETCD_DATA_DIR", "/var/lib/etcd"),
        ("ETCD_INITIAL_CLUSTER", &Vec::from_iter(members).join(",")),
        ("ETCD_INITIAL_CLUSTER_STATE", if replicas == 1 { "new" } else { "existing" }),
    ];
    let command = [
        "/usr/local/bin/etcd",
        &format!("--name=store-{pod}"),
        &format!("--listen-peer-urls=http://{}:2380", pod_address(pod)),
        &format!("--listen-client-urls=http://{}:2379", pod_address(pod)),
        &format!("--initial-advertise-peer-urls=http://{}:2380", pod_host(pod)),
        &format!("--advertise-client-urls=http://{}:2379", pod_host(pod)),
    ];
    image.command(&volume, &env, &command)
}

/// The archives of the images.
struct Images {
    dir: PathBuf,
}

/// An unpacked image.
#[derive(Clone)]
struct Image {
    dir: PathBuf,
    root: PathBuf,
    /// The mount point of the volume in containers.
    mount_point: &'static str,
    config: Value,
}

/// Runs the test again in namespaces of its own, in which it builds the images. Returns `None` in
/// the outer run.
fn prepare(test: &str) -> Option<(TempDir, Images)> {
    let pintle = Server::pintle();
    pintle_testkit::require("root", rustix::process::geteuid().is_root());
    // The namespaces have no network for a build.
    pintle_e2e::xtask();
    if !pintle_e2e::rerun_in_namespaces(&format!("image::{test}"), &pintle) {
        return None;
    }
    let dir = TempDir::new(test);
    shell("ip link set lo up", &[]);
    build(&pintle, dir.path());
    let images = Images { dir: dir.path().to_owned() };
    Some((dir, images))
}

/// Builds the images of this program.
fn build(pintle: &Server, output: &Path) {
    build_with(pintle, &[], output);
}

fn build_with(pintle: &Server, arguments: &[&str], output: &Path) {
    pintle_e2e::in_path("busybox");
    std::fs::create_dir_all(output).unwrap();
    let program = crate::packages::stripped(pintle, output);
    let mut command = Command::new(pintle_e2e::xtask());
    command.args(["dist", "image", "--program"]).arg(program).arg("--output").arg(output);
    command.args(arguments).current_dir(output);
    let result = pintle_e2e::run(&mut command, "", output).unwrap();
    assert_eq!(result.code, 0, "{}", result.stderr);
}

impl Images {
    /// Unpacks the image with this word in its name.
    fn unpack(&self, variant: &str, mount_point: &'static str) -> Image {
        let (dir, root) =
            (self.dir.join(format!("{variant}image")), self.dir.join(format!("{variant}files")));
        std::fs::create_dir(&dir).unwrap();
        std::fs::create_dir(&root).unwrap();
        let archive = format!("tar -xf \"$1\"/pintle-*-image-{variant}a[mr]*64.tar -C \"$2\"");
        shell(&archive, &[&self.dir, &dir]);
        let docker = &json(&dir.join("manifest.json"))[0];
        for layer in docker["Layers"].as_array().unwrap() {
            let layer = dir.join(layer.as_str().unwrap());
            shell("tar -xzpf \"$1\" --numeric-owner -C \"$2\"", &[&layer, &root]);
        }
        let config = json(&dir.join(docker["Config"].as_str().unwrap()))["config"].take();
        let user = if variant == "root-" { 0 } else { USER };
        assert_eq!(config["User"], user.to_string());
        shell("mkdir \"$1/dev\" && touch \"$1/dev/null\"", &[&root]);
        std::fs::write(root.join("etc/hosts"), "127.0.0.1 localhost\n").unwrap();
        Image { dir: self.dir.clone(), root, mount_point, config }
    }
}

impl Image {
    /// Returns the same image for containers with their volume at another path.
    fn mounted_at(&self, mount_point: &'static str) -> Self {
        Self { mount_point, ..self.clone() }
    }

    /// Returns the directory of a volume, which is created if it is missing.
    fn volume(&self, name: &str) -> PathBuf {
        let path = self.dir.join(format!("volume-{name}"));
        std::fs::create_dir_all(&path).unwrap();
        chown(&path, Some(USER), Some(0)).unwrap();
        path
    }

    /// Starts a container, like `docker run` with these variables and this command.
    fn start(&self, volume: &Path, env: &[(&str, &str)], command: &[&str]) -> RunningCommand {
        RunningCommand::start(&mut self.command(volume, env, command), "", &self.dir).unwrap()
    }

    /// Runs a container until it ends.
    fn run(&self, volume: &Path, env: &[(&str, &str)], command: &[&str]) -> CommandOutput {
        pintle_e2e::run(&mut self.command(volume, env, command), "", &self.dir).unwrap()
    }

    fn command(&self, volume: &Path, env: &[(&str, &str)], command: &[&str]) -> Command {
        let list = |name: &str| -> Vec<&str> {
            self.config[name].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
        };
        let mut container = Command::new("unshare");
        container.args(["--mount", "sh", "-c", START, "sh"]).arg(&self.root).arg(self.mount_point);
        container.arg(volume).arg(self.config["WorkingDir"].as_str().unwrap());
        container.arg(self.config["User"].as_str().unwrap()).args(list("Entrypoint"));
        container.args(if command.is_empty() { list("Cmd") } else { command.to_vec() });
        let own = list("Env").into_iter().map(|variable| variable.split_once('=').unwrap());
        container.env_clear().envs(own).envs(env.iter().copied());
        container
    }

    /// Waits until a member serves clients. Before, it may run without authentication for a moment.
    fn wait_until_healthy(&self, member: &RunningCommand, volume: &Path, env: &[(&str, &str)]) {
        let ready = "ready to serve client requests";
        let is_ready = || member.stderr().contains(ready).then_some(());
        assert!(pintle_e2e::wait_until(TIMEOUT, is_ready).is_some(), "{}", member.stderr());
        let mut last = None;
        let healthy = pintle_e2e::wait_until(TIMEOUT, || {
            let output = self.run(volume, env, &["etcdctl", "endpoint", "health"]);
            let healthy = output.code == 0;
            last = Some(output);
            healthy.then_some(())
        });
        assert!(healthy.is_some(), "the member is not healthy: {last:?}");
    }
}

fn json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// Runs a script with these arguments, and returns its output without the last newline.
fn shell(script: &str, arguments: &[&Path]) -> String {
    let output = Command::new("sh").args(["-c", script, "sh"]).args(arguments).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

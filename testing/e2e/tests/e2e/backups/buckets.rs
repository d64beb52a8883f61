//! Backups in real object stores. The tests run in a network namespace that has only loopback.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use pintle_e2e::{CertificateAuthority, Client, Cluster, RunningCommand, Server, TempDir, in_path};
use pintle_proto::etcdserverpb::PutRequest;

use super::bad_proxy::{BadProxy, Fault};
use super::{
    Backup, QUICK_UPLOADS, assert_fails, assert_round_trip, metric, read_keys, wait_for, write_keys,
};
use crate::timing::TIMEOUT;

/// The secret of both stores. Azure needs base64.
const SECRET: &str = "c2VjcmV0IG9mIHRoZSB0ZXN0";

/// Creates the container `backups` of the account `test`. The arguments are port and secret.
const CREATE_CONTAINER: &str = r#"set -euo pipefail
date="x-ms-date:$(LC_ALL=C date -u '+%a, %d %b %Y %T GMT')" version=x-ms-version:2021-08-06
signature=$(printf 'PUT\n\n\n\n\n\n\n\n\n\n\n\n%s\n%s\n/test/test/backups\nrestype:container' \
  "$date" "$version" | openssl dgst -sha256 -binary -hmac "$(base64 -d <<<"$2")" | base64)
curl -fsS --noproxy '*' -X PUT -H "$date" -H "$version" \
  -H "Authorization: SharedKey test:$signature" "http://127.0.0.1:$1/test/backups?restype=container""#;

/// A running object store with the bucket `backups`.
struct Store {
    port: u16,
    _process: RunningCommand,
    dir: TempDir,
}

impl Store {
    /// Returns `None` in the outer run of the test.
    fn start(test: &str, command: impl FnOnce(&TempDir, u16) -> Command) -> Option<Self> {
        let (dir, port) = (TempDir::new("store"), pintle_e2e::free_port());
        let mut command = command(&dir, port);
        if !pintle_e2e::rerun_in_namespaces(&format!("backups::buckets::{test}"), &Server::pintle())
        {
            return None;
        }
        assert!(Command::new("ip").args(["link", "set", "lo", "up"]).status().unwrap().success());
        command.env("HOME", dir.path()).env("PATH", std::env::var_os("PATH").unwrap());
        let process = RunningCommand::start(&mut command, "", dir.path()).unwrap();
        let listens =
            pintle_e2e::wait_until(TIMEOUT, || TcpStream::connect(("127.0.0.1", port)).ok());
        assert!(listens.is_some(), "{}", process.stderr());
        Some(Self { port, _process: process, dir })
    }

    fn minio(test: &str) -> Option<Self> {
        Self::minio_with(test, |_| {})
    }

    /// `prepare` gets the home directory of the store.
    fn minio_with(test: &str, prepare: impl FnOnce(&TempDir)) -> Option<Self> {
        Self::start(test, |dir, port| {
            prepare(dir);
            fs::create_dir_all(dir.join("data/backups")).unwrap();
            let mut command = Command::new(in_path("minio"));
            command.env_clear().env("MINIO_ROOT_USER", "test").env("MINIO_ROOT_PASSWORD", SECRET);
            let features = ["MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"];
            command.envs(features.map(|name| (name, "off"))).env("MINIO_CI_CD", "on");
            command.arg("server").arg(dir.join("data")).arg(format!("--address=127.0.0.1:{port}"));
            command
        })
    }

    fn seaweedfs(test: &str) -> Option<Self> {
        let store = Self::start(test, |dir, port| {
            let mut command = Command::new(in_path("weed"));
            command.env_clear().args(["server", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"]);
            command.args(["-master.telemetry=false", "-master.volumeSizeLimitMB=64"]);
            command.args(["-master.peers=none", "-volume.max=30", "-s3.port.grpc=8334"]);
            command.arg(format!("-s3.port={port}")).arg("-dir").arg(dir.path());
            command.env("AWS_ACCESS_KEY_ID", "test").env("AWS_SECRET_ACCESS_KEY", SECRET);
            command
        })?;
        store.put("backups", "");
        Some(store)
    }

    fn rclone(test: &str) -> Option<Self> {
        Self::start(test, |dir, port| {
            fs::create_dir_all(dir.join("data/backups")).unwrap();
            let mut command = Command::new(in_path("rclone"));
            command.env_clear().args(["serve", "s3", &format!("--auth-key=test,{SECRET}")]);
            command.arg(format!("--addr=127.0.0.1:{port}")).arg(dir.join("data"));
            command
        })
    }

    /// Creates a bucket or objects of S3. The path may have ranges for curl.
    fn put(&self, path: &str, content: &str) {
        let mut curl = Command::new("curl");
        curl.args(["-fsS", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", "PUT"]);
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-d", content, "-u"]);
        curl.arg(format!("test:{SECRET}")).arg(format!("http://127.0.0.1:{}/{path}", self.port));
        let output = pintle_e2e::run(&mut curl, "", self.dir.path()).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
    }

    fn azurite(test: &str) -> Option<Self> {
        let store = Self::start(test, |dir, port| {
            let mut command = Command::new(in_path("azurite-blob"));
            command.env_clear().env("AZURITE_ACCOUNTS", format!("test:{SECRET}"));
            command.args(["--disableTelemetry", "--skipApiVersionCheck", "--blobHost=127.0.0.1"]);
            command.arg(format!("--blobPort={port}")).arg("--location").arg(dir.path());
            command
        })?;
        let mut create = Command::new("bash");
        create.args(["-c", CREATE_CONTAINER, "create", &store.port.to_string(), SECRET]);
        let output = pintle_e2e::run(&mut create, "", store.dir.path()).unwrap();
        assert_eq!(output.code, 0, "{output:?}");
        Some(store)
    }
}

/// Returns a backup whose pintle has this secret in its environment.
fn backup(url: String, secret: &str) -> Backup {
    let dir = TempDir::new("backup");
    let script = format!(
        "#!/bin/sh\nexport AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY={secret}\n\
         export AZURE_STORAGE_ACCOUNT=test AZURE_STORAGE_KEY={secret}\nexec '{}' \"$@\"\n",
        Server::pintle().path.display()
    );
    let path = dir.join("pintle");
    fs::write(&path, script).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    Backup { url, pintle: Server { name: "pintle", path }, dir }
}

fn s3_url(port: u16) -> String {
    format!("s3://backups/prod?endpoint=http://127.0.0.1:{port}")
}

/// Uploads and restores through a proxy that breaks each second request.
fn assert_round_trip_with_faults(store: &Store, url: impl Fn(u16) -> String) {
    let proxy = BadProxy::start(store.port);
    let (cut, lost) = (Fault::CutRequest, Fault::CutReply);
    proxy.set_faults(&[Fault::Unavailable, Fault::Delay, cut, Fault::None, lost, Fault::None]);
    assert_round_trip(&backup(url(proxy.port), SECRET));
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn minio_behind_a_bad_proxy_restores_each_revision() {
    let Some(store) = Store::minio("minio_behind_a_bad_proxy_restores_each_revision") else {
        return;
    };
    assert_round_trip_with_faults(&store, s3_url);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn https_needs_the_authority_of_the_store() {
    let add_certificate = |home: &TempDir| {
        let authority = CertificateAuthority::new(&home.join(".minio/certs")).unwrap();
        authority.issue("public", 1).unwrap();
        fs::rename(authority.file("public.key"), authority.file("private.key")).unwrap();
    };
    let Some(store) = Store::minio_with("https_needs_the_authority_of_the_store", add_certificate)
    else {
        return;
    };
    let url = format!("s3://backups/prod?endpoint=https://127.0.0.1:{}", store.port);
    assert_fails(&backup(url.clone(), SECRET).utl("list", &[]), "certificate");
    let cacert = store.dir.join(".minio/certs/ca.crt");
    assert_round_trip(&backup(format!("{url}&cacert={}", cacert.display()), SECRET));
}

/// Restores the newest state from the first window, and from one that follows a merge.
fn assert_last_write_is_restored(store: &Store) {
    let backup = backup(s3_url(store.port), SECRET);
    backup.json("check", &[]);
    let member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    let (client, mut random) = (Client::connect(&member).unwrap(), pintle_env::Random::new(1));
    // A window has room for 4 MiB after compression.
    for mebibytes in [0, 5] {
        for _ in 0..mebibytes {
            let value = (0..1 << 17).flat_map(|_| random.next_u64().to_le_bytes()).collect();
            let reply = client.call(&PutRequest { key: "big".into(), value, ..Default::default() });
            wait_for(&member, "last_revision", reply.unwrap().header.unwrap().revision);
        }
        let (revision, keys) = write_keys(&member, "a");
        wait_for(&member, "last_revision", revision);
        assert!(read_keys(&backup.restore(&[], &[]).0).1 == keys, "after {mebibytes} MiB");
    }
}

#[test]
#[ignore = "needs SeaweedFS and network namespaces"]
fn seaweedfs_restores_the_last_write() {
    Store::seaweedfs("seaweedfs_restores_the_last_write").inspect(assert_last_write_is_restored);
}

#[test]
#[ignore = "needs rclone and network namespaces"]
fn rclone_restores_the_last_write() {
    Store::rclone("rclone_restores_the_last_write").inspect(assert_last_write_is_restored);
}

#[test]
#[ignore = "needs Azurite and network namespaces"]
fn azurite_behind_a_bad_proxy_restores_each_revision() {
    let Some(store) = Store::azurite("azurite_behind_a_bad_proxy_restores_each_revision") else {
        return;
    };
    let url = |port| format!("az://backups/prod?endpoint=http://127.0.0.1:{port}/test");
    assert_round_trip_with_faults(&store, url);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn an_outage_is_reported_and_leaves_no_gap_across_a_merge() {
    let Some(store) = Store::minio("an_outage_is_reported_and_leaves_no_gap_across_a_merge") else {
        return;
    };
    let wrong = backup(s3_url(store.port), "d3Jvbmcgc2VjcmV0");
    let member = wrong.start_member(&[]);
    wait_for(&member, "failures_total", 1);
    write_keys(&member, "a");
    assert_fails(&wrong.utl("list", &[]), "403");
    assert_fails(&wrong.utl("check", &[]), "grant s3:ListBucket");
    backup(s3_url(store.port), SECRET).json("check", &[]);
    let (log, metrics) = (member.log(), member.get("/metrics").unwrap().1);
    assert!(log.contains("cannot write the backup") && !(log + &metrics).contains("d3Jvbmcg"));
    drop(member);

    let proxy = BadProxy::start(store.port);
    let backup = backup(s3_url(proxy.port), SECRET);
    let member = backup.start_member(&["--backup-retention=0"]);
    wait_for(&member, "last_revision", 1);
    proxy.set_faults(&[Fault::Unavailable]);
    let during = write_keys(&member, "a");
    wait_for(&member, "failing", 1);
    let diagnosis = backup.ctl(&member, &["diagnose"]);
    assert!(diagnosis.stdout.contains("cannot be written"), "{diagnosis:?}");
    assert_eq!(member.get("/readyz").unwrap().0, 200);
    proxy.set_faults(&[Fault::None]);

    // These fill a window, and begin the next one.
    let (client, put) = (Client::connect(&member).unwrap(), PutRequest::default());
    for _ in 0..610 {
        let reply = client.call(&PutRequest { key: "key".into(), ..put.clone() }).unwrap();
        wait_for(&member, "last_revision", reply.header.unwrap().revision);
    }
    assert!(member.log().contains("the backup target works again"));
    backup.assert_restores(&during, &[]);
    backup.assert_restores(&read_keys(&member), &[]);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn a_restore_outlasts_an_outage_and_lists_several_pages() {
    let Some(store) = Store::minio("a_restore_outlasts_an_outage_and_lists_several_pages") else {
        return;
    };
    let proxy = BadProxy::start(store.port);
    let backup = backup(s3_url(proxy.port), SECRET);
    let mut member = backup.start_member(&[]);
    let (revision, _) = write_keys(&member, "a");
    wait_for(&member, "last_revision", revision);
    member.kill().unwrap();
    // A listing of S3 has pages of 1,000 objects. These come before the run.
    store.put("backups/prod/v1/0/[1-1000]", "x");

    proxy.set_faults(&[Fault::Unavailable]);
    let mut restore = Command::new(&backup.pintle.path);
    restore.args(["backup", "restore", &backup.url, "--data-dir"]).arg(backup.dir.join("new"));
    let running = RunningCommand::start(&mut restore, "", backup.dir.path()).unwrap();
    let repeats = || running.stderr().contains("trying again").then_some(());
    pintle_e2e::wait_until(TIMEOUT, repeats).expect("the request is repeated");
    proxy.set_faults(&[Fault::None]);
    let output = running.wait(TIMEOUT).unwrap();
    assert!(output.stdout.contains(&format!("restored revision {revision} ")), "{output:?}");
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn another_member_continues_without_a_gap_after_a_kill() {
    let Some(store) = Store::minio("another_member_continues_without_a_gap_after_a_kill") else {
        return;
    };
    let backup = backup(s3_url(store.port), SECRET);
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("backups", &[&backup.pintle; 3], &flags).unwrap();
    let find_shipper = |cluster: &Cluster| {
        let ships = |at: &usize| metric(cluster.member(*at), "shipping") == 1.0;
        let only =
            || <[usize; 1]>::try_from(Vec::from_iter(cluster.running().into_iter().filter(ships)));
        pintle_e2e::wait_until(TIMEOUT, || only().ok()).expect("one member uploads")[0]
    };
    let first = find_shipper(&cluster);
    wait_for(cluster.member(first), "last_revision", 1);
    let before = write_keys(cluster.member(first), "a");
    cluster.kill(first).unwrap();
    let between = write_keys(cluster.member(cluster.wait_for_leader().unwrap()), "b");
    let second = cluster.member(find_shipper(&cluster));
    let after = write_keys(second, "c");
    wait_for(second, "last_revision", after.0);
    [before, between, after].iter().for_each(|state| backup.assert_restores(state, &[]));
    assert_eq!(backup.json("list", &[])["gaps"], serde_json::json!([]));
    backup.json("verify", &[]);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn another_member_continues_if_uploads_fail() {
    let Some(store) = Store::minio("another_member_continues_if_uploads_fail") else { return };
    let (right, wrong) = (backup(s3_url(store.port), SECRET), backup(s3_url(store.port), "d3Jv"));
    let flags = [&right.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("backups", &[&wrong.pintle; 3], &flags).unwrap();
    let failing = || (0..3).find(|at| metric(cluster.member(*at), "failing") == 1.0);
    let other =
        (pintle_e2e::wait_until(TIMEOUT, failing).expect("a member tries to upload") + 1) % 3;
    cluster.stop(other).unwrap();
    cluster.restart_as(other, &right.pintle).unwrap();
    let state = write_keys(cluster.member(other), "a");
    wait_for(cluster.member(other), "last_revision", state.0);
    right.assert_restores(&state, &[]);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn a_volume_that_returns_keeps_the_number_of_its_history() {
    let Some(store) = Store::minio("a_volume_that_returns_keeps_the_number_of_its_history") else {
        return;
    };
    let backup = backup(s3_url(store.port), SECRET);
    let flags = [&backup.flag(), QUICK_UPLOADS];
    let mut cluster = Cluster::start("numbers", &[&backup.pintle; 2], &flags).unwrap();
    let has_number = |cluster: &Cluster, at: usize, number: u64| {
        let files = fs::read_dir(cluster.member(at).data_dir().join("member/pintle/backups"));
        let files = files.into_iter().flatten().flatten().map(|file| file.path());
        let mut texts =
            files.filter(|path| path.extension().is_none()).flat_map(fs::read_to_string);
        texts.any(|text| text.contains(&format!(".{number} ")))
    };
    let stop_at_number = |cluster: &mut Cluster, number| {
        let both_have_it = || (0..2).all(|at| has_number(cluster, at, number)).then_some(());
        pintle_e2e::wait_until(TIMEOUT, both_have_it).expect("the uploader passes its number on");
        (0..2).for_each(|at| _ = cluster.stop(at).unwrap());
    };
    (0..5).for_each(|_| _ = write_keys(cluster.member(0), "a"));
    stop_at_number(&mut cluster, 0);
    cluster.save_data(0).unwrap();
    (0..2).for_each(|at| cluster.restart_empty(at).unwrap());
    stop_at_number(&mut cluster, 1);

    cluster.roll_back(0).unwrap();
    for at in [1, 0] {
        cluster.add_flag(at, "--election-timeout=50000");
        cluster.add_flag(at, "--initial-election-tick-advance=false");
        cluster.restart_without_waiting(at).unwrap();
    }
    // The members ask each other for their reports once a second.
    let changed = || (!has_number(&cluster, 0, 0)).then_some(());
    assert_eq!(pintle_e2e::wait_until(std::time::Duration::from_secs(4), changed), None);
}

#[test]
#[ignore = "needs MinIO and network namespaces"]
fn members_that_lack_the_key_of_the_uploader_say_so() {
    let Some(store) = Store::minio("members_that_lack_the_key_of_the_uploader_say_so") else {
        return;
    };
    let backup = backup(s3_url(store.port), SECRET);
    let flags = [&backup.flag(), QUICK_UPLOADS, "--backup-verify-interval=500ms"];
    let mut cluster = Cluster::start("keys", &[&backup.pintle; 3], &flags).unwrap();
    (0..3).for_each(|at| _ = cluster.stop(at).unwrap());
    for at in 0..3 {
        let path = store.dir.join(&format!("{at}.key"));
        fs::write(&path, at.to_string().repeat(64)).unwrap();
        cluster.add_flag(at, &format!("--backup-key-file={}", path.display()));
    }
    cluster.restart_all_as(&[0, 1, 2], &backup.pintle).unwrap();
    let count = || (0..3).map(|at| metric(cluster.member(at), "unreadable")).sum::<f64>();
    pintle_e2e::wait_until(TIMEOUT, || (count() == 2.0).then_some(()))
        .expect("two members lack the key");
}

#[test]
#[ignore = "needs etcd, MinIO and network namespaces"]
fn a_learner_backs_up_a_cluster_of_etcd() {
    let Some(store) = Store::minio("a_learner_backs_up_a_cluster_of_etcd") else { return };
    let backup = backup(s3_url(store.port), SECRET);
    let mut cluster = Cluster::start("backups", &[&Server::etcd()], &[]).unwrap();
    write_keys(cluster.member(0), "a");
    let learner = cluster.add_member(&backup.pintle, true).unwrap();
    cluster.stop(learner).unwrap();
    cluster.add_flag(learner, &backup.flag());
    cluster.restart(learner).unwrap();
    let state = write_keys(cluster.member(0), "b");
    wait_for(cluster.member(learner), "last_revision", state.0);
    backup.assert_restores(&state, &[]);
}

//! Data directories that a member cannot use.

use std::fs;
use std::process::Command;

use pintle_e2e::{CommandOutput, Server, TempDir};

use super::{contents, db_path, last_error, restart};
use crate::comparison::compare_servers;

fn run(server: &Server, data: &std::path::Path, temp_dir: &TempDir) -> CommandOutput {
    let mut command = Command::new(&server.path);
    command.arg("--data-dir").arg(data).args([
        "--listen-client-urls=http://127.0.0.1:0",
        "--advertise-client-urls=http://127.0.0.1:0",
        "--listen-peer-urls=http://127.0.0.1:0",
    ]);
    pintle_e2e::run(command.args(pintle_e2e::member_flags()), "", temp_dir.path()).unwrap()
}

#[test]
#[ignore = "needs etcd"]
fn a_data_directory_in_use_is_refused() {
    compare_servers(&[], async |session| {
        session.put("a", "1").await;
        let temp_dir = TempDir::new("in-use");
        if session.server.name == "pintle" {
            let outcome = run(&session.server, &session.member.data_dir(), &temp_dir);
            assert_eq!(outcome.code, 1, "{}", outcome.stderr);
            let error = last_error(&outcome.stderr);
            assert!(error.contains("lock"), "{error}");
        }
        // The running member is not affected.
        let revision = session.put("a", "2").await;
        session.record("revision", revision);
        let _ = contents(session).await;
    });
}

#[test]
fn an_unusable_data_directory_is_refused() {
    let pintle = Server::pintle();
    let temp_dir = TempDir::new("unusable-dir");
    let file = temp_dir.join("file");
    fs::write(&file, "not a folder").unwrap();
    for place in [file.clone(), file.join("below"), "/proc/no".into(), "/sys/no".into()] {
        let outcome = run(&pintle, &place, &temp_dir);
        let error = last_error(&outcome.stderr);
        assert_eq!(outcome.code, 1, "{}: {}", place.display(), outcome.stderr);
        assert!(error.contains(&*place.to_string_lossy()), "{}: {error}", place.display());
        assert!(!outcome.stderr.contains("panicked at"), "{}", outcome.stderr);
    }
}

/// The db file has the storage version of a future etcd.
#[test]
#[ignore = "needs etcd"]
fn a_db_of_a_newer_version_is_refused() {
    compare_servers(&[], async |session| {
        session.put("a", "1").await;
        session.member.wait_for_storage_version().unwrap();
        session.member.stop().unwrap();
        for version in ["3.8.0", "4.0.0"] {
            set_storage_version(&db_path(session), version);
            let started = restart(session).await.map_err(|log| last_error(&log));
            session.record(version, started.is_ok());
            let error = started.unwrap_err();
            let both = error.contains(version) && error.contains("3.7.0");
            assert!(both || session.server.name == "etcd", "{error}");
        }
        set_storage_version(&db_path(session), "3.7.0");
        restart(session).await.unwrap();
        session.record("keys", contents(session).await.all.count);
    });
}

fn set_storage_version(path: &std::path::Path, version: &str) {
    let disk: std::sync::Arc<dyn pintle_env::Disk> = std::sync::Arc::new(pintle_env::RealDisk);
    let db = pintle_bolt::Db::open(disk, path, pintle_bolt::Options::default()).unwrap();
    let mut tx = db.write();
    tx.put(b"meta", "storageVersion".into(), version.to_owned().into()).unwrap();
    tx.commit().unwrap();
}

//! Changes the storage version of a stopped member. The cluster version stays, as with etcdutl:
//! only the running cluster can agree on a lower one.

use std::path::Path;

use pintle_datadir::MemberDir;
use pintle_env::Disk;
use pintle_state::{EntryRequest, Version};
use pintle_wal::{SnapshotId, Wal};

use crate::{DbOpener, Error, MigrationError};

/// The newest storage version.
const NEWEST: Version = Version::new(3, 7);
/// The first version with entries that version 3.5 cannot read.
const FIRST_WITH_NEW_ENTRIES: Version = Version::new(3, 6);

/// Changes the storage version to `target`, which must be at least 3.5. With `force`, the version
/// is set even if another version could not read the data.
pub fn migrate(
    opener: &DbOpener,
    data_dir: &Path,
    target: Version,
    force: bool,
) -> Result<(), Error> {
    let backend = opener.open(&MemberDir::of(data_dir).db())?;
    let current = pintle_state::storage_version(&backend)?.ok_or(MigrationError::UnknownVersion)?;
    if let Ok(Some(cluster)) = pintle_state::recorded_cluster_version(&backend)
        && cluster.to_minor() > target
    {
        let (cluster, target) = (minor_text(cluster), minor_text(target));
        tracing::warn!(
            "only the storage version is changed: etcd {target} does not start as a member of a \
             cluster of version {cluster}. `pintle downgrade enable` on the running cluster \
             lowers both versions"
        );
    }
    if current == target {
        tracing::info!("storage-version" = minor_text(target), "storage version up-to-date");
        return Ok(());
    }
    let needed = version_for_log(&*opener.disk, &MemberDir::of(data_dir).wal_dir(None))?;
    match plan(current, target, needed) {
        Ok(versions) => {
            for version in versions {
                let version = version.to_string();
                tracing::info!("new-storage-version" = version, "updated storage version");
            }
        }
        Err(error) if force => {
            tracing::info!(%error, "normal migrate failed, trying with force");
            if target < FIRST_WITH_NEW_ENTRIES {
                tracing::warn!("forcefully cleared storage version");
            } else {
                let version = minor_text(target);
                tracing::warn!("storage-version" = version, "forcefully set storage version");
            }
        }
        Err(error) => return Err(error.into()),
    }
    pintle_state::set_storage_version(&backend, target);
    backend.seal();
    backend.commit_sealed()?;
    Ok(())
}

/// Returns the versions from the current one to the target. `needed` is the oldest version that can
/// read the log.
fn plan(
    current: Version,
    target: Version,
    needed: Option<Version>,
) -> Result<Vec<Version>, MigrationError> {
    if current.major != target.major {
        return Err(MigrationError::MajorVersion);
    }
    let version = |minor| Version::new(target.major, minor);
    let is_upgrade = current < target;
    // Each step applies or reverts the changes of one version, which must be known.
    if current.max(target) > NEWEST {
        let unknown = if is_upgrade { current.minor.max(NEWEST.minor) + 1 } else { current.minor };
        return Err(MigrationError::UnsupportedVersion(version(unknown)));
    }
    if is_upgrade {
        return Ok((current.minor + 1..=target.minor).map(version).collect());
    }
    match needed {
        Some(needed) if target < needed => Err(MigrationError::NewerEntries { target, needed }),
        _ => Ok((target.minor..current.minor).rev().map(version).collect()),
    }
}

/// Returns the oldest version that can read the log since the last snapshot, or `None` if 3.5 can.
/// Only one request is newer, with which etcd's tests set the version that a log needs.
fn version_for_log(disk: &dyn Disk, wal_dir: &Path) -> Result<Option<Version>, Error> {
    let snapshots = Wal::valid_snapshots(disk, wal_dir)?;
    let from = snapshots.last().map(SnapshotId::from).unwrap_or_default();
    let log = pintle_wal::read(disk, wal_dir, from)?;
    let mut needed = None;
    for entry in log.entries.read() {
        let data = entry?.data.unwrap_or_default();
        if let Ok(EntryRequest::Request(request)) = EntryRequest::read(&data)
            && let Some(test) = request.downgrade_version_test
        {
            needed = needed.max(test.ver.parse().ok()).max(Some(FIRST_WITH_NEW_ENTRIES));
        }
    }
    Ok(needed)
}

/// Returns the version without its patch number.
fn minor_text(version: Version) -> String {
    format!("{}.{}", version.major, version.minor)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    fn plan_text(current: (u64, u64), target: (u64, u64), needed: Option<u64>) -> String {
        let version = |(major, minor)| Version::new(major, minor);
        let needed = needed.map(|minor| Version::new(3, minor));
        match plan(version(current), version(target), needed) {
            Ok(versions) => versions.iter().map(|it| format!("{it} ")).collect(),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn the_db_file_has_the_new_version() {
        let fixture = Fixture::new();
        let data_dir = Path::new("/data");
        fixture.restore(data_dir);
        let opener = fixture.opener();
        let version = || {
            let status = crate::snapshot_status(&opener, &MemberDir::of(data_dir).db());
            status.expect("the db file is valid").version
        };
        let migrate = |minor, force| migrate(&opener, data_dir, Version::new(3, minor), force);
        assert_eq!(version(), "3.7.0");
        for (minor, recorded) in [(6, "3.6.0"), (6, "3.6.0"), (5, ""), (7, "3.7.0")] {
            migrate(minor, false).expect("the version is supported");
            assert_eq!(version(), recorded);
        }
        migrate(8, false).expect_err("the version is not supported");
        assert_eq!(version(), "3.7.0");
        migrate(8, true).expect("nothing is checked");
        assert_eq!(version(), "3.8.0");
    }

    #[test]
    fn changes_the_version_step_by_step() {
        assert_eq!(plan_text((3, 5), (3, 7), Some(6)), "3.6.0 3.7.0 ");
        assert_eq!(plan_text((3, 7), (3, 5), None), "3.6.0 3.5.0 ");
        assert_eq!(plan_text((3, 7), (3, 6), Some(6)), "3.6.0 ");
    }

    #[test]
    fn refuses_versions_with_the_texts_of_etcdutl() {
        let unsupported = "cannot create migration plan: version \"3.8.0\" is not supported";
        assert_eq!(plan_text((3, 7), (3, 8), None), unsupported);
        assert_eq!(plan_text((3, 6), (3, 9), None), unsupported);
        assert_eq!(plan_text((3, 8), (3, 7), None), unsupported);
        assert_eq!(
            plan_text((3, 7), (4, 0), None),
            "cannot create migration plan: changing major storage version is not supported"
        );
        assert_eq!(
            plan_text((3, 7), (3, 5), Some(6)),
            "cannot downgrade storage, WAL contains newer entries, as the target version (3.5.0) \
             is lower than the version (3.6.0) detected from WAL logs"
        );
    }
}

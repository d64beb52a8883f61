//! `--initial-snapshot`: the snapshot from which all initial members form their cluster.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use pintle_config::MemberConfig;
use pintle_env::{Disk, RealDisk};
use pintle_restore::{RestoreOptions, Steps};

use crate::bootstrap::ClusterSpec;

/// The size of the SHA-256 at the end of a snapshot.
const CHECKSUM_BYTES: i64 = 32;

pub(super) struct InitialSnapshot {
    path: PathBuf,
    checksum: u128,
    /// Its token includes the checksum, so members with different snapshots get different ids.
    pub(super) cluster: ClusterSpec,
}

impl InitialSnapshot {
    pub(super) fn new(path: &Path, mut cluster: ClusterSpec) -> Self {
        // A member that joins does not need the file.
        let checksum = read_checksum(path).unwrap_or_default();
        cluster.token += &format!("-{checksum:x}");
        Self { path: path.to_owned(), checksum, cluster }
    }

    pub(super) fn restore(self, config: &MemberConfig) -> anyhow::Result<()> {
        check_file(&self.path).map_err(anyhow::Error::msg)?;
        let shown = self.path.display().to_string();
        ensure!(
            read_checksum(&self.path).ok() == Some(self.checksum),
            "--initial-snapshot {shown} has changed while this member was waiting: give all members \
             the same file, empty those that have restored another one, and start them again"
        );
        let options = restore_options(config, &self.cluster, self.cluster.token.clone());
        let options = RestoreOptions { snapshot: self.path, ..options };
        let disk: Arc<dyn Disk> = Arc::new(RealDisk);
        let warnings = pintle_restore::restore(&disk, &options, restore_steps());
        for warning in
            warnings.with_context(|| format!("cannot restore --initial-snapshot {shown}"))?
        {
            tracing::warn!(warning, "restored the initial snapshot");
        }
        Ok(())
    }
}

/// Returns the options with which this member restores data for a new cluster, without the file.
pub(super) fn restore_options(
    config: &MemberConfig,
    cluster: &ClusterSpec,
    cluster_token: String,
) -> RestoreOptions {
    RestoreOptions {
        snapshot: PathBuf::new(),
        data_dir: config.data_dir.clone(),
        wal_dir: config.wal_dir.clone(),
        name: config.name.clone(),
        initial_cluster: cluster.members.clone(),
        cluster_token,
        peer_urls: config.advertise.peer.clone(),
        skip_hash_check: false,
        bump_revision: pintle_restore::SAFE_BUMP,
    }
}

pub(super) fn restore_steps() -> Steps<'static> {
    // `--auto-tls` has put certificates into the data directory, and healing leaves old logs.
    Steps { allows_other_files: true, ..Steps::default() }
}

/// Reads the whole file, and checks its checksum as a restore does.
pub(super) fn verify_file(path: &Path) -> Result<(), String> {
    check_file(path)?;
    pintle_restore::verify_checksum(&RealDisk, path)
        .map_err(|error| format!("cannot restore --initial-snapshot {}: {error}", path.display()))
}

/// Checks that the file can be read and ends with a checksum.
fn check_file(path: &Path) -> Result<(), String> {
    let problem = match File::open(path).and_then(|file| file.metadata()) {
        Ok(file) if pintle_restore::has_checksum(file.len()) => return Ok(()),
        Ok(_) => "it does not end with a checksum: it is cut off, or is not from `snapshot save`",
        Err(error) => &error.to_string(),
    };
    Err(format!("cannot restore --initial-snapshot {}: {problem}", path.display()))
}

/// Returns the first half of the checksum at the end of a snapshot.
fn read_checksum(path: &Path) -> io::Result<u128> {
    let (mut file, mut bytes) = (File::open(path)?, [0; 16]);
    file.seek(SeekFrom::End(-CHECKSUM_BYTES))?;
    file.read_exact(&mut bytes)?;
    Ok(u128::from_be_bytes(bytes))
}

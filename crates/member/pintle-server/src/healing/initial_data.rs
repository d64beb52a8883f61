//! The data with which all initial members form their cluster, if the options name some.

use pintle_config::MemberConfig;
use pintle_peer::Dialer;

use super::initial_backup::InitialBackup;
use super::initial_snapshot::InitialSnapshot;
use crate::bootstrap::ClusterSpec;

pub(super) enum InitialData {
    Snapshot(InitialSnapshot),
    Backup(Box<InitialBackup>),
}

impl InitialData {
    pub(super) fn of(config: &MemberConfig, cluster: Option<&ClusterSpec>) -> Option<Self> {
        let (healing, cluster) = (&config.healing, cluster?.clone());
        Some(match (&healing.initial_snapshot, &healing.initial_backup) {
            (Some(path), _) => Self::Snapshot(InitialSnapshot::new(path, cluster)),
            (None, url) => Self::Backup(Box::new(InitialBackup::new(url.as_ref()?, cluster))),
        })
    }

    /// Returns the token of the new cluster. Members with different data get different ids by it.
    pub(super) fn token(&self) -> String {
        match self {
            Self::Snapshot(snapshot) => snapshot.cluster.token.clone(),
            Self::Backup(backup) => backup.token(),
        }
    }

    /// Restores it if the member forms a cluster.
    pub(super) async fn restore_if(
        self,
        forms_cluster: bool,
        config: &MemberConfig,
        dialer: Dialer,
    ) -> anyhow::Result<()> {
        match self {
            Self::Snapshot(snapshot) if forms_cluster => return snapshot.restore(config),
            Self::Backup(backup) if forms_cluster => {
                return backup.restore(config, dialer).await;
            }
            Self::Snapshot(_) => {
                tracing::warn!("--initial-snapshot is not used: there is a cluster")
            }
            Self::Backup(_) => {
                tracing::info!("--initial-backup is not used: there is a cluster")
            }
        }
        Ok(())
    }
}

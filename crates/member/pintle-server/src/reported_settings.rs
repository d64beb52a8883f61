//! The settings that a member reports to `diagnose`.

use std::ffi::OsStr;

use pintle_api::Services;
use pintle_config::options::config_file;
use pintle_config::{ClusterState, DEFAULT_QUOTA_BYTES, MemberConfig};
use pintle_net::TlsInfo;
use pintle_proto::pintlepb::MemberSettings;

use crate::start::BoundMember;

/// Lets the services answer with the settings of a member, and with what its files have then.
pub(crate) fn serve(member: &BoundMember, services: &Services) {
    let BoundMember { config, listeners, config_file, .. } = member;
    let version = config.raft.max_cluster_version;
    let fixed = MemberSettings {
        has_backups: !config.backups.urls.is_empty(),
        has_audit_log: config.audit_log.is_some(),
        quota_bytes: match config.storage.quota_bytes {
            0 => DEFAULT_QUOTA_BYTES,
            bytes => bytes.max(-1),
        },
        auto_rejoin: config.healing.rejoin.is_automatic,
        max_cluster_version: version.map(|it| format!("3.{}", it.minor)).unwrap_or_default(),
        ..MemberSettings::default()
    };
    let (client, peer) = (listeners.client_tls.clone(), listeners.peer_tls.clone());
    let config_file = config_file.clone().filter(|_| fixed.auto_rejoin);
    let at_start = may_form_empty_cluster(config);
    services.report_settings(move || {
        client.files.reload();
        let list = |info: &TlsInfo| info.files.revocation_summary(info).unwrap_or_default();
        let founding = config_file.as_ref().filter(|path| read_anew(path).unwrap_or(at_start));
        MemberSettings {
            client_revocation_list: list(&client),
            peer_revocation_list: list(&peer),
            founding_config_file: founding.map(|it| it.display().to_string()).unwrap_or_default(),
            ..fixed.clone()
        }
    });
}

/// Applies [`may_form_empty_cluster`] to a config file; `None` if it is unreadable or invalid.
fn read_anew(path: &OsStr) -> Option<bool> {
    let settings = config_file::read(&std::fs::read(path).ok()?);
    if !settings.problems.is_empty() {
        return None;
    }
    Some(may_form_empty_cluster(&MemberConfig::new(&settings, None).ok()?))
}

/// Returns whether members with these options start a cluster without data once all are empty.
fn may_form_empty_cluster(MemberConfig { healing, bootstrap, .. }: &MemberConfig) -> bool {
    healing.join.is_empty()
        && healing.initial_backup.is_none()
        && healing.initial_snapshot.is_none()
        && bootstrap.state != ClusterState::Existing
}

//! Warnings about the state that a restored cluster inherits from the snapshot.

use pintle_goformat::human_bytes;
use pintle_mvcc::Backend;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmType};
use pintle_state::{MemberId, QuotaBytes};

use crate::Error;
use crate::new_cluster::NewCluster;

/// Returns the warnings for a db file that still has its former members.
pub(crate) fn find(backend: &Backend, cluster: &NewCluster) -> Result<Vec<String>, Error> {
    let stored = pintle_state::stored_summary(backend)?;
    let mut warnings: Vec<_> = stored.alarms.iter().filter_map(alarm).collect();
    if backend.latest_revision()? <= 1 {
        let text = "no key was ever written to the cluster of this snapshot. Check that it is the \
                    right file; keys of the v2 API are never in a snapshot";
        warnings.push(text.to_owned());
    }
    let size = backend.db().size();
    if QuotaBytes::from_flag(0).limit().is_some_and(|quota| size >= quota) {
        warnings.push(format!(
            "the db file has {}, more than the default quota: the cluster accepts writes only with \
             a larger --quota-backend-bytes",
            human_bytes(size)
        ));
    }
    if stored.members > 1 && cluster.members.len() == 1 {
        warnings.push(format!(
            "the snapshot is from a cluster of {} members, but the restored member forms a cluster \
             alone. To restore several, name all of them in --initial-cluster of each restore",
            stored.members
        ));
    }
    if stored.is_auth_enabled {
        let text = "authentication is enabled, with the users and passwords from the time of the \
                    snapshot";
        warnings.push(text.to_owned());
    }
    if stored.has_leases {
        let text = "the snapshot has leases, whose time runs again from the start of the cluster: \
                    locks and other keys of former clients stay until they expire. `pintle lease \
                    list` shows them";
        warnings.push(text.to_owned());
    }
    if let Some(version) = stored.downgrade_target {
        warnings.push(format!(
            "a downgrade to {version} is enabled. Unless the members are to run that version, end \
             it with `pintle downgrade cancel`"
        ));
    }
    Ok(warnings)
}

fn alarm(alarm: &AlarmMember) -> Option<String> {
    let (name, effect) = match AlarmType::try_from(alarm.alarm).ok()? {
        AlarmType::Nospace => ("NOSPACE", "the cluster accepts no writes"),
        AlarmType::Corrupt => {
            ("CORRUPT", "its data may be wrong, and the cluster refuses requests")
        }
        AlarmType::None => return None,
    };
    Some(format!(
        "the snapshot has the alarm {name} of the former member {}: {effect} until you run \
         `pintle alarm disarm`",
        MemberId(alarm.member_id)
    ))
}

//! The db file: its pages, and the state that a member would load from it.

use pintle_mvcc::{Backend, Bucket};
use pintle_print::finding::Finding;
use pintle_proto::etcdserverpb::{AlarmMember, AlarmType};
use pintle_state::MemberId;

use super::start::Started;
use super::{MemberDirs, restore_backup};
use crate::salvage::describe;

pub(super) fn check_pages(dirs: &MemberDirs, backend: &Backend, findings: &mut Vec<Finding>) {
    if backend.snapshot().verify().is_err_and(|error| error.is_damage()) {
        let damaged = backend.snapshot().salvage(&mut |_, _| Ok(())).unwrap_or_default();
        let db = dirs.db.display();
        let texts = damaged.iter().map(|page| format!("{db}: {}", describe(page)));
        return findings.extend(texts.map(|text| Finding::warning(text, dirs.salvage())));
    }
    let problems = backend.snapshot().check();
    let Some(first) = problems.first() else { return check_buckets(backend, findings) };
    let (db, count) = (dirs.db.display(), problems.len());
    let text = format!("{db} is damaged: {count} problems, the first in {first}");
    let remedy = restore_backup();
    let remedy = format!("{remedy}. `pintle dump-db scan-keys {db} 0` shows what is left");
    findings.push(Finding::warning(text, remedy));
}

pub(super) fn invalid_state(dirs: &MemberDirs, error: &pintle_state::Error) -> Finding {
    let text = format!("the content of the db file is not valid: {error}");
    match error {
        pintle_state::Error::SchemaUnsupported { newest, .. } => {
            let (major, minor) = (newest.major, newest.minor);
            let remedy = format!(
                "start the version of etcd that has written it, or `pintle migrate --force \
                 --target-version {major}.{minor} --data-dir {}`",
                dirs.data_dir.display()
            );
            Finding::error(text, remedy)
        }
        pintle_state::Error::ClusterVersionAhead { .. } => {
            Finding::error(text, "start the version of etcd that has written it")
        }
        _ => Finding::error(text, restore_backup()),
    }
}

fn check_buckets(backend: &Backend, findings: &mut Vec<Finding>) {
    let existing = backend.snapshot().buckets().unwrap_or_default();
    let expected = Bucket::ALL.iter().map(|bucket| bucket.name()).chain([&b"key"[..]]);
    let missing = expected.filter(|name| !existing.iter().any(|existing| existing == name));
    let missing: Vec<_> = missing.map(|name| name.escape_ascii().to_string()).collect();
    if !missing.is_empty() {
        let text = format!(
            "the db file has no bucket {}: its data is lost, and the next start creates it empty",
            missing.join(", ")
        );
        findings.push(Finding::warning(text, restore_backup()));
    }
}

pub(super) fn check_state(started: &Started, findings: &mut Vec<Finding>) {
    let state = started.member.state();
    let views = state.views();
    check_members(started, findings);
    for alarm in views.alarms.get(AlarmType::None) {
        findings.push(active_alarm(alarm));
    }
    if let [(key, lease), ..] = state.keys_without_lease() {
        let (count, key) = (state.keys_without_lease().len(), pintle_print::text::quote(key));
        let text = format!(
            "{count} keys have a lease that does not exist, so they never expire, such as {key} \
             with lease {lease}"
        );
        let remedy = "when the member runs, put these keys again, or delete them";
        findings.push(Finding::warning(text, remedy));
    }
    let leases = views.leases.list();
    let unused = leases
        .iter()
        .filter(|lease| views.leases.keys(lease.id).is_none_or(|keys| keys.is_empty()));
    findings.push(Finding::info(format!(
        "revision {}, compacted up to {}; {} keys, {} leases ({} without keys), authentication {}, \
         storage version {}",
        views.reader.current_revision(),
        views.reader.compact_revision().max(0),
        views.reader.live_keys(),
        leases.len(),
        unused.count(),
        if views.auth.is_enabled() { "enabled" } else { "disabled" },
        pintle_state::storage_version(&views.backend)
            .ok()
            .flatten()
            .map_or("before 3.5".to_owned(), |version| version.to_string())
    )));
    let v2_keys = views.v2_tree.reader().files(pintle_v2store::KEYS_DIRECTORY).len();
    if v2_keys > 0 {
        findings.push(Finding::info(format!("v2 keys: {v2_keys}")));
    }
}

fn check_members(started: &Started, findings: &mut Vec<Finding>) {
    let Started { member, last_entry: (index, term) } = started;
    let members = &member.views().members;
    let id = MemberId(member.member_id());
    if members.is_removed(id) {
        let text = format!("member {id} was removed from the cluster, so it stops after its start");
        let remedy = "to use it again, `pintle member add`, and start it with another data \
                      directory";
        findings.push(Finding::error(text, remedy));
    }
    let membership = members.membership();
    let learners = membership.learners().count();
    if learners > 1 {
        let text = format!("the cluster has {learners} learners, more than the default allows");
        findings.push(Finding::warning(text, format!("start with --max-learners={learners}")));
    }
    findings.push(Finding::info(format!(
        "member {id} of cluster {:x}, which has {} voters and {learners} learners, cluster version \
         {}; the log ends at entry {index} of term {term}",
        member.cluster_id(),
        membership.voters().count(),
        membership.cluster_version().map_or("unknown".to_owned(), |version| version.to_string()),
    )));
}

fn active_alarm(alarm: AlarmMember) -> Finding {
    let id = MemberId(alarm.member_id);
    match AlarmType::try_from(alarm.alarm) {
        Ok(AlarmType::Nospace) => Finding::warning(
            format!("the alarm NOSPACE of member {id} is active: the cluster accepts no writes"),
            "start the member, `pintle compaction` and `pintle defrag`, then `pintle alarm disarm`",
        ),
        _ => Finding::warning(
            format!("the alarm CORRUPT of member {id} is active: its data differs from the others"),
            "remove no member: start them all, and compare them with `pintle diagnose`",
        ),
    }
}

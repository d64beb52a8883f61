//! The moment before the deletion of a namespace began.
//!
//! Kubernetes first gives the namespace a `deletionTimestamp`. It then deletes the objects in it,
//! and finally its key.

use pintle_print::key_history::KeyVersion;
use pintle_print::kubernetes::{decode, is_marked_for_deletion};
use pintle_proto::mvccpb::KeyValue;

use super::object::content_of;
use crate::Error;

/// The reason why a history does not tell the moment.
pub(super) struct Unknown {
    pub(super) reason: String,
    /// Whether older versions could help.
    needs_older: bool,
}

/// Returns whether the search for the moment can end with these newest versions.
pub(super) fn is_enough(history: &[KeyVersion], exists: bool) -> bool {
    !find(history, exists).is_err_and(|unknown| unknown.needs_older)
}

/// Returns the last revision before the newest deletion in the history of a namespace's key, or the
/// reason why that is unknown. `exists` says whether the cluster has the key now.
pub(super) fn find(history: &[KeyVersion], exists: bool) -> Result<i64, Unknown> {
    let versions: Vec<_> = history.iter().filter_map(|version| version.kv.as_ref()).collect();
    let is_marked = |kv: &&KeyValue| is_marked_for_deletion(&kv.value);
    let is_encrypted = |kv: &&KeyValue| decode(&kv.value).is_none();
    let last = versions.iter().rposition(|kv| is_marked(kv) || is_encrypted(kv));
    // If a later namespace is gone too, the history lacks its deletion.
    let Some(last) = last.filter(|at| exists || at + 1 == versions.len()) else {
        let reason = "the history does not have it. Check the name, or add --from-backup URL";
        return Err(Unknown { reason: reason.into(), needs_older: true });
    };
    if is_encrypted(&versions[last]) {
        let recent = &versions[versions.len().saturating_sub(8)..];
        let revisions: Vec<_> = recent.iter().map(|kv| kv.mod_revision).collect();
        let reason = format!(
            "its values are encrypted. It last changed at the revisions {revisions:?}. The \
             deletion made the last two or more of these changes, and the moment is one revision \
             before it began. Check your choice with --dry-run"
        );
        let has_deletion = versions.len() < history.len();
        return Err(Unknown { reason, needs_older: !has_deletion });
    }
    check_one_namespace(&versions).map_err(|reason| Unknown { reason, needs_older: false })?;
    let whole = versions[..last].iter().rposition(|kv| !is_marked(kv));
    match whole.map(|at| (versions[at], versions[at + 1])) {
        Some((whole, marked))
            if !is_encrypted(&whole)
                && whole.create_revision == versions[last].create_revision
                && whole.version + 1 == marked.version =>
        {
            Ok(marked.mod_revision - 1)
        }
        _ => Err(Unknown { reason: "the history lacks its beginning".into(), needs_older: true }),
    }
}

/// Checks that all deletions are of the same namespace. A pipeline may have created a new one,
/// which the user has deleted to make room for the old one.
fn check_one_namespace(versions: &[&KeyValue]) -> Result<(), String> {
    let mut marked: Vec<_> =
        versions.iter().filter(|kv| is_marked_for_deletion(&kv.value)).collect();
    marked.dedup_by_key(|kv| kv.create_revision);
    let field = |kv: &KeyValue, name: &str| content_of(kv)["metadata"][name].to_string();
    if marked.windows(2).all(|pair| field(pair[0], "uid") == field(pair[1], "uid")) {
        return Ok(());
    }
    let choices = marked
        .iter()
        .map(|kv| format!("at {} (--rev={})", field(kv, "deletionTimestamp"), kv.mod_revision - 1));
    Err(format!(
        "several namespaces of this name were deleted, {}",
        Vec::from_iter(choices).join(" and ")
    ))
}

/// Checks that the deletion of a namespace has begun and ended after a revision. Returns its pair.
pub(super) fn check(
    then: Option<KeyValue>,
    now: Option<&KeyValue>,
    revision: i64,
) -> Result<KeyValue, Error> {
    let problem = match then {
        None => "did not exist: check its name, or name another moment",
        Some(then) if is_marked_for_deletion(&then.value) => {
            "was already being deleted: name an earlier moment"
        }
        Some(then) if now.is_some_and(|now| now.create_revision == then.create_revision) => {
            "was the one that still exists. If Kubernetes is deleting it, wait until it is gone"
        }
        Some(then) => return Ok(then),
    };
    Err(Error::failed(format!("at revision {revision}, the namespace {problem}")))
}

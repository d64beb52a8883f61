//! The moment before the deletion of a namespace began.
//!
//! Kubernetes first gives the namespace a `deletionTimestamp`. It then deletes the objects in it,
//! and finally its key.

use print::key_history::KeyVersion;
use print::kubernetes::{decode, is_marked_for_deletion};
use proto::mvccpb::KeyValue;

use crate::Error;

/// Returns the last revision before the newest deletion in the history of a namespace's key, or the
/// reason why that is unknown. `exists` says whether the cluster has the key now.
pub(super) fn find(history: &[KeyVersion], exists: bool) -> Result<i64, &'static str> {
    let versions: Vec<_> = history.iter().filter_map(|version| version.kv.as_ref()).collect();
    let is_marked = |kv: &&KeyValue| is_marked_for_deletion(&kv.value);
    let is_encrypted = |kv: &&KeyValue| decode(&kv.value).is_none();
    let last = versions.iter().rposition(|kv| is_marked(kv) || is_encrypted(kv));
    // If a later namespace is gone too, the history lacks its deletion.
    let Some(last) = last.filter(|at| exists || at + 1 == versions.len()) else {
        return Err("the history does not have it. Check the name, or add --from-backup URL");
    };
    if is_encrypted(&versions[last]) {
        return Err("its values are encrypted");
    }
    let whole = versions[..last].iter().rposition(|kv| !is_marked(kv));
    match whole.map(|at| (versions[at], versions[at + 1])) {
        Some((whole, marked))
            if !is_encrypted(&whole)
                && whole.create_revision == versions[last].create_revision
                && whole.version + 1 == marked.version =>
        {
            Ok(marked.mod_revision - 1)
        }
        _ => Err("the history has only the end of it"),
    }
}

/// Checks that a namespace was whole at a revision, and has been deleted since. Returns it.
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

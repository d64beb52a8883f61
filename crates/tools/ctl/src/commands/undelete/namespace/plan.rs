//! The choice of the objects that come back, and their order. This is pure.
//!
//! An owner comes before its dependents, which the garbage collector would delete otherwise. The
//! namespace comes as late as possible. Until then the API server lets no controller create objects
//! in it, so that an operator cannot replace a secret that is about to come back by a new one.

use std::collections::{HashMap, HashSet};

use pintle_print::undeleted_namespace::ObjectId;

use super::object::{Object, Owner};
use super::present::Present;

/// The fate of each object of a namespace.
#[derive(Default)]
pub(super) struct Plan {
    /// The objects to write, in groups. None comes before or together with its owner.
    pub(super) stages: Vec<Vec<Object>>,
    pub(super) existing: Vec<ObjectId>,
    pub(super) left_out: Vec<ObjectId>,
    pub(super) failed: Vec<(ObjectId, String)>,
    pub(super) warnings: Vec<(ObjectId, String)>,
}

/// The reason why an object does not come back.
#[derive(Clone, PartialEq)]
enum Absence {
    /// It is of no use any more, or a controller creates it anew.
    Transient,
    /// Another object has its name.
    Replaced,
    Failed(String),
}

impl Plan {
    pub(super) fn new(namespace: Object, all: Vec<Object>, present: &Present) -> Self {
        let has_selector =
            |it: &&Object| it.is("services") && it.content["spec"]["selector"].is_object();
        let selecting = all.iter().filter(has_selector).map(|it| it.id.name.clone()).collect();
        let (mut plan, mut absent_uids) = (Self::default(), HashMap::new());
        if namespace.is_encrypted() {
            let text = "it is encrypted, so the moment may be too late. If it is not Active \
                        after the restore, wait until it is gone, and name an earlier one. \
                        Encrypted pods without a controller do not come back";
            plan.warnings.push((namespace.id.clone(), text.to_owned()));
        }
        for stage in order(namespace, all) {
            plan.stages.push(Vec::new());
            for object in stage {
                let current = present.objects.get(&object.kv.key);
                let absence = match current {
                    _ if is_transient(&object, &selecting, present) => Some(Absence::Transient),
                    Some(current) => (!current.is_same(&object)).then_some(Absence::Replaced),
                    None => absence_with_owners(&object, &absent_uids)
                        .or_else(|| present.obstacle(&object).map(Absence::Failed)),
                };
                absent_uids.extend(object.uid().map(str::to_owned).zip(absence.clone()));
                match absence {
                    Some(absence) => plan.add_absent(object, absence),
                    None if current.is_some() => plan.existing.push(object.id),
                    None => plan.add_to_last_stage(object, present),
                }
            }
            plan.stages.pop_if(|stage| stage.is_empty());
        }
        plan
    }

    fn add_absent(&mut self, object: Object, absence: Absence) {
        let (is_encrypted, id) = (object.is_encrypted(), object.id);
        match absence {
            Absence::Transient => self.left_out.push(id),
            Absence::Failed(reason) => self.failed.push((id, reason)),
            Absence::Replaced => {
                let text = match is_encrypted {
                    true => "it exists, and may differ from the old one",
                    false => "a newer object has its name, so its old content does not come back",
                };
                self.warnings.push((id.clone(), text.to_owned()));
                self.existing.push(id);
            }
        }
    }

    fn add_to_last_stage(&mut self, object: Object, present: &Present) {
        let shared = (object.owners().count() > 1).then(|| {
            "restart kube-controller-manager, which may remember its owners as deleted, and would \
             delete it together with the first of them"
                .to_owned()
        });
        let warnings = present.warning(&object).into_iter().chain(shared);
        self.warnings.extend(warnings.map(|text| (object.id.clone(), text)));
        self.stages.last_mut().expect("a stage has begun").push(object);
    }
}

/// Returns the absence of an object if it has owners, and none of them comes back.
fn absence_with_owners(object: &Object, absent_uids: &HashMap<String, Absence>) -> Option<Absence> {
    let owners: Vec<_> =
        object.owners().map(|it| absent_uids.get(it.uid)).collect::<Option<_>>()?;
    match owners.iter().all(|owner| **owner == Absence::Transient) {
        true => (!owners.is_empty()).then_some(Absence::Transient),
        false => Some(Absence::Failed("its owner has been replaced, or cannot be restored".into())),
    }
}

/// Returns whether an object is of no use any more, or a controller creates it anew. `selecting`
/// has the names of the services whose endpoints Kubernetes manages.
fn is_transient(object: &Object, selecting: &HashSet<String>, present: &Present) -> bool {
    let by_resource = match object.id.resource.as_str() {
        "events" | "leases" => true,
        "pods" | "endpointslices" => object.has_controller() || object.is_encrypted(),
        "endpoints" => selecting.contains(&object.id.name),
        "jobs" => object.expiry().is_some_and(|time| time <= present.now),
        _ => false,
    };
    by_resource || object.is_being_deleted() || object.kv.lease != 0
}

/// Divides objects into stages. Encrypted ones may have any owner, so they follow all readable ones
/// that do not depend on them.
fn order(namespace: Object, mut objects: Vec<Object>) -> Vec<Vec<Object>> {
    // Among encrypted objects, an owner is nearly always the older one.
    objects.sort_by_key(|object| object.kv.create_revision);
    let handle = |object: &Object| match object.uid() {
        Some(uid) => uid.to_owned(),
        None => object.id.to_string(),
    };
    let mut unplaced: HashSet<_> = objects.iter().chain([&namespace]).map(handle).collect();
    let (encrypted, mut waiting): (Vec<_>, Vec<_>) =
        objects.into_iter().partition(Object::is_encrypted);
    let mut stages = Vec::new();
    for mut stage in [Vec::new(), encrypted, vec![namespace]] {
        loop {
            for object in &stage {
                unplaced.remove(&handle(object));
            }
            stages.push(stage);
            let is_placed = |owner: Owner<'_>| {
                !unplaced.contains(owner.uid) && !unplaced.contains(&owner.likely_id.to_string())
            };
            stage = waiting.extract_if(.., |object| object.owners().all(is_placed)).collect();
            if stage.is_empty() {
                break;
            }
        }
    }
    // These own each other.
    stages.push(waiting);
    stages
}

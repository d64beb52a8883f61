//! The output of `etcdctl undelete --kubernetes-namespace`.

use std::collections::BTreeMap;
use std::fmt;

use serde_json::json;

use crate::Printable;
use crate::text::readable;

/// The name of an object of Kubernetes within its namespace.
#[derive(Debug, Clone)]
pub struct ObjectId {
    /// Its resource, such as `secrets` or `databases.example.com`.
    pub resource: String,
    /// Its name.
    pub name: String,
}

/// The objects of a namespace by what `undelete` has done with them.
#[derive(Debug, Clone, Default)]
pub struct UndeletedNamespace {
    /// The name of the namespace.
    pub namespace: String,
    /// The revision from which the objects are taken.
    pub revision: i64,
    /// Whether nothing was written.
    pub is_dry_run: bool,
    /// Those that were put again.
    pub restored: Vec<ObjectId>,
    /// Those that were left alone because they exist.
    pub existing: Vec<ObjectId>,
    /// Those that are of no use any more, or that a controller creates anew.
    pub left_out: Vec<ObjectId>,
    /// Those that lack something outside of the store, each with a description.
    pub warnings: Vec<(ObjectId, String)>,
    /// Those that have not come back, each with its reason.
    pub failed: Vec<(ObjectId, String)>,
}

impl fmt::Display for ObjectId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.resource, self.name)
    }
}

fn by_resource(objects: &[ObjectId]) -> BTreeMap<&str, Vec<&str>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for ObjectId { resource, name } in objects {
        groups.entry(resource.as_str()).or_default().push(name.as_str());
    }
    groups.values_mut().for_each(|names| names.sort_unstable());
    groups
}

impl Printable for UndeletedNamespace {
    fn simple(&self, _hex: bool) -> String {
        let Self { namespace, revision, restored, existing, left_out, .. } = self;
        let verb = if self.is_dry_run { "would restore" } else { "restored" };
        let list = |objects| {
            let groups = by_resource(objects).into_iter();
            groups.map(|(resource, names)| format!("  {resource}: {}", names.join(", ")))
        };
        let count = restored.len();
        let mut lines = vec![format!(
            "{verb} {count} objects of the namespace {namespace} at revision {revision}"
        )];
        lines.extend(list(restored));
        if !existing.is_empty() {
            lines.push(format!("skipped {} that exist", existing.len()));
            lines.extend(list(existing));
        }
        if !left_out.is_empty() {
            let count = left_out.len();
            lines.push(format!(
                "left out {count} that are outdated, or that controllers create anew"
            ));
            let groups = by_resource(left_out).into_iter();
            lines.extend(groups.map(|(resource, names)| format!("  {resource}: {}", names.len())));
        }
        lines.extend(self.warnings.iter().map(|(id, text)| format!("warning: {id}: {text}")));
        lines.extend(self.failed.iter().map(|(id, text)| format!("cannot restore {id}: {text}")));
        lines.iter().map(|line| readable(line.as_bytes(), &[]) + "\n").collect()
    }

    fn json(&self, _hex: bool) -> String {
        let by_object = |texts: &[(ObjectId, String)]| {
            let entry =
                |(id, text): &(ObjectId, _)| json!({"object": id.to_string(), "text": text});
            Vec::from_iter(texts.iter().map(entry))
        };
        let report = json!({
            "namespace": self.namespace,
            "revision": self.revision,
            "dry_run": self.is_dry_run,
            "restored": by_resource(&self.restored),
            "existing": by_resource(&self.existing),
            "left_out": by_resource(&self.left_out),
            "warnings": by_object(&self.warnings),
            "failed": by_object(&self.failed),
        });
        format!("{report}\n")
    }
}

use std::collections::BTreeSet;

use pintle_proto::json::{Escaping, write_json_string};

use crate::json;

/// A list of role names or key patterns. `None` is `null` in JSON, which etcd distinguishes from an
/// empty list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct List(pub(super) Option<Vec<String>>);

impl List {
    pub(super) fn of(item: &str) -> Self {
        Self(Some(vec![item.to_owned()]))
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().flatten().map(String::as_str)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    pub(super) fn push(&mut self, item: &str) {
        self.0.get_or_insert_default().push(item.to_owned());
    }

    /// Returns the sorted list with more items, or the first item that it already contains.
    pub(super) fn with<'a>(&'a self, added: &'a Self) -> Result<Self, &'a str> {
        let mut items: BTreeSet<_> = self.iter().collect();
        match added.iter().find(|item| !items.insert(item)) {
            Some(duplicate) => Err(duplicate),
            None => Ok(Self::from_set(&items)),
        }
    }

    /// Returns the sorted list without some items, and the first of them that it does not contain.
    pub(super) fn without<'a>(&'a self, removed: &'a Self) -> (Self, Option<&'a str>) {
        let mut items: BTreeSet<_> = self.iter().collect();
        let mut missing = None;
        for item in removed.iter() {
            if !items.remove(item) {
                missing = missing.or(Some(item));
            }
        }
        (Self::from_set(&items), missing)
    }

    fn from_set(items: &BTreeSet<&str>) -> Self {
        Self(Some(items.iter().map(|item| (*item).to_owned()).collect()))
    }

    /// Appends the list as a member of a JSON object.
    pub(super) fn write(&self, name: &str, out: &mut Vec<u8>) {
        let Some(items) = &self.0 else { return json::write_number(out, name, "null") };
        json::write_name(out, name);
        out.push(b'[');
        for (position, item) in items.iter().enumerate() {
            if position > 0 {
                out.push(b',');
            }
            write_json_string(item, Escaping::Html, out);
        }
        out.push(b']');
    }
}

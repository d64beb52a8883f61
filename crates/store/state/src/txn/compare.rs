use std::cmp::Ordering;

use pintle_mvcc::{KeyRange, KvFields};
use pintle_proto::etcdserverpb::Compare;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::key_range::key_after;

use super::{KeyMetadata, KeyView};
use crate::Error;

/// The number of keys that are read at a time from a range.
const PAGE: i64 = 1000;

/// Returns whether all compares succeed. An empty list succeeds.
pub(super) fn evaluate_all<V: KeyView>(view: &V, compares: &[Compare]) -> Result<bool, Error> {
    for compare in compares {
        if !evaluate(view, compare)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether the compare succeeds for every key of its range. If there is no key, a compare
/// of values fails, and the other targets count as zero.
fn evaluate<V: KeyView>(view: &V, compare: &Compare) -> Result<bool, Error> {
    let wants_value = compare.target == CompareTarget::Value as i32;
    let range = KeyRange::new(compare.key.clone(), compare.range_end.clone());
    let found = match &range {
        KeyRange::Single(key) if wants_value => match view.get(key)? {
            Some(kv) => Some(evaluate_key(compare, &KvFields::parse(&kv)?)),
            None => None,
        },
        KeyRange::Single(key) => {
            view.metadata(key)?.map(|metadata| evaluate_key(compare, &metadata.fields()))
        }
        _ => evaluate_range(view, compare, range)?,
    };
    Ok(found.unwrap_or_else(|| !wants_value && evaluate_key(compare, &KvFields::default())))
}

/// Returns whether the compare succeeds for every key of a range, or `None` if there is no key.
fn evaluate_range<V: KeyView>(
    view: &V,
    compare: &Compare,
    range: KeyRange,
) -> Result<Option<bool>, Error> {
    let mut rest = range;
    let mut found = None;
    loop {
        let page = view.page(&rest, PAGE)?;
        for kv in &page.kvs {
            if !evaluate_key(compare, &KvFields::parse(kv)?) {
                return Ok(Some(false));
            }
            found = Some(true);
        }
        match page.kvs.last() {
            Some(last) if page.more => rest = range_after(&rest, KvFields::parse(last)?.key),
            _ => return Ok(found),
        }
    }
}

fn evaluate_key(compare: &Compare, kv: &KvFields<'_>) -> bool {
    let operand = compare.target_union.as_ref();
    let number = |held: i64, wanted: Option<&i64>| held.cmp(wanted.unwrap_or(&0));
    // An operand of another type than the target counts as zero.
    let ordering = match CompareTarget::try_from(compare.target) {
        Ok(CompareTarget::Value) => match operand {
            Some(TargetUnion::Value(value)) => kv.value.cmp(value),
            _ => kv.value.cmp(&[]),
        },
        Ok(CompareTarget::Version) => match operand {
            Some(TargetUnion::Version(version)) => number(kv.version, Some(version)),
            _ => number(kv.version, None),
        },
        Ok(CompareTarget::Create) => match operand {
            Some(TargetUnion::CreateRevision(main)) => number(kv.create_revision, Some(main)),
            _ => number(kv.create_revision, None),
        },
        Ok(CompareTarget::Mod) => match operand {
            Some(TargetUnion::ModRevision(main)) => number(kv.mod_revision, Some(main)),
            _ => number(kv.mod_revision, None),
        },
        Ok(CompareTarget::Lease) => match operand {
            Some(TargetUnion::Lease(lease)) => number(kv.lease, Some(lease)),
            _ => number(kv.lease, None),
        },
        // As in etcd, an unknown target compares as equal.
        Err(_) => Ordering::Equal,
    };
    match CompareResult::try_from(compare.result) {
        Ok(CompareResult::Equal) => ordering.is_eq(),
        Ok(CompareResult::NotEqual) => ordering.is_ne(),
        Ok(CompareResult::Greater) => ordering.is_gt(),
        Ok(CompareResult::Less) => ordering.is_lt(),
        // As in etcd, an unknown result succeeds.
        Err(_) => true,
    }
}

impl KeyMetadata {
    fn fields(&self) -> KvFields<'static> {
        KvFields {
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            lease: self.lease,
            ..KvFields::default()
        }
    }
}

/// Returns the part of a range after a key in it.
fn range_after(range: &KeyRange, key: &[u8]) -> KeyRange {
    let next = key_after(key);
    match range.end() {
        Some(end) => KeyRange::Between(next, end.clone()),
        None => KeyRange::From(next),
    }
}

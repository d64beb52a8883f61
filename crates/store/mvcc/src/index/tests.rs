use std::collections::BTreeMap;

use pintle_env::Random;

use super::*;
use crate::kv::KvFields;
use crate::{KeyRange, Revision};

/// A simple model of the index: all changes of all keys.
#[derive(Default)]
struct Model {
    keys: BTreeMap<Vec<u8>, Vec<(i64, bool)>>,
}

impl Model {
    fn is_live_at(changes: &[(i64, bool)], revision: i64) -> Option<i64> {
        let (main, tombstone) = changes.iter().rfind(|(main, _)| *main <= revision)?;
        (!tombstone).then_some(*main)
    }

    fn rows(&self, range: &KeyRange, revision: i64) -> Vec<(Vec<u8>, i64)> {
        let inside = self.keys.iter().filter(|(key, _)| range.contains(key));
        inside
            .filter_map(|(key, changes)| Some((key.clone(), Self::is_live_at(changes, revision)?)))
            .collect()
    }
}

fn value_of(main: i64) -> Vec<u8> {
    format!("{main:0>120}").into_bytes()
}

fn write(index: &mut Index, key: &[u8], main: i64, tombstone: bool) -> bool {
    let mut written = false;
    index.change(key, |entry| {
        if tombstone && !entry.is_some_and(KeyEntry::is_live) {
            return None;
        }
        written = true;
        Some(encode_change(key, main, tombstone))
    });
    written
}

fn encode_change(key: &[u8], main: i64, tombstone: bool) -> (Bytes, Change) {
    let value = value_of(main);
    let value: &[u8] = if tombstone { b"" } else { &value };
    let mod_revision = if tombstone { 0 } else { main };
    let fields = KvFields { key, mod_revision, value, ..KvFields::default() };
    (fields.encode(), Change::new(Revision::new(main, 0), tombstone, key.len() + value.len()))
}

fn rows(index: &Index, range: &KeyRange, revision: i64, chunk: usize) -> Vec<(Vec<u8>, i64)> {
    let mut rows = Vec::new();
    let mut range = Some(ScanRange::from(range));
    while let Some(part) = range.take() {
        let mut left = chunk;
        let _ = index.visit(&part, revision, &mut |entry| {
            match entry.at(revision) {
                None => return ControlFlow::Continue(()),
                Some(StateAt::Cached(encoded)) => {
                    let fields = KvFields::parse(encoded).expect("a valid KeyValue");
                    assert_eq!(fields.value, value_of(fields.mod_revision));
                    rows.push((fields.key.to_vec(), fields.mod_revision));
                }
                Some(StateAt::ValueEvicted(_, at) | StateAt::Historical(_, at)) => {
                    rows.push((entry.key().to_vec(), at.main()));
                }
            }
            left -= 1;
            if left == 0 {
                range = Some(part.after(entry.shared_key()));
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
    }
    rows
}

fn count(index: &Index, range: &KeyRange, revision: i64, budget: usize) -> usize {
    let mut sum = 0;
    let mut range = Some(ScanRange::from(range));
    while let Some(part) = range {
        let counted = index.count(&part, revision, budget);
        sum += counted.count;
        range = counted.rest;
    }
    sum
}

fn compact_all(index: &mut Index, revision: i64, budget: usize) {
    let mut after = None;
    loop {
        after = index.compact(revision, after, budget, None);
        if after.is_none() {
            return;
        }
    }
}

/// Checks structure, order and summaries of a subtree. Returns its depth.
fn check(child: &Child) -> usize {
    let mut expected = child.node.summarize();
    assert!(
        expected.last_create_or_delete <= child.summary.last_create_or_delete,
        "last_create_or_delete must be an upper bound"
    );
    expected.last_create_or_delete = child.summary.last_create_or_delete;
    assert_eq!(expected, child.summary);
    match &child.node {
        Node::Leaf(leaf) => {
            let entries = &leaf.entries;
            assert!(entries.len() <= tree::LEAF_MAX);
            assert!((0..entries.len()).all(|at| leaf.find(entries[at].key()) == Ok(at)));
            assert!(entries.windows(2).all(|pair| pair[0].key() < pair[1].key()));
            1
        }
        Node::Inner(inner) => {
            assert!((1..=tree::INNER_MAX).contains(&inner.children.len()));
            assert_eq!(inner.separators.len() + 1, inner.children.len());
            assert!(inner.separators.windows(2).all(|pair| pair[0] < pair[1]));
            for (at, separator) in inner.separators.iter().enumerate() {
                visit_keys(&inner.children[at], &mut |key| assert!(*key < **separator));
                visit_keys(&inner.children[at + 1], &mut |key| assert!(*key >= **separator));
            }
            let depths: Vec<usize> = inner.children.iter().map(check).collect();
            assert!(depths.iter().all(|depth| *depth == depths[0]));
            depths[0] + 1
        }
    }
}

fn visit_keys(child: &Child, visitor: &mut impl FnMut(&[u8])) {
    match &child.node {
        Node::Leaf(leaf) => leaf.entries.iter().for_each(|entry| visitor(entry.key())),
        Node::Inner(inner) => inner.children.iter().for_each(|child| visit_keys(child, visitor)),
    }
}

fn random_key(random: &mut Random, keys: u64) -> Vec<u8> {
    // Keys of different lengths with common prefixes, so that separators are shortened.
    match random.below(keys) {
        0 => Vec::new(),
        n => format!("{:0width$}", n, width = 1 + (n % 5) as usize).into_bytes(),
    }
}

fn random_range(random: &mut Random, keys: u64) -> KeyRange {
    let (key, end) = (random_key(random, keys), random_key(random, keys));
    match random.below(6) {
        0 => KeyRange::Single(key.into()),
        1 => KeyRange::From(key.into()),
        2 => KeyRange::From(Bytes::new()),
        _ => KeyRange::Between(key.into(), end.into()),
    }
}

fn compare(index: &Index, model: &Model, random: &mut Random, keys: u64, from: i64, to: i64) {
    let range = random_range(random, keys);
    let revision = from + random.below((to - from + 1) as u64) as i64;
    let expected = model.rows(&range, revision);
    let chunk = 1 + random.index(100);
    assert_eq!(rows(index, &range, revision, chunk), expected, "{range:?} at {revision}");
    let budget = 1 + random.index(300);
    assert_eq!(count(index, &range, revision, budget), expected.len(), "{range:?} at {revision}");
}

fn compare_with_model(seed: u64, keys: u64, steps: usize, value_budget: usize) {
    let mut random = Random::new(seed);
    let mut index = Index::new(value_budget);
    let mut model = Model::default();
    let (mut main, mut compacted) = (1, 0);
    for step in 0..steps {
        let key = random_key(&mut random, keys);
        let tombstone = random.chance(2, 5);
        if write(&mut index, &key, main + 1, tombstone) {
            main += 1;
            model.keys.entry(key).or_default().push((main, tombstone));
        }
        if random.chance(1, 50) {
            compare(&index, &model, &mut random, keys, compacted, main);
        }
        if random.chance(1, 1000) {
            compacted += random.below((main - compacted + 1) as u64) as i64;
            let budget = 1 + random.index(200);
            compact_all(&mut index, compacted, budget);
        }
        if step % 500 == 0 {
            check(&index.root);
            let allowed = value_budget.saturating_add(1000);
            assert!(index.cached_value_bytes() <= allowed, "{} bytes", index.cached_value_bytes());
        }
    }
    for _ in 0..50 {
        compare(&index, &model, &mut random, keys, compacted, main);
    }
    assert_eq!(index.live(), model.rows(&KeyRange::From(Bytes::new()), main).len());
}

#[test]
fn equals_a_plain_list_of_changes() {
    for seed in 0..4 {
        compare_with_model(seed, 40, 3000, usize::MAX);
        compare_with_model(seed, 3000, 4000, usize::MAX);
    }
    compare_with_model(100, 20_000, 20_000, usize::MAX);
}

#[test]
fn evicted_values_do_not_change_results() {
    for seed in 0..4 {
        compare_with_model(seed, 500, 5000, 20_000);
        compare_with_model(seed, 500, 3000, 0);
    }
}

#[test]
fn ascending_keys_fill_leaves_completely() {
    let mut index = Index::new(usize::MAX);
    for main in 0..10_000i64 {
        write(&mut index, format!("{main:06}").as_bytes(), main + 2, false);
    }
    assert_eq!(check(&index.root), 3);
    let Node::Inner(root) = &index.root.node else { panic!("the tree does not have three levels") };
    let Node::Inner(first) = &root.children[0].node else {
        panic!("the tree does not have three levels")
    };
    assert!(first.children.iter().all(|child| child.node.len() == tree::LEAF_MAX));
}

#[test]
fn compaction_removes_deleted_keys() {
    let mut index = Index::new(usize::MAX);
    let keys: Vec<String> = (0..5000).map(|n| format!("{:04}", n * 7919 % 5000)).collect();
    for (main, key) in (2..).zip(&keys) {
        write(&mut index, key.as_bytes(), main, false);
    }
    for (main, key) in (10_000..).zip(&keys[1..]) {
        write(&mut index, key.as_bytes(), main, true);
    }
    compact_all(&mut index, 20_000, 64);
    assert_eq!(check(&index.root), 1);
    assert_eq!((index.root.node.len(), index.live()), (1, 1));
    write(&mut index, keys[0].as_bytes(), 30_000, true);
    compact_all(&mut index, 30_000, 64);
    assert_eq!(index.root.node.len(), 0);
}

#[test]
fn counts_current_keys_from_summaries() {
    let mut index = Index::new(usize::MAX);
    for n in 0..20_000i64 {
        write(&mut index, format!("{:05}", n * 7919 % 20_000).as_bytes(), n + 2, false);
    }
    // Completing the count within this budget is possible only with the summaries.
    let range = KeyRange::Between("00100".into(), "19900".into());
    let counted = index.count(&ScanRange::from(&range), 30_000, 2 * tree::LEAF_MAX + 1);
    assert_eq!(counted, CountResult { count: 19_800, rest: None });
}

#[test]
fn counts_at_an_old_revision_skip_subtrees_without_creates_and_deletes() {
    let mut index = Index::new(usize::MAX);
    let key = |n: i64| format!("{n:05}");
    for n in 0..20_000 {
        write(&mut index, key(n).as_bytes(), n + 2, false);
    }
    for n in 0..20_000 {
        write(&mut index, key(n).as_bytes(), n + 30_000, false);
    }
    for n in [7, 9_000, 19_000] {
        write(&mut index, key(n).as_bytes(), n + 60_000, true);
    }
    let counted = index.count(&ScanRange::all_keys(), 25_000, 4 * tree::LEAF_MAX);
    assert_eq!(counted, CountResult { count: 20_000, rest: None });
}

/// Builds an index from random records, and compares it with a plain list of changes.
fn compare_built_index(seed: u64, keys: u64, records: i64, value_budget: usize) {
    let mut random = Random::new(seed);
    let mut builder = IndexBuilder::new(value_budget);
    let (mut model, mut leases) = (Model::default(), BTreeMap::new());
    for main in 2..records + 2 {
        let key = random_key(&mut random, keys);
        let changes = model.keys.entry(key.clone()).or_default();
        // The first known change can be a tombstone, if the put before it was compacted.
        let tombstone = changes.last().is_none_or(|(_, tombstone)| !tombstone);
        let tombstone = tombstone && random.chance(1, 5);
        changes.push((main, tombstone));
        let lease = if tombstone { 0 } else { random.index(3) as i64 };
        let (newest, change) = encode_change(&key, main, tombstone);
        let fields = KvFields { lease, ..KvFields::parse(&newest).expect("a valid KeyValue") };
        builder.add(Record::new(fields, change, main % 7 > 0));
        leases.insert(key, lease);
    }
    let run_tasks = crate::Options::default().run_tasks;
    let BuiltIndex { mut index, lease_attachments } = builder.finish(run_tasks);
    check(&index.root);
    assert!(index.cached_value_bytes() <= value_budget);
    let last = records + 1;
    assert_eq!(index.live(), model.rows(&KeyRange::From(Bytes::new()), last).len());
    for _ in 0..100 {
        compare(&index, &model, &mut random, keys, 0, last);
    }
    leases.retain(|_, lease| *lease != 0);
    let expected = leases.into_iter().map(|(key, lease)| (Bytes::from(key), lease));
    assert!(lease_attachments.into_iter().eq(expected));
    compact_all(&mut index, last, 1000);
    check(&index.root);
    compare(&index, &model, &mut random, keys, last, last);
}

#[test]
fn a_built_index_equals_a_plain_list_of_changes() {
    compare_built_index(1, 40, 0, usize::MAX);
    compare_built_index(2, 40, 100, usize::MAX);
    compare_built_index(3, 40, 10_000, usize::MAX);
    compare_built_index(4, 10_000, 40_000, usize::MAX);
    compare_built_index(5, 10_000, 20_000, 100_000);
    compare_built_index(6, 500, 10_000, 0);
}

#[test]
fn large_values_are_cached_only_while_the_cache_is_small() {
    let (mut index, value) = (Index::new(512 << 20), vec![0; 1 << 20]);
    for main in 1..=100_i64 {
        let key = &main.to_be_bytes();
        let fields = KvFields { key, value: &value, ..KvFields::default() };
        index.change(key, |_| {
            Some((fields.encode(), Change::new(Revision::new(main, 0), false, 0)))
        });
    }
    assert_eq!(index.cached_value_bytes() >> 20, 32);
    let at = |key: &[u8]| index.get(key).expect("the key was written").at(101);
    assert!(matches!(at(&100_i64.to_be_bytes()), Some(StateAt::ValueEvicted(..))));
    write(&mut index, b"small", 101, false);
    assert!(matches!(
        index.get(b"small").and_then(|entry| entry.at(101)),
        Some(StateAt::Cached(_))
    ));
}

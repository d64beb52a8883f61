//! Looks up many keys in one descent.

use bytes::Bytes;

use crate::node::MAX_DEPTH;
use crate::page::{BUCKET_ELEMENT, Page, PageKind};
use crate::{Bucket, Error};

impl Bucket {
    /// Passes the value of each key to `visit`, as [`Bucket::get`] returns it. The keys must be in
    /// ascending order. Each leaf is read once, and displaces nothing from the cache.
    pub fn get_each(
        &self,
        keys: &[impl AsRef<[u8]>],
        mut visit: impl FnMut(Option<Bytes>),
    ) -> Result<(), Error> {
        self.get_below(&self.root, keys, MAX_DEPTH, &mut visit)
    }

    fn get_below(
        &self,
        page: &Page,
        mut keys: &[impl AsRef<[u8]>],
        depth_left: usize,
        visit: &mut impl FnMut(Option<Bytes>),
    ) -> Result<(), Error> {
        if page.kind() == PageKind::Leaf {
            keys.iter().for_each(|key| visit(value_of(page, key.as_ref())));
            return Ok(());
        }
        let depth_left = depth_left.checked_sub(1);
        let depth_left = depth_left.ok_or(Error::corrupt(page.id(), "tree too deep"))?;
        while let Some((first, others)) = keys.split_first() {
            let index = page.child_index(first.as_ref());
            let id =
                page.child(index).ok_or(Error::corrupt(page.id(), "branch without children"))?;
            let is_last = index + 1 == page.count();
            let is_inside = |key: &&_| is_last || AsRef::as_ref(key) < page.key(index + 1);
            let (inside, rest) = keys.split_at(1 + others.iter().take_while(is_inside).count());
            let child = self.snapshot.pager().load_in_passing(id, self.snapshot.meta.high_water)?;
            self.get_below(&child, inside, depth_left, visit)?;
            keys = rest;
        }
        Ok(())
    }
}

/// Returns a value of a leaf. A small one is a copy, so that it does not keep the leaf in memory.
fn value_of(leaf: &Page, key: &[u8]) -> Option<Bytes> {
    let (index, true) = leaf.search(key) else { return None };
    let (_, value) = leaf.value(index).filter(|(flags, _)| flags & BUCKET_ELEMENT == 0)?;
    let is_small = value.len() < leaf.bytes().len() / 2;
    Some(if is_small { Bytes::copy_from_slice(&value) } else { value })
}

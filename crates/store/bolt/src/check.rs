use std::fmt;

use bytes::Bytes;

use crate::commit::freelist_run;
use crate::node::{Loader, MAX_DEPTH};
use crate::page::{BucketHeader, Page, PageKind};
use crate::walk::PageSet;
use crate::{Db, Error, ReadTx};

/// An inconsistency in a db file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The page where it was found.
    pub page: u64,
    pub description: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "page {}: {}", self.page, self.description)
    }
}

impl Db {
    /// Checks all pages like `bbolt check`: each page is reached exactly once or free, and keys are
    /// in ascending order and between the keys of their parent. Returns no problems for a
    /// consistent file. Waits for an open write transaction, but not for readers.
    pub fn check(&self) -> Vec<Problem> {
        let (tx, free) = self.read_with_free_pages();
        let (mut problems, mut reached) = check_pages(&tx, false);
        let high_water = tx.snapshot.meta.high_water;
        match freelist_run(&tx.snapshot.meta, tx.snapshot.loader()) {
            Ok(run) => {
                for page in run.map_or(0..0, |run| run.start..run.end()) {
                    if !reached.insert(page) {
                        problems.push(Problem { page, description: "freelist in use".into() });
                    }
                }
            }
            Err(error) => problems.push(Problem { page: 0, description: error.to_string() }),
        }
        let mut known = PageSet::new(high_water);
        for id in free.iter().flat_map(|run| run.start..run.end()) {
            if !known.insert(id) {
                problems
                    .push(Problem { page: id, description: "freed twice or out of range".into() });
            }
            if reached.contains(id) {
                problems.push(Problem { page: id, description: "reached, but free".into() });
            }
        }
        for page in (2..high_water).filter(|id| !known.contains(*id) && !reached.contains(*id)) {
            problems.push(Problem { page, description: "neither reached nor free".into() });
        }
        problems
    }
}

impl ReadTx {
    /// Checks all pages that this transaction can reach: each is reached once, and keys are in
    /// ascending order and between the keys of their parent.
    pub fn check(&self) -> Vec<Problem> {
        check_pages(self, false).0
    }

    /// Does the same checks as [`ReadTx::check`], and also checks what bbolt relies on when it
    /// deletes but `bbolt check` does not verify: every branch has at least two children, every
    /// leaf under a branch has a key, and the first key of a child equals its key in the parent.
    pub fn check_shape(&self) -> Vec<Problem> {
        check_pages(self, true).0
    }
}

fn check_pages(tx: &ReadTx, shape: bool) -> (Vec<Problem>, PageSet) {
    let loader = tx.snapshot.loader();
    let reached = PageSet::new(loader.high_water);
    let mut checker = Checker { loader, shape, reached, problems: Vec::new() };
    checker.tree(tx.snapshot.meta.root, None, None, 0);
    (checker.problems, checker.reached)
}

struct Checker<'a> {
    loader: Loader<'a>,
    shape: bool,
    reached: PageSet,
    problems: Vec<Problem>,
}

impl Checker<'_> {
    /// Checks a subtree whose keys must be at least `from` and below `to`.
    fn tree(&mut self, id: u64, from: Option<&[u8]>, to: Option<&[u8]>, depth: usize) {
        if depth > MAX_DEPTH {
            return self.problem(id, "tree too deep");
        }
        let page = match self.loader.pager.read(id, self.loader.high_water) {
            Ok(page) => page,
            Err(Error::Corrupt { page, problem }) => return self.problem(page, problem),
            Err(error) => return self.problem(id, error),
        };
        let run = page.run();
        for id in run.start..run.end() {
            if !self.reached.insert(id) {
                return self.problem(id, "reached twice");
            }
        }
        self.keys(&page, from, to);
        match page.kind() {
            PageKind::Branch => self.children(&page, to, depth),
            PageKind::Leaf => self.buckets(&page, depth),
        }
    }

    fn keys(&mut self, page: &Page, from: Option<&[u8]>, to: Option<&[u8]>) {
        let Some(last) = page.count().checked_sub(1) else {
            if self.shape && from.is_some() {
                self.problem(page.id(), "empty leaf under a branch");
            }
            return;
        };
        if from.is_some_and(|from| page.key(0) < from) {
            self.problem(page.id(), "first key below the parent's key");
        }
        if self.shape && from.is_some_and(|from| page.key(0) != from) {
            self.problem(page.id(), "first key is not the parent's key");
        }
        if to.is_some_and(|to| page.key(last) >= to) {
            self.problem(page.id(), "last key not below the parent's next key");
        }
    }

    fn children(&mut self, page: &Page, to: Option<&[u8]>, depth: usize) {
        if self.shape && page.count() < 2 {
            self.problem(page.id(), "branch with a lone child");
        }
        for index in 0..page.count() {
            let next = if index + 1 < page.count() { Some(page.key(index + 1)) } else { to };
            match page.child(index) {
                Some(child) => self.tree(child, Some(page.key(index)), next, depth + 1),
                None => self.problem(page.id(), "child missing"),
            }
        }
    }

    fn buckets(&mut self, page: &Page, depth: usize) {
        if !page.has_buckets() {
            return;
        }
        for element in (0..page.count()).filter_map(|index| page.element(index)) {
            if element.is_bucket() {
                self.bucket(page.id(), &element.value, depth);
            }
        }
    }

    fn bucket(&mut self, id: u64, value: &Bytes, depth: usize) {
        let header = match BucketHeader::decode(value) {
            Ok(header) => header,
            Err(error) => return self.problem(id, error),
        };
        if header.root != 0 {
            return self.tree(header.root, None, None, depth + 1);
        }
        match Page::parse_inline(header.inline) {
            Ok(_) if depth > MAX_DEPTH => self.problem(id, "buckets nested too deep"),
            Ok(page) => self.buckets(&page, depth + 1),
            Err(error) => self.problem(id, error),
        }
    }

    fn problem(&mut self, page: u64, description: impl fmt::Display) {
        self.problems.push(Problem { page, description: description.to_string() });
    }
}

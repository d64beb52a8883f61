//! Runs the commands of the guides in `docs/install` as they are written there, on simulated hosts.
//!
//! A block of commands has a name after its language, such as `sh certificates`. The programs in
//! `guides/bin` stand in for those of a real host.

mod host;
mod k3s;
mod kubeadm;
mod members;
mod operator;
mod own_authority;
mod patroni;
mod second_year;
mod secure_cluster;
mod upgrade;

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::takeover::documented_commands::code_blocks;

/// The named code blocks of a guide.
pub(crate) struct Guide {
    blocks: BTreeMap<String, String>,
    unused: RefCell<Vec<String>>,
}

impl Guide {
    fn read(page: &str) -> Self {
        Self::read_page(&format!("install/{page}"))
    }

    /// Reads any page in `docs`.
    pub(crate) fn read_page(page: &str) -> Self {
        let blocks = code_blocks(page).into_iter();
        let named = |(info, text): (String, _)| Some((info.split_once(' ')?.1.to_owned(), text));
        let blocks: BTreeMap<_, _> = blocks.filter_map(named).collect();
        let unused = RefCell::new(blocks.keys().cloned().collect());
        Self { blocks, unused }
    }

    /// Returns the text of a block.
    pub(crate) fn block(&self, name: &str) -> &str {
        self.unused.borrow_mut().retain(|it| it != name);
        self.blocks.get(name).unwrap_or_else(|| panic!("the guide has no block {name:?}"))
    }

    /// Asserts that a test has used each block.
    pub(crate) fn assert_complete(&self) {
        assert_eq!(*self.unused.borrow(), [""; 0], "blocks that were not tested");
    }
}

use std::fmt;

/// The revision of a change. `main` counts the changing transactions, `sub` the changes within one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Revision {
    /// The transaction. An empty store is at 1, the first write gets 2.
    pub main: i64,
    /// The change within the transaction, starting at 0.
    pub sub: i64,
}

impl Revision {
    /// Creates the revision `main`/`sub`.
    pub const fn new(main: i64, sub: i64) -> Self {
        Self { main, sub }
    }
}

impl fmt::Debug for Revision {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.main, self.sub)
    }
}

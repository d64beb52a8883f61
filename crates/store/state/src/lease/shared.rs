use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use super::{Lease, LeaseTable};
use crate::LeaseId;

/// A shared, read-only handle to the leases. Clones read the same leases; only `State::apply`
/// changes them.
#[derive(Debug, Clone, Default)]
pub struct Leases {
    table: Arc<RwLock<LeaseTable>>,
}

impl Leases {
    pub(crate) fn new(table: LeaseTable) -> Self {
        Self { table: Arc::new(RwLock::new(table)) }
    }

    /// Returns a lease.
    pub fn lease(&self, id: LeaseId) -> Option<Lease> {
        self.read().lease(id)
    }

    /// Returns all leases by ascending id.
    pub fn list(&self) -> Vec<Lease> {
        self.read().leases().collect()
    }

    /// Returns the keys attached to a lease, in byte order, or `None` if the lease does not exist.
    pub fn keys(&self, id: LeaseId) -> Option<Vec<Bytes>> {
        self.read().keys(id)
    }

    /// Returns the number of keys attached to a lease; 0 if it does not exist.
    pub fn key_count(&self, id: LeaseId) -> usize {
        self.read().key_count(id)
    }

    /// Returns the number of leases.
    pub fn len(&self) -> usize {
        self.read().len()
    }

    /// Returns whether there are no leases.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, LeaseTable> {
        self.table.read().unpoisoned()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, LeaseTable> {
        self.table.write().unpoisoned()
    }
}

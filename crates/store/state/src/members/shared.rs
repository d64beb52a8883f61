use std::sync::{Arc, RwLock, RwLockReadGuard, RwLockWriteGuard};

use pintle_env::Unpoisoned as _;

use super::{Downgrade, Member, Membership};
use crate::{MemberId, Version};

/// A shared, read-only handle to the membership. Clones read the same membership; only
/// `State::apply` changes it.
#[derive(Debug, Clone, Default)]
pub struct Members {
    membership: Arc<RwLock<Membership>>,
}

impl Members {
    pub(crate) fn new(membership: Membership) -> Self {
        Self { membership: Arc::new(RwLock::new(membership)) }
    }

    /// Returns all members by ascending id, as in the reply to `MemberList`.
    pub fn list(&self) -> Vec<Member> {
        self.read().members().cloned().collect()
    }

    /// Returns a member.
    pub fn member(&self, id: MemberId) -> Option<Member> {
        self.read().member(id).cloned()
    }

    /// Returns whether a member with this id was removed.
    pub fn is_removed(&self, id: MemberId) -> bool {
        self.read().is_removed(id)
    }

    /// Returns whether the member exists and is a learner.
    pub fn is_learner(&self, id: MemberId) -> bool {
        self.read().member(id).is_some_and(|member| member.is_learner)
    }

    /// Returns the cluster version.
    pub fn cluster_version(&self) -> Option<Version> {
        self.read().cluster_version()
    }

    /// Returns the state of a downgrade.
    pub fn downgrade(&self) -> Downgrade {
        self.read().downgrade().clone()
    }

    /// Returns a copy of the whole membership, for reading several fields consistently.
    pub fn membership(&self) -> Membership {
        self.read().clone()
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, Membership> {
        self.membership.read().unpoisoned()
    }

    pub(crate) fn write(&self) -> RwLockWriteGuard<'_, Membership> {
        self.membership.write().unpoisoned()
    }
}

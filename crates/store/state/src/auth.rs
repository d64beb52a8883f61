//! The replicated part of auth: users, roles and permissions. The API checks passwords and tokens;
//! this module applies changes and checks the permissions of requests.

mod permission_check;
mod permissions;
mod plaintext_password;
mod store;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, RwLock, RwLockReadGuard};

use bytes::Bytes;
use pintle_env::Unpoisoned as _;

use crate::Rejected;

pub use permission_check::RequiredPermission;
pub(crate) use permission_check::{PermissionCheck, SkippedChecks};
pub(crate) use plaintext_password::PasswordSalt;
pub(crate) use store::{AuthStore, Caller, ChangeResult};
pub use store::{MAX_NAME_BYTES, check_granted_permission};

/// The authenticated user of a request, from a token or a client certificate. The default value (no
/// name, revision 0) means that the request is not authenticated.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct AuthInfo {
    /// The name of the user.
    pub username: Arc<str>,
    /// The auth revision at which the user was authenticated. Requests with an older one than the
    /// current revision are rejected.
    pub revision: u64,
}

/// A shared, read-only handle to the users and roles. Clones read the same data; only
/// `State::apply` changes it.
#[derive(Debug, Clone, Default)]
pub struct Auth {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    store: RwLock<AuthStore>,
    // Copies of two fields of `store`, for reading without the lock. Written while the lock is
    // held.
    enabled: AtomicBool,
    revision: AtomicU64,
}

impl Auth {
    pub(crate) fn new(store: AuthStore) -> Self {
        let enabled = AtomicBool::new(store.is_enabled());
        let revision = AtomicU64::new(store.revision());
        Self { shared: Arc::new(Shared { store: RwLock::new(store), enabled, revision }) }
    }

    /// Returns whether auth is enabled.
    pub fn is_enabled(&self) -> bool {
        self.shared.enabled.load(Ordering::Acquire)
    }

    /// Returns the auth revision. Every change of users, roles or permissions increments it.
    pub fn revision(&self) -> u64 {
        self.shared.revision.load(Ordering::Acquire)
    }

    /// Returns the stored hash of a user's password and the current auth revision.
    pub fn password(&self, name: &str) -> Result<(Bytes, u64), Rejected> {
        self.read().password(name)
    }

    /// Returns the stored hash of a user's password, also while auth is disabled; empty for none.
    pub fn stored_password(&self, name: &str) -> Bytes {
        self.read().user(name).map(|user| user.password.clone()).unwrap_or_default()
    }

    pub(crate) fn read(&self) -> RwLockReadGuard<'_, AuthStore> {
        self.shared.store.read().unpoisoned()
    }

    /// Changes users and roles, and updates the copies of `enabled` and `revision`.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut AuthStore) -> T) -> T {
        let mut store = self.shared.store.write().unpoisoned();
        let changed = change(&mut store);
        self.shared.enabled.store(store.is_enabled(), Ordering::Release);
        self.shared.revision.store(store.revision(), Ordering::Release);
        changed
    }
}

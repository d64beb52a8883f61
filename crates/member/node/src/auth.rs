//! Users, permissions and simple tokens.

use std::time::Duration;

use pintle_state::{AuthInfo, RequiredPermission};

use crate::Error;
use crate::context::Context;
use crate::driver::Driver;

/// Time between two searches for expired tokens.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time between two checks whether the entry that issued a token is applied.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The handle for users, permissions and tokens.
#[derive(Clone, Copy)]
pub struct Auth<'a> {
    context: &'a Context,
    driver: &'a Driver,
}

impl<'a> Auth<'a> {
    pub(crate) fn new(driver: &'a Driver) -> Self {
        Self { context: &driver.context, driver }
    }

    /// Returns the users and roles.
    pub fn store(self) -> pintle_state::Auth {
        self.driver.views().auth.clone()
    }

    /// Returns whether authentication is enabled.
    pub fn is_enabled(self) -> bool {
        self.driver.views().auth.is_enabled()
    }

    /// Checks that a user has a permission. Without authentication everybody has it.
    pub fn permit(self, user: &AuthInfo, required: RequiredPermission<'_>) -> Result<(), Error> {
        Ok(self.driver.views().check_permission(user, required)?)
    }

    /// Returns the user of a simple token, or `None` if it is invalid or expired. Waits until this
    /// member has applied the entry that issued it.
    pub async fn user_of_token(self, token: &str) -> Option<AuthInfo> {
        let tokens = &self.context.tokens;
        let found = match tokens.renew(self.context.now(), token) {
            Some(found) => found,
            None => {
                self.wait_for_token(token).await?;
                tokens.renew(self.context.now(), token)?
            }
        };
        Some(AuthInfo { username: found, revision: self.driver.views().auth.revision() })
    }

    /// Waits for the entry that issued a token. Returns `None` after the request timeout, or if
    /// this is not a simple token.
    async fn wait_for_token(self, token: &str) -> Option<()> {
        // The token ends with the index before that of its entry.
        let (letters, index) = token.split_once('.')?;
        let index = index.parse::<u64>().ok().filter(|_| !letters.is_empty())?;
        let member_status = &self.context.member_status;
        let applied = async {
            while member_status.applied.read() <= index && !member_status.stopped.is_set() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::time::timeout(self.context.limits.request_timeout, applied).await.ok()
    }

    /// Removes expired tokens periodically. Never returns.
    pub(crate) async fn expire_tokens(self) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.context.tokens.remove_expired(self.context.now());
        }
    }
}

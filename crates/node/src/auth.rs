//! Users, permissions and simple tokens.

use std::time::Duration;

use state::{AuthInfo, RequiredPermission};

use crate::{Error, Node};

/// Time between two searches for expired tokens.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);

/// Time between two checks whether the entry that issued a token is applied.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Node {
    /// Returns the users and roles.
    pub fn auth(&self) -> state::Auth {
        self.shared.views().auth.clone()
    }

    /// Returns whether authentication is enabled.
    pub fn is_auth_enabled(&self) -> bool {
        self.shared.views().auth.is_enabled()
    }

    /// Checks that a user has a permission. Without authentication everybody has it.
    pub fn permit(&self, user: &AuthInfo, required: RequiredPermission<'_>) -> Result<(), Error> {
        Ok(self.shared.views().check_permission(user, required)?)
    }

    /// Returns the user of a simple token, or `None` if it is invalid or expired. Waits until this
    /// member has applied the entry that issued it.
    pub async fn user_of_token(&self, token: &str) -> Option<AuthInfo> {
        let tokens = &self.context.tokens;
        let found = match tokens.renew(self.now(), token) {
            Some(found) => found,
            None => {
                self.wait_for_token(token).await?;
                tokens.renew(self.now(), token)?
            }
        };
        Some(AuthInfo { username: found, revision: self.shared.views().auth.revision() })
    }

    /// Waits for the entry that issued a token. Returns `None` after the request timeout, or if
    /// this is not a simple token.
    async fn wait_for_token(&self, token: &str) -> Option<()> {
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
    pub(crate) async fn expire_tokens(&self) {
        loop {
            tokio::time::sleep(EXPIRY_INTERVAL).await;
            self.context.tokens.remove_expired(self.now());
        }
    }
}

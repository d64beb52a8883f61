//! Simple tokens (`--auth-token=simple`). Each member learns them from the log and keeps them in
//! memory. It renews and expires them by its own clock, as in etcd.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use env::nanos;
use state::AuthInfo;

use crate::Node;

/// Largest number of tokens. Beyond it, the sixteenth of them that expires first is removed.
const MAX_TOKENS: usize = 1 << 20;
/// Time between two searches for expired tokens.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether the entry that issued a token is applied.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The tokens of one member.
#[derive(Debug)]
pub(crate) struct SimpleTokens {
    /// `None` if another type of token is configured; no tokens are stored then.
    ttl: Option<Duration>,
    limit: usize,
    entries: RwLock<HashMap<String, TokenEntry>>,
}

#[derive(Debug)]
struct TokenEntry {
    username: Arc<str>,
    /// Nanoseconds on the member's clock. Each use of the token extends it.
    expires_at: AtomicU64,
}

impl SimpleTokens {
    pub(crate) fn new(ttl: Option<Duration>) -> Self {
        Self { ttl, limit: MAX_TOKENS, entries: RwLock::default() }
    }

    pub(crate) fn assign(&self, now: Duration, username: &str, token: String) {
        let Some(ttl) = self.ttl else { return };
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        if entries.len() >= self.limit {
            // The search blocks the raft loop, so it makes room for many tokens at once.
            let expiry = |entry: &TokenEntry| entry.expires_at.load(Ordering::Relaxed);
            let mut times: Vec<_> = entries.values().map(expiry).collect();
            let count = self.limit.div_ceil(16);
            let (_, &mut last, _) = times.select_nth_unstable(count - 1);
            entries.extract_if(|_, entry| expiry(entry) <= last).take(count).for_each(drop);
        }
        let expires_at = AtomicU64::new(nanos(now + ttl));
        entries.insert(token, TokenEntry { username: username.into(), expires_at });
    }

    /// Returns the user of a token, and renews the token. Returns `None` if it is unknown or
    /// expired.
    pub(crate) fn renew(&self, now: Duration, token: &str) -> Option<Arc<str>> {
        let ttl = self.ttl?;
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let found = entries.get(token)?;
        if found.expires_at.load(Ordering::Relaxed) < nanos(now) {
            return None;
        }
        found.expires_at.store(nanos(now + ttl), Ordering::Relaxed);
        Some(Arc::clone(&found.username))
    }

    /// Revokes all tokens of a user.
    pub(crate) fn invalidate(&self, username: &str) {
        self.retain(|entry| &*entry.username != username);
    }

    /// Revokes all tokens.
    pub(crate) fn clear(&self) {
        self.retain(|_| false);
    }

    fn remove_expired(&self, now: Duration) {
        let now = nanos(now);
        let entries = self.entries.read().unwrap_or_else(PoisonError::into_inner);
        let any = entries.values().any(|entry| entry.expires_at.load(Ordering::Relaxed) < now);
        drop(entries);
        if any {
            self.retain(|entry| entry.expires_at.load(Ordering::Relaxed) >= now);
        }
    }

    fn retain(&self, keep: impl Fn(&TokenEntry) -> bool) {
        let mut entries = self.entries.write().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, entry| keep(entry));
    }
}

impl Node {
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn found(tokens: &SimpleTokens, now: Duration, token: &str) -> Option<String> {
        tokens.renew(now, token).map(|name| name.to_string())
    }

    #[test]
    fn tokens_are_renewed_by_use_and_expire_without() {
        let tokens = SimpleTokens::new(Some(SECOND * 3));
        tokens.assign(Duration::ZERO, "u", "a.1".to_owned());
        assert_eq!(found(&tokens, SECOND * 2, "a.1"), Some("u".to_owned()));
        assert_eq!(found(&tokens, SECOND * 5, "a.1"), Some("u".to_owned()));
        assert_eq!(found(&tokens, SECOND * 9, "a.1"), None);
        assert_eq!(found(&tokens, SECOND * 5, "b.1"), None);
    }

    #[test]
    fn expired_tokens_are_removed() {
        let tokens = SimpleTokens::new(Some(SECOND));
        tokens.assign(Duration::ZERO, "u", "a.1".to_owned());
        tokens.assign(SECOND, "u", "b.2".to_owned());
        tokens.remove_expired(SECOND * 2);
        assert_eq!(tokens.entries.read().expect("not poisoned").len(), 1);
    }

    #[test]
    fn tokens_of_one_user_can_be_revoked() {
        let tokens = SimpleTokens::new(Some(SECOND));
        tokens.assign(Duration::ZERO, "u", "a.1".to_owned());
        tokens.assign(Duration::ZERO, "v", "b.2".to_owned());
        tokens.invalidate("u");
        assert_eq!(found(&tokens, SECOND, "a.1"), None);
        assert_eq!(found(&tokens, SECOND, "b.2"), Some("v".to_owned()));
        tokens.clear();
        assert_eq!(found(&tokens, SECOND, "b.2"), None);
    }

    #[test]
    fn the_token_that_expires_first_is_removed_at_the_limit() {
        let mut tokens = SimpleTokens::new(Some(SECOND * 9));
        tokens.limit = 2;
        for (second, token) in [(2, "a.1"), (1, "b.2"), (3, "c.3")] {
            tokens.assign(SECOND * second, "u", token.to_owned());
        }
        assert_eq!(found(&tokens, SECOND * 4, "b.2"), None);
        assert!(tokens.renew(SECOND * 4, "a.1").is_some());
        assert!(tokens.renew(SECOND * 4, "c.3").is_some());
    }

    #[test]
    fn one_search_at_the_limit_makes_room_for_many_tokens() {
        let mut tokens = SimpleTokens::new(Some(SECOND));
        tokens.limit = 160;
        (0..=160).for_each(|index| tokens.assign(SECOND, "u", format!("a.{index}")));
        assert_eq!(tokens.entries.read().expect("not poisoned").len(), 151);
    }

    #[test]
    fn no_tokens_are_stored_if_another_type_is_configured() {
        let tokens = SimpleTokens::new(None);
        tokens.assign(Duration::ZERO, "u", "a.1".to_owned());
        assert_eq!(found(&tokens, Duration::ZERO, "a.1"), None);
    }
}

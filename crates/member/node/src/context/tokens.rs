//! Simple tokens (`--auth-token=simple`). Each member learns them from the log and keeps them in
//! memory. It renews and expires them by its own clock, as in etcd.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use pintle_env::{Unpoisoned as _, nanos};
use pintle_state::Auth;

/// Largest number of tokens. Beyond it, the sixteenth of them that expires first is removed.
const MAX_TOKENS: usize = 1 << 20;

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
        let mut entries = self.entries.write().unpoisoned();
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
        let entries = self.entries.read().unpoisoned();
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

    /// Revokes the tokens that the entries between two states would have revoked.
    pub(crate) fn invalidate_changed(&self, before: &Auth, after: &Auth) {
        let is_unchanged = |name: &str| before.stored_password(name) == after.stored_password(name);
        self.retain(|entry| after.is_enabled() && is_unchanged(&entry.username));
    }

    /// Revokes all tokens.
    pub(crate) fn clear(&self) {
        self.retain(|_| false);
    }

    pub(crate) fn remove_expired(&self, now: Duration) {
        let now = nanos(now);
        let entries = self.entries.read().unpoisoned();
        let any = entries.values().any(|entry| entry.expires_at.load(Ordering::Relaxed) < now);
        drop(entries);
        if any {
            self.retain(|entry| entry.expires_at.load(Ordering::Relaxed) >= now);
        }
    }

    fn retain(&self, keep: impl Fn(&TokenEntry) -> bool) {
        let mut entries = self.entries.write().unpoisoned();
        entries.retain(|_, entry| keep(entry));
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
        assert_eq!(tokens.entries.read().unpoisoned().len(), 1);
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
        assert_eq!(tokens.entries.read().unpoisoned().len(), 151);
    }

    #[test]
    fn no_tokens_are_stored_if_another_type_is_configured() {
        let tokens = SimpleTokens::new(None);
        tokens.assign(Duration::ZERO, "u", "a.1".to_owned());
        assert_eq!(found(&tokens, Duration::ZERO, "a.1"), None);
    }
}

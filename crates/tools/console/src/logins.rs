//! The tokens of the users who have logged in.
//!
//! The API cannot revoke a token. So a browser gets only a random session id, and the token stays
//! here. The guarantee: after a logout, nothing that the browser has had gives any right.
//!
//! A member forgets a simple token at a restart, or if it has not seen it for five minutes. Only a
//! new login gives all members the same token again, so a session needs its password. Between
//! calls, this process has it only under a mask that the browser keeps.

use std::collections::HashMap;
use std::time::Duration;

use data_encoding::HEXLOWER;
use pintle_client::User;
use tokio::time::Instant;

use crate::error::{Error, Kind};

/// The most sessions of one user. A further one ends the least recently used.
const MAX_SESSIONS_PER_USER: usize = 256;
/// The shortest time between two renewals of a session, in case a member refuses every token.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);
/// The length of a mask is a multiple of this, so that it does not tell that of the password.
const MASK_BLOCK_BYTES: usize = 64;

/// The logins by their session ids.
#[derive(Debug, Default)]
pub(crate) struct Logins(HashMap<String, Entry>);

#[derive(Debug)]
struct Entry {
    user_name: String,
    token: String,
    /// The password, combined with a random mask that only the browser has.
    masked_password: Vec<u8>,
    last_use: Instant,
    renewed_at: Option<Instant>,
}

/// The secrets of a session that the browser keeps.
pub(crate) struct Ticket {
    pub(crate) id: String,
    pub(crate) mask: Vec<u8>,
}

fn random_bytes(count: usize) -> Result<Vec<u8>, Error> {
    let mut bytes = vec![0; count];
    getrandom::fill(&mut bytes)
        .map_err(|error| Error::new(Kind::Refused, format!("no random bytes: {error}")))?;
    Ok(bytes)
}

fn apply_mask(bytes: &[u8], mask: &[u8]) -> Vec<u8> {
    bytes.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect()
}

impl Logins {
    /// Begins a session. The id of a shared one is its token, which other members accept too.
    pub(crate) fn add(
        &mut self,
        user: User,
        token: String,
        is_shared: bool,
    ) -> Result<Ticket, Error> {
        let id = match is_shared {
            true => token.clone(),
            false => HEXLOWER.encode(&random_bytes(16)?),
        };
        let mask = random_bytes(user.password.len().next_multiple_of(MASK_BLOCK_BYTES))?;
        let own = self.0.iter().filter(|(_, entry)| entry.user_name == user.name);
        if own.clone().count() >= MAX_SESSIONS_PER_USER
            && let Some(oldest) = own.min_by_key(|(_, it)| it.last_use).map(|(id, _)| id.clone())
        {
            self.remove(&oldest);
        }
        // No member forgets a JWT, and a renewal would prolong its life.
        let is_simple_token = token.matches('.').count() == 1;
        let password = if is_simple_token { user.password.as_bytes() } else { &[] };
        let entry = Entry {
            user_name: user.name,
            token,
            masked_password: apply_mask(password, &mask),
            last_use: Instant::now(),
            renewed_at: None,
        };
        self.0.insert(id.clone(), entry);
        Ok(Ticket { id, mask })
    }

    /// Returns the user with which a session gets a new token, unless it has just tried that.
    pub(crate) fn begin_renewal(&mut self, id: &str, mask: &[u8]) -> Option<User> {
        let entry = self.0.get_mut(id)?;
        let has_password = (1..=mask.len()).contains(&entry.masked_password.len());
        if !has_password || entry.renewed_at.is_some_and(|at| at.elapsed() < RENEWAL_INTERVAL) {
            return None;
        }
        entry.renewed_at = Some(Instant::now());
        let password = String::from_utf8(apply_mask(&entry.masked_password, mask)).ok()?;
        Some(User { name: entry.user_name.clone(), password })
    }

    /// Gives a session a new token, unless it has ended.
    pub(crate) fn end_renewal(&mut self, id: &str, token: String) {
        if let Some(entry) = self.0.get_mut(id) {
            entry.token = token;
        }
    }

    pub(crate) fn token(&mut self, id: &str) -> Option<String> {
        let entry = self.0.get_mut(id)?;
        entry.last_use = Instant::now();
        Some(entry.token.clone())
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.0.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(logins: &mut Logins, name: &str, token: &str) -> Ticket {
        let user = User { name: name.into(), password: "sécret".into() };
        logins.add(user, token.into(), false).unwrap()
    }

    #[test]
    fn many_logins_end_only_sessions_of_the_same_user() {
        let mut logins = Logins::default();
        let ticket = add(&mut logins, "ann", "a.1");
        for _ in 0..2 * MAX_SESSIONS_PER_USER {
            add(&mut logins, "bob", "b.2");
        }
        assert_eq!(logins.0.len(), 1 + MAX_SESSIONS_PER_USER);
        assert_eq!(logins.token(&ticket.id).as_deref(), Some("a.1"));
    }

    #[test]
    fn a_renewal_needs_the_mask_of_the_browser_and_does_not_undo_a_logout() {
        let mut logins = Logins::default();
        let Ticket { id, mask } = add(&mut logins, "ann", "a.1");
        assert_ne!(logins.0[&id].masked_password, "sécret".as_bytes());
        assert!(logins.begin_renewal(&id, &[]).is_none());
        assert_eq!(logins.begin_renewal(&id, &mask).unwrap().password, "sécret");
        assert!(logins.begin_renewal(&id, &mask).is_none(), "it has just been tried");
        logins.remove(&id);
        logins.end_renewal(&id, "a.2".into());
        assert_eq!(logins.token(&id), None);
        let Ticket { id, mask } = add(&mut logins, "ann", "header.claims.signature");
        assert!(logins.begin_renewal(&id, &mask).is_none(), "a JWT ends at its time");
    }
}

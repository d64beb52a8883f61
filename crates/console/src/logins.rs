//! The tokens of the users who have logged in.
//!
//! The API cannot revoke a token. So a browser gets only a random session id, and the token stays
//! here. The guarantee: after a logout, nothing that the browser has had gives any right.

use std::collections::HashMap;

use tokio::time::Instant;

use crate::error::{Error, Kind};

/// The most sessions of one user. A further one ends the least recently used.
const MAX_SESSIONS_PER_USER: usize = 256;

/// The logins by their session ids.
#[derive(Debug, Default)]
pub(crate) struct Logins(HashMap<String, Entry>);

#[derive(Debug)]
struct Entry {
    user_name: String,
    token: String,
    last_use: Instant,
}

impl Logins {
    /// Returns the id of a new session.
    pub(crate) fn add(&mut self, user_name: String, token: String) -> Result<String, Error> {
        let mut random = [0; 16];
        getrandom::fill(&mut random)
            .map_err(|error| Error::new(Kind::Refused, format!("no session id: {error}")))?;
        let own = self.0.iter().filter(|(_, entry)| entry.user_name == user_name);
        if own.clone().count() >= MAX_SESSIONS_PER_USER
            && let Some(oldest) = own.min_by_key(|(_, it)| it.last_use).map(|(id, _)| id.clone())
        {
            self.remove(&oldest);
        }
        let id = format!("{:032x}", u128::from_be_bytes(random));
        self.0.insert(id.clone(), Entry { user_name, token, last_use: Instant::now() });
        Ok(id)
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

    #[test]
    fn many_logins_end_only_sessions_of_the_same_user() {
        let mut logins = Logins::default();
        let id = logins.add("ann".into(), "a.1".into()).unwrap();
        for _ in 0..2 * MAX_SESSIONS_PER_USER {
            logins.add("bob".into(), "b.2".into()).unwrap();
        }
        assert_eq!(logins.0.len(), 1 + MAX_SESSIONS_PER_USER);
        assert_eq!(logins.token(&id).as_deref(), Some("a.1"));
    }
}

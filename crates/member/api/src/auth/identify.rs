//! The [`ClientId`] of a call. It serves accounting only and grants nothing.

use std::hash::{BuildHasher as _, RandomState};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use pintle_env::Unpoisoned as _;

use super::{Authorizer, TokenKind, token_text};
use crate::client_id::ClientId;
use crate::rpc::Caller;

const CACHE_SLOTS: usize = 256;

/// The hash of a token and its user; `None` if the token is invalid.
type CachedToken = (u64, Option<Arc<str>>);

/// The users of recent JWTs, so that a call does not verify its signature once more.
pub(super) struct JwtUsers {
    hasher: RandomState,
    slots: Vec<Mutex<Option<CachedToken>>>,
}

impl JwtUsers {
    pub(super) fn new() -> Self {
        let slots = (0..CACHE_SLOTS).map(|_| Mutex::default()).collect();
        Self { hasher: RandomState::new(), slots }
    }

    fn get(&self, token: &str, verify: impl FnOnce() -> Option<Arc<str>>) -> Option<Arc<str>> {
        let hash = self.hasher.hash_one(token);
        let slot = &self.slots[hash as usize % CACHE_SLOTS];
        let mut slot = slot.lock().unpoisoned();
        slot.take_if(|(cached, _)| *cached != hash);
        slot.get_or_insert_with(|| (hash, verify())).1.clone()
    }
}

impl Authorizer {
    /// Returns the caller's identity: the authenticated user if auth is enabled, else the name of
    /// the certificate, else the address. Never waits; takes no lock while auth is disabled.
    pub(crate) fn client_of(&self, caller: &Caller) -> ClientId {
        let user = self.node.auth().is_enabled().then(|| self.known_user(caller)).flatten();
        user.map_or_else(|| ClientId::of_connection(caller), ClientId::User)
    }

    fn known_user(&self, caller: &Caller) -> Option<Arc<str>> {
        let credentials = &caller.credentials;
        let Some(token) = token_text(credentials) else {
            let counts = self.auth.client_cert_auth && !credentials.by_gateway;
            return credentials.common_name.clone().filter(|name| counts && !name.is_empty());
        };
        let look_up = || {
            // A simple token whose entry is not applied yet counts as unknown.
            let user = pin!(self.auth.user_of_token(&self.node, token));
            match user.poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(user) => user.map(|user| user.username),
                Poll::Pending => None,
            }
        };
        match self.auth.tokens {
            TokenKind::Jwt(_) => self.jwt_users.get(token, look_up),
            TokenKind::Simple | TokenKind::Disabled => look_up(),
        }
    }
}

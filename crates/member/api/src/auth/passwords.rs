//! Hashing and checking of passwords with bcrypt. It runs on blocking threads, a few at a time,
//! since each check takes a core about 50 ms.
//!
//! Clients of the v2 API send their password with every request. So a correct password is cached,
//! and is hashed again only after a minute without use. The cache keeps no password but a tag: the
//! HMAC-SHA-256 of user name, stored hash, auth revision and password, under a random key of this
//! process. Therefore
//!
//! * another password and another stored hash (a changed password or a recreated user) give another
//!   tag, and bcrypt decides. In the v3 API, so does any change of users and roles, because it
//!   changes the auth revision. The v2 API has no such revision;
//! * a wrong password is never cached, so that guessing does not become cheaper;
//! * a tag reveals nothing about the password without the key. A core dump has both;
//! * the cache holds at most 4096 tags. The one that was not used for the longest time makes room.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bcrypt::Version;
use bytes::Bytes;
use hmac::{Hmac, KeyInit as _, Mac as _};
use pintle_env::Unpoisoned as _;
use pintle_proto::json::base64_text;
use sha2::Sha256;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::error;
use crate::status::{Code, Status};

/// Time without use after which a verified password leaves the cache.
const CACHE_TTL: Duration = Duration::from_secs(60);
/// Maximum number of tags in the cache.
const CACHE_LIMIT: usize = 4096;
/// bcrypt ignores all bytes after these.
const PASSWORD_LIMIT_BYTES: usize = 72;
/// Costs that bcrypt supports; others are replaced by the default.
const VALID_COSTS: std::ops::RangeInclusive<u64> = 4..=31;
const DEFAULT_COST: u32 = 10;

type Tag = [u8; 32];

/// Hashes and verifies passwords.
#[derive(Debug)]
pub(crate) struct Passwords {
    cost: u32,
    /// One for each check that may run at the same time.
    permits: Arc<Semaphore>,
    /// The random key of the tags.
    key: [u8; 32],
    verified: Arc<VerifiedTags>,
}

impl Passwords {
    /// `cost` is `--bcrypt-cost`; an invalid one is replaced by the default.
    pub(crate) fn new(cost: u64) -> Self {
        let valid_cost = u32::try_from(cost).ok().filter(|_| VALID_COSTS.contains(&cost));
        if valid_cost.is_none() {
            tracing::warn!(
                "min-cost" = VALID_COSTS.start(),
                "max-cost" = VALID_COSTS.end(),
                "default-cost" = DEFAULT_COST,
                "given-cost" = cost,
                "use default bcrypt cost instead of the invalid given cost"
            );
        }
        Self {
            cost: valid_cost.unwrap_or(DEFAULT_COST),
            permits: Arc::new(Semaphore::new(pintle_env::pool_threads())),
            key: random_bytes(),
            verified: Arc::default(),
        }
    }

    /// Returns the hash of a new password in base64, as log entries of the v3 API contain it.
    pub(crate) async fn hash(&self, password: String) -> Result<String, Status> {
        if password.len() > PASSWORD_LIMIT_BYTES {
            return Err(error::PASSWORD_TOO_LONG);
        }
        Ok(base64_text(self.hash_as_text(password).await?.as_bytes()))
    }

    /// Returns the hash of a new password, as the v2 API stores it. A longer password is cut.
    pub(crate) async fn hash_as_text(&self, password: String) -> Result<String, Status> {
        let cost = self.cost;
        let hashed = self.run_bcrypt(move || bcrypt::hash_with_result(password, cost)).await?;
        let hashed = hashed.map_err(|failure| {
            Status::new(Code::Unknown, format!("bcrypt: failed to hash a password: {failure}"))
        })?;
        // Go's bcrypt writes this version.
        Ok(hashed.format_for_version(Version::TwoA))
    }

    /// Returns whether the password matches the hash. The empty password matches none: a user has
    /// it because a variable was not set, or in order to log in only by certificate.
    pub(crate) async fn verify(
        &self,
        username: &str,
        hash: Bytes,
        revision: u64,
        password: &str,
    ) -> Result<bool, Status> {
        if is_empty_for_bcrypt(password) {
            tracing::warn!(
                user = username,
                remedy = "set a password with `pintle user passwd`, or log in by certificate",
                "refused a login with an empty password"
            );
            return Ok(false);
        }
        let tag = self.tag(username, &hash, revision, password);
        if self.verified.contains(&tag) {
            return Ok(true);
        }
        let (password, verified) = (password.to_owned(), Arc::clone(&self.verified));
        self.run_bcrypt(move || {
            // Another request with the same password may have been checked in the meantime.
            if verified.contains(&tag) {
                return true;
            }
            let hash = std::str::from_utf8(&hash).unwrap_or_default();
            // An invalid hash matches no password.
            let is_right = bcrypt::verify(password, hash).unwrap_or(false);
            if is_right {
                verified.add(tag);
            }
            is_right
        })
        .await
    }

    /// Runs `work` on a blocking thread once a permit is free.
    async fn run_bcrypt<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.map_err(|_| error::STOPPED)?;
        let work = move || {
            // Held until the work is done, even if the caller has given up.
            let _permit = permit;
            work()
        };
        pintle_node::spawn_blocking(work).await.map_err(|_| error::STOPPED)
    }

    fn tag(&self, username: &str, hash: &[u8], revision: u64, password: &str) -> Tag {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.key).expect("HMAC takes any key length");
        mac.update(&revision.to_be_bytes());
        for field in [username.as_bytes(), hash, password.as_bytes()] {
            // With its length, so that moving a byte between fields changes the tag.
            mac.update(&(field.len() as u64).to_be_bytes());
            mac.update(field);
        }
        mac.finalize().into_bytes().into()
    }
}

/// Returns whether a password has the hash of the empty one. bcrypt appends a zero byte and repeats
/// the result up to its limit, so any number of zero bytes is the same as none.
fn is_empty_for_bcrypt(password: &str) -> bool {
    password.bytes().take(PASSWORD_LIMIT_BYTES).all(|byte| byte == 0)
}

/// The tags of verified passwords, with their expiry.
#[derive(Debug, Default)]
struct VerifiedTags(Mutex<HashMap<Tag, Instant>>);

impl VerifiedTags {
    fn lock(&self) -> MutexGuard<'_, HashMap<Tag, Instant>> {
        self.0.lock().unpoisoned()
    }

    /// Returns whether the password was verified, and keeps it for longer.
    fn contains(&self, tag: &Tag) -> bool {
        let now = Instant::now();
        let mut tags = self.lock();
        let expires = tags.get_mut(tag).filter(|expires| now < **expires);
        expires.map(|expires| *expires = now + CACHE_TTL).is_some()
    }

    /// Adds a tag. A full cache drops the one that was not used for the longest time.
    fn add(&self, tag: Tag) {
        let now = Instant::now();
        let mut tags = self.lock();
        if tags.len() >= CACHE_LIMIT {
            tags.retain(|_, expires| now < *expires);
        }
        if tags.len() >= CACHE_LIMIT {
            let oldest = tags.iter().min_by_key(|(_, expires)| **expires).map(|(tag, _)| *tag);
            oldest.and_then(|tag| tags.remove(&tag));
        }
        tags.insert(tag, now + CACHE_TTL);
    }
}

pub(super) fn random_bytes<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).expect("the system provides random bytes");
    bytes
}

#[cfg(test)]
mod tests {
    use pintle_proto::json::{Alphabet, decode_base64};

    use super::*;

    const PASSWORD: &str = "secret";

    fn passwords() -> Passwords {
        Passwords::new(4)
    }

    async fn hash_of(passwords: &Passwords, password: &str) -> Bytes {
        let hashed = passwords.hash(password.to_owned()).await.expect("the password is short");
        let mut hash = Vec::new();
        let decoded = decode_base64(hashed.as_bytes(), Alphabet::Standard, true, &mut hash);
        decoded.expect("hashes are in base64");
        hash.into()
    }

    #[tokio::test]
    async fn hashes_are_compatible_with_go() {
        let passwords = passwords();
        let hash = hash_of(&passwords, PASSWORD).await;
        assert!(hash.starts_with(b"$2a$04$") && hash.len() == 60, "{hash:?}");
        // From golang.org/x/crypto/bcrypt, cost 4.
        let go = "$2a$04$GP.FPHuCGIUW29NajfXMRO7s.B9IxUVHwnVqiiER0j7VX94J2tusO";
        let go = Bytes::from_static(go.as_bytes());
        assert_eq!(passwords.verify("u", go.clone(), 1, PASSWORD).await, Ok(true));
        assert_eq!(passwords.verify("u", go, 1, "Secret").await, Ok(false));
        assert_eq!(passwords.verify("u", hash, 1, PASSWORD).await, Ok(true));
        for invalid in
            ["", "x", "$2a$04$", "$2a$99$0123456789012345678901234567890123456789012345678"]
        {
            assert_eq!(passwords.verify("u", invalid.into(), 1, PASSWORD).await, Ok(false));
        }
    }

    #[tokio::test]
    async fn nothing_matches_the_hash_of_the_empty_password() {
        let passwords = passwords();
        let hash = passwords.hash_as_text(String::new()).await.expect("it can be hashed");
        for password in ["", "\0", &("\0".repeat(72) + "x")] {
            assert!(bcrypt::verify(password, &hash).expect("a bcrypt hash"), "{password:?}");
            assert_eq!(passwords.verify("u", hash.clone().into(), 1, password).await, Ok(false));
        }
    }

    #[tokio::test]
    async fn a_password_over_72_bytes_is_refused() {
        let passwords = passwords();
        assert!(passwords.hash("x".repeat(72)).await.is_ok());
        assert_eq!(passwords.hash("x".repeat(73)).await, Err(error::PASSWORD_TOO_LONG));
    }

    #[tokio::test]
    async fn the_v2_api_ignores_the_end_of_a_long_password() {
        let passwords = passwords();
        let hash = passwords.hash_as_text("x".repeat(73)).await.expect("it is cut");
        for (len, is_right) in [(71, false), (72, true), (80, true)] {
            let verified = passwords.verify("u", hash.clone().into(), 0, &"x".repeat(len)).await;
            assert_eq!(verified, Ok(is_right), "{len}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_correct_password_is_cached_while_it_is_used_and_a_wrong_one_never() {
        let passwords = passwords();
        let hash = hash_of(&passwords, PASSWORD).await;
        let is_cached =
            |password| passwords.verified.contains(&passwords.tag("u", &hash, 1, password));
        assert_eq!(passwords.verify("u", hash.clone(), 1, "wrong").await, Ok(false));
        assert_eq!(passwords.verify("u", hash.clone(), 1, PASSWORD).await, Ok(true));
        for _ in 0..3 {
            assert!(is_cached(PASSWORD) && !is_cached("wrong"));
            tokio::time::advance(CACHE_TTL / 2).await;
        }
        tokio::time::advance(CACHE_TTL / 2).await;
        assert!(!is_cached(PASSWORD));
    }

    #[test]
    fn a_tag_depends_on_key_user_hash_revision_and_password() {
        let passwords = passwords();
        let tag = passwords.tag("u", b"hash", 1, PASSWORD);
        let others = [
            passwords.tag("v", b"hash", 1, PASSWORD),
            passwords.tag("u", b"Hash", 1, PASSWORD),
            passwords.tag("u", b"hash", 2, PASSWORD),
            passwords.tag("u", b"hash", 1, "Secret"),
            passwords.tag("uh", b"ash", 1, PASSWORD),
            self::passwords().tag("u", b"hash", 1, PASSWORD),
        ];
        passwords.verified.add(tag);
        assert!(passwords.verified.contains(&tag));
        assert!(others.iter().all(|other| !passwords.verified.contains(other)));
    }

    #[test]
    fn the_cache_is_bounded() {
        let passwords = passwords();
        for number in 0..CACHE_LIMIT as u64 + 10 {
            passwords.verified.add(passwords.tag("u", b"hash", number, PASSWORD));
        }
        assert_eq!(passwords.verified.lock().len(), CACHE_LIMIT);
    }

    #[test]
    fn invalid_costs_are_replaced_by_the_default() {
        assert_eq!(Passwords::new(3).cost, 10);
        assert_eq!(Passwords::new(32).cost, 10);
        assert_eq!(Passwords::new(1 << 40).cost, 10);
        assert_eq!(Passwords::new(31).cost, 31);
    }
}

//! Hashing of plaintext passwords, which etcd before 3.5 wrote into the log.

use bcrypt::Version;
use bytes::Bytes;
use sha1::{Digest as _, Sha1};

use crate::EntryId;
use crate::members::Membership;

/// The default cost of Go's bcrypt.
const COST: u32 = 10;

/// The maximum length of a password for bcrypt.
const MAX_PASSWORD_BYTES: usize = 72;

/// A bcrypt salt.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PasswordSalt(pub(crate) [u8; 16]);

impl PasswordSalt {
    /// Derives the salt for a password in a log entry from the position of the entry and the ids of
    /// the members. It is therefore the same on all members, but differs between entries and
    /// between clusters. (In etcd each member generates a random salt, so that the stored hashes
    /// differ.)
    pub(crate) fn for_entry(entry: EntryId, members: &Membership) -> Self {
        let mut digest = Sha1::new();
        digest.update(b"password in the clear");
        digest.update(entry.index.to_be_bytes());
        digest.update(entry.term.to_be_bytes());
        for member in members.members() {
            digest.update(member.id.0.to_be_bytes());
        }
        let digest = digest.finalize();
        Self(std::array::from_fn(|place| digest.get(place).copied().unwrap_or_default()))
    }
}

/// Returns the bcrypt hash of a password, or `None` if it is too long. Go's bcrypt rejects such
/// passwords as well.
pub(super) fn bcrypt_hash(password: &str, salt: PasswordSalt) -> Option<Bytes> {
    let password = pintle_proto::byte_text::to_field(password);
    if password.len() > MAX_PASSWORD_BYTES {
        return None;
    }
    let parts = bcrypt::hash_with_salt(password, COST, salt.0).ok()?;
    Some(parts.format_for_version(Version::TwoA).into())
}

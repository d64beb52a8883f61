//! The random prefix of a simple token.
//!
//! As in etcd, the member that proposes an authentication generates `<prefix>`, and applying the
//! log entry appends its index: `<prefix>.<index>`.

use super::passwords::random_bytes;

const ALPHABET: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
const PREFIX_LEN: usize = 16;

/// Returns a random prefix of [`PREFIX_LEN`] letters, which nobody can guess.
pub(super) fn new_prefix() -> String {
    let mut prefix = String::with_capacity(PREFIX_LEN);
    while prefix.len() < PREFIX_LEN {
        let random = random_bytes::<32>();
        // 208 is the largest multiple of 52 in a byte: bytes above it would favour some letters.
        let unbiased = random.iter().filter(|byte| **byte < 208);
        prefix.extend(unbiased.map(|byte| char::from(ALPHABET[usize::from(*byte % 52)])));
        prefix.truncate(PREFIX_LEN);
    }
    prefix
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_has_sixteen_letters_and_is_new_each_time() {
        let (one, other) = (new_prefix(), new_prefix());
        assert_eq!(one.len(), 16);
        assert!(one.bytes().all(|letter| letter.is_ascii_alphabetic()));
        assert_ne!(one, other);
    }
}

//! The bytes of an object: its content, compressed, optionally encrypted, and tied to its name.
//!
//! ```text
//! "PINTLEBK" | format | 0 |                 zstd frames          | SHA-256
//! "PINTLEBK" | format | 1 | key id | salt | the same, by AES-GCM | SHA-256
//! ```
//!
//! The SHA-256 is of the name and all bytes before it, so damage is found without a key.

use aws_lc_rs::aead::{Aad, Nonce};
use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::keys::ID_BYTES;
use crate::{Error, Keys};

const MAGIC: &[u8] = b"PINTLEBK";
/// The format that is written. Objects of all earlier ones are read too.
const FORMAT: u8 = 3;
const PLAIN: u8 = 0;
const ENCRYPTED: u8 = 1;
const SALT_BYTES: usize = 32;
const DIGEST_BYTES: usize = 32;
/// The most memory that is reserved for the size that a frame declares.
const MAX_RESERVED_BYTES: u64 = 32 << 20;
/// Higher levels save a few percent, for several times the CPU time.
const COMPRESSION_LEVEL: i32 = 1;

/// Returns a zstd frame. Several of them in a row stand for their contents in a row.
pub(crate) fn compress(content: &[u8]) -> Vec<u8> {
    let compressed = zstd::bulk::compress(content, COMPRESSION_LEVEL);
    compressed.expect("the buffer has the size of the worst case")
}

/// Returns the object with this name and these frames.
pub(crate) fn seal(keys: &Keys, name: &str, mut body: Vec<u8>) -> Bytes {
    let mut head = [MAGIC, &[FORMAT]].concat();
    match keys.first() {
        None => head.push(PLAIN),
        Some(key) => {
            let mut salt = [0; SALT_BYTES];
            aws_lc_rs::rand::fill(&mut salt).expect("the system has random numbers");
            head.extend([&[ENCRYPTED][..], &key.id(), &salt].concat());
            let sealed = key.derive(&salt).seal_in_place_append_tag(nonce(), aad(name), &mut body);
            sealed.expect("an object is shorter than the limit of AES-GCM");
        }
    }
    body.splice(..0, head);
    let digest = digest(name, &body);
    body.extend(digest);
    body.into()
}

/// Returns the content of an object.
pub(crate) fn open(keys: &Keys, name: &str, object: &[u8]) -> Result<Bytes, Error> {
    let damaged = |problem| Error::damaged(&name, problem);
    let (signed, expected) = object.split_at(object.len().saturating_sub(DIGEST_BYTES));
    let Some(&[format, kind, ref body @ ..]) = signed.strip_prefix(MAGIC) else {
        return Err(damaged("it does not begin like an object of a backup"));
    };
    if digest(name, signed) != expected {
        return Err(damaged("it is cut off, changed or renamed"));
    }
    if !(1..=FORMAT).contains(&format) || kind > ENCRYPTED {
        return Err(Error::NewerFormat { name: name.to_owned(), format });
    }
    let decompress = |frame: &[u8]| {
        // A buffer that has to grow needs its memory twice.
        let declared = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(0);
        let mut content = Vec::with_capacity(declared.min(MAX_RESERVED_BYTES) as usize);
        let decoded = zstd::stream::copy_decode(frame, &mut content);
        decoded.map(|()| Bytes::from(content)).map_err(|_| damaged("it cannot be decompressed"))
    };
    if kind == PLAIN {
        return decompress(body);
    }
    let split = body.split_at_checked(ID_BYTES + SALT_BYTES);
    let (head, sealed) = split.ok_or_else(|| damaged("it has no salt"))?;
    let (id, salt) = head.split_at(ID_BYTES);
    let key = keys.find(id).ok_or_else(|| Error::UnknownKey(name.to_owned()))?;
    let mut sealed = sealed.to_vec();
    let frame = key.derive(salt).open_in_place(nonce(), aad(name), &mut sealed);
    decompress(frame.map_err(|_| damaged("it cannot be decrypted"))?)
}

/// Returns the nonce of all objects, each of which has a key of its own.
fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; 12])
}

fn aad(name: &str) -> Aad<&[u8]> {
    Aad::from(name.as_bytes())
}

fn digest(name: &str, bytes: &[u8]) -> [u8; DIGEST_BYTES] {
    Sha256::new_with_prefix(name).chain_update(bytes).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_of_an_object_or_its_name_is_noticed() {
        let key = |digit: &str| Keys::parse(digit.repeat(64).as_bytes()).unwrap();
        let both = Keys::parse(format!("{}\n{}", "2".repeat(64), "1".repeat(64)).as_bytes());
        for keys in [Keys::default(), key("1")] {
            let object = seal(&keys, "name", [compress(b"a "), compress(b"secret")].concat());
            assert_eq!(open(both.as_ref().unwrap(), "name", &object).unwrap(), &b"a secret"[..]);
            let is_readable = object.windows(6).any(|bytes| bytes == b"secret");
            assert_eq!(is_readable, keys.first().is_none());
            assert_eq!(open(&key("2"), "name", &object).is_ok(), is_readable);
            assert!(open(&keys, "other", &object).unwrap_err().bad_object().is_some());
            for at in 0..object.len() {
                let mut changed = object.to_vec();
                changed[at] ^= 1;
                for bytes in [&changed[..], &object[..at]] {
                    assert_eq!(open(&keys, "name", bytes).unwrap_err().bad_object(), Some("name"));
                }
            }
        }
    }
}

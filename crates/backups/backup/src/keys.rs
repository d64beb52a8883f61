//! The keys of `--backup-key-file`.

use std::fmt;
use std::path::{Path, PathBuf};

use aws_lc_rs::aead::{AES_256_GCM, LessSafeKey, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use data_encoding::HEXLOWER_PERMISSIVE;
use pintle_goformat::FileText;
use sha2::{Digest as _, Sha256};

const KEY_BYTES: usize = 32;
pub(crate) const ID_BYTES: usize = 8;

/// A secret from which the key of each object is derived.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Key([u8; KEY_BYTES]);

/// The keys of a file. The first one encrypts, all decrypt; without any, nothing is encrypted.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys(Vec<Key>);

impl fmt::Debug for Keys {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} keys", self.0.len())
    }
}

/// A key file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("--backup-key-file {}: {problem}", .path.display())]
pub struct KeyFileError {
    path: PathBuf,
    problem: KeysError,
}

/// The reason why a key file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KeysError {
    #[error(transparent)]
    Read(std::io::Error),
    #[error("line {0} is not 64 hexadecimal digits; `openssl rand -hex 32` makes a key")]
    InvalidLine(usize),
    #[error("it has no key; `openssl rand -hex 32` makes a key")]
    Empty,
}

impl Keys {
    /// Reads a key file; an empty path gives no keys. An error has no part of the content.
    pub fn read(path: &Path) -> Result<Self, KeyFileError> {
        if path.as_os_str().is_empty() {
            return Ok(Self::default());
        }
        let bytes = std::fs::read(path).map_err(KeysError::Read);
        let keys = bytes.and_then(|bytes| Self::parse(&bytes));
        keys.map_err(|problem| KeyFileError { path: path.to_owned(), problem })
    }

    /// Parses lines of 64 hexadecimal digits. Empty lines and those after `#` are skipped.
    pub fn parse(bytes: &[u8]) -> Result<Self, KeysError> {
        let text = FileText::decode(bytes).text.replace("\r\n", "\n");
        let lines = (1..).zip(text.split(['\n', '\r']).map(str::trim));
        let lines = lines.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
        let keys =
            lines.map(|(number, line)| Key::parse(line).ok_or(KeysError::InvalidLine(number)));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        if keys.is_empty() { Err(KeysError::Empty) } else { Ok(Self(keys)) }
    }

    /// Returns whether these keys can read what the others encrypt.
    pub fn can_read_after(&self, earlier: &Self) -> bool {
        earlier.first().is_none_or(|key| self.0.contains(key))
    }

    pub(crate) fn first(&self) -> Option<&Key> {
        self.0.first()
    }

    pub(crate) fn find(&self, id: &[u8]) -> Option<&Key> {
        self.0.iter().find(|key| key.id() == id)
    }
}

impl Key {
    fn parse(line: &str) -> Option<Self> {
        HEXLOWER_PERMISSIVE.decode(line.as_bytes()).ok()?.try_into().ok().map(Self)
    }

    /// Returns a number that tells a wrong key from a damaged object, and nothing of the key.
    pub(crate) fn id(&self) -> [u8; ID_BYTES] {
        let digest = Sha256::new_with_prefix(b"pintle backup key id").chain_update(self.0);
        *digest.finalize().first_chunk().expect("a SHA-256 is longer than an id")
    }

    /// Returns the key of the object with this salt, which must be used for no other.
    pub(crate) fn derive(&self, salt: &[u8]) -> LessSafeKey {
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let key = secret.expand(&[b"pintle backup object"], &AES_256_GCM);
        LessSafeKey::new(UnboundKey::from(key.expect("HKDF can give 32 bytes")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_file_is_read_as_editors_save_it() {
        let (one, other) = ("0aF1".repeat(16), "b".repeat(64));
        let text = format!("# new\r\n {one}\t\r\n\r\n{other}");
        let utf16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        let files: [Vec<u8>; 3] =
            [format!("\u{feff}{text}").into(), text.replace("\r\n", "\r").into(), utf16];
        for file in files {
            let keys = Keys::parse(&file).unwrap();
            assert!(keys.0.len() == 2 && keys.0[0].0[..2] == [0x0a, 0xf1]);
        }
        for (file, problem) in [
            (String::new(), "it has no key"),
            (format!("{one}\n{other}b"), "line 2 is not 64"),
            (one.replace('F', "G"), "line 1 is not 64"),
        ] {
            assert!(Keys::parse(file.as_bytes()).unwrap_err().to_string().starts_with(problem));
        }
    }
}

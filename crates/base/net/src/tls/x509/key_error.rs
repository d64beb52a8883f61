//! The errors of files with keys.

/// The reason why a file has no usable key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The text says what the file has instead.
    #[error("{0}")]
    Missing(String),
    #[error(
        "the RSA key has more than two primes, which pintle does not support; create another key \
         and a certificate for it"
    )]
    TooManyPrimes,
    #[error(
        "the private key is encrypted; write a plain one with: openssl pkey -in FILE -out NEW_FILE"
    )]
    Encrypted,
    #[error(
        "the private key cannot be read; it must be an RSA key, an Ed25519 key, or an ECDSA key \
         that names its curve, as PKCS #1, PKCS #8 or SEC 1"
    )]
    InvalidPrivateKey,
    #[error("its block {label} is no valid public key")]
    InvalidPublicKey { label: String },
    #[error("it is {key}; replace it by one of 2048 to 8192 bits")]
    UnsupportedSize { key: String },
}

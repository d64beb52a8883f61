//! Public keys, and which of them the cryptography library supports.

use std::fmt;
use std::ops::RangeInclusive;

use aws_lc_rs::signature::{self, ParsedPublicKey};

use super::KeyError;
use super::der::{Der, INTEGER, NULL, SEQUENCE};
use super::{Certificate, PemFile, Refusal};

// Object identifiers of key types, without tag and length.
pub(super) const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1, 1];
pub(super) const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1];
pub(super) const ED25519: &[u8] = &[0x2b, 101, 112];
const X25519: &[u8] = &[0x2b, 101, 110];
const DSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x38, 4, 1];

/// The sizes of RSA keys with which the library does everything.
pub(super) const RSA_BITS: RangeInclusive<usize> = 2048..=8192;
/// The shortest RSA key that Go uses.
pub(super) const MIN_GO_RSA_BITS: usize = 1024;

/// The elliptic curves that Go knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::tls) enum Curve {
    P224,
    P256,
    P384,
    P521,
}

impl Curve {
    /// Parses the parameters of a key, which must be the name of a curve.
    pub(super) fn parse(parameters: &[u8]) -> Option<Curve> {
        let oid = Der(parameters).oid()?;
        [Self::P224, Self::P256, Self::P384, Self::P521].into_iter().find(|it| it.oid() == oid)
    }

    pub(super) fn oid(self) -> &'static [u8] {
        match self {
            Self::P224 => &[0x2b, 0x81, 0x04, 0, 33],
            Self::P256 => &[0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7],
            Self::P384 => &[0x2b, 0x81, 0x04, 0, 34],
            Self::P521 => &[0x2b, 0x81, 0x04, 0, 35],
        }
    }

    pub(super) fn bits(self) -> usize {
        match self {
            Self::P224 => 224,
            Self::P256 => 256,
            Self::P384 => 384,
            Self::P521 => 521,
        }
    }

    /// Returns whether these bytes are an uncompressed point on the curve.
    fn has_point(self, point: &[u8]) -> bool {
        let is_uncompressed =
            point.starts_with(&[4]) && point.len() == 1 + 2 * self.bits().div_ceil(8);
        let algorithm = match self {
            // Such a key is never used.
            Self::P224 => return is_uncompressed,
            Self::P256 => &signature::ECDSA_P256_SHA256_ASN1,
            Self::P384 => &signature::ECDSA_P384_SHA384_ASN1,
            Self::P521 => &signature::ECDSA_P521_SHA512_ASN1,
        };
        is_uncompressed && ParsedPublicKey::new(algorithm, point).is_ok()
    }
}

/// The key of a certificate.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::tls) enum PublicKey {
    /// The modulus has no leading zeros.
    Rsa {
        modulus: Vec<u8>,
        exponent: i64,
    },
    Ecdsa {
        curve: Curve,
        point: Vec<u8>,
    },
    Ed25519(Vec<u8>),
    /// A type with which Go verifies no signature, such as DSA, Ed448 or RSA-PSS.
    Other,
}

impl PublicKey {
    /// Parses a `SubjectPublicKeyInfo`.
    pub(in crate::tls) fn parse(encoded: &[u8]) -> Result<PublicKey, Refusal> {
        let malformed = Refusal::Malformed("public key");
        let (oid, parameters, key) = split_key_info(encoded).ok_or(malformed.clone())?;
        let has_32_bytes = parameters.is_empty() && key.len() == 32;
        let parsed = match oid {
            RSA => Self::rsa(key).filter(|_| parameters == NULL),
            ECDSA => {
                let text = "unsupported elliptic curve: use P-256, P-384 or P-521, by its name";
                let curve = Curve::parse(parameters).ok_or(Refusal::Invalid(text.to_owned()))?;
                curve.has_point(key).then(|| Self::Ecdsa { curve, point: key.to_vec() })
            }
            ED25519 => has_32_bytes.then(|| Self::Ed25519(key.to_vec())),
            X25519 => has_32_bytes.then_some(Self::Other),
            DSA => check_dsa(parameters, key).map(|()| Self::Other),
            _ => Some(Self::Other),
        };
        parsed.ok_or(malformed)
    }

    fn rsa(key: &[u8]) -> Option<PublicKey> {
        let mut numbers = Der(key).read(SEQUENCE)?;
        let (modulus, exponent) = (positive(&mut numbers)?.to_vec(), numbers.number(INTEGER)?);
        (exponent > 0).then_some(Self::Rsa { modulus, exponent })
    }

    /// Returns the size of an RSA key.
    pub(super) fn rsa_bits(&self) -> Option<usize> {
        let Self::Rsa { modulus, .. } = self else { return None };
        Some(modulus.len() * 8 - modulus.first()?.leading_zeros() as usize)
    }

    /// Returns whether the library verifies what authorities usually sign with such a key.
    pub(in crate::tls) fn verifies_usual_signatures(&self) -> bool {
        let sizes = MIN_GO_RSA_BITS..=*RSA_BITS.end();
        !matches!(self, Self::Other | Self::Ecdsa { curve: Curve::P224, .. })
            && self.rsa_bits().is_none_or(|bits| sizes.contains(&bits))
    }

    /// Returns whether Go can use the key, but the library cannot, or not for all signatures.
    fn is_unsupported(&self) -> bool {
        let has_other_size = |bits| bits >= MIN_GO_RSA_BITS && !RSA_BITS.contains(&bits);
        matches!(self, Self::Ecdsa { curve: Curve::P224, .. })
            || self.rsa_bits().is_some_and(has_other_size)
    }
}

impl fmt::Display for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rsa { .. } => write!(f, "an RSA key of {} bits", self.rsa_bits().unwrap_or(0)),
            Self::Ecdsa { curve, .. } => write!(f, "an ECDSA key on the curve P-{}", curve.bits()),
            Self::Ed25519(_) => f.write_str("an Ed25519 key"),
            Self::Other => f.write_str("a key of an unknown type"),
        }
    }
}

impl Certificate {
    /// Checks that the key can be used in a TLS handshake. Such a key can be used for everything.
    pub(in crate::tls) fn check_key(&self) -> Result<(), Refusal> {
        let is_too_short = self.key.rsa_bits().is_some_and(|bits| bits < MIN_GO_RSA_BITS);
        if self.key.is_unsupported() || is_too_short || self.key == PublicKey::Other {
            return Err(self.key_refusal());
        }
        Ok(())
    }

    /// Returns the refusal for a key that cannot be used.
    pub(super) fn key_refusal(&self) -> Refusal {
        let text = format!(
            "{} has {}, which pintle does not support; replace it by one with an RSA key of 2048 \
             to 8192 bits, an ECDSA key on P-256, P-384 or P-521, or an Ed25519 key",
            self.title(),
            self.key
        );
        if self.key.is_unsupported() { Refusal::Unsupported(text) } else { Refusal::Invalid(text) }
    }
}

/// Returns the key in the first block of a PEM file, which may be a certificate. The result is a
/// `SubjectPublicKeyInfo`, or PKCS #1 if the block has that form.
pub fn read_public_key(file: &[u8]) -> Result<Vec<u8>, KeyError> {
    let pem = PemFile::parse(file);
    let block = pem.blocks.first().ok_or_else(|| KeyError::Missing(pem.lacks("public key")))?;
    let der = Certificate::parse(&block.der).map_or_else(|_| block.der.clone(), |it| it.key_info);
    let key = PublicKey::parse(&der).ok().or_else(|| PublicKey::rsa(&der));
    let key = key.ok_or_else(|| KeyError::InvalidPublicKey { label: block.label.clone() })?;
    match key.rsa_bits().is_some_and(|bits| !RSA_BITS.contains(&bits)) {
        true => Err(KeyError::UnsupportedSize { key: key.to_string() }),
        false => Ok(der),
    }
}

/// Returns the type, the parameters and the key of a `SubjectPublicKeyInfo`.
fn split_key_info(encoded: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let mut fields = Der(encoded).read(SEQUENCE)?;
    let (oid, parameters) = fields.algorithm()?;
    let (key, unused_bits) = fields.bits()?;
    // All valid keys consist of whole bytes.
    Some((oid, parameters, if unused_bits == 0 { key } else { &[] }))
}

fn positive<'a>(numbers: &mut Der<'a>) -> Option<&'a [u8]> {
    numbers.unsigned().filter(|number| !number.is_empty())
}

fn check_dsa(parameters: &[u8], key: &[u8]) -> Option<()> {
    let mut numbers = Der(parameters).read(SEQUENCE)?;
    for _ in 0..3 {
        positive(&mut numbers)?;
    }
    positive(&mut Der(key)).map(drop)
}

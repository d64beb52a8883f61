//! Signatures of certificates and of TLS handshakes.

use aws_lc_rs::signature::{
    self as library, EcdsaVerificationAlgorithm, RsaParameters, RsaPublicKeyComponents,
    UnparsedPublicKey,
};
use rustls::SignatureScheme;

use super::der::{Der, INTEGER, NULL, SEQUENCE, constructed, oid_text};
use super::public_key::{Curve, ED25519, MIN_GO_RSA_BITS, PublicKey, RSA_BITS};
use super::{Certificate, Refusal};

// The beginnings of object identifiers, which one more number completes.
const PKCS1_FAMILY: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
const ECDSA_SHA2_FAMILY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3];
const ECDSA_FAMILY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4];
const HASH_FAMILY: &[u8] = &[0x60, 0x86, 0x48, 1, 0x65, 3, 4, 2];

/// The signature schemes for handshakes, the preferred one first.
pub(in crate::tls) const HANDSHAKE_SCHEMES: [SignatureScheme; 10] = [
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ECDSA_NISTP521_SHA512,
    SignatureScheme::ED25519,
    SignatureScheme::RSA_PSS_SHA256,
    SignatureScheme::RSA_PSS_SHA384,
    SignatureScheme::RSA_PSS_SHA512,
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::RSA_PKCS1_SHA384,
    SignatureScheme::RSA_PKCS1_SHA512,
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hash {
    Sha256,
    Sha384,
    Sha512,
}

/// The algorithm of a signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SignatureAlgorithm {
    RsaPkcs1(Hash),
    /// With a salt of the length of the hash.
    RsaPss(Hash),
    Ecdsa(Hash),
    Ed25519,
    /// One that Go refuses, with its name. A trusted certificate may have it, since its own
    /// signature is not checked.
    Refused(String),
}

impl SignatureAlgorithm {
    /// Parses an `AlgorithmIdentifier`.
    pub(super) fn parse(encoded: &[u8]) -> Option<SignatureAlgorithm> {
        let (oid, parameters) = Der(encoded).algorithm()?;
        let refused = |name: &str| Self::Refused(name.to_owned());
        Some(match oid.split_last()? {
            (11, PKCS1_FAMILY) => Self::RsaPkcs1(Hash::Sha256),
            (12, PKCS1_FAMILY) => Self::RsaPkcs1(Hash::Sha384),
            (13, PKCS1_FAMILY) => Self::RsaPkcs1(Hash::Sha512),
            (10, PKCS1_FAMILY) => match pss_hash(parameters) {
                Some(hash) => Self::RsaPss(hash),
                None => refused("RSA-PSS whose salt and mask do not match the hash"),
            },
            (2, ECDSA_SHA2_FAMILY) => Self::Ecdsa(Hash::Sha256),
            (3, ECDSA_SHA2_FAMILY) => Self::Ecdsa(Hash::Sha384),
            (4, ECDSA_SHA2_FAMILY) => Self::Ecdsa(Hash::Sha512),
            (4, PKCS1_FAMILY) => refused("MD5"),
            (5, PKCS1_FAMILY) | (1, ECDSA_FAMILY) => refused("SHA-1"),
            _ if oid == ED25519 && parameters.is_empty() => Self::Ed25519,
            _ => Self::Refused(oid_text(oid)),
        })
    }
}

/// Returns the hash of RSA-PSS, if the mask uses the same one and the salt has its length.
fn pss_hash(parameters: &[u8]) -> Option<Hash> {
    let mut fields = Der(parameters).read(SEQUENCE)?;
    let (hash, hash_len) = hash_algorithm(fields.read(constructed(0))?)?;
    let (mask, mask_hash) = fields.read(constructed(1))?.algorithm()?;
    let salt_len = fields.read(constructed(2))?.number(INTEGER)?;
    let trailer = fields.optional(constructed(3), |it, tag| it.read(tag)?.number(INTEGER))?;
    let is_mgf1 = mask.strip_prefix(PKCS1_FAMILY) == Some(&[8]);
    let is_consistent = hash_algorithm(Der(mask_hash))?.0 == hash && salt_len == hash_len;
    (is_mgf1 && is_consistent && trailer.unwrap_or(1) == 1).then_some(hash)
}

/// Parses the identifier of a hash. Returns the hash and its length in bytes.
fn hash_algorithm(mut encoded: Der<'_>) -> Option<(Hash, i64)> {
    let (oid, [] | NULL) = encoded.algorithm()? else { return None };
    match oid.strip_prefix(HASH_FAMILY)? {
        [1] => Some((Hash::Sha256, 32)),
        [2] => Some((Hash::Sha384, 48)),
        [3] => Some((Hash::Sha512, 64)),
        _ => None,
    }
}

/// Checks that the key of `issuer` has signed `cert`.
pub(super) fn verify_issuer(cert: &Certificate, issuer: &Certificate) -> Result<(), Refusal> {
    if let SignatureAlgorithm::Refused(name) = &cert.algorithm {
        return Err(Refusal::Invalid(format!(
            "cannot verify signature: {} is signed with {name}, which is insecure or unknown; \
             issue it again with SHA-256",
            cert.title()
        )));
    }
    match verify(&issuer.key, &cert.algorithm, &cert.signed, &cert.signature) {
        Some(true) => Ok(()),
        // The usual cause is another authority with the same name.
        Some(false) => Err(Refusal::UnknownAuthority),
        None => Err(issuer.key_refusal()),
    }
}

/// Returns whether the other side of a handshake has signed a message with this key.
pub(in crate::tls) fn verify_handshake(
    key: &PublicKey,
    scheme: SignatureScheme,
    is_tls13: bool,
    message: &[u8],
    signature: &[u8],
) -> bool {
    use SignatureAlgorithm::{Ecdsa, Ed25519, RsaPkcs1, RsaPss};
    // TLS 1.3 has no PKCS #1 signatures, and ties each hash to one curve.
    let allows = |wanted: Curve| {
        !is_tls13 || matches!(key, PublicKey::Ecdsa { curve, .. } if *curve == wanted)
    };
    let algorithm = match scheme {
        SignatureScheme::ECDSA_NISTP256_SHA256 if allows(Curve::P256) => Ecdsa(Hash::Sha256),
        SignatureScheme::ECDSA_NISTP384_SHA384 if allows(Curve::P384) => Ecdsa(Hash::Sha384),
        SignatureScheme::ECDSA_NISTP521_SHA512 if allows(Curve::P521) => Ecdsa(Hash::Sha512),
        SignatureScheme::ED25519 => Ed25519,
        SignatureScheme::RSA_PSS_SHA256 => RsaPss(Hash::Sha256),
        SignatureScheme::RSA_PSS_SHA384 => RsaPss(Hash::Sha384),
        SignatureScheme::RSA_PSS_SHA512 => RsaPss(Hash::Sha512),
        SignatureScheme::RSA_PKCS1_SHA256 if !is_tls13 => RsaPkcs1(Hash::Sha256),
        SignatureScheme::RSA_PKCS1_SHA384 if !is_tls13 => RsaPkcs1(Hash::Sha384),
        SignatureScheme::RSA_PKCS1_SHA512 if !is_tls13 => RsaPkcs1(Hash::Sha512),
        _ => return false,
    };
    verify(key, &algorithm, message, signature) == Some(true)
}

/// Returns whether a signature is valid, or `None` if the library cannot tell with this key.
fn verify(
    key: &PublicKey,
    algorithm: &SignatureAlgorithm,
    message: &[u8],
    signature: &[u8],
) -> Option<bool> {
    use SignatureAlgorithm::{Ecdsa, Ed25519, RsaPkcs1, RsaPss};
    let result = match (key, algorithm) {
        (PublicKey::Rsa { modulus, exponent }, RsaPkcs1(_) | RsaPss(_)) => {
            // The library allows larger exponents than Go.
            let Ok(exponent @ 3..) = i32::try_from(*exponent) else { return Some(false) };
            let bytes = exponent.to_be_bytes();
            let e = &bytes[exponent.leading_zeros() as usize / 8..];
            let key_parts = RsaPublicKeyComponents { n: modulus.as_slice(), e };
            key_parts.verify(rsa_algorithm(algorithm, key.rsa_bits()?)?, message, signature)
        }
        (PublicKey::Ecdsa { curve, point }, Ecdsa(hash)) => {
            UnparsedPublicKey::new(ecdsa_algorithm(*curve, *hash)?, point)
                .verify(message, signature)
        }
        (PublicKey::Ed25519(key), Ed25519) => {
            UnparsedPublicKey::new(&library::ED25519, key).verify(message, signature)
        }
        (PublicKey::Other, _) => return None,
        _ => return Some(false),
    };
    Some(result.is_ok())
}

fn rsa_algorithm(algorithm: &SignatureAlgorithm, bits: usize) -> Option<&'static RsaParameters> {
    use SignatureAlgorithm::{RsaPkcs1, RsaPss};
    if !(MIN_GO_RSA_BITS..=*RSA_BITS.end()).contains(&bits) {
        return None;
    }
    Some(match algorithm {
        RsaPkcs1(Hash::Sha256) => &library::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
        RsaPkcs1(Hash::Sha512) => &library::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
        _ if !RSA_BITS.contains(&bits) => return None,
        RsaPkcs1(Hash::Sha384) => &library::RSA_PKCS1_2048_8192_SHA384,
        RsaPss(Hash::Sha256) => &library::RSA_PSS_2048_8192_SHA256,
        RsaPss(Hash::Sha384) => &library::RSA_PSS_2048_8192_SHA384,
        RsaPss(Hash::Sha512) => &library::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

fn ecdsa_algorithm(curve: Curve, hash: Hash) -> Option<&'static EcdsaVerificationAlgorithm> {
    Some(match (curve, hash) {
        (Curve::P224, _) => return None,
        (Curve::P256, Hash::Sha256) => &library::ECDSA_P256_SHA256_ASN1,
        (Curve::P256, Hash::Sha384) => &library::ECDSA_P256_SHA384_ASN1,
        (Curve::P256, Hash::Sha512) => &library::ECDSA_P256_SHA512_ASN1,
        (Curve::P384, Hash::Sha256) => &library::ECDSA_P384_SHA256_ASN1,
        (Curve::P384, Hash::Sha384) => &library::ECDSA_P384_SHA384_ASN1,
        (Curve::P384, Hash::Sha512) => &library::ECDSA_P384_SHA512_ASN1,
        (Curve::P521, Hash::Sha256) => &library::ECDSA_P521_SHA256_ASN1,
        (Curve::P521, Hash::Sha384) => &library::ECDSA_P521_SHA384_ASN1,
        (Curve::P521, Hash::Sha512) => &library::ECDSA_P521_SHA512_ASN1,
    })
}

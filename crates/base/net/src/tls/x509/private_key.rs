//! Files with private keys. As in Go, the content decides between PKCS #1, PKCS #8 and SEC 1, not
//! the label of the PEM block.
//!
//! ECDSA and Ed25519 keys are encoded again with only the parts that Go reads, so that the
//! cryptography library cannot refuse them for the other parts.

use rustls::pki_types::PrivateKeyDer;

use super::KeyError;
use super::PemFile;
use super::der::{Der, INTEGER, OCTET_STRING, OID, SEQUENCE, constructed};
use super::public_key::{Curve, ECDSA, ED25519, RSA};

/// Returns the first private key of a PEM file: PKCS #1 for RSA, otherwise PKCS #8.
pub fn read_private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, KeyError> {
    let pem = PemFile::parse(file);
    let is_key = |label: &str| label == "PRIVATE KEY" || label.ends_with(" PRIVATE KEY");
    let block = pem.blocks.iter().find(|block| is_key(&block.label));
    let block = block.ok_or_else(|| KeyError::Missing(pem.lacks("private key")))?;
    let is_encrypted = block.has_headers || block.label.starts_with("ENCRYPTED ");
    match parse(&block.der) {
        Some(PrivateKeyDer::Pkcs1(key)) if has_more_primes(key.secret_pkcs1_der()) => {
            Err(KeyError::TooManyPrimes)
        }
        Some(key) => Ok(key),
        None if is_encrypted => Err(KeyError::Encrypted),
        None => Err(KeyError::InvalidPrivateKey),
    }
}

fn parse(der: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let mut fields = Der(der).read(SEQUENCE)?;
    fields.number(INTEGER)?;
    if fields.has(INTEGER) {
        return rsa(der);
    }
    if fields.has(OCTET_STRING) {
        return ecdsa(der, None);
    }
    let (oid, parameters) = fields.algorithm()?;
    let mut key = fields.read(OCTET_STRING)?;
    match oid {
        RSA => rsa(key.0),
        ECDSA if Der(parameters).has(OID) => ecdsa(key.0, Some(Curve::parse(parameters)?)),
        ECDSA => ecdsa(key.0, None),
        ED25519 if parameters.is_empty() => {
            let seed = key.read(OCTET_STRING).filter(|seed| seed.0.len() == 32)?;
            pkcs8(&encode(OID, ED25519)?, &encode(OCTET_STRING, seed.0)?)
        }
        _ => None,
    }
}

fn rsa(der: &[u8]) -> Option<PrivateKeyDer<'static>> {
    (Der(der).encoded()? == der).then(|| PrivateKeyDer::Pkcs1(der.to_vec().into()))
}

fn has_more_primes(pkcs1: &[u8]) -> bool {
    Der(pkcs1).read(SEQUENCE).and_then(|mut fields| fields.number(INTEGER)) == Some(1)
}

/// Converts a key from SEC 1. `curve` is the one that PKCS #8 has named around it.
fn ecdsa(der: &[u8], curve: Option<Curve>) -> Option<PrivateKeyDer<'static>> {
    let mut fields = Der(der).read(SEQUENCE)?;
    fields.number(INTEGER).filter(|version| *version == 1)?;
    let mut scalar = fields.read(OCTET_STRING)?.0;
    let curve = curve.or_else(|| Curve::parse(fields.read(constructed(0))?.0))?;
    // Some programs leave out leading zeros, and others add one.
    while let [0, rest @ ..] = scalar {
        scalar = rest;
    }
    let zeros = vec![0; curve.bits().div_ceil(8).checked_sub(scalar.len())?];
    let scalar = encode(OCTET_STRING, &[&zeros, scalar].concat())?;
    let key = encode(SEQUENCE, &[encode(INTEGER, &[1])?, scalar].concat())?;
    pkcs8(&[encode(OID, ECDSA)?, encode(OID, curve.oid())?].concat(), &key)
}

fn pkcs8(algorithm: &[u8], key: &[u8]) -> Option<PrivateKeyDer<'static>> {
    let fields = [encode(INTEGER, &[0])?, encode(SEQUENCE, algorithm)?, encode(OCTET_STRING, key)?];
    Some(PrivateKeyDer::Pkcs8(encode(SEQUENCE, &fields.concat())?.into()))
}

/// Encodes a value of less than 128 bytes, which suffices for a key on P-521.
fn encode(tag: u8, content: &[u8]) -> Option<Vec<u8>> {
    let len = u8::try_from(content.len()).ok().filter(|len| *len < 0x80)?;
    Some([&[tag, len], content].concat())
}

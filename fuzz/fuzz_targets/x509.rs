//! Parses and verifies the certificates that the other side of a TLS handshake presents.
//!
//! The input is a row of certificates in DER: the leaf, its possible issuers, and a trusted one.
//! They are verified as they are, and again with valid signatures, which a fuzzer cannot guess.
#![no_main]
#![allow(dead_code, unused_imports, reason = "only a part of the included files is used")]

use std::sync::LazyLock;

use aws_lc_rs::signature::Ed25519KeyPair;
use der::{Der, SEQUENCE, constructed};
use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};

#[path = "../../crates/base/net/src/tls/x509/der.rs"]
mod der;
#[path = "../../crates/base/net/src/percent_encoding.rs"]
mod percent_encoding;
#[path = "../../crates/base/net/src/url.rs"]
mod url;

const BIT_STRING: u8 = 3;
/// The encoded identifier of the signature algorithm Ed25519.
const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
static KEY: LazyLock<Ed25519KeyPair> =
    LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[1; 32]).expect("any seed is valid"));

// The verifier is only visible within a module of this name.
#[path = "../../crates/base/net/src/tls"]
mod tls {
    mod x509;

    use aws_lc_rs::signature::KeyPair as _;
    use x509::{Certificate, Chain, HANDSHAKE_SCHEMES, PemFile, PublicKey, Usage};

    use super::{KEY, sign_again};

    pub(super) fn read_as_file(data: &[u8]) {
        let _ = PemFile::parse(data).lacks("certificate");
        let _ = (x509::read_private_key(data), x509::read_public_key(data));
    }

    pub(super) fn verify(certs: &[&[u8]]) -> Option<()> {
        let (chain, trusted) = parse(certs)?;
        let leaf = &chain.leaf;
        for host in ["127.0.0.1", "[::1]", "a.store.test", &leaf.common_name] {
            let _ = chain.check_host(host);
        }
        let scheme = HANDSHAKE_SCHEMES[leaf.der.len() % HANDSHAKE_SCHEMES.len()];
        let _ = x509::verify_handshake(&leaf.key, scheme, false, b"message", &leaf.serial);
        let _ = chain.verify(&[trusted], Usage::Server, leaf.not_before);

        let signed: Vec<_> = certs.iter().map(|cert| sign_again(cert)).collect::<Option<_>>()?;
        let (mut chain, mut trusted) = parse(&signed).expect("only the signatures have changed");
        for issuer in chain.others.iter_mut().chain([&mut trusted]) {
            issuer.key = PublicKey::Ed25519(KEY.public_key().as_ref().to_vec());
        }
        check_verdict(&chain, [trusted]);
        Some(())
    }

    fn parse(certs: &[impl AsRef<[u8]>]) -> Option<(Chain, Certificate)> {
        let [leaf, others @ .., trusted] = certs else { return None };
        let chain = Chain::parse(leaf.as_ref(), others).ok()?;
        Some((chain, Certificate::parse(trusted.as_ref()).ok()?))
    }

    /// Checks that an accepted chain depends on the dates and on the key of the authority.
    fn check_verdict(chain: &Chain, mut trusted: [Certificate; 1]) {
        let now = chain.leaf.not_before;
        if chain.verify(&trusted, Usage::Client, now).is_err() {
            return;
        }
        assert!((trusted[0].not_before..=trusted[0].not_after).contains(&now));
        assert!(chain.verify(&trusted, Usage::Client, chain.leaf.not_after + 1).is_err());
        if trusted[0].der != chain.leaf.der {
            assert!(trusted[0].may_sign(true));
            trusted[0].key = PublicKey::Ed25519(vec![9; 32]);
            assert!(chain.verify(&trusted, Usage::Client, now).is_err());
        }
    }
}

/// Encodes an element of DER.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let len = content.len().to_be_bytes();
    let len = &len[content.len().leading_zeros() as usize / 8..];
    match content.len() {
        short @ 0..128 => [&[tag, short as u8], content].concat(),
        _ => [&[tag, 0x80 | len.len() as u8], len, content].concat(),
    }
}

/// Returns a certificate with a signature of `KEY`.
fn sign_again(cert: &[u8]) -> Option<Vec<u8>> {
    let mut fields = Der(cert).read(SEQUENCE)?.read(SEQUENCE)?;
    let version = if fields.has(constructed(0)) { fields.encoded()? } else { &[] };
    let (serial, _algorithm) = (fields.encoded()?, fields.encoded()?);
    let signed = element(SEQUENCE, &[version, serial, ED25519, fields.0].concat());
    let signature = element(BIT_STRING, &[&[0], KEY.sign(&signed).as_ref()].concat());
    Some(element(SEQUENCE, &[&signed, ED25519, &signature].concat()))
}

/// Changes the element that has the byte `at`, at most `depth` levels down, and corrects the
/// lengths around it. Otherwise, nearly every insertion would fail at the outermost length.
fn mutate(data: &[u8], at: usize, depth: u32) -> Vec<u8> {
    let (mut rest, mut start) = (Der(data), 0);
    while let Some((tag, Der(content))) = rest.any().filter(|_| depth > 0) {
        let end = data.len() - rest.0.len();
        if at < end {
            let content = mutate(content, at.saturating_sub(end - content.len()), depth - 1);
            return [&data[..start], &element(tag, &content), rest.0].concat();
        }
        start = end;
    }
    let mut changed = [data, &[0; 64]].concat();
    let len = fuzzer_mutate(&mut changed, data.len(), data.len() + 64);
    changed.truncate(len);
    changed
}

fuzz_mutator!(|data: &mut [u8], size: usize, max_size: usize, seed: u32| {
    let changed = mutate(&data[..size], (seed / 16) as usize % size.max(1), seed % 16);
    let len = changed.len().min(max_size);
    data[..len].copy_from_slice(&changed[..len]);
    len
});

fuzz_target!(|data: &[u8]| {
    match Der(data).all(Der::encoded) {
        Some(certs) => _ = tls::verify(&certs),
        None => tls::read_as_file(data),
    }
});

//! The groups for the key exchange.
//!
//! A server of rustls ranks P-384 above X25519 and P-256, whichever key the client has sent. Most
//! clients without ML-KEM, such as Java's, would need a second round trip and a slower curve, which
//! they do not need with etcd. So a server offers P-384 only to the clients that prefer it.

use std::sync::Arc;

use rustls::NamedGroup;
use rustls::crypto::aws_lc_rs::kx_group;
use rustls::crypto::{CryptoProvider, SupportedKxGroup};

use super::odd_server_name::find_extension;

/// The groups in Go's order. A client sends keys for the first two.
pub(super) static GROUPS: [&dyn SupportedKxGroup; 4] =
    [kx_group::X25519MLKEM768, kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];

/// The type of the extension that lists a client's groups, in the order of its preference.
const SUPPORTED_GROUPS: [u8; 2] = [0, 10];

/// Returns whether a ClientHello names P-384 before X25519 and P-256.
pub(super) fn prefers_p384(hello: &[u8]) -> bool {
    let Some((_, [_, _, list @ ..])) = find_extension(hello, SUPPORTED_GROUPS) else {
        return false;
    };
    let curves = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];
    let mut groups = list.as_chunks().0.iter().map(|it| NamedGroup::from(u16::from_be_bytes(*it)));
    groups.find(|group| curves.contains(group)) == Some(NamedGroup::secp384r1)
}

pub(super) fn without_p384(provider: &CryptoProvider) -> Arc<CryptoProvider> {
    let mut provider = provider.clone();
    provider.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    Arc::new(provider)
}

//! The keys that sign and verify tokens, for each `sign-method`.

use aws_lc_rs::hmac;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self as library, EcdsaKeyPair, EcdsaSigningAlgorithm, Ed25519KeyPair, KeyPair as _,
    ParsedPublicKey, RsaKeyPair, RsaSignatureEncoding, VerificationAlgorithm,
};

use super::JwtOptions;
use crate::auth::AuthError;

/// The keys of a member.
pub(super) enum Keys {
    Secret(Box<hmac::Key>),
    /// Without a private key, tokens can only be verified.
    Pair(Option<PrivateKey>, ParsedPublicKey),
}

pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static RsaSignatureEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

/// The way in which a private key signs.
#[derive(Clone, Copy)]
enum Signing {
    Rsa(&'static RsaSignatureEncoding),
    Ecdsa(&'static EcdsaSigningAlgorithm),
    Ed25519,
}

impl Keys {
    /// Parses the keys. A private key is sufficient.
    pub(super) fn new(options: &JwtOptions) -> Result<Keys, AuthError> {
        let JwtOptions { sign_method: method, public_key, private_key, .. } = options;
        if let Some(algorithm) = hmac_algorithm(method) {
            return match private_key.is_empty() {
                true => Err(AuthError::MissingKey),
                false => Ok(Keys::Secret(Box::new(hmac::Key::new(algorithm, private_key)))),
            };
        }
        let Some((signing, verification)) = pair_algorithms(method) else {
            let error = "auth: invalid auth signature method";
            tracing::error!("sign-method" = method, error, "problem loading JWT options");
            return Err(AuthError::Options);
        };
        let invalid = |name, reason: &str| AuthError::Key(format!("invalid key: {name}: {reason}"));
        let unfit = |name| invalid(name, &format!("{method} needs {}", key_type(method)));
        let mut private = None;
        if !private_key.is_empty() {
            let key = pintle_net::read_private_key(private_key)
                .map_err(|it| invalid("priv-key", &it.to_string()))?;
            private = Some(signing.parse(key.secret_der()).ok_or_else(|| unfit("priv-key"))?);
        }
        let public = match &private {
            _ if !public_key.is_empty() => pintle_net::read_public_key(public_key)
                .map_err(|it| invalid("pub-key", &it.to_string()))?,
            Some(private) => private.public_key().to_vec(),
            None => return Err(AuthError::MissingKey),
        };
        let public = ParsedPublicKey::new(verification, public).map_err(|_| unfit("pub-key"))?;
        let keys = Keys::Pair(private, public);
        match keys.sign(b"") {
            Some(signature) if !keys.verify(b"", &signature) => Err(AuthError::KeyMismatch),
            _ => Ok(keys),
        }
    }

    /// Returns the signature of a message, or `None` if there is no private key that signs.
    pub(super) fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        Some(match self {
            Keys::Secret(key) => hmac::sign(key, message).as_ref().to_vec(),
            Keys::Pair(private, _) => match private.as_ref()? {
                PrivateKey::Rsa(key, encoding) => {
                    let mut signature = vec![0; key.public_modulus_len()];
                    key.sign(*encoding, &random, message, &mut signature).ok()?;
                    signature
                }
                PrivateKey::Ecdsa(key) => key.sign(&random, message).ok()?.as_ref().to_vec(),
                PrivateKey::Ed25519(key) => key.try_sign(message).ok()?.as_ref().to_vec(),
            },
        })
    }

    pub(super) fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Keys::Secret(key) => hmac::verify(key, message, signature).is_ok(),
            Keys::Pair(_, public) => public.verify_sig(message, signature).is_ok(),
        }
    }
}

impl Signing {
    /// Parses a key from [`pintle_net::read_private_key`].
    fn parse(self, der: &[u8]) -> Option<PrivateKey> {
        Some(match self {
            Self::Rsa(encoding) => PrivateKey::Rsa(RsaKeyPair::from_der(der).ok()?, encoding),
            Self::Ecdsa(curve) => PrivateKey::Ecdsa(EcdsaKeyPair::from_pkcs8(curve, der).ok()?),
            Self::Ed25519 => PrivateKey::Ed25519(Ed25519KeyPair::from_pkcs8(der).ok()?),
        })
    }
}

impl PrivateKey {
    fn public_key(&self) -> &[u8] {
        match self {
            Self::Rsa(key, _) => key.public_key().as_ref(),
            Self::Ecdsa(key) => key.public_key().as_ref(),
            Self::Ed25519(key) => key.public_key().as_ref(),
        }
    }
}

fn hmac_algorithm(method: &str) -> Option<hmac::Algorithm> {
    match method {
        "HS256" => Some(hmac::HMAC_SHA256),
        "HS384" => Some(hmac::HMAC_SHA384),
        "HS512" => Some(hmac::HMAC_SHA512),
        _ => None,
    }
}

fn pair_algorithms(method: &str) -> Option<(Signing, &'static dyn VerificationAlgorithm)> {
    use Signing::{Ecdsa, Ed25519, Rsa};
    Some(match method {
        "RS256" => (Rsa(&library::RSA_PKCS1_SHA256), &library::RSA_PKCS1_2048_8192_SHA256),
        "RS384" => (Rsa(&library::RSA_PKCS1_SHA384), &library::RSA_PKCS1_2048_8192_SHA384),
        "RS512" => (Rsa(&library::RSA_PKCS1_SHA512), &library::RSA_PKCS1_2048_8192_SHA512),
        "PS256" => (Rsa(&library::RSA_PSS_SHA256), &library::RSA_PSS_2048_8192_SHA256),
        "PS384" => (Rsa(&library::RSA_PSS_SHA384), &library::RSA_PSS_2048_8192_SHA384),
        "PS512" => (Rsa(&library::RSA_PSS_SHA512), &library::RSA_PSS_2048_8192_SHA512),
        "ES256" => {
            (Ecdsa(&library::ECDSA_P256_SHA256_FIXED_SIGNING), &library::ECDSA_P256_SHA256_FIXED)
        }
        "ES384" => {
            (Ecdsa(&library::ECDSA_P384_SHA384_FIXED_SIGNING), &library::ECDSA_P384_SHA384_FIXED)
        }
        "ES512" => {
            (Ecdsa(&library::ECDSA_P521_SHA512_FIXED_SIGNING), &library::ECDSA_P521_SHA512_FIXED)
        }
        "EdDSA" => (Ed25519, &library::ED25519),
        _ => return None,
    })
}

/// Returns the words for the key that a method with a key pair needs.
fn key_type(method: &str) -> &'static str {
    match method {
        "ES256" => "an ECDSA key on P-256",
        "ES384" => "an ECDSA key on P-384",
        "ES512" => "an ECDSA key on P-521",
        "EdDSA" => "an Ed25519 key",
        _ => "an RSA key of 2048 to 8192 bits",
    }
}

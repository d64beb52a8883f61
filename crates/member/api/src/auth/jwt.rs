//! JSON web tokens. They contain the user name, the auth revision and an expiry, so members store
//! nothing about them. Any change of users or roles invalidates all tokens issued before.

mod keys;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use pintle_env::Unpoisoned as _;
use pintle_node::AuthInfo;
use serde_json::{Value, json};

use self::keys::Keys;
use super::{AuthError, TokenOptions};
use crate::error;
use crate::status::Status;

/// The size of the tokens whose signatures are remembered. When it is reached, all are
/// forgotten.
const MAX_VERIFIED_BYTES: usize = 1 << 20;

/// Options of `--auth-token=jwt,...`.
#[derive(Debug, Clone)]
pub struct JwtOptions {
    /// `sign-method`.
    pub sign_method: String,
    /// Contents of the file `pub-key`.
    pub public_key: Vec<u8>,
    /// Contents of the file `priv-key`.
    pub private_key: Vec<u8>,
    /// `ttl`.
    pub ttl: Duration,
}

impl TokenOptions {
    /// Checks the method and the keys of JSON web tokens, as a start does.
    pub fn check(&self) -> Result<(), AuthError> {
        let TokenOptions::Jwt(options) = self else { return Ok(()) };
        Keys::new(options).map(drop)
    }
}

/// Signs and verifies tokens. A token has three parts in base64, joined by dots: the header, the
/// claims, and the signature of the first two.
pub(super) struct Jwt {
    method: String,
    keys: Keys,
    ttl: Duration,
    verified: Mutex<VerifiedTokens>,
}

/// The claims of the tokens with a valid signature. Their times are checked at each call.
#[derive(Default)]
struct VerifiedTokens {
    claims: HashMap<Box<str>, Arc<Value>>,
    bytes: usize,
}

impl std::fmt::Debug for Jwt {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Jwt").field("method", &self.method).finish_non_exhaustive()
    }
}

impl Jwt {
    pub(super) fn new(options: JwtOptions) -> Result<Self, AuthError> {
        let (keys, verified) = (Keys::new(&options)?, Mutex::default());
        Ok(Self { keys, method: options.sign_method, ttl: options.ttl, verified })
    }

    /// Returns a token for the user. `now` is the time since 1970.
    pub(super) fn sign(
        &self,
        username: &str,
        revision: u64,
        now: Duration,
    ) -> Result<String, Status> {
        let expires = (now + self.ttl).as_secs();
        let claims = json!({ "username": username, "revision": revision, "exp": expires });
        self.encode(&self.method, &claims).ok_or(error::VERIFY_ONLY)
    }

    fn encode(&self, method: &str, claims: &Value) -> Option<String> {
        let header = BASE64.encode(json!({ "alg": method, "typ": "JWT" }).to_string());
        let signed = format!("{header}.{}", BASE64.encode(claims.to_string()));
        let signature = BASE64.encode(self.keys.sign(signed.as_bytes())?);
        Some(format!("{signed}.{signature}"))
    }

    /// Returns the claims of a token. Nothing in it is parsed before its signature is verified, and
    /// the header has no say in how that is done.
    fn decode(&self, token: &str) -> Result<Value, &'static str> {
        const MALFORMED: &str = "token is malformed";
        let (signed, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        let (header, claims) = signed.split_once('.').ok_or(MALFORMED)?;
        let bytes = |part| BASE64.decode(part).map_err(|_| MALFORMED);
        if !self.keys.verify(signed.as_bytes(), &bytes(signature)?) {
            return Err("token signature is invalid");
        }
        let json = |part| serde_json::from_slice::<Value>(&bytes(part)?).map_err(|_| MALFORMED);
        if json(header)?.get("alg").and_then(Value::as_str) != Some(&self.method) {
            return Err("invalid signing method");
        }
        json(claims)
    }

    /// Like [`Jwt::decode`], but remembers the claims: a signature costs more than most calls.
    fn decode_once(&self, token: &str) -> Result<Arc<Value>, &'static str> {
        let verified = || self.verified.lock().unpoisoned();
        if let Some(claims) = verified().claims.get(token) {
            return Ok(Arc::clone(claims));
        }
        let (claims, mut verified) = (Arc::new(self.decode(token)?), verified());
        if verified.bytes + token.len() > MAX_VERIFIED_BYTES {
            *verified = VerifiedTokens::default();
        }
        verified.bytes += token.len();
        verified.claims.insert(token.into(), Arc::clone(&claims));
        Ok(claims)
    }

    /// Returns the user of a valid token. `now` is the time since 1970.
    pub(super) fn verify(&self, token: &str, now: Duration) -> Option<AuthInfo> {
        let log = |error: &&str| tracing::warn!(error, "failed to parse a JWT token");
        let claims = self.decode_once(token).inspect_err(log).ok()?;
        // As in etcd, the times are optional and have no leeway.
        let now = now.as_secs_f64();
        if !(check_time_claim(&claims, "exp", |expires| now < expires)?
            && check_time_claim(&claims, "nbf", |not_before| now >= not_before)?)
        {
            tracing::warn!(
                error = "token is not valid at this time",
                "failed to parse a JWT token"
            );
            return None;
        }
        let username = claims.get("username")?.as_str()?.into();
        // Go decodes JSON numbers as float64.
        let revision = claims.get("revision")?.as_f64()? as u64;
        Some(AuthInfo { username, revision })
    }
}

/// Returns whether an optional time claim is valid; `None` if it is not a number.
fn check_time_claim(claims: &Value, name: &str, is_valid: impl Fn(f64) -> bool) -> Option<bool> {
    match claims.get(name) {
        None => Some(true),
        Some(time) => time.as_f64().map(is_valid),
    }
}

#[cfg(test)]
mod tests;

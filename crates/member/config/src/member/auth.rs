//! `--auth-token` and related options. Errors are logged in detail and returned as etcd's short
//! text.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_api::{AuthError, JwtOptions, TokenOptions};
use pintle_goformat::GoDuration;

use crate::options::Settings;

/// Lifetime of simple tokens if `--auth-token-ttl` is 0.
const DEFAULT_SIMPLE_TTL: Duration = Duration::from_secs(300);
/// Lifetime of JWTs if no `ttl` is given.
const DEFAULT_JWT_TTL: Duration = Duration::from_secs(300);

/// Options of client authentication.
#[derive(Debug, Clone)]
pub struct Auth {
    pub token: String,
    pub token_ttl: Duration,
    pub bcrypt_cost: u64,
    pub client_cert_auth: bool,
}

impl Auth {
    pub fn new(settings: &Settings) -> Self {
        let token_ttl = Duration::from_secs(settings.uint("auth-token-ttl"));
        Self {
            token: settings.text("auth-token"),
            token_ttl: super::non_zero_or(token_ttl, DEFAULT_SIMPLE_TTL),
            bcrypt_cost: settings.uint("bcrypt-cost"),
            client_cert_auth: settings.flag("client-cert-auth"),
        }
    }

    /// Returns the lifetime of simple tokens, or `None` if tokens are of another type.
    pub fn simple_token_ttl(&self) -> Option<Duration> {
        (self.kind() == "simple").then_some(self.token_ttl)
    }

    fn kind(&self) -> &str {
        self.token.split(',').next().unwrap_or_default()
    }

    /// Parses the token type and its options, and reads the key files.
    pub fn token_options(&self) -> Result<TokenOptions, AuthError> {
        let options = self.parse_options()?;
        match self.kind() {
            "simple" => Ok(TokenOptions::Simple),
            "" => Ok(TokenOptions::Disabled),
            "jwt" => match jwt_options(&options) {
                Ok(options) => Ok(TokenOptions::Jwt(options)),
                Err(error) => {
                    tracing::error!(error, "problem loading JWT options");
                    Err(AuthError::Options)
                }
            },
            unknown => {
                let error = AuthError::Options;
                tracing::warn!("type" = unknown, %error, "unknown token type");
                Err(error)
            }
        }
    }

    fn parse_options(&self) -> Result<BTreeMap<&str, &str>, AuthError> {
        let invalid = || {
            tracing::error!(option = self.token, "invalid token option");
            AuthError::Options
        };
        let mut options = BTreeMap::new();
        for option in self.token.split(',').skip(1) {
            let pair = option.split_once('=').filter(|(_, value)| !value.contains('='));
            let (name, value) = pair.ok_or_else(invalid)?;
            if options.insert(name, value).is_some() {
                return Err(invalid());
            }
        }
        Ok(options)
    }
}

fn jwt_options(options: &BTreeMap<&str, &str>) -> Result<JwtOptions, String> {
    let known = ["sign-method", "pub-key", "priv-key", "ttl"];
    let unknown: Vec<_> = options.keys().filter(|name| !known.contains(name)).copied().collect();
    let value = |name: &str| options.get(name).copied().filter(|value| !value.is_empty());
    let ttl = match value("ttl") {
        Some(text) => GoDuration::parse(text).map_err(|error| error.to_string())?.to_std(),
        None => DEFAULT_JWT_TTL,
    };
    let read = |name: &str| match value(name) {
        Some(path) => std::fs::read(path).map_err(|error| format!("open {path}: {error}")),
        None => Ok(Vec::new()),
    };
    let (public_key, private_key) = (read("pub-key")?, read("priv-key")?);
    if !unknown.is_empty() {
        tracing::warn!(keys = unknown.join(","), "unknown JWT options");
    }
    let sign_method = options.get("sign-method").copied().unwrap_or_default().to_owned();
    Ok(JwtOptions { sign_method, public_key, private_key, ttl })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn auth(token: &str) -> Auth {
        let (token_ttl, bcrypt_cost) = (DEFAULT_SIMPLE_TTL, 10);
        Auth { token: token.to_owned(), token_ttl, bcrypt_cost, client_cert_auth: false }
    }

    #[test]
    fn refuses_the_auth_tokens_that_etcd_refuses() {
        for bad in [
            "none",
            "simple,a",
            "simple,a=b=c",
            "simple,a=b,a=c",
            "jwt,sign-method=HS256,ttl=x",
            "jwt,sign-method=HS256,priv-key=/nowhere/at/all",
        ] {
            assert_eq!(auth(bad).token_options().err(), Some(AuthError::Options), "{bad}");
        }
        assert!(matches!(auth("simple,a=b").token_options(), Ok(TokenOptions::Simple)));
        assert!(matches!(auth("").token_options(), Ok(TokenOptions::Disabled)));
        let Ok(TokenOptions::Jwt(options)) =
            auth("jwt,sign-method=HS256,ttl=1m30s").token_options()
        else {
            panic!("this is fine")
        };
        assert_eq!((options.sign_method.as_str(), options.ttl.as_secs()), ("HS256", 90));
    }

    #[test]
    fn only_simple_tokens_have_a_ttl_here() {
        assert_eq!(auth("simple").simple_token_ttl(), Some(DEFAULT_SIMPLE_TTL));
        assert_eq!(auth("jwt,sign-method=HS256").simple_token_ttl(), None);
        assert_eq!(auth("").simple_token_ttl(), None);
    }
}

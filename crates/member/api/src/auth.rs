//! Authentication and authorization of client calls.
//!
//! ```text
//!   rpc table ─> Authorizer::authorize ─ access_rule: admin? user? ─> handler
//!                                                                        │
//!     reads: read barrier, permit (authenticate, check permission), read, check_auth_revision
//!     writes: propose with the user in the entry's header; apply checks the permission ('state')
//! ```
//!
//! Invariants:
//!
//! * A call that [`access_rule`] does not list requires the role `root`.
//! * The permission of a read is checked against the state after its read barrier. The read fails
//!   if users or roles were changed before it was done.
//! * While auth is disabled, tokens are not checked.

mod identify;
mod jwt;
mod passwords;
mod rules;
mod simple_token;
mod watch_permission;

use std::sync::Arc;

use bytes::Bytes;
use data_encoding::HEXLOWER;
use pintle_node::{AuthInfo, Error, Node, Rejected, RequiredPermission};
use pintle_proto::etcdserverpb::{InternalRaftRequest, RequestHeader};
use pintle_state::Reply;
use sha2::{Digest as _, Sha256};

use crate::rpc::{Caller, Credentials};
use crate::status::Status;
use crate::{error, trace};

use identify::JwtUsers;
use jwt::Jwt;
pub use jwt::JwtOptions;
pub(crate) use passwords::Passwords;
use rules::{AccessRule, access_rule};
pub(crate) use watch_permission::{StreamLogin, WatchPermission};

/// Issues tokens and authenticates callers.
#[derive(Debug)]
pub struct Auth {
    tokens: TokenKind,
    pub(crate) passwords: Passwords,
    /// `--client-cert-auth`: a caller without a token is the common name of its verified
    /// certificate.
    pub(crate) client_cert_auth: bool,
}

/// `--auth-token`.
#[derive(Debug)]
pub enum TokenOptions {
    /// Random tokens, which every member keeps in memory.
    Simple,
    /// Signed tokens, which contain the user name.
    Jwt(JwtOptions),
    /// No tokens: only client certificates authenticate.
    Disabled,
}

#[derive(Debug)]
enum TokenKind {
    Simple,
    Jwt(Box<Jwt>),
    Disabled,
}

/// Invalid token options. The texts are etcd's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AuthError {
    /// Invalid options; the details were logged.
    #[error("auth: invalid auth options")]
    Options,
    /// No key to sign or verify with.
    #[error("auth: missing key data")]
    MissingKey,
    /// The public key does not belong to the private key.
    #[error("auth: public and private keys don't match")]
    KeyMismatch,
    /// A key that cannot be parsed.
    #[error("{0}")]
    Key(String),
}

impl Auth {
    /// Validates the options and parses the keys.
    pub fn new(
        tokens: TokenOptions,
        bcrypt_cost: u64,
        client_cert_auth: bool,
    ) -> Result<Self, AuthError> {
        let tokens = match tokens {
            TokenOptions::Simple => {
                tracing::warn!("simple token is not cryptographically signed");
                TokenKind::Simple
            }
            TokenOptions::Jwt(options) => TokenKind::Jwt(Box::new(Jwt::new(options)?)),
            TokenOptions::Disabled => TokenKind::Disabled,
        };
        Ok(Self { tokens, passwords: Passwords::new(bcrypt_cost), client_cert_auth })
    }

    /// Returns the random prefix of a simple token, or an empty string for other kinds of tokens.
    pub(crate) fn new_token_prefix(&self) -> String {
        match self.tokens {
            TokenKind::Simple => simple_token::new_prefix(),
            TokenKind::Jwt(_) | TokenKind::Disabled => String::new(),
        }
    }

    /// Returns the token of a user whose password was checked at this auth revision. `simple_token`
    /// is the one that applying the log entry made of the prefix.
    pub(crate) fn issue_token(
        &self,
        node: &Node,
        username: &str,
        revision: u64,
        simple_token: String,
    ) -> Result<String, Status> {
        match &self.tokens {
            TokenKind::Simple => Ok(simple_token),
            TokenKind::Jwt(jwt) => jwt.sign(username, revision, node.wall_clock()),
            TokenKind::Disabled => Err(error::AUTH_FAILED),
        }
    }

    async fn user_of_token(&self, node: &Node, token: &str) -> Option<AuthInfo> {
        match &self.tokens {
            TokenKind::Simple => node.auth().user_of_token(token).await,
            TokenKind::Jwt(jwt) => jwt.verify(token, node.wall_clock()),
            TokenKind::Disabled => None,
        }
    }

    /// Returns the caller's user: `None` without a token and without a certificate that counts.
    async fn authenticate(
        &self,
        node: &Node,
        credentials: &Credentials,
    ) -> Result<Option<AuthInfo>, Error> {
        if let Some(token) = token_text(credentials) {
            let user = self.user_of_token(node, token).await;
            if user.is_none() {
                tracing::warn!(
                    "token-fingerprint" = token_fingerprint(token),
                    "invalid auth token"
                );
            }
            return user.ok_or(Error::InvalidAuthToken).map(Some);
        }
        let name = credentials.common_name.as_ref();
        let Some(name) = name.filter(|_| self.client_cert_auth) else { return Ok(None) };
        if credentials.by_gateway {
            tracing::warn!(
                "common-name" = &**name,
                "ignoring common name in gRPC-gateway proxy request"
            );
            return Ok(None);
        }
        Ok(Some(AuthInfo { username: name.clone(), revision: node.auth().store().revision() }))
    }
}

/// Returns the caller's token without its scheme; empty if it is not UTF-8.
fn token_text(credentials: &Credentials) -> Option<&str> {
    let token = credentials.token.as_ref().or(credentials.authorization.as_ref())?;
    let text = std::str::from_utf8(token).unwrap_or_default();
    Some(text.trim_prefix("Bearer "))
}

/// Returns the first six bytes of the token's SHA-256 in hexadecimal, which is safe to log.
fn token_fingerprint(token: &str) -> String {
    HEXLOWER.encode(&Sha256::digest(token)[..6])
}

/// Checks callers against the users and roles of a member.
pub(crate) struct Authorizer {
    node: Node,
    auth: Arc<Auth>,
    jwt_users: JwtUsers,
}

impl Authorizer {
    pub(crate) fn new(node: Node, auth: Arc<Auth>) -> Self {
        Self { node, auth, jwt_users: JwtUsers::new() }
    }

    /// Applies the [`AccessRule`] of a call before its handler runs.
    pub(crate) async fn authorize(
        &self,
        caller: &Caller,
        service: &str,
        method: &str,
    ) -> Result<(), Status> {
        if !self.node.auth().is_enabled() {
            return Ok(());
        }
        match access_rule(service, method) {
            AccessRule::Anyone | AccessRule::CheckedByHandler => Ok(()),
            AccessRule::AnyUser => self.require_user(caller).await,
            AccessRule::Admin => self.require_admin(caller).await,
        }
    }

    /// Returns the caller's user name. `None` while auth is disabled or if authentication fails.
    pub(crate) async fn username_of(&self, caller: &Caller) -> Option<Arc<str>> {
        if !self.node.auth().is_enabled() {
            return None;
        }
        let user = self.auth.authenticate(&self.node, &caller.credentials).await.ok().flatten();
        user.map(|user| user.username)
    }

    /// Refuses callers without a user.
    pub(crate) async fn require_user(&self, caller: &Caller) -> Result<(), Status> {
        if !self.node.auth().is_enabled() {
            return Ok(());
        }
        let user = self.auth.authenticate(&self.node, &caller.credentials).await?;
        if user.is_some() { Ok(()) } else { Err(error::USER_EMPTY) }
    }

    /// Refuses callers without the role `root`.
    pub(crate) async fn require_admin(&self, caller: &Caller) -> Result<(), Status> {
        Ok(self.permit(caller, RequiredPermission::Admin).await.map(drop)?)
    }

    /// Refuses callers without the required permission in the applied state. Returns the user, or
    /// `None` while auth is disabled.
    pub(crate) async fn permit(
        &self,
        caller: &Caller,
        required: RequiredPermission<'_>,
    ) -> Result<Option<AuthInfo>, Error> {
        if !self.node.auth().is_enabled() {
            return Ok(None);
        }
        let user =
            self.auth.authenticate(&self.node, &caller.credentials).await?.unwrap_or_default();
        self.node.auth().permit(&user, required)?;
        Ok(Some(user))
    }

    /// Refuses a token, forwarded by another member, whose user may not change the membership.
    pub(crate) async fn require_admin_token(&self, token: Option<Bytes>) -> Result<(), Error> {
        let credentials = Credentials { authorization: token, ..Credentials::default() };
        let caller = Caller { credentials, ..Caller::default() };
        self.permit(&caller, RequiredPermission::Admin).await.map(drop)
    }

    /// Like [`Authorizer::permit`], but refuses callers without a user in any case.
    pub(crate) async fn permit_authenticated(
        &self,
        caller: &Caller,
        required: RequiredPermission<'_>,
    ) -> Result<Option<AuthInfo>, Error> {
        let user = self.permit(caller, required).await?;
        match user {
            Some(user) if user == AuthInfo::default() => Err(Rejected::UserEmpty.into()),
            user => Ok(user),
        }
    }

    /// Refuses the result of a permitted read if users or roles were changed since
    /// [`Authorizer::permit`].
    pub(crate) fn check_auth_revision(&self, permitted: Option<AuthInfo>) -> Result<(), Status> {
        match permitted {
            Some(user)
                if user.revision != 0 && user.revision != self.node.auth().store().revision() =>
            {
                Err(error::AUTH_OLD_REVISION)
            }
            _ => Ok(()),
        }
    }

    /// Proposes a request with the caller's user. Its permission is checked when it is applied.
    ///
    /// The request is on the heap, because each nested future would keep two copies of it.
    pub(crate) async fn propose(
        &self,
        caller: &Caller,
        mut request: Arc<InternalRaftRequest>,
    ) -> Result<(Reply, i64), Error> {
        if self.node.auth().is_enabled()
            && let Some(user) = self.auth.authenticate(&self.node, &caller.credentials).await?
        {
            Arc::make_mut(&mut request).header = Some(RequestHeader {
                username: user.username.to_string(),
                auth_revision: user.revision,
                ..RequestHeader::default()
            });
        }
        if caller.require_leader && !self.node.status().has_leader() {
            Box::pin(self.node.status().require_leader()).await?;
        }
        let Some(span) = &caller.span else { return self.node.propose(request).await };
        span.event("Send raft proposal", Vec::new());
        let outcome = self.node.propose(request).await;
        match &outcome {
            // A rejected request was applied, too.
            Ok(_) | Err(Error::Rejected(_)) => span.event("Receive raft result", Vec::new()),
            Err(failure) => {
                let text = failure.to_string();
                span.event("exception", vec![trace::text("exception.message", text.as_bytes())]);
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::TestMember;

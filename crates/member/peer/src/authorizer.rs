//! Authorization of requests that other members forward for a user.

use std::pin::Pin;

use bytes::Bytes;

/// The future result of an authorization.
pub type AuthorizationFuture = Pin<Box<dyn Future<Output = Result<(), pintle_node::Error>> + Send>>;

/// Checks the permissions of users whose requests arrive at a peer URL. This crate does not
/// interpret tokens.
pub trait Authorizer: Send + Sync + 'static {
    /// Returns an error if the token's user may not change the members.
    fn authorize_admin(&self, token: Option<Bytes>) -> AuthorizationFuture;
}

//! The settings with which any member of a cluster is reached as one user.

use crate::{Channel, ChannelOptions, ClusterClient, DialOptions, Error, User};

/// Makes clients for single members, such as those in a member list.
#[derive(Debug, Clone)]
pub struct Connector {
    /// The options of gRPC, with the endpoints that are known at first.
    pub options: ChannelOptions,
    /// The TLS options for HTTP/1.1.
    pub http_tls: DialOptions,
    /// The user to authenticate as.
    pub user: Option<User>,
    /// A token, which is used instead of a user.
    pub token: Option<String>,
}

impl Connector {
    /// Returns a client for one endpoint, which connects at its first call. A learner refuses
    /// logins, so its client gets the token from the endpoints that are known at first.
    pub fn client_at(&self, endpoint: &str) -> Result<ClusterClient, Error> {
        let endpoints = vec![endpoint.to_owned()];
        let channel = Channel::new(ChannelOptions { endpoints, ..self.options.clone() })?;
        let client = ClusterClient::new(channel, self.user.clone(), self.token.as_deref())?;
        match self.user {
            Some(_) => Ok(client.with_login_channel(Channel::new(self.options.clone())?)),
            None => Ok(client),
        }
    }
}

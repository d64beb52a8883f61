//! The identity of a client, by which load is shared, limited and shown.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use crate::rpc::Caller;

/// The identity of a client. Many connections may have the same one: those of one user, and those
/// from one machine or through one proxy. Cloning allocates nothing.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum ClientId {
    /// An authenticated user.
    User(Arc<str>),
    /// The common name of a verified client certificate.
    Certificate(Arc<str>),
    Address(IpAddr),
    /// An anonymous client on a unix socket or within this process.
    Local,
}

impl ClientId {
    /// Returns the identity that the caller's connection gives. `Authorizer::client_of` also
    /// knows users.
    pub(crate) fn of_connection(caller: &Caller) -> Self {
        match (&caller.credentials.common_name, caller.remote) {
            (Some(name), _) if !name.is_empty() => Self::Certificate(Arc::clone(name)),
            (_, Some(remote)) => Self::Address(remote.ip().to_canonical()),
            (_, None) => Self::Local,
        }
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => write!(f, "user:{name}"),
            Self::Certificate(name) => write!(f, "cert:{name}"),
            Self::Address(address) => address.fmt(f),
            Self::Local => f.write_str("local"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(remote: Option<&str>, common_name: Option<&str>) -> String {
        let remote = remote.map(|remote| remote.parse().expect("the address is valid"));
        let mut caller = Caller { remote, ..Caller::default() };
        caller.credentials.common_name = common_name.map(Arc::from);
        ClientId::of_connection(&caller).to_string()
    }

    #[test]
    fn a_connection_is_identified_by_its_certificate_or_else_its_address() {
        assert_eq!(client(Some("10.0.0.1:5"), Some("web")), "cert:web");
        assert_eq!(client(Some("10.0.0.1:5"), Some("")), "10.0.0.1");
        assert_eq!(client(Some("[::ffff:10.0.0.1]:6"), None), "10.0.0.1");
        assert_eq!(client(None, None), "local");
    }
}

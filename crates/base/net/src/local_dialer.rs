//! Connections to a server in the same process.

use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::{fmt, io};

use crate::Stream;

/// Connects without an address, so nobody else can use it.
#[derive(Clone)]
pub struct LocalDialer(Arc<dyn Fn(UnixStream) + Send + Sync>);

impl LocalDialer {
    /// `serve` gets the server's end of each connection, which does not block.
    pub fn new(serve: impl Fn(UnixStream) + Send + Sync + 'static) -> Self {
        Self(Arc::new(serve))
    }

    /// Returns a new connection on the current runtime.
    pub fn connect(&self) -> io::Result<Stream> {
        let (client, server) = tokio::net::UnixStream::pair()?;
        (self.0)(server.into_std()?);
        Ok(Stream::Unix(client))
    }
}

impl fmt::Debug for LocalDialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("LocalDialer").finish_non_exhaustive()
    }
}

//! The server of the peer URLs, over HTTP/1.1.

use std::io;
use std::sync::Arc;

use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use pintle_net::{
    AcceptedStream, BoundSocket, Connection, ConnectionLimit, LocalAddress, Security,
};

use crate::authorizer::Authorizer;
use crate::handlers::handle;
use crate::served_connection::ServedConnection;
use crate::transport::{Shared, Transport};
use crate::write_timeout::WriteTimeoutStream;

/// Serves requests of other members.
pub struct Server {
    shared: Arc<Shared>,
    authorizer: Arc<dyn Authorizer>,
}

impl Server {
    /// Returns a server that runs on the transport's thread and stops with the transport.
    pub fn new(transport: &Transport, authorizer: Arc<dyn Authorizer>) -> Self {
        Self { shared: Arc::clone(&transport.shared), authorizer }
    }

    /// Serves the socket's connections. Returns its address, with the actual port.
    pub fn open(
        &self,
        socket: BoundSocket,
        limit: ConnectionLimit,
        security: Security,
    ) -> io::Result<LocalAddress> {
        let listener = {
            let _entered = self.shared.runtime.enter();
            socket.listen(limit)?
        };
        let address = listener.local_address()?;
        let (shared, authorizer) = (Arc::clone(&self.shared), Arc::clone(&self.authorizer));
        let serve = move |connection| {
            let (shared, authorizer) = (Arc::clone(&shared), Arc::clone(&authorizer));
            tokio::spawn(serve_connection(shared, authorizer, connection, security.clone()));
        };
        let mut stop = self.shared.stop.subscribe();
        let stopped = async move {
            let _ = stop.wait_for(|stop| *stop).await;
        };
        self.shared.runtime.spawn(pintle_net::accept_loop(
            listener,
            stopped,
            || true,
            serve,
            |error| {
                tracing::warn!(%error, "failed to accept a peer's connection");
            },
        ));
        Ok(address)
    }
}

async fn serve_connection(
    shared: Arc<Shared>,
    authorizer: Arc<dyn Authorizer>,
    connection: Connection,
    security: Security,
) {
    let Connection { stream, peer } = connection;
    let Some(AcceptedStream { stream, .. }) = security.secure(stream, peer).await else { return };
    let stream = WriteTimeoutStream::new(stream, shared.identity.write_timeout);
    // Applies to the headers of every request, so it also limits the time between requests.
    let header_timeout = shared.identity.read_timeout;
    let connection = Arc::new(ServedConnection::default());
    let service = {
        let connection = Arc::clone(&connection);
        service_fn(move |request| {
            let (shared, authorizer) = (Arc::clone(&shared), Arc::clone(&authorizer));
            let connection = Arc::clone(&connection);
            async move {
                let response = handle(&shared, &*authorizer, request, connection).await;
                Ok::<_, !>(response)
            }
        })
    };
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(header_timeout);
    let serving = builder.serve_connection(TokioIo::new(stream), service);
    // Errors are logged by the stream writer.
    connection.run(async { _ = serving.await }).await;
}

//! The interface between the gateway and the services behind it.

use super::ErrorFormat;
use crate::host::Host;
use crate::rpc::BoxFuture;
use crate::status::Status;

/// A host whose rpc table is also served as JSON.
pub(crate) trait GatewayHost: Host {
    /// Returns the format of errors, which follows the cluster's version.
    fn error_format(&self) -> ErrorFormat;
    /// Encodes a large reply on a blocking thread, within the host's limit of such threads.
    fn encode_blocking<T: Send + 'static>(
        &self,
        encode: impl FnOnce() -> Result<T, Status> + Send + 'static,
    ) -> BoxFuture<Result<T, Status>>;
}

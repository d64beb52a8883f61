//! The log lines of a failed start.

use pintle_config::MemberConfig;
use pintle_goformat::json_list;

use crate::Error;
use crate::bootstrap::{BootstrapError, DiscoveryFailure};
use crate::error::text_of;

/// Logs a failed start. etcd has one message for all causes that lie in options, files or the
/// cluster, so a field says if the cause is the storage.
pub(crate) fn log_start_failure(error: &Error) {
    match error {
        Error::Internal(_) => tracing::error!(fatal = true, %error, "the member cannot start"),
        _ => tracing::error!(fatal = true, %error, cause = cause(error), "discovery failed"),
    }
}

fn cause(error: &Error) -> Option<&'static str> {
    matches!(error, Error::Storage(_)).then_some("the member cannot use its files or their disk")
}

/// Returns the error for a failed search for the cluster, which also writes to the data directory.
pub(crate) fn bootstrap_error(error: &anyhow::Error) -> Error {
    use std::io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<std::io::Error>());
    match causes.any(|it| matches!(it.kind(), ReadOnlyFilesystem | StorageFull | QuotaExceeded)) {
        true => Error::Storage(text_of(&**error)),
        false => Error::Bootstrap(text_of(&**error)),
    }
}

/// Logs a failed discovery. The messages are etcd's. The last one names the most common cause.
pub(crate) fn log_discovery_failure(config: &MemberConfig, failure: &DiscoveryFailure) {
    let token = config.bootstrap.discovery_token().unwrap_or_default();
    let do_not_reuse = "do not reuse discovery token; generate a new one to bootstrap a cluster";
    let advice: &[&str] = match failure {
        DiscoveryFailure::DuplicateId => {
            tracing::warn!(
                name = config.name,
                "discovery-token" = token,
                error = %failure,
                "member has been registered with discovery service"
            );
            tracing::warn!(
                "data-dir" = config.data_dir.display().to_string(),
                "but could not find valid cluster configuration"
            );
            &[
                "check data dir if previous bootstrap succeeded",
                "or use a new discovery token if previous bootstrap failed",
            ]
        }
        DiscoveryFailure::DuplicateName => {
            tracing::warn!(
                "discovery-token" = token,
                error = %failure,
                "member with duplicated name has already been registered"
            );
            &["cURL the discovery token URL for details", do_not_reuse]
        }
        DiscoveryFailure::Other(_) => {
            tracing::warn!(
                "discovery-token" = token,
                "discovery-endpoints" = %json_list(&config.bootstrap.discovery.endpoints),
                error = %BootstrapError::Discovery(failure.clone()),
                "failed to bootstrap; discovery token was already used"
            );
            &[do_not_reuse]
        }
    };
    advice.iter().for_each(|line| tracing::warn!("{line}"));
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_read_only_disk_is_named_as_a_failure_of_the_storage() {
        let cause_of = |kind: io::ErrorKind| {
            let error = anyhow::Error::new(io::Error::from(kind)).context("cannot join");
            cause(&bootstrap_error(&error))
        };
        assert!(cause_of(io::ErrorKind::ReadOnlyFilesystem).is_some());
        assert_eq!(cause_of(io::ErrorKind::ConnectionRefused), None);
    }
}

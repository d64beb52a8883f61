//! The places for backups, by their URLs: a directory, or a bucket of S3, Azure or Google.
//!
//! The guarantee: credentials come only from the variables that the caller passes. No metadata
//! address of a cloud is contacted unless the URL has `credentials=instance`.
//!
//! Buckets need the feature `cloud`.
//!
//! Files in reading order: `url`, `bucket/`, `patient`.

#[cfg(feature = "cloud")]
mod bucket;
mod patient;
#[cfg(all(test, feature = "cloud"))]
mod tests;
mod url;

use std::sync::Arc;

use pintle_backup::{Directory, Target};
use pintle_env::Disk;

pub use url::{TargetUrl, UrlError};

/// Returns the value of an environment variable.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The reason why a bucket cannot be used. The URLs are without their parameters.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Its credentials or certificates are missing or invalid.
    #[error("{url}: {problem}")]
    Settings { url: String, problem: String },
    #[error("{url}: buckets need the feature `cloud`, which this build of pintle lacks")]
    NotBuiltIn { url: String },
}

/// Opens the target at a URL. This checks its options and credentials, but sends no request.
#[cfg_attr(not(feature = "cloud"), expect(unused_variables, reason = "only for buckets"))]
pub fn open(
    url: &TargetUrl,
    disk: &Arc<dyn Disk>,
    variables: Variables<'_>,
) -> Result<Arc<dyn Target>, OpenError> {
    match url {
        TargetUrl::Directory(path) => Ok(Arc::new(Directory::new(Arc::clone(disk), path.clone()))),
        #[cfg(feature = "cloud")]
        TargetUrl::Bucket(bucket) => match bucket::Bucket::open(bucket, variables) {
            Ok(bucket) => Ok(Arc::new(bucket)),
            Err(problem) => Err(OpenError::Settings { url: url.to_string(), problem }),
        },
        #[cfg(not(feature = "cloud"))]
        TargetUrl::Bucket(_) => Err(OpenError::NotBuiltIn { url: url.to_string() }),
    }
}

/// Like [`open`], for a command that reads much. It repeats the reads that a bucket fails for some
/// minutes, and passes a text to `report` each time.
pub fn open_for_reading(
    url: &TargetUrl,
    disk: &Arc<dyn Disk>,
    report: fn(&str),
) -> Result<Arc<dyn Target>, OpenError> {
    let target = open(url, disk, &process_variable)?;
    Ok(if url.is_bucket() { Arc::new(patient::Patient::new(target, report)) } else { target })
}

/// Returns a variable of this process.
pub fn process_variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

//! The places for backups, by their URLs: a directory, or a bucket of S3, Azure or Google.
//!
//! The guarantee: credentials come only from the variables that the caller passes. No metadata
//! address of a cloud is contacted unless the URL has `credentials=instance`.
//!
//! Files in reading order: `url`, `clouds`, `aws_profile`, `external_account`, `current_client`,
//! `bucket`, `http_client`.

mod aws_profile;
mod bucket;
mod clouds;
mod current_client;
mod external_account;
mod http_client;
#[cfg(test)]
mod tests;
mod url;
mod xml;

use std::sync::Arc;

use backup::{Directory, Target};
use env::Disk;

pub use clouds::Variables;
pub use url::TargetUrl;

/// Opens the target at a URL. This checks its options and credentials, but sends no request.
pub fn open(
    url: &TargetUrl,
    disk: &Arc<dyn Disk>,
    variables: Variables<'_>,
) -> Result<Arc<dyn Target>, String> {
    let bucket = match url {
        TargetUrl::Directory(path) => {
            return Ok(Arc::new(Directory::new(Arc::clone(disk), path.clone())));
        }
        TargetUrl::Bucket(bucket) => bucket,
    };
    let opened =
        current_client::CurrentClient::new(bucket, variables).and_then(bucket::Bucket::new);
    Ok(Arc::new(opened.map_err(|problem| format!("{url}: {problem}"))?))
}

/// Returns a variable of this process.
pub fn process_variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

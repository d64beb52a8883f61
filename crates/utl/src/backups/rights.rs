//! `backup check`: tries each call that backups need, and names the right for one that fails.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use env::{Disk, Random};
use print::backup::Report;
use print::finding::{Finding, Findings};
use targets::TargetUrl;

use super::open_store;
use crate::Error;

/// The calls in the order of [`backup::Store::try_all_calls`].
const CALLS: [&str; 4] = ["write", "list", "read", "delete"];

/// Returns a finding for each call.
pub(crate) fn check(disk: &Arc<dyn Disk>, url: &str) -> Result<Report, Error> {
    let (store, url) = open_store(disk, url, Path::new(""))?;
    let new_dirs: Vec<_> = match &url {
        TargetUrl::Directory(path) => path.ancestors().take_while(|it| !it.exists()).collect(),
        TargetUrl::Bucket(_) => Vec::new(),
    };
    let results = store.try_all_calls(Random::from_os().next_u64());
    for dir in new_dirs {
        // It would belong to this user, who may not be that of the members. One that a member has
        // begun to use is not empty, and stays.
        let _ = std::fs::remove_dir(dir);
    }
    let (mut fields, mut findings) = (Vec::new(), Vec::new());
    for ((call, right), result) in CALLS.into_iter().zip(url.needed_rights()).zip(results) {
        fields.push((call, result.is_ok().to_string()));
        findings.push(match result {
            Ok(()) => Finding::info(format!("may {call} objects in {url}")),
            Err(error) => {
                let remedy = match error.kind() {
                    ErrorKind::PermissionDenied => {
                        format!("check the credentials, and grant {right}")
                    }
                    _ => String::new(),
                };
                Finding::error(format!("cannot {call} objects in {url}: {error}"), remedy)
            }
        });
    }
    Ok(Report { fields, findings: Findings::new(findings) })
}

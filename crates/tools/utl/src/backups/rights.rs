//! `backup check`: tries each call that backups need, and names the right for one that fails.

use std::io::ErrorKind;
use std::sync::Arc;

use pintle_backup::{Keys, Store};
use pintle_env::{Disk, Random};
use pintle_print::backup::Report;
use pintle_print::finding::{Finding, Findings};
use pintle_targets::TargetUrl;

use super::parse_url;
use crate::Error;

/// The calls in the order of [`Store::try_all_calls`].
const CALLS: [&str; 4] = ["write", "list", "read", "delete"];

/// Returns a finding for each call.
pub(crate) fn check(disk: &Arc<dyn Disk>, url: &str) -> Result<Report, Error> {
    if url.contains(',') {
        let problem =
            "a member takes a comma for the start of another target: check each on its own";
        return Err(Error::BadBackup(problem.to_owned()));
    }
    let url = parse_url(url)?;
    let target = pintle_targets::open(&url, disk, &pintle_targets::process_variable);
    let target = target.map_err(|problem| Error::BadBackup(problem.to_string()))?;
    let store = Store::new(target, Keys::default());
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

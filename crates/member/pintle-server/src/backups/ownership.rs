//! Checks whether this member's cluster owns a target, reports the result, and claims the target.

use std::time::Duration;

use pintle_backup::{
    CLAIM_ADVICE, Candidate, Catalog, Error, Keys, RunId, Store, TargetStatus, Uploader,
};
use pintle_env::{Clock as _, RealClock};
use tokio::runtime::Runtime;
use tokio::time::Instant;

use super::shipping::Member;
use super::{POLL_INTERVAL, Signals, Target};

/// The time for which a claim waits for the base of a new run.
const CLAIM_TIME: Duration = Duration::from_secs(600);
/// A store that hides the open window seems right for a minute after each merge.
const SHORTFALL_TIME: Duration = Duration::from_secs(120);
const UNLISTED: &str = "the listing lacks objects that this member has uploaded";

/// Lists the target, and returns the status of this member. It begins a new run if it has been
/// uploading into the wrong history.
pub(super) fn check(target: &Target, runtime: &Runtime) -> Result<(TargetStatus, Catalog), Error> {
    let (store, identity) = (&store_for_restore(target), target.identity());
    let Signals { last_base, listable_index, .. } = target.pause(Duration::ZERO);
    let run = last_base.map(|(run, _)| run);
    let checked = Catalog::read_logs_of(store, |_| false).and_then(|catalog| {
        if run.is_some()
            && matches!(catalog.check_encryption(&target.store), Err(Error::Encrypted(_)))
        {
            target.signal(|signals| signals.has_found_encryption = true);
        }
        let uploader =
            Uploader { store, catalog: &catalog, identity: &identity, run, listable_index };
        let status = uploader.check(&mut Member::new(&target.node, runtime))?;
        Ok((prolong_shortfall(target, run, status), catalog))
    });
    report(target, checked.as_ref().map(|(status, _)| status));
    match &checked {
        Ok((TargetStatus::WrongHistory(number), _)) => target.move_to_history(*number),
        // Its first run has begun without a listing, and so without a number.
        Ok((TargetStatus::Owner(history), _))
            if run.is_some() && target.identity().history.is_none() =>
        {
            target.move_to_history(history.number);
        }
        _ => {}
    }
    checked
}

/// Keeps reporting a shortfall of the listing for [`SHORTFALL_TIME`] after it was last seen.
fn prolong_shortfall(target: &Target, run: Option<RunId>, status: TargetStatus) -> TargetStatus {
    if matches!(status, TargetStatus::PartlyListed(_)) {
        target.signal(|signals| signals.shortfall = run.map(|run| (run, Instant::now())));
    }
    let last = target.pause(Duration::ZERO).shortfall;
    let is_recent = last.is_some_and(|(of, at)| Some(of) == run && at.elapsed() < SHORTFALL_TIME);
    match status {
        TargetStatus::Owner(history) if is_recent => TargetStatus::PartlyListed(history),
        status => status,
    }
}

/// Checks that the key file of a member that does not upload opens the newest base. Other errors
/// are left to the uploader, because this member need not reach the target.
pub(super) fn check_key(target: &Target) {
    let (Target { node, metrics, .. }, store) = (target, &store_for_restore(target));
    let catalog = Catalog::read_logs_of(store, |_| false);
    match catalog.and_then(|catalog| catalog.check_newest_base(store, node.cluster_id())) {
        Ok(()) => metrics.unreadable.set(0.0),
        Err(error @ Error::UnknownKey(_)) => report(target, Err(&error)),
        Err(_) => {}
    }
}

/// Returns the target with the keys that a restore would find in the key file now. That file may
/// have been replaced or deleted since the start.
fn store_for_restore(Target { store, options, .. }: &Target) -> Store {
    let is_pipe = options.key_file.metadata().is_ok_and(|file| !file.is_file());
    match is_pipe {
        true => store.clone(),
        false => store.with_keys(Keys::read(&options.key_file).unwrap_or_default()),
    }
}

/// Sets the metrics, and logs a problem when it begins.
fn report(Target { metrics, url, .. }: &Target, checked: Result<&TargetStatus, &Error>) {
    let was_unreadable = metrics.unreadable.get() > 0.0;
    let is_unreadable =
        matches!(checked, Err(_) | Ok(TargetStatus::Unlisted | TargetStatus::PartlyListed(_)));
    metrics.unreadable.set(f64::from(is_unreadable));
    let problem = match checked {
        _ if is_unreadable && was_unreadable => return,
        Ok(TargetStatus::Unlisted | TargetStatus::PartlyListed(_)) => {
            return tracing::warn!(target = %url, error = UNLISTED, "cannot read the backup");
        }
        Err(error) => return tracing::warn!(target = %url, %error, "cannot read the backup"),
        Ok(TargetStatus::Unknown) => return,
        Ok(TargetStatus::Owner(_)) => None,
        Ok(TargetStatus::Emptied) => {
            Some("its earlier backups are gone: is a mount missing?".into())
        }
        Ok(TargetStatus::OtherOwner(owner)) => {
            Some(format!("a restore would take the run {owner}"))
        }
        Ok(TargetStatus::WrongHistory(_)) => {
            Some("a cluster with the same id uploads there".into())
        }
        Ok(TargetStatus::Disputed(candidates)) => {
            let candidates: Vec<_> = candidates.iter().map(ToString::to_string).collect();
            Some(format!("several clusters have used it: {}", candidates.join("; ")))
        }
    };
    let was_disputed = metrics.disputed.get() > 0.0;
    metrics.disputed.set(f64::from(problem.is_some()));
    match problem {
        Some(reason) if !was_disputed => tracing::warn!(
            target = %url,
            reason,
            remedy = format!("{CLAIM_ADVICE}, and give the others their own URLs"),
            "this cluster does not own its backup"
        ),
        None if was_disputed => tracing::info!(target = %url, "this cluster owns its backup"),
        _ => {}
    }
}

/// Makes this member's cluster the owner. Returns the clusters that this sets aside, or `None` if
/// the member does not upload to the target.
pub(super) fn claim(
    target: &Target,
    runtime: &Runtime,
    is_given_up: &dyn Fn() -> bool,
) -> Result<Option<Vec<Candidate>>, String> {
    let (clock, mut has_claimed) = (RealClock::new(), false);
    while target.node.backups().uploads(target.id) {
        let signals = target.pause(POLL_INTERVAL);
        if signals.is_stopping || is_given_up() {
            return Err("the member stops, or the caller has given up".to_owned());
        }
        let Some((run, _)) = signals.last_base else {
            if target.metrics.failing.get() > 0.0 || clock.now() > CLAIM_TIME {
                return Err("the member cannot upload a base: see its log".to_owned());
            }
            continue;
        };
        let (status, catalog) = check(target, runtime).map_err(|error| error.to_string())?;
        match status {
            // The claim of an owner still ends the histories from which it was restored.
            TargetStatus::Owner(own) | TargetStatus::PartlyListed(own)
                if has_claimed || catalog.describe_if_shared(own).is_none() =>
            {
                return Ok(Some(catalog.describe_set_aside(&target.store, own)));
            }
            TargetStatus::Unlisted => return Err(UNLISTED.to_owned()),
            _ if clock.now() > CLAIM_TIME => return Err("the member has no leader".to_owned()),
            TargetStatus::Unknown | TargetStatus::WrongHistory(_) => {}
            _ if has_claimed => return Err("another cluster has arrived or claimed it".to_owned()),
            _ => {
                let (store, identity) = (&target.store, &target.identity());
                let uploader = Uploader {
                    store,
                    catalog: &catalog,
                    identity,
                    run: Some(run),
                    listable_index: signals.listable_index,
                };
                match uploader
                    .claim(target.node.backups().applied())
                    .map_err(|error| error.to_string())?
                {
                    Some(number) => target.move_to_history(number),
                    None => has_claimed = true,
                }
            }
        }
    }
    Ok(None)
}

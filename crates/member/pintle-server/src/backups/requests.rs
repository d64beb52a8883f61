//! The thread that carries out `ctl backup now` and `ctl backup claim`, one after the other.
//!
//! The guarantee: a backup that succeeds has put a base into each target, with all writes that were
//! acknowledged before the call. The base has a run of its own, so any member can upload it, and it
//! needs no other object.

use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use pintle_api::{BackupClaimHandler, BackupHandler, Code, Status};
use pintle_backup::{Buffer, Candidate, Shipper, ShipperOptions};
use pintle_env::{Random, RealClock};
use pintle_proto::pintlepb::{BackupClaimResponse, BackupCluster, BackupPoint};
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

use super::shipping::{Member, RETRY_PAUSE, shipper_options};
use super::{POLL_INTERVAL, Target, ownership};

/// The number of attempts to upload one object.
const MAX_ATTEMPTS: u32 = 3;
/// The time for which a request waits for a copy of the current state. Listings do not count.
const START_TIME: Duration = Duration::from_secs(20);
const STOPS: &str = "the member stops";

/// The sender of a reply. It is closed if the caller has given up.
type Reply<T> = oneshot::Sender<Result<T, String>>;

/// A call that waits.
pub(super) enum Request {
    Upload { label: Option<String>, reply: Reply<Vec<BackupPoint>> },
    Claim(Reply<BackupClaimResponse>),
}

/// Returns the handlers of the calls, and the queue that they fill.
pub(super) fn queue() -> (BackupHandler, BackupClaimHandler, Receiver<Request>) {
    let (uploads, queue) = mpsc::channel();
    let claims = uploads.clone();
    let upload: BackupHandler = Box::new(move |name| {
        let sender = uploads.clone();
        Box::pin(async move {
            let label = Some(name).filter(|name| !name.is_empty());
            let checked = label.as_deref().map_or(Ok(()), pintle_backup::check_label);
            checked.map_err(|problem| Status::new(Code::InvalidArgument, problem.to_string()))?;
            call(sender, |reply| Request::Upload { label, reply }).await
        })
    });
    (upload, Box::new(move || Box::pin(call(claims.clone(), Request::Claim))), queue)
}

async fn call<T>(
    sender: Sender<Request>,
    request: impl FnOnce(Reply<T>) -> Request,
) -> Result<T, Status> {
    let (reply, result) = oneshot::channel();
    // If the thread has ended, this drops the sender of the reply.
    let _ = sender.send(request(reply));
    let result = result.await.unwrap_or_else(|_| Err(STOPS.to_owned()));
    result.map_err(|problem| Status::new(Code::Aborted, problem))
}

/// Runs until the member stops.
pub(super) fn run(targets: &[Arc<Target>], queue: &Receiver<Request>, runtime: &Runtime) {
    while !targets[0].pause(POLL_INTERVAL).is_stopping {
        for request in queue.try_iter() {
            // The callers may have given up, so that their replies cannot be sent.
            match request {
                Request::Upload { label, reply } => {
                    let points = for_each(targets, "has no new backup", |target| {
                        upload(target, label.clone(), runtime, &|| reply.is_closed())
                    });
                    let _ = reply.send(points);
                }
                Request::Claim(reply) => {
                    let mut claimed = BackupClaimResponse::default();
                    let result = for_each(targets, "is not claimed", |target| {
                        let set_aside = ownership::claim(target, runtime, &|| reply.is_closed())?;
                        add_claim(&mut claimed, target.url.to_string(), set_aside);
                        Ok(())
                    });
                    let _ = reply.send(match result {
                        Ok(_) => Ok(claimed),
                        Err(problem) => Err(problem + &describe_set_aside(&claimed)),
                    });
                }
            }
        }
    }
}

fn add_claim(reply: &mut BackupClaimResponse, url: String, set_aside: Option<Vec<Candidate>>) {
    let Some(clusters) = set_aside else { return reply.other_targets.push(url) };
    reply.set_aside.extend(clusters.iter().map(|cluster| BackupCluster {
        target: url.clone(),
        run: cluster.run.to_string(),
        description: cluster.to_string(),
    }));
    reply.owned_targets.push(url);
}

/// Returns the end of an error, which tells what the claims of the other targets have done.
fn describe_set_aside(claimed: &BackupClaimResponse) -> String {
    let describe = |BackupCluster { target, description, .. }: &BackupCluster| {
        format!("; {target} is claimed, which sets aside the cluster with the run {description}")
    };
    claimed.set_aside.iter().map(describe).collect()
}

/// Works on each target. One that fails does not keep the others from their turn.
fn for_each<T>(
    targets: &[Arc<Target>],
    failure: &str,
    mut work: impl FnMut(&Target) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    let (mut results, mut problems) = (Vec::new(), Vec::new());
    for target in targets {
        match work(target) {
            Ok(result) => results.push(result),
            Err(problem) => problems.push(format!("{} {failure}: {problem}", target.url)),
        }
    }
    if problems.is_empty() { Ok(results) } else { Err(problems.join("; ")) }
}

fn upload(
    target: &Target,
    label: Option<String>,
    runtime: &Runtime,
    is_given_up: &dyn Fn() -> bool,
) -> Result<BackupPoint, String> {
    let options = ShipperOptions { label, ..shipper_options(target, "requested") };
    // No entry reaches this buffer, so the run has only its base.
    let buffer = Buffer::new(Arc::new(RealClock::new()), 0);
    let mut shipper = Shipper::new(target.store.clone(), buffer, options, Random::from_os());
    let mut member = Member::new(&target.node, runtime);
    let (mut run, mut failures, mut pause) = (None, 0, Duration::ZERO);
    while !target.pause(pause).is_stopping && !is_given_up() {
        failures += 1;
        pause = RETRY_PAUSE;
        match shipper.step(&mut member) {
            Ok(next) => (pause, failures) = (next, 0),
            Err(error) if failures == MAX_ATTEMPTS => return Err(error.to_string()),
            Err(_) => {}
        }
        let status = shipper.status();
        run = status.run.or(run);
        if let Some((run, point)) = run.zip(status.shipped) {
            shipper.check_base().map_err(|error| {
                let remedy =
                    format!("delete the rest with `pintle backup prune URL --run {run} --force`");
                tracing::warn!(target = %target.url, %error, remedy, "a backup is incomplete");
                format!("{error}; {remedy}")
            })?;
            let (url, run) = (target.url.to_string(), run.to_string());
            tracing::info!(target = url, run, "uploaded a backup on request");
            return Ok(BackupPoint {
                target: url,
                run,
                revision: point.revision,
                index: point.index,
            });
        }
        if status.waited_for_member > START_TIME {
            return Err("the member has no leader, a stalled disk or a CORRUPT alarm".to_owned());
        }
    }
    Err(STOPS.to_owned())
}

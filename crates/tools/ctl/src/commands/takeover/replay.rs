//! `takeover check --replay`: lets `utl` replay the log of etcd, and asks a member for it.

use std::path::Path;
use std::time::Duration;

use pintle_client::{ClusterClient, Error as CallError};
use pintle_proto::etcdserverpb::{HashKvRequest, RangeRequest, StatusRequest, StatusResponse};
use pintle_proto::mvccpb::KeyValue;
use pintle_proto::{Code, Rpc};
use pintle_utl::replay_check::{self, Etcd, EtcdFacts, HashKv, ReplayCheckError};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::commands::diagnose::{data_dirs, not_examined};
use crate::{Context, Error};

/// The default time limit of a call. etcd would go on with a hash that nobody waits for.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);
/// The time between two looks at the applied index.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(context: &mut Context) -> Result<(), Error> {
    let snapshot = Path::new(context.flags().path("replay")).to_owned();
    let (data_dir, wal_dir) = data_dirs(context);
    let (data_dir, wal_dir) = (data_dir.to_owned(), wal_dir.map(Path::to_owned));
    let is_running = data_dir.as_os_str().is_empty();
    if snapshot.as_os_str().is_empty() || (is_running && wal_dir.is_none()) {
        return Err(Error::bad_arguments(
            "--replay needs a snapshot, and the log since then, as in --replay=before.db \
             --wal-dir=/var/lib/etcd/member/wal",
        ));
    }
    if context.flags().is_given("flags-from") {
        return Err(Error::bad_arguments(
            "--replay checks no options: use --flags-from without it",
        ));
    }
    context.style().await?;
    let running = if is_running { Some(RunningEtcd::choose(context).await?) } else { None };
    // If the host runs out of memory, the kernel is to end this process instead of etcd.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let (sender, mut steps) = tokio::sync::mpsc::channel(1);
    let work = tokio::task::spawn_blocking(move || {
        let announce = |step: String| drop(sender.blocking_send(step));
        let wal_dir = replay_check::wal_dir(&data_dir, wal_dir.as_deref());
        match running {
            Some(etcd) => replay_check::run(&snapshot, &wal_dir, &etcd, &announce),
            None => replay_check::run_on_stopped(&snapshot, &wal_dir, &data_dir, &announce),
        }
    });
    while let Some(step) = steps.recv().await {
        context.write_error_line(step)?;
    }
    let report = work.await.map_err(|error| Error::failed(error.to_string()))?;
    let report = report.map_err(|error| Error::failed(error.to_string()))?;
    context.print(&report).await?;
    if report.has_passed() { Ok(()) } else { Err(Error::reported()) }
}

/// A member of etcd. Its calls block, so they need a thread of their own.
struct RunningEtcd {
    facts: EtcdFacts,
    client: ClusterClient,
    runtime: Handle,
}

impl RunningEtcd {
    /// Prefers a follower, because etcd can pause the writes of a member that computes a hash.
    async fn choose(context: &mut Context) -> Result<Self, Error> {
        let connector = context.connector().await?;
        let timeout = context.flags().duration("command-timeout").to_std();
        let cluster = pintle_diagnose::survey(&connector, timeout).await.map_err(not_examined)?;
        if cluster.answering().next().is_none() {
            let advice = "To compare with the files of a stopped member, use --data-dir.";
            return Err(Error::failed(format!("{}\n{advice}", cluster.describe_silence())));
        }
        let voters = cluster
            .answering()
            .filter(|(it, status)| !it.metrics.is_pintle() && !status.is_learner);
        let best = voters.min_by_key(|(it, status)| {
            (it.may_be_pintle(), status.leader == 0, it.member_id == Some(status.leader))
        });
        let (state, status) = best.ok_or_else(|| {
            Error::failed(
                "there is nothing to compare with, because no voting member of etcd answers",
            )
        })?;
        let header = status.header.unwrap_or_default();
        let doubt = if state.may_be_pintle() { ", unless you have swapped it" } else { "" };
        let name = format!("{} (etcd {}{doubt})", cluster.name(header.member_id), status.version);
        if status.raft_applied_index == 0 {
            return Err(Error::failed(format!(
                "--replay needs etcd 3.4 or newer, not {}",
                status.version
            )));
        }
        let client = connector.client_at(&state.endpoint)?;
        let current = applied_status(&client, &name, status.raft_index, timeout).await?;
        let facts = EtcdFacts {
            name,
            cluster_id: Some(header.cluster_id),
            member_ids: cluster.members().iter().map(|member| member.id).collect(),
            applied_index: current.raft_index,
            term: Some(current.raft_term),
            revision: current.header.unwrap_or_default().revision,
            may_have_old_hashes: state.has_old_hashes(),
            db_bytes: status.db_size_in_use.unsigned_abs(),
            memory_bytes: state.metrics.value("process_resident_memory_bytes").map(|it| it as u64),
        };
        let timeout = context.given_timeout().unwrap_or(CALL_TIMEOUT);
        let client = client.with_call_timeout(Some(timeout));
        // This costs nothing, and shows before the long replay whether the user may ask for hashes.
        match client.read(&HashKvRequest { revision: i64::MAX }).await {
            Ok(_) | Err(CallError::Status { code: Code::OutOfRange, .. }) => {
                Ok(Self { facts, client, runtime: Handle::current() })
            }
            Err(error) => Err(Error::failed(format!(
                "cannot get a hash from {}: {error}. With users, this needs the role root",
                facts.name
            ))),
        }
    }

    /// Returns `None` if etcd does not have the revision of the request.
    fn call<R: Rpc>(&self, request: &R) -> Result<Option<R::Reply>, pintle_utl::Error> {
        match self.runtime.block_on(self.client.read(request)) {
            Ok(reply) => Ok(Some(reply)),
            Err(CallError::Status { code: Code::OutOfRange, .. }) => Ok(None),
            Err(error) => {
                Err(ReplayCheckError::NoAnswer(format!("{}: {error}", self.facts.name)).into())
            }
        }
    }
}

/// Returns a status whose revision has all writes up to `index`. That revision can be compared only
/// with a replay up to the commit index of the status, because etcd raises its applied index after
/// its revision. So this also waits until the member has applied that commit index.
async fn applied_status(
    client: &ClusterClient,
    name: &str,
    index: u64,
    timeout: Duration,
) -> Result<StatusResponse, Error> {
    let client = client.clone().with_deadline(Instant::now() + timeout);
    let wait_until_applied = async |index: u64| loop {
        match client.read(&StatusRequest {}).await {
            Ok(status) if status.raft_applied_index >= index => return Ok(status),
            Ok(_) => sleep(POLL_INTERVAL).await,
            // After it has received a snapshot, etcd reports an old index until the next entry.
            Err(CallError::Timeout) => {
                return Err(Error::failed(format!(
                    "{name} has not reported within {timeout:?} that it has applied its log up to \
                     index {index}. Repeat the command after the next write, or with a longer \
                     --command-timeout"
                )));
            }
            Err(error) => {
                return Err(Error::failed(format!("cannot get the status of {name}: {error}")));
            }
        }
    };
    let status = wait_until_applied(index).await?;
    // etcd reports the term of its last applied entry.
    let raft_term = wait_until_applied(status.raft_index).await?.raft_term;
    Ok(StatusResponse { raft_term, ..status })
}

impl Etcd for RunningEtcd {
    fn facts(&self) -> &EtcdFacts {
        &self.facts
    }

    fn current_revision(&self) -> Result<i64, pintle_utl::Error> {
        let status = self.call(&StatusRequest {})?.unwrap_or_default();
        Ok(status.header.unwrap_or_default().revision)
    }

    fn hash(&self, revision: i64) -> Result<Option<HashKv>, pintle_utl::Error> {
        let reply = self.call(&HashKvRequest { revision })?;
        Ok(reply.map(|it| HashKv {
            hash: it.hash,
            compact_revision: it.compact_revision,
            revision,
        }))
    }

    fn rows(&self, range: &RangeRequest) -> Result<Option<Vec<KeyValue>>, pintle_utl::Error> {
        Ok(self.call(range)?.map(|reply| reply.kvs))
    }
}

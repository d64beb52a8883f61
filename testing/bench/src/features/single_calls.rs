//! Calls about one key, and about the cluster.

use pintle_proto::etcdserverpb::{
    AlarmRequest, DeleteRangeRequest, MemberListRequest, PutRequest, RangeRequest, StatusRequest,
};

use super::client::{KEYS, commit, fill, get, key, put, read, shuffled};
use super::trial::Trial;
use super::trial::Work::Constant;
use crate::grpc::Connection;
use crate::server::ServerFeatures;

const CALLS: usize = 500;

pub(super) fn run(trial: &mut Trial) -> anyhow::Result<()> {
    let (url, keys) = (trial.start(ServerFeatures::default(), "")?, KEYS * trial.scale);
    let (member, numbers) = (trial.prepare(Connection::open(&url))?, shuffled(0..keys));
    let revision = trial.prepare(fill(&member, keys))?;
    trial.prepare(commit(&member))?;
    let name = |row: &str| format!("{CALLS} {row}");
    trial.repeat(&name("gets"), Constant, CALLS, async |at| {
        read(&member, &get(numbers[at]), 1).await
    })?;
    trial.repeat(&name("puts, with the previous value"), Constant, CALLS, async |at| {
        member.unary(&PutRequest { prev_kv: true, ..put(numbers[at]) }).await
    })?;
    trial.repeat(&name("gets at an old revision"), Constant, CALLS, async |at| {
        read(&member, &RangeRequest { revision, ..get(numbers[at]) }, 1).await
    })?;
    trial.repeat(&name("deletions of one key"), Constant, CALLS, async |at| {
        member.unary(&DeleteRangeRequest { key: key(numbers[at]), ..Default::default() }).await
    })?;
    trial.repeat(&name("calls for the status, members and alarms"), Constant, CALLS, async |_| {
        member.unary(&StatusRequest {}).await?;
        member.unary(&MemberListRequest { linearizable: true }).await?;
        member.unary(&AlarmRequest::default()).await
    })
}

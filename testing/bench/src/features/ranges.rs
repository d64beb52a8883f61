//! Ranges of all kinds, of values in memory and in the db file.

use anyhow::ensure;
use pintle_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use pintle_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use pintle_proto::etcdserverpb::{
    CompactionRequest, Compare, RangeRequest, RangeStreamResponse, TxnRequest,
};
use pintle_proto::rpc;

use super::client::{KEYS, PUTS_PER_TXN, commit, delete, end_of, fill, get, list, read, shuffled};
use super::trial::Work::{Constant, Linear};
use super::trial::{Trial, Work};
use crate::grpc::{Connection, frame};
use crate::server::ServerFeatures;

fn sorted(target: SortTarget, order: SortOrder, limit: i64) -> RangeRequest {
    RangeRequest { sort_target: target.into(), sort_order: order.into(), limit, ..list("app/") }
}

/// Returns the number of ranges in a row. A few short ones would vanish in the work of an idle
/// member.
fn calls(work: Work) -> usize {
    if work == Constant { 50 } else { 5 }
}

pub(super) fn in_memory(trial: &mut Trial) -> anyhow::Result<()> {
    let (url, keys) = (trial.start(ServerFeatures::default(), "")?, KEYS * trial.scale);
    let member = trial.prepare(Connection::open(&url))?;
    let revision = trial.measure("transactions of 100 puts", Linear, fill(&member, keys))?;
    trial.prepare(commit(&member))?;
    let (all, ascend) = (list("app/"), SortOrder::Ascend);
    // A sort or a filter by revision visits every key of its range.
    for (name, work, request, rows) in [
        ("count", Constant, RangeRequest { count_only: true, ..all.clone() }, 0),
        ("first key", Constant, RangeRequest { limit: 1, ..all.clone() }, 1),
        ("last key", Constant, sorted(SortTarget::Key, SortOrder::Descend, 1), 1),
        ("oldest key, as from a queue", Linear, sorted(SortTarget::Create, ascend, 1), 1),
        ("all", Linear, all.clone(), keys),
        ("keys only", Linear, RangeRequest { keys_only: true, ..all.clone() }, keys),
        ("all by revision", Linear, sorted(SortTarget::Mod, ascend, 0), keys),
        ("all by value", Linear, sorted(SortTarget::Value, ascend, 0), keys),
        (
            "keys changed lately",
            Linear,
            RangeRequest { min_mod_revision: revision, ..all.clone() },
            PUTS_PER_TXN,
        ),
    ] {
        let name = format!("{} ranges: {name}", calls(work));
        // A short row costs less than one background job, so the least of three runs counts.
        let runs = if work == Constant { 3 } else { 1 };
        for _ in 0..runs {
            trial
                .repeat(&name, work, calls(work), async |_| read(&member, &request, rows).await)?;
        }
    }
    trial.repeat("5 ranges: all, as a stream", Linear, 5, async |_| {
        let mut body = member.method(rpc::RANGE_STREAM.path)?.send(frame(&all)).await?;
        let mut rows = 0;
        while let Some(RangeStreamResponse { range_response }) = body.message().await? {
            rows += range_response.unwrap_or_default().kvs.len();
        }
        ensure!(rows == keys, "the stream has {rows} rows");
        Ok(())
    })?;
    let compare = Compare {
        result: CompareResult::Less.into(),
        target: CompareTarget::Mod.into(),
        key: "app/".into(),
        range_end: end_of("app/"),
        target_union: Some(TargetUnion::ModRevision(revision + 1)),
    };
    let txn = TxnRequest { compare: vec![compare], ..TxnRequest::default() };
    trial.repeat("5 comparisons of a prefix", Linear, 5, async |_| {
        ensure!(member.unary(&txn).await?.succeeded, "a key differs");
        Ok(())
    })?;
    trial.prepare(fill(&member, keys))?;
    trial.prepare(commit(&member))?;
    let member = trial.empty_caches()?;
    let old = RangeRequest { revision, ..all };
    for (name, work, request, rows) in [
        ("all, from the db file", Linear, old.clone(), keys),
        ("keys only", Linear, RangeRequest { keys_only: true, ..old.clone() }, keys),
        ("first key", Constant, RangeRequest { limit: 1, ..old }, 1),
    ] {
        let name = format!("{} ranges at an old revision: {name}", calls(work));
        trial.repeat(&name, work, calls(work), async |_| read(&member, &request, rows).await)?;
    }
    let deleted = trial.measure("deletion of a prefix", Linear, member.unary(&delete("app/")))?;
    trial.prepare(commit(&member))?;
    let revision = deleted.header.unwrap_or_default().revision;
    let compaction = CompactionRequest { revision, physical: true };
    trial.measure("compaction", Linear, member.unary(&compaction)).map(drop)
}

pub(super) fn in_db_file(trial: &mut Trial) -> anyhow::Result<()> {
    let options = if trial.is_pintle { "--value-memory-bytes=1" } else { "" };
    for (keys, times) in [(KEYS, 5), (10 * KEYS, 1)] {
        let (label, keys) = (format!("{} keys from the db file", 10 * keys), keys * trial.scale);
        let url = trial.start(ServerFeatures::default(), options)?;
        let member = trial.prepare(Connection::open(&url))?;
        trial.prepare(fill(&member, keys))?;
        trial.prepare(commit(&member))?;
        for (name, request, rows) in [
            ("all", list("app/"), keys),
            ("oldest key", sorted(SortTarget::Create, SortOrder::Ascend, 1), 1),
            ("smallest value", sorted(SortTarget::Value, SortOrder::Ascend, 1), 1),
        ] {
            let name = format!("{label}: {name}");
            trial.repeat(&name, Linear, times, async |_| read(&member, &request, rows).await)?;
        }
        let numbers = shuffled(0..keys);
        let gets = async |at: usize| read(&member, &get(numbers[at]), 1).await;
        trial.repeat(&format!("{label}: 1,000 gets"), Constant, 1000, gets)?;
        trial.stop_all()?;
    }
    Ok(())
}

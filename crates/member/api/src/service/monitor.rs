//! `pintlepb.Monitor`: the load of this member by client and by prefix, the space of prefixes, and
//! the facts for `diagnose`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pintle_mvcc::{MAX_DIRECTORIES, Reader};
use pintle_node::RequiredPermission;
use pintle_proto::key_range::with_prefix;
use pintle_proto::pintlepb::{
    Load, ProcessResponse, QuotasRequest, QuotasResponse, ReportResponse, TopRequest, TopResponse,
    UsageRequest, UsageResponse,
};
use tokio::time::Instant;

use super::{Services, decode, encode};
use crate::error;
use crate::load::{MAX_RECORDINGS, Tables};
use crate::quotas::usage_message;
use crate::rpc::Caller;
use crate::status::{Code, Status};

const MAX_DEPTH: u64 = 32;
const MAX_INTERVAL_MS: u64 = 60_000;
/// Counting watches yields to the other connections of the thread after this many.
const WATCHES_PER_TURN: usize = 4096;

/// Records the load for the requested interval.
pub(super) async fn top(
    services: Arc<Services>,
    _: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let TopRequest { interval_ms, depth } = decode(request)?;
    if !(1..=MAX_INTERVAL_MS).contains(&interval_ms) || depth == 0 {
        let text = format!(
            "the interval must be from 1 to {MAX_INTERVAL_MS} ms and the depth at least 1, not \
             {interval_ms} ms and {depth}"
        );
        return Err(Status::new(Code::InvalidArgument, text));
    }
    let depth = usize::try_from(depth).unwrap_or(usize::MAX);
    let recording = services.pipeline.load.start(depth).ok_or_else(|| {
        let text = format!("{MAX_RECORDINGS} calls of top are running already; end one of them");
        Status::new(Code::ResourceExhausted, text)
    })?;
    let (begun, mut stop) = (Instant::now(), services.stop.subscribe());
    let interval = Duration::from_millis(interval_ms);
    if tokio::time::timeout(interval, stop.wait_for(|stop| *stop)).await.is_ok() {
        return Err(error::STOPPED);
    }
    let (mut tables, duration) = (recording.take(), begun.elapsed());
    add_watches(&services, &mut tables).await;
    Ok(encode(&TopResponse {
        header: Some(services.node.header()),
        duration_us: duration.as_micros() as u64,
        clients: Some(tables.clients.into_message(|client| client.to_string().into())),
        prefixes: Some(tables.prefixes.into_message(Bytes::from)),
    }))
}

async fn add_watches(services: &Services, tables: &mut Tables) {
    let load = |watches: usize| Load { watches: watches as u64, ..Load::default() };
    services.watch_limits.visit_clients(|client, count| tables.add(Some(client), &[], load(count)));
    for (number, key) in (1..).zip(services.node.watch_hub().watched_keys()) {
        tables.add(None, &key, load(1));
        if number % WATCHES_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
}

/// Returns the size of a prefix, and of the directories below it.
pub(super) async fn usage(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let UsageRequest { prefix, depth, limit, serializable } = decode(request)?;
    if depth > MAX_DEPTH {
        let text = format!("the depth must be at most {MAX_DEPTH}, not {depth}");
        return Err(Status::new(Code::InvalidArgument, text));
    }
    if !serializable {
        services.node.read_barrier().await?;
    }
    let (key, range_end) = with_prefix(prefix.clone());
    let required = RequiredPermission::Read { key: &key, range_end: &range_end };
    let permitted = services.authorizer.permit(&caller, required).await?;
    let (header, store) = (services.node.header(), services.node.reads().with_store(Reader::clone));
    let reply = services.node.run_blocking(move || {
        let mut directories = store.largest_directories(&prefix, depth);
        encode(&UsageResponse {
            header: Some(header),
            total: Some(usage_message((prefix.clone(), store.usage_of_prefix(&prefix)))),
            incomplete: directories.len() >= MAX_DIRECTORIES,
            omitted: truncate(&mut directories, limit),
            directories: directories.into_iter().map(usage_message).collect(),
        })
    });
    let reply = reply.await?;
    services.authorizer.check_auth_revision(permitted).map(|()| reply)
}

/// Returns the limited prefixes that the caller may read.
pub(super) async fn quotas(
    services: Arc<Services>,
    caller: Caller,
    request: Bytes,
) -> Result<Bytes, Status> {
    let QuotasRequest { limit, serializable } = decode(request)?;
    if !serializable {
        services.node.read_barrier().await?;
    }
    // An empty transaction needs no permission, so this only finds the user.
    let nothing = pintle_proto::etcdserverpb::TxnRequest::default();
    let user = services.authorizer.permit(&caller, RequiredPermission::Txn(&nothing)).await?;
    let mut reply = match services.quotas.get() {
        Some(quotas) => quotas.status().await?,
        None => QuotasResponse::default(),
    };
    if let Some(user) = user {
        reply.quotas.retain(|quota| {
            let (key, range_end) = with_prefix(quota.used.clone().unwrap_or_default().prefix);
            let required = RequiredPermission::Read { key: &key, range_end: &range_end };
            services.node.auth().permit(&user, required).is_ok()
        });
    }
    let omitted = truncate(&mut reply.quotas, limit);
    Ok(encode(&QuotasResponse { header: Some(services.node.header()), omitted, ..reply }))
}

/// Returns the id of this process.
pub(super) async fn process(services: Arc<Services>, _: Caller, _: Bytes) -> Result<Bytes, Status> {
    let node = &services.node;
    Ok(encode(&ProcessResponse { header: Some(node.header()), process_id: node.process_id() }))
}

/// Returns the settings of this member, and the certificates of its clients.
pub(super) async fn report(services: Arc<Services>, _: Caller, _: Bytes) -> Result<Bytes, Status> {
    let (node, (certificates, unlisted_connections)) =
        (services.node.clone(), services.client_certificates.list());
    let settings = node.run_blocking(move || services.settings.get().map(|read| read())).await?;
    let header = Some(node.header());
    Ok(encode(&ReportResponse { header, settings, certificates, unlisted_connections }))
}

/// Keeps the first `limit` rows, or all for 0. Returns the number of the others.
fn truncate<T>(rows: &mut Vec<T>, limit: u64) -> u64 {
    let omitted = if limit == 0 { 0 } else { (rows.len() as u64).saturating_sub(limit) };
    rows.truncate(rows.len() - omitted as usize);
    omitted
}

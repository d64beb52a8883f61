//! The call that lists a target. A target can hang, so each listing has a thread that nothing
//! joins, and a target has one such thread at a time.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use pintle_api::{BackupListHandler, Code, Status};
use pintle_backup::{Catalog, Position, Routes, Store};
use pintle_proto::pintlepb::{BackupListResponse, BackupRange, BackupTime, NamedBackup};
use tokio::sync::{Mutex, OwnedMutexGuard, oneshot};

use super::Target;

pub(super) fn handler(targets: &[Arc<Target>]) -> BackupListHandler {
    let lock = |target| Arc::new(Mutex::new(Arc::downgrade(target)));
    let targets: HashMap<_, _> = targets.iter().map(|it| (it.url.to_string(), lock(it))).collect();
    Box::new(move |url| {
        let target = targets.get(&url).cloned();
        Box::pin(async move {
            let unknown = || Status::new(Code::NotFound, format!("the member has no target {url}"));
            let listed = list_on_thread(target.ok_or_else(unknown)?.lock_owned().await).await;
            listed.map_err(|it| Status::new(Code::Aborted, format!("cannot list {url}: {it}")))
        })
    })
}

async fn list_on_thread(
    target: OwnedMutexGuard<Weak<Target>>,
) -> anyhow::Result<BackupListResponse> {
    let (reply, result) = oneshot::channel();
    pintle_env::spawn_thread("backup-listing", move || {
        let Some(store) = target.upgrade().map(|target| target.store.clone()) else { return };
        // The caller may have given up.
        let _ = reply.send(list(&store));
    })?;
    Ok(result.await.map_err(|_| anyhow::anyhow!("the member stops"))??)
}

fn list(store: &Store) -> Result<BackupListResponse, pintle_backup::Error> {
    let mut catalog = Catalog::read(store)?;
    let broken = catalog.forget_broken_bases(store)?;
    let routes = Routes::find(store, &catalog)?;
    let mut ranges = routes.ranges()?;
    let mut problems: Vec<_> = broken.iter().map(ToString::to_string).collect();
    problems.extend(catalog.runs.iter().find_map(|run| routes.unread_reason(run.id)));
    problems.extend(
        routes.owner()?.into_owner().err().filter(|_| !ranges.is_empty()).map(|it| it.to_string()),
    );
    // A run without a base may still be uploading its first one.
    for run in catalog.runs.iter().filter(|run| !run.bases.is_empty()) {
        let ends = ranges.iter().filter(|it| it.runs.contains(&run.id)).map(|it| it.end.index);
        let (id, restorable) = (run.id, ends.max());
        if let Some(end) = run.end().filter(|end| restorable < Some(end.index)) {
            problems.push(format!("the run {id} has entries up to {end} that cannot be restored"));
        }
    }
    let time = |at: Position| Some(BackupTime { revision: at.revision, unix_ms: at.time.0 });
    let range = |(start, end)| BackupRange { start: time(start), end: time(end) };
    let names = catalog.runs.iter().filter_map(|run| {
        Some(NamedBackup { name: run.label.clone()?, point: time(run.bases.first()?.position) })
    });
    // Members that share a directory all upload, so one range often contains the next.
    ranges.dedup_by(|it, earlier| {
        it.end.time <= earlier.end.time
            && it.start.revision >= earlier.start.revision
            && it.end.revision <= earlier.end.revision
    });
    Ok(BackupListResponse {
        header: None,
        ranges: ranges.iter().map(|it| range((it.start, it.end))).collect(),
        gaps: pintle_backup::find_gaps(&ranges).into_iter().map(range).collect(),
        names: names.collect(),
        problems,
    })
}

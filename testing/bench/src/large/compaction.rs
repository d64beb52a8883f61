//! Measures a physical compaction of a few old versions in a large db file.

use anyhow::ensure;
use pintle_env::{Clock, RealClock};
use pintle_proto::etcdserverpb::CompactionRequest;

use super::LargeOptions;
use super::store::{OBJECTS, Store, current_revision, write_in_bulk};
use crate::calls::{block_on, read_counter, retry};
use crate::figures::Figure;
use crate::grpc::Connection;

const COMPACTIONS: &str = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count";

/// Overwrites objects all over the db file, and compacts their old versions through the leader.
pub(super) fn compact(store: &mut Store, options: &LargeOptions) -> anyhow::Result<Vec<Figure>> {
    let object = |version: usize| version * options.objects / options.versions;
    let key = |version| OBJECTS.key(object(version));
    let endpoints = store.server.endpoints()?;
    let revisions = write_in_bulk(&endpoints, options.versions, key, options.value_size)?;
    for (version, revision) in revisions.into_iter().enumerate() {
        store.revisions[object(version)] = revision;
    }
    store.server.settle()?;
    block_on(async {
        let leader = Connection::open(&endpoints[0]).await?;
        let revision = current_revision(&leader).await?;
        let (cpu_before, clock) = (store.cpu()?, RealClock::new());
        leader.unary(&CompactionRequest { revision, physical: true }).await?;
        let time = clock.now();
        // The work of the followers must not count for the next part.
        for follower in &endpoints[1..] {
            retry(async || {
                ensure!(read_counter(follower, COMPACTIONS).await? > 0, "{COMPACTIONS} is still 0");
                Ok(())
            })
            .await?;
        }
        Ok(vec![
            Figure::seconds("time s", time),
            Figure::seconds("CPU s", store.cpu()? - cpu_before),
        ])
    })
}

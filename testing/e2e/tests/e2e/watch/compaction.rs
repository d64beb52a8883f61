//! A compaction while a watcher reads past events.

use pintle_e2e::GrpcClient;
use pintle_proto::etcdserverpb::WatchCreateRequest;

use super::{WatchStream, on_range, revision};
use crate::comparison::{Session, compare_servers};

const PUTS: i64 = 600;

/// The progress of the watcher at the compaction is random. But its events have no gap, and end
/// either with the newest one or with the compacted revision, from which it can resume.
#[test]
#[ignore = "needs etcd"]
fn a_watch_has_no_gap_before_a_compaction_cancels_it() {
    compare_servers(&[], async |session| {
        let value = "v".repeat(10_000);
        for number in 0..PUTS {
            session.put(&format!("k{}", number % 5), &value).await;
        }
        let last = PUTS + 1;
        for compacted in [200, 400, last] {
            let has_no_gap = watch_during_compaction(session, compacted - 150, compacted).await;
            session.record("without a gap", has_no_gap);
        }
    });
}

async fn watch_during_compaction(
    session: &mut Session,
    start_revision: i64,
    compacted: i64,
) -> bool {
    let last = PUTS + 1;
    // The window has room for six events, so the server still has to read the others.
    let narrow =
        GrpcClient::connect_with_windows(session.member.address(), 65_535, 65_535).await.unwrap();
    let mut stream = WatchStream::open(&narrow).await;
    stream.create(WatchCreateRequest { start_revision, ..on_range("k", "l") }).await;
    session.compact(compacted).await;
    let mut next = start_revision;
    while next <= last {
        let response = stream.next().await;
        for event in &response.events {
            assert_eq!(revision(event), next, "{}: a gap or a duplicate", session.server.name);
            next += 1;
        }
        if response.canceled {
            assert_eq!(response.compact_revision, compacted, "{response:?}");
            return next < compacted;
        }
    }
    true
}

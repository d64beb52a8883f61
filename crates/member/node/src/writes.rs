//! The writes of clients, which are repeated if they were lost with a leader.
//!
//! `raft_loop/fence.rs` has the guarantee.

use std::sync::Arc;

use pintle_proto::etcdserverpb::InternalRaftRequest;
use pintle_state::Reply;

use crate::driver::Driver;
use crate::{Error, older_etcd};

/// Replicates a request and returns its result. No attempt waits for its entry beyond the time
/// limit of the first one. Each passes the checks for older members anew, since a member may have
/// been swapped for etcd meanwhile.
pub(crate) async fn propose(
    driver: &Driver,
    mut request: Arc<InternalRaftRequest>,
) -> Result<(Reply, i64), Error> {
    let begun = driver.context.now();
    loop {
        match older_etcd::propose(driver, &mut request, begun).await {
            Err(Error::NotExecuted) => {}
            outcome => return outcome,
        }
    }
}

use pintle_cli::{FlagKind, flag};
use pintle_goformat::GoDuration;
use pintle_proto::etcdserverpb::DefragmentRequest;
use tokio::time::Instant;

use super::{Command, MAINTENANCE, files};
use crate::commands::endpoint::{CLUSTER, endpoints};
use crate::{Context, Error};

/// `defrag`.
pub(in crate::commands) const DEFRAG: Command = Command {
    usage: "defrag",
    short: "Returns the free space in members' db files to the file system",
    group: MAINTENANCE,
    // Up to 3.5, etcdctl could also defragment the data directory of a stopped member.
    flags: &[CLUSTER, flag("data-dir", FlagKind::Path, "", "")],
    run: Some(|context| Box::pin(defrag(context))),
    ..Command::EMPTY
};

/// Defragments one member after the other, because a member may not answer in the meantime.
async fn defrag(context: &mut Context) -> Result<(), Error> {
    if !context.flags().path("data-dir").is_empty() {
        return files::run(context, "defrag");
    }
    let mut has_failed = false;
    for endpoint in endpoints(context).await? {
        let client = context.client_for(&endpoint).await?;
        let start = Instant::now();
        let reply = client.write(&DefragmentRequest {}).await;
        let took = GoDuration::from_std(start.elapsed());
        match reply {
            Ok(_) => context.write_line(format_args!(
                "Finished defragmenting etcd member[{endpoint}]. took {took}"
            ))?,
            Err(error) => {
                has_failed = true;
                context.write_error_line(format_args!(
                    "Failed to defragment etcd member[{endpoint}]. took {took}. ({error})"
                ))?;
            }
        }
        context.flush()?;
    }
    if has_failed { Err(Error::reported()) } else { Ok(()) }
}

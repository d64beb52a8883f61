//! `check`: the speed of a cluster, and the memory that data needs.

mod datascale;
mod load;
mod perf;
mod test_keys;

use std::time::Duration;

use pintle_cli::{Flag, FlagKind, Flags, flag};
use pintle_client::ClusterClient;
use pintle_proto::etcdserverpb::{CompactionRequest, DefragmentRequest};
use tokio::time::Instant;

use super::{Command, UTILITY};
use crate::{Context, Error};

/// The time limit for each request that cleans up after a load.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);

const AUTO_COMPACT: Flag = flag(
    "auto-compact",
    FlagKind::Bool,
    "",
    "afterwards, discard the history of all keys, not only that of the test keys",
);
const AUTO_DEFRAG: Flag =
    flag("auto-defrag", FlagKind::Bool, "", "afterwards, shrink the db files");

/// `check`.
pub(super) const COMMAND: Command = Command {
    usage: "check <subcommand>",
    short: "Measures speed or memory by writing test keys",
    group: UTILITY,
    commands: &[datascale::COMMAND, perf::COMMAND],
    ..Command::EMPTY
};

/// A value of `--load`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Size {
    Small,
    Medium,
    Large,
    ExtraLarge,
}

impl Size {
    fn read(flags: &Flags) -> Result<Size, Error> {
        match flags.text("load") {
            "s" | "small" => Ok(Size::Small),
            "m" | "medium" => Ok(Size::Medium),
            "l" | "large" => Ok(Size::Large),
            "xl" | "xLarge" => Ok(Size::ExtraLarge),
            other => Err(Error::bad_feature(format!("unknown load option {other}"))),
        }
    }

    /// Returns the number of clients.
    fn clients(self) -> usize {
        match self {
            Size::Small => 50,
            Size::Medium => 200,
            Size::Large => 500,
            Size::ExtraLarge => 1000,
        }
    }
}

/// Compacts up to `revision` and defragments all endpoints, if the flags ask for it.
async fn free_space(
    context: &mut Context,
    client: &ClusterClient,
    revision: i64,
) -> Result<(), Error> {
    if context.flags().bool("auto-compact") {
        write_now(context, format!("Compacting with revision {revision}"))?;
        let client = client.clone().with_deadline(Instant::now() + CLEANUP_TIMEOUT);
        let request = CompactionRequest { revision, physical: true };
        client.write(&request).await?;
        write_now(context, format!("Compacted with revision {revision}"))?;
    }
    if context.flags().bool("auto-defrag") {
        for endpoint in context.endpoints().await? {
            write_now(context, format!("Defragmenting {endpoint:?}"))?;
            let client = context.client_for(&endpoint).await?;
            let client = client.with_deadline(Instant::now() + CLEANUP_TIMEOUT);
            client.write(&DefragmentRequest {}).await?;
            write_now(context, format!("Defragmented {endpoint:?}"))?;
        }
    }
    Ok(())
}

/// Writes a line before a step that takes time.
fn write_now(context: &mut Context, line: String) -> Result<(), Error> {
    context.write_line(line)?;
    context.flush()
}

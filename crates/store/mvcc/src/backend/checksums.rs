//! The options of the checksums of a member's db file.

use std::sync::Arc;

use pintle_bolt::{ChecksumEvent, ChecksumOptions};
use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::Disk;

use crate::Bucket;

/// Returns the options for the checksums of a member's db file.
pub fn checksum_options(
    disk: &Arc<dyn Disk>,
    member: &MemberDir,
    on_event: impl Fn(ChecksumEvent) + Send + Sync + 'static,
) -> ChecksumOptions {
    ChecksumOptions {
        disk: Arc::clone(disk),
        path: member.own_file(OwnFile::DbChecksums),
        load: true,
        // It has the index and the term of the last applied entry.
        version_bucket: Bucket::Meta.name(),
        on_event: Arc::new(on_event),
    }
}

//! The file `member/pintle/founding`, which tells two clusters with the same ids apart.
//!
//! Founders that all start without their data form a cluster with the same ids again. But the id of
//! a request contains the time in milliseconds. So members record the first request with which any
//! of them has published its client URLs. A member that begins with a snapshot takes the record
//! from its sender.
//!
//! The first line is `pintle founding 1`, with the version of the format. The second has the id of
//! that request and those of the founders, in hexadecimal.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use pintle_datadir::{MemberDir, OwnFile};
use pintle_env::{Disk, Unpoisoned as _};
use pintle_proto::membershippb::ClusterMemberAttrSetRequest;
use pintle_state::Member;

use super::marker_file;
use crate::Fatal;

const FIRST_LINE: &str = "pintle founding 1\n";
const UNUSABLE_DIRECTORY: [ErrorKind; 3] =
    [ErrorKind::PermissionDenied, ErrorKind::NotADirectory, ErrorKind::AlreadyExists];

/// The ids that tell one founding of a cluster from another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Founding {
    /// The id of the first request that has published client URLs.
    pub request_id: u64,
    /// The ids of the members at that time.
    pub member_ids: Vec<u64>,
}

impl Founding {
    /// Returns the ids to record if this request is the first to publish client URLs.
    pub(crate) fn by_request(
        request_id: u64,
        request: &ClusterMemberAttrSetRequest,
        members: &[Member],
    ) -> Option<Self> {
        let attributes = request.member_attributes.as_ref()?;
        let member_ids = members.iter().map(|member| member.id.0).collect();
        (!attributes.client_urls.is_empty()).then_some(Self { request_id, member_ids })
    }

    pub(crate) fn read(disk: &dyn Disk, member_dir: &MemberDir) -> Option<Self> {
        let text = marker_file::read(disk, &member_dir.own_file(OwnFile::Founding)).ok()?;
        Self::decode(text.strip_prefix(FIRST_LINE)?)
    }

    /// Returns the ids, separated by spaces.
    pub fn encode(&self) -> String {
        let ids = std::iter::once(&self.request_id).chain(&self.member_ids);
        ids.map(|id| format!("{id:x}")).collect::<Vec<_>>().join(" ")
    }

    /// Reverses [`Self::encode`].
    pub fn decode(text: &str) -> Option<Self> {
        let mut ids = text.split_whitespace().map(|id| u64::from_str_radix(id, 16).ok());
        Some(Self { request_id: ids.next()??, member_ids: ids.collect::<Option<_>>()? })
    }
}

/// The file and its content, while the member runs.
pub(crate) struct FoundingRecord {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    founding: Mutex<Option<Founding>>,
}

impl FoundingRecord {
    pub(crate) fn read(disk: Arc<dyn Disk>, member_dir: &MemberDir) -> Self {
        let founding = Mutex::new(Founding::read(&*disk, member_dir));
        Self { disk, path: member_dir.own_file(OwnFile::Founding), founding }
    }

    pub(crate) fn get(&self) -> Option<Founding> {
        self.founding.lock().unpoisoned().clone()
    }

    /// Records a founding, unless one of the members has already published its client URLs. If this
    /// fails, the member stops, and its next start repeats it.
    pub(crate) fn record_if_first(
        &self,
        members: &[Member],
        founding: Option<Founding>,
    ) -> Result<(), Fatal> {
        let Some(founding) = founding.filter(|_| !has_served(members)) else { return Ok(()) };
        let (path, text) = (&self.path, format!("{FIRST_LINE}{}\n", founding.encode()));
        *self.founding.lock().unpoisoned() = Some(founding);
        match marker_file::write(&*self.disk, path, &text) {
            // A directory that cannot be used must not keep a member from serving.
            Err(error) if UNUSABLE_DIRECTORY.contains(&error.kind()) => {
                tracing::warn!(path = %path.display(), %error, "failed to record the founding");
                Ok(())
            }
            written => written.map_err(Fatal::io("write", path)),
        }
    }
}

/// Returns whether any of the members has published its client URLs.
pub(crate) fn has_served(members: &[Member]) -> bool {
    members.iter().any(|member| !member.client_urls.is_empty())
}

//! Asks the other members whether they can apply v2 requests.

use std::time::Duration;

use pintle_goformat::json_list;
use pintle_state::Member;
use tokio::time::Instant;

use super::V2;
use crate::context::v2_members::{Warnings, v2_support};
use crate::membership::cluster_version::Versions;

/// Time between two checks of the other members.
const CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Members that do not answer within this time are ignored.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl V2<'_> {
    /// Returns whether this member may propose v2 requests: it serves the v2 API, or has keys that
    /// may expire.
    pub(crate) fn is_used(self) -> bool {
        self.context.v2_members.is_enabled || self.reader().has_client_nodes()
    }

    /// Repeats [`V2::check_support`] regularly, if it matters.
    pub(crate) async fn watch_support(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.is_used() {
                self.check_support().await;
            }
        }
    }

    /// Asks the other members whether they support v2 requests, and warns of those that do not.
    pub(crate) async fn check_support(self) {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut answers = Vec::new();
        for (member, request) in Versions::new(self.driver).request_versions() {
            let answer = match request {
                Some(request) => tokio::time::timeout_at(deadline, request).await.ok(),
                None => None,
            };
            let versions = answer.and_then(Result::ok);
            answers.push((member_text(&member), versions.as_ref().and_then(v2_support)));
        }
        let Warnings { without_option, unsupported } =
            self.context.v2_members.answers().record(answers);
        if self.context.v2_members.is_enabled && !without_option.is_empty() {
            tracing::warn!(
                members = %json_list(&without_option),
                "only some members serve the v2 API; set --enable-v2 on all of them"
            );
        }
        if !unsupported.is_empty() {
            tracing::warn!(
                members = %json_list(&unsupported),
                "refusing writes of the v2 API, which would stop some members; \
                 replace these by pintle or etcd 3.5"
            );
        }
    }
}

/// Returns a member's name and id for messages; a member that was never started has no name.
fn member_text(member: &Member) -> String {
    if member.name.is_empty() {
        member.id.to_string()
    } else {
        format!("{} ({})", member.name, member.id)
    }
}

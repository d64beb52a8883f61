//! Asks the other members whether they can apply v2 requests.

use std::time::Duration;

use state::Member;
use tokio::time::Instant;

use crate::Node;
use crate::context::v2_members::{Warnings, v2_support};

/// Time between two checks of the other members.
const CHECK_INTERVAL: Duration = Duration::from_secs(4);

/// Members that do not answer within this time are ignored.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// Returns whether this member may propose v2 requests: it serves the v2 API, or has keys that
    /// may expire.
    pub(crate) fn uses_v2(&self) -> bool {
        self.context.v2_members.is_enabled || self.v2_reader().has_client_nodes()
    }

    /// Repeats [`Node::check_v2_support`] regularly, if it matters.
    pub(crate) async fn watch_v2_support(&self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.uses_v2() {
                self.check_v2_support().await;
            }
        }
    }

    /// Asks the other members whether they support v2 requests, and warns of those that do not.
    pub(crate) async fn check_v2_support(&self) {
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        let mut answers = Vec::new();
        for (member, request) in self.request_versions() {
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
                members = ?without_option,
                "only some members serve the v2 API; set --enable-v2 on all of them"
            );
        }
        if !unsupported.is_empty() {
            tracing::warn!(
                members = ?unsupported,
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

//! Rejected requests between members, and warnings about them.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use http::StatusCode;
use pintle_env::Unpoisoned as _;
use tokio::time::Instant;

use crate::http_client::RequestError;

/// Minimum duration before a rejection that may be temporary is logged: members learn at different
/// times that a member was added or has new URLs.
const TRANSIENT_PERIOD: Duration = Duration::from_secs(5);
/// A rejection that has not occurred for this long has ended.
const RESET_AFTER: Duration = Duration::from_secs(60);
/// Upper limit of tracked rejections. Further ones are not logged, so that requests with many
/// different sender ids cannot fill the log.
const MAX_REJECTIONS: usize = 64;

/// The reason why a member rejects a request of another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rejection {
    /// Their versions are too far apart.
    Version,
    /// They belong to different clusters.
    ClusterId,
    /// The sender was removed from the cluster.
    Removed,
    /// The sender is not a member.
    UnknownSender,
    /// The request is meant for another member.
    MemberId,
    /// Only in pintle: another process with the sender's id answers at its peer URL.
    Copy,
}

impl Rejection {
    const ALL: [Self; 6] = [
        Self::Version,
        Self::ClusterId,
        Self::Removed,
        Self::UnknownSender,
        Self::MemberId,
        Self::Copy,
    ];

    /// Returns the status of the response to the sender.
    pub(crate) const fn status(self) -> StatusCode {
        match self {
            Self::Version | Self::ClusterId | Self::MemberId => StatusCode::PRECONDITION_FAILED,
            Self::Removed => StatusCode::GONE,
            Self::Copy => StatusCode::CONFLICT,
            Self::UnknownSender => StatusCode::NOT_FOUND,
        }
    }

    /// Returns the body of the response. The sender uses it to distinguish rejections with the same
    /// status.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Version => "incompatible version",
            Self::ClusterId => "cluster ID mismatch",
            Self::Removed => "removed member",
            Self::UnknownSender => "error sender not found",
            Self::MemberId => "to field mismatch",
            Self::Copy => "member runs in another process",
        }
    }

    /// Returns the rejection that a failed request stands for, if it is one.
    pub(crate) fn from_error(error: &RequestError) -> Option<Self> {
        let RequestError::Status { status, text, .. } = error else { return None };
        let known = |it: &Self| it.status().as_u16() == *status && it.text() == text;
        Self::ALL.into_iter().find(known)
    }

    /// Returns the log message of the rejecting member.
    pub(crate) const fn message_of_receiver(self) -> &'static str {
        match self {
            Self::Version => "failed version compatibility check",
            Self::ClusterId => "request cluster ID mismatch",
            Self::Removed => "rejected stream from remote peer because it was removed",
            Self::UnknownSender => "failed to find remote peer in cluster",
            Self::MemberId => "ignored streaming request; ID mismatch",
            Self::Copy => "rejected a copy of a member that runs on another machine",
        }
    }

    /// Returns the log message of the rejected member.
    pub(crate) const fn message_of_sender(self) -> &'static str {
        match self {
            Self::Version => {
                "request sent was ignored by remote peer due to server version incompatibility"
            }
            Self::ClusterId => "request sent was ignored by remote peer due to cluster ID mismatch",
            Self::Removed => {
                "request sent was ignored by remote peer because this member was removed"
            }
            Self::UnknownSender => {
                "request sent was ignored by remote peer because it does not know this member"
            }
            Self::MemberId => "request sent was ignored by remote peer due to member ID mismatch",
            Self::Copy => "request sent was ignored by remote peer because this is a copy",
        }
    }

    /// Returns what an operator can do about it. It is logged by both members.
    pub(crate) const fn remedy(self) -> &'static str {
        match self {
            Self::Version => {
                "run versions on both members that are at most one minor version apart"
            }
            Self::ClusterId => {
                "compare --initial-cluster and --initial-cluster-token of the two members, which \
                 must be the same, and their peer URLs; correct the one that holds no data yet, \
                 and start it with an empty data directory, as the old one keeps its cluster ID"
            }
            Self::Removed => {
                "stop the removed member; to have it back, run `pintle member add` and start it \
                 with an empty data directory"
            }
            Self::UnknownSender => {
                "compare `pintle member list` with the members that were started; one that is \
                 not in the list needs `pintle member add` and an empty data directory"
            }
            Self::MemberId => {
                "a peer URL leads to the wrong member: compare `pintle member list` with \
                 --initial-advertise-peer-urls of the members, and run `pintle member update`"
            }
            Self::Copy => "stop the machine that was started with a copy of the member's data",
        }
    }

    /// Returns the minimum duration before the rejection is logged.
    const fn log_delay(self) -> Duration {
        match self {
            Self::Version | Self::ClusterId | Self::Removed | Self::Copy => Duration::ZERO,
            Self::UnknownSender | Self::MemberId => TRANSIENT_PERIOD,
        }
    }
}

/// The reason in the response to a message that a removed member has posted.
pub(crate) const REMOVED_SENDER: &str = "cannot process message from removed member";

/// Returns whether a request has failed because its sender was removed. The status is not enough:
/// proxies send it too, and so does etcd for a message that is meant for another member.
pub(crate) fn is_removal(error: &RequestError) -> bool {
    match error {
        RequestError::Status { text, .. } if error.is_status(StatusCode::FORBIDDEN) => {
            text.contains(REMOVED_SENDER)
        }
        _ => Rejection::from_error(error) == Some(Rejection::Removed),
    }
}

/// A rejection that has occurred at least once.
#[derive(Debug)]
struct Occurrence {
    member: u64,
    rejection: Rejection,
    first: Instant,
    last: Instant,
    is_logged: bool,
}

/// Recent rejections. Each is logged once per member and reason, and again if it recurs after it
/// has ended.
#[derive(Debug, Default)]
pub(crate) struct Rejections {
    occurrences: Mutex<Vec<Occurrence>>,
}

impl Rejections {
    fn occurrences(&self) -> MutexGuard<'_, Vec<Occurrence>> {
        self.occurrences.lock().unpoisoned()
    }

    /// Records that a request from or to a member was rejected. Returns whether to log it.
    pub(crate) fn record(&self, member: u64, rejection: Rejection) -> bool {
        let now = Instant::now();
        let mut occurrences = self.occurrences();
        occurrences.retain(|it| now < it.last + RESET_AFTER);
        let same = |it: &Occurrence| it.member == member && it.rejection == rejection;
        let index = match occurrences.iter().position(same) {
            Some(index) => index,
            None if occurrences.len() >= MAX_REJECTIONS => return false,
            None => {
                let (first, last) = (now, now);
                occurrences.push(Occurrence { member, rejection, first, last, is_logged: false });
                occurrences.len() - 1
            }
        };
        let occurrence = &mut occurrences[index];
        occurrence.last = now;
        let is_due = now >= occurrence.first + rejection.log_delay();
        is_due && !std::mem::replace(&mut occurrence.is_logged, is_due)
    }

    /// Returns whether there is a rejection that has not ended.
    pub(crate) fn has_recent(&self) -> bool {
        self.occurrences().iter().any(|it| it.last.elapsed() < RESET_AFTER)
    }

    /// Records that a stream from or to a member was accepted, which ends its rejections.
    pub(crate) fn clear(&self, member: u64) {
        self.occurrences().retain(|it| it.member != member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_rejection_is_recognized_in_its_response() {
        for rejection in Rejection::ALL {
            let (status, text) = (rejection.status().as_u16(), rejection.text().to_owned());
            let error = RequestError::Status { status, text, cluster: None };
            assert_eq!(Rejection::from_error(&error), Some(rejection));
        }
        let text = "cluster ID mismatch".to_owned();
        assert_eq!(
            Rejection::from_error(&RequestError::Status { status: 500, text, cluster: None }),
            None
        );
        assert_eq!(Rejection::from_error(&RequestError::Timeout), None);
    }

    #[test]
    fn a_removal_is_recognized_by_status_and_text() {
        for (status, text, expected) in [
            (410, "removed member", true),
            (403, r#"{"message":"cannot process message from removed member"}"#, true),
            (403, r#"{"message":"cannot process message to mismatch member"}"#, false),
            (403, "Forbidden", false),
            (410, "Gone", false),
        ] {
            let error = RequestError::Status { status, text: text.to_owned(), cluster: None };
            assert_eq!(is_removal(&error), expected, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_rejection_is_logged_once_per_member_and_reason_until_it_ends() {
        let rejections = Rejections::default();
        assert!(rejections.record(1, Rejection::ClusterId));
        for _ in 0..1000 {
            tokio::time::advance(Duration::from_millis(100)).await;
            assert!(!rejections.record(1, Rejection::ClusterId));
        }
        assert!(rejections.record(2, Rejection::ClusterId));
        assert!(rejections.record(1, Rejection::Version));
        rejections.clear(1);
        assert!(rejections.record(1, Rejection::ClusterId));
        assert!(!rejections.record(2, Rejection::ClusterId));
        tokio::time::advance(RESET_AFTER).await;
        assert!(rejections.record(2, Rejection::ClusterId));
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_rejection_of_an_unknown_sender_is_not_logged() {
        let rejections = Rejections::default();
        assert!(!rejections.record(1, Rejection::UnknownSender));
        tokio::time::advance(TRANSIENT_PERIOD / 2).await;
        assert!(!rejections.record(1, Rejection::UnknownSender));
        rejections.clear(1);
        tokio::time::advance(TRANSIENT_PERIOD / 2).await;
        assert!(!rejections.record(1, Rejection::UnknownSender));
        tokio::time::advance(TRANSIENT_PERIOD).await;
        assert!(rejections.record(1, Rejection::UnknownSender));
        assert!(!rejections.record(1, Rejection::UnknownSender));
    }

    #[tokio::test(start_paused = true)]
    async fn the_number_of_logged_rejections_is_limited() {
        let rejections = Rejections::default();
        let logged = (0..10_000).filter(|id| rejections.record(*id, Rejection::ClusterId)).count();
        assert_eq!(logged, MAX_REJECTIONS);
    }
}

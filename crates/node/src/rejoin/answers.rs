//! The answers of other members, from which a member without data takes its decisions.

use state::{Member, MemberId};

use crate::quorum::quorum;

/// The data of a member, as it reports it at its peer URLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DataState {
    /// It has no data, and knows of no cluster.
    Empty,
    /// It has begun a new cluster, which has never had a leader.
    Fresh,
    /// It belongs to a cluster, even if it has lost its data.
    Member,
}

/// The status of a pintle process, which it also reports while it waits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerStatus {
    /// A random number that tells the process from others with the same options.
    pub process_id: u64,
    /// The state of its data.
    pub state: DataState,
    /// The id of its cluster, or of the one that it would form.
    pub cluster_id: Option<u64>,
    /// Whether it has keys. A fresh member has some if it was restored from a snapshot.
    pub has_keys: bool,
    /// Its `--leader-priority`.
    pub priority: i64,
    /// Its `--max-learners`.
    pub max_learners: usize,
}

/// The members of a cluster, as one of them lists them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberList {
    /// The id of the cluster.
    pub cluster_id: u64,
    /// The members. Those that have never served have no client URLs.
    pub members: Vec<Member>,
}

impl MemberList {
    /// Returns whether any member has published its client URLs, which it does through the log
    /// before it serves a client.
    pub fn has_served(&self) -> bool {
        self.members.iter().any(|member| !member.client_urls.is_empty())
    }

    /// Returns the member that has one of these peer URLs.
    pub fn member_at(&self, urls: &[String]) -> Option<&Member> {
        self.members.iter().find(|member| member.peer_urls.iter().any(|url| urls.contains(url)))
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| !member.is_learner)
    }
}

/// The answer at one URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The URL.
    pub url: String,
    /// `None` for etcd, and at client URLs.
    pub status: Option<PeerStatus>,
    /// `None` while the member waits. It may be outdated.
    pub list: Option<MemberList>,
}

/// A member list that a quorum has confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The list.
    pub list: MemberList,
    /// The reason why this member may not change the members: rights, versions or disk space.
    pub obstacle: Option<String>,
    /// The ids that `CORRUPT` alarms name. Zero stands for a member that is not known.
    pub corrupt: Vec<MemberId>,
}

/// A request for a stream that has arrived at this process. Members of both pintle and etcd repeat
/// such requests at the peer URLs of each member to which they have no connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StreamRequest {
    /// The member that has sent it.
    pub from: MemberId,
    /// The member that it was meant for.
    pub to: MemberId,
}

/// The answers of one round of questions. A URL that has not answered is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answers {
    /// The answers at the URLs of the options, at the own ones, and at those of listed members.
    pub at_urls: Vec<Answer>,
    /// The current member list, or the reason why there is none.
    pub quorum: Result<Quorum, String>,
    /// The requests that have arrived in the last seconds.
    pub stream_requests: Vec<StreamRequest>,
}

impl Answers {
    /// Returns the answers at these URLs.
    pub(super) fn at<'a>(&'a self, urls: &'a [String]) -> impl Iterator<Item = &'a Answer> {
        self.at_urls.iter().filter(|answer| urls.contains(&answer.url))
    }

    /// Checks that all members accept another learner beside those that are not this member. Each
    /// applies its own limit, so with more the lists would diverge. That of etcd is unknown.
    pub fn check_learner_place(&self, list: &MemberList, own_id: u64) -> Result<(), String> {
        let limit_of = |member: &Member| {
            let status = self.at(&member.peer_urls).find_map(|answer| answer.status);
            status.map_or(1, |status| status.max_learners)
        };
        let limit = list.members.iter().map(limit_of).min().unwrap_or(1);
        let learners = list.members.iter().filter(|it| it.is_learner && it.id.0 != own_id);
        let learners: Vec<_> = learners.map(|it| format!("{} {:?}", it.id, it.name)).collect();
        if learners.len() < limit {
            return Ok(());
        }
        Err(format!(
            "there is no place for a learner: the limit is {limit}, and the learners are [{}]. \
             Promote or remove one, or raise --max-learners on all members",
            learners.join(", ")
        ))
    }

    /// Checks that a quorum of the other voters looks for a member at this very process. They do
    /// not if this machine is a copy, and its URLs lead them to the original.
    pub(super) fn check_reached(&self, list: &MemberList, entry: &Member) -> Result<(), String> {
        let to = entry.id;
        let has_called =
            |voter: &&Member| self.stream_requests.contains(&StreamRequest { from: voter.id, to });
        let others = list.voters().filter(|voter| voter.id != to);
        let (callers, missing): (Vec<_>, Vec<_>) = others.partition(has_called);
        if callers.len() >= quorum(list.voters().count()) {
            return Ok(());
        }
        let missing: Vec<_> = missing.iter().map(|voter| voter.name.as_str()).collect();
        Err(format!(
            "no connection from {} has arrived at {}, so the member {to} may still run on another \
             machine. If this machine is a copy of that one, give it its own --name and URLs. \
             Otherwise make sure that the other members can reach it",
            missing.join(", "),
            entry.peer_urls.join(",")
        ))
    }

    /// Returns whether enough voters answer for a quorum without this member.
    pub fn others_are_quorum(&self, list: &MemberList, own_id: u64) -> bool {
        let runs = |member: &&Member| {
            let mut lists = self.at(&member.peer_urls).filter_map(|answer| answer.list.as_ref());
            member.id.0 != own_id && lists.any(|theirs| theirs.cluster_id == list.cluster_id)
        };
        list.voters().filter(runs).count() >= quorum(list.voters().count())
    }
}

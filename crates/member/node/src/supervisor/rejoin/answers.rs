//! The answers of other members, from which a member without data takes its decisions.

use std::collections::BTreeSet;

use pintle_state::{Member, MemberId};

use crate::quorum::quorum;
use crate::storage::founding::Founding;

/// The data of a member, as it reports it at its peer URLs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DataState {
    /// It has no data, and knows of no cluster.
    #[default]
    Empty,
    /// It has no data, and has only just begun to listen for the calls of a cluster.
    Listening,
    /// It has begun a new cluster, which has never had a leader.
    Fresh,
    /// It belongs to a cluster, even if it has lost its data.
    Member,
}

/// The status of a pintle process, which it also reports while it waits.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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
    /// The lowest one that the other voters have last told it; `None` if one has not.
    pub voters_max_learners: Option<usize>,
    /// Its `--auto-rejoin`.
    pub auto_rejoin: bool,
    /// Whether it is a learner that is about to ask for its promotion.
    pub wants_vote: bool,
    /// Whether it is a voter that replaces itself, so that no other machine may take its vote.
    pub was_voter: bool,
    /// The last ids whose removal it has seen a quorum commit.
    pub removed_ids: Vec<u64>,
    /// The founding of its cluster, if it runs and has recorded it.
    pub founding: Option<Founding>,
    /// Whether its id is among those of that founding.
    pub is_founder: bool,
}

/// The members of a cluster, as one of them lists them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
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

    /// Returns whether a member has this id.
    pub fn has(&self, id: MemberId) -> bool {
        self.members.iter().any(|member| member.id == id)
    }

    /// Returns the members that vote.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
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
    /// Whether it says that the id in the files of the asking member was removed.
    pub knows_removal: bool,
}

impl Answer {
    /// Returns the answer of a member that was not asked about a removal.
    pub fn new(url: String, status: Option<PeerStatus>, list: Option<MemberList>) -> Self {
        Self { url, status, list, knows_removal: false }
    }

    /// Returns whether it is from a cluster that serves without this member.
    pub(super) fn serves_without(&self, id: MemberId) -> bool {
        self.list.as_ref().is_some_and(|list| list.has_served() && !list.has(id))
    }
}

/// Returns whether all other voters list an id. Fewer may have been removed together with it.
pub(super) fn all_voters_list(answers: &[Answer], id: MemberId) -> bool {
    let listing =
        || answers.iter().filter(|answer| answer.list.as_ref().is_some_and(|list| list.has(id)));
    let agrees = |voter: &Member| {
        voter.id == id || listing().any(|answer| voter.peer_urls.contains(&answer.url))
    };
    listing().flat_map(|answer| &answer.list).any(|list| list.voters().all(agrees))
}

/// Returns the number of voters that replace themselves, and are missing in a list meanwhile.
pub(super) fn count_unlisted_voters(answers: &[Answer], list: &MemberList) -> usize {
    let is_unlisted =
        |answer: &&Answer| list.member_at(std::slice::from_ref(&answer.url)).is_none();
    let waiting = answers.iter().filter(|answer| answer.list.is_none()).filter(is_unlisted);
    let voters = waiting.flat_map(|answer| &answer.status).filter(|status| status.was_voter);
    voters.map(|status| status.process_id).collect::<BTreeSet<_>>().len()
}

/// Returns the cluster whose quorum is to be asked, with the lists of its members. If the URLs lead
/// to several, it is the one to which the files of this member belong.
pub fn choose_cluster<'a>(
    answers: &'a [Answer],
    own_cluster_id: Option<u64>,
    errors: &[String],
) -> Result<(u64, Vec<&'a MemberList>), NoQuorum> {
    let lists = answers.iter().filter_map(|answer| answer.list.as_ref());
    let mut lists: Vec<_> = lists.filter(|list| list.has_served()).collect();
    if lists.iter().any(|list| Some(list.cluster_id) == own_cluster_id) {
        lists.retain(|list| Some(list.cluster_id) == own_cluster_id);
    }
    let Some(first) = lists.first() else {
        let details = errors.iter().map(|error| format!(" ({error})"));
        return Err(NoQuorum(format!(
            "no member that serves clients answers{}",
            details.collect::<String>()
        )));
    };
    let describe = |list: &MemberList| {
        let answer = answers.iter().find(|answer| answer.list.as_ref() == Some(list));
        format!("{:x} at {}", list.cluster_id, answer.map_or("", |answer| &answer.url))
    };
    match lists.iter().find(|list| list.cluster_id != first.cluster_id) {
        Some(other) => Err(NoQuorum(format!(
            "the URLs of the other members lead to two clusters, {} and {}: stop the outdated one, \
             or name only the right one in --join",
            describe(first),
            describe(other)
        ))),
        None => Ok((first.cluster_id, lists)),
    }
}

/// Returns a URL of the others at which another cluster serves without this member, and that
/// cluster's id. Both clusters would serve the same clients if this member started with its files.
///
/// If a member of the own cluster runs, the other one is the stranger. Otherwise one URL is enough:
/// a recovered cluster has a single member, and the old volumes of the others must not outvote it.
pub(super) fn other_cluster<'a>(
    answers: &'a [Answer],
    cluster_id: u64,
    urls: &[String],
) -> Option<(&'a str, u64)> {
    let lists = answers.iter().filter_map(|answer| Some((&*answer.url, answer.list.as_ref()?)));
    let served = lists.filter(|(_, list)| list.has_served());
    let (own, others): (Vec<_>, Vec<_>) =
        served.partition(|(_, list)| list.cluster_id == cluster_id);
    let other = others.into_iter().find(|(_, list)| list.member_at(urls).is_none());
    other.filter(|_| own.is_empty()).map(|(url, list)| (url, list.cluster_id))
}

/// A member list that a quorum has confirmed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quorum {
    /// The list.
    pub list: MemberList,
    /// The revision of the cluster's keys.
    pub revision: i64,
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

/// The reason why no quorum has confirmed a member list.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoQuorum(pub String);

/// The answers of one round of questions. A URL that has not answered is missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answers {
    /// The answers at the URLs of the options, at the own ones, and at those of listed members.
    pub at_urls: Vec<Answer>,
    /// The current member list, or the reason why there is none.
    pub quorum: Result<Quorum, NoQuorum>,
    /// The requests that have arrived in the last seconds.
    pub stream_requests: Vec<StreamRequest>,
    /// The peer URLs of the [strangers](super::Policy::is_stranger) that have ever requested a
    /// stream from this process, each with its answer in this round.
    pub strangers: Vec<(String, Option<Answer>)>,
    /// Whether another member that waits has asked this process for its status.
    pub is_asked_by_others: bool,
}

impl Answers {
    /// Returns the answers at these URLs.
    pub(super) fn at<'a>(&'a self, urls: &'a [String]) -> impl Iterator<Item = &'a Answer> {
        self.at_urls.iter().filter(|answer| urls.contains(&answer.url))
    }

    /// Returns the status of the process at these URLs.
    pub(super) fn status_at<'a>(&'a self, urls: &'a [String]) -> Option<&'a PeerStatus> {
        self.at(urls).find_map(|answer| answer.status.as_ref())
    }

    /// Returns the peer URL of a stranger that has not answered that it is empty now.
    pub(super) fn stranger_with_data(&self) -> Option<&str> {
        let state = |answer: &Option<Answer>| Some(answer.as_ref()?.status.as_ref()?.state);
        let mut strangers = self.strangers.iter();
        Some(&strangers.find(|(_, answer)| state(answer) != Some(DataState::Empty))?.0)
    }

    /// Returns the member lists of all answers.
    pub(super) fn lists(&self) -> impl Iterator<Item = &MemberList> {
        self.at_urls.iter().flat_map(|answer| &answer.list)
    }

    /// Checks that all members accept `count` learners beside those at other URLs than these. Each
    /// member applies its own limit, so with more learners the lists would diverge.
    ///
    /// A silent learner does not count: it has no vote, and gets none with a list that differs.
    pub(super) fn check_learner_places(
        &self,
        list: &MemberList,
        own_urls: &[String],
        count: usize,
    ) -> Result<(), String> {
        let own = list.member_at(own_urls);
        let others = || list.members.iter().filter(|member| Some(*member) != own);
        let learners: Vec<_> = others().filter(|member| member.is_learner).collect();
        let limit_at = |urls| self.status_at(urls).map(|status| status.max_learners);
        let has_answered = |member: &Member| self.at(&member.peer_urls).next().is_some();
        let remembered =
            self.voter_statuses(list).filter_map(|status| status.voters_max_learners).min();
        let limits: Vec<_> = others()
            .filter(|member| has_answered(member) || !member.is_learner)
            .map(|member| {
                (
                    member,
                    if has_answered(member) {
                        limit_at(member.peer_urls.as_slice())
                    } else {
                        remembered
                    },
                )
            })
            .collect();
        let lowest = limits.iter().filter_map(|(_, limit)| *limit).chain(limit_at(own_urls)).min();
        let unknown = limits.iter().find(|(_, limit)| limit.is_none()).map(|(member, _)| member);
        let (cause, remedy) = match (lowest, unknown) {
            (Some(limit), _) if limit < learners.len() + count => {
                (format!("the limit is {limit}"), "Raise --max-learners on all members")
            }
            (_, Some(member)) if learners.len() + count > 1 => (
                format!("the member {} {:?} does not tell its limit", member.id, member.name),
                "Start that member with pintle",
            ),
            _ => return Ok(()),
        };
        let learners: Vec<_> =
            learners.iter().map(|learner| format!("{} {:?}", learner.id, learner.name)).collect();
        Err(format!(
            "there is no place for a learner: {cause}, and the learners are [{}]. {remedy}, or \
             promote or remove a learner with `pintle member`",
            learners.join(", ")
        ))
    }

    /// Returns the statuses of those voters of a list that have answered.
    pub(super) fn voter_statuses<'a>(
        &'a self,
        list: &'a MemberList,
    ) -> impl Iterator<Item = &'a PeerStatus> {
        list.voters().filter_map(|voter| self.status_at(&voter.peer_urls))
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

    /// Returns whether enough voters of a list run for a quorum.
    pub(super) fn show_quorum_of(&self, list: &MemberList) -> bool {
        let runs = |member: &&Member| {
            let mut lists = self.at(&member.peer_urls).filter_map(|answer| answer.list.as_ref());
            lists.any(|theirs| theirs.cluster_id == list.cluster_id)
        };
        list.voters().filter(runs).count() >= quorum(list.voters().count())
    }
}

//! One round of questions to the other members.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::StatusCode;
use pintle_config::MemberConfig;
use pintle_env::{Disk as _, RealDisk};
use pintle_net::{DnsLookup as _, SystemDns, Url};
use pintle_node::rejoin::{
    Answer, Answers, DataState, MemberList, NoQuorum, Quorum, choose_cluster,
};
use pintle_peer::{Dialer, cluster_info, member_status};
use pintle_proto::etcdserverpb::StatusResponse;
use tokio::task::JoinSet;

use super::admin::Admin;
use super::directories::check_directories;
use super::same_process::Peers;
use crate::bootstrap;

/// The disk space that a new member needs beside its db file: two segments of the log.
const LOG_BYTES: u64 = 128 << 20;
/// A closed port refuses a connection within this time.
const REFUSAL_TIMEOUT: Duration = Duration::from_millis(500);

/// The URLs to ask first, and the way to reach them.
pub(super) struct Questions<'a> {
    config: &'a MemberConfig,
    dialer: Dialer,
    own_urls: Vec<String>,
    other_urls: BTreeSet<String>,
    /// The id of this process, if it waits for its cluster.
    process_id: Option<u64>,
    /// The ids of the cluster and of this member, if the others are asked about its removal.
    own_ids: Option<(u64, u64)>,
    /// The id of this member's cluster, if it knows that.
    cluster_id: Option<u64>,
    /// The list that stands for a URL of `--join` that asks for a login and names no cluster.
    stand_in: Option<MemberList>,
}

impl<'a> Questions<'a> {
    pub(super) fn new(
        config: &'a MemberConfig,
        dialer: Dialer,
        urls: impl Iterator<Item = String>,
    ) -> Self {
        let texts = |urls: &[Url]| urls.iter().map(Url::to_string).collect::<Vec<_>>();
        let (own_urls, client_urls) =
            (texts(&config.advertise.peer), texts(&config.advertise.client));
        let other_urls = urls.filter(|url| !own_urls.contains(url) && !client_urls.contains(url));
        Self {
            config,
            dialer,
            other_urls: other_urls.collect(),
            own_urls,
            process_id: None,
            own_ids: None,
            cluster_id: None,
            stand_in: None,
        }
    }

    /// Tells the others the id of this process, so that they know that a member has reached them.
    pub(super) fn by_process(self, process_id: u64) -> Self {
        Self { process_id: Some(process_id), ..self }
    }

    /// Also asks each member that does not list this id of its cluster whether that was removed.
    pub(super) fn about_removal_of(self, own_ids: Option<(u64, u64)>) -> Self {
        Self { own_ids, ..self }
    }

    /// Sends no password to a cluster that has another id than this.
    pub(super) fn in_cluster(self, cluster_id: Option<u64>) -> Self {
        Self { cluster_id, ..self }
    }

    /// Sends the password to a URL of `--join` only if that names the own cluster, and takes this
    /// list for the answer of one that names none. These URLs may be long outdated in a member that
    /// has its data.
    pub(super) fn with_stand_in(self, stand_in: MemberList) -> Self {
        Self { stand_in: Some(stand_in), ..self }
    }

    pub(super) fn knows_no_other_member(&self) -> bool {
        self.other_urls.is_empty()
    }

    /// Asks the known URLs, then those of the members that they list, then a quorum.
    pub(super) async fn ask_all(&self, admin: &mut Admin) -> Answers {
        let asked: BTreeSet<_> = self.other_urls.iter().chain(&self.own_urls).cloned().collect();
        let (mut at_urls, mut errors) = self.ask(admin, asked.clone()).await;
        if self.stand_in.is_some() {
            self.drop_own_lists(&mut at_urls);
        }
        let listed = &listed_urls(&at_urls) - &asked;
        let of_listed = self.ask(admin, listed).await.0;
        errors.extend(follow_lists(&mut at_urls, of_listed));
        let quorum = match choose_cluster(&at_urls, self.cluster_id, &errors) {
            // Another cluster must not get the password.
            Ok((id, lists)) if self.cluster_id.is_none_or(|own| own == id) => {
                self.ask_quorum(admin, id, &lists, &at_urls).await
            }
            chosen => {
                let reason = chosen.err().map(|NoQuorum(reason)| reason);
                let reasons = reason.into_iter().chain(self.find_other_cluster(&at_urls));
                Err(Vec::from_iter(reasons).join("; "))
            }
        };
        Answers {
            at_urls,
            quorum: quorum.map_err(NoQuorum),
            stream_requests: Vec::new(),
            strangers: Vec::new(),
            is_asked_by_others: false,
        }
    }

    /// Drops the lists that this very process has sent, under whichever name. Without its data, it
    /// could not tell itself where the others are.
    fn drop_own_lists(&self, answers: &mut [Answer]) {
        let process = |answer: &Answer| answer.status.as_ref().map(|status| status.process_id);
        let own = answers.iter().filter(|it| self.own_urls.contains(&it.url)).find_map(process);
        for answer in answers {
            if self.own_urls.contains(&answer.url) || (own.is_some() && process(answer) == own) {
                answer.list = None;
            }
        }
    }

    /// Describes a URL that leads to another cluster than that of this member, if there is one.
    pub(super) fn find_other_cluster(&self, answers: &[Answer]) -> Option<String> {
        let own = self.cluster_id?;
        answers.iter().find_map(|Answer { url, list, .. }| {
            let other = list.as_ref().filter(|list| list.cluster_id != own)?.cluster_id;
            Some(format!("{url} leads to another cluster, {other:x}"))
        })
    }

    /// Returns the answers at the known URLs of other members.
    pub(super) async fn ask_others(&self, admin: &Admin) -> Vec<Answer> {
        self.ask(admin, self.other_urls.clone()).await.0
    }

    /// Asks some URLs at once. Returns the answers, and the errors at the other URLs.
    pub(super) async fn ask(
        &self,
        admin: &Admin,
        urls: impl IntoIterator<Item = String>,
    ) -> (Vec<Answer>, Vec<String>) {
        let (timeout, own_ids, mut asking) = (self.timeout(), self.own_ids, JoinSet::new());
        for url in urls {
            let asker = self.process_id;
            let is_of_join = self.config.healing.join.iter().any(|it| it.as_str() == url);
            for remote_address in if is_of_join { self.addresses(&url).await } else { vec![None] } {
                let as_client = is_of_join.then(|| {
                    admin.list_at(
                        self.dialer.clone(),
                        url.clone(),
                        remote_address,
                        self.cluster_id,
                        self.stand_in.clone(),
                    )
                });
                let (url, dialer) = (url.clone(), Dialer { remote_address, ..self.dialer.clone() });
                asking.spawn(async move {
                    match (ask_peer(&dialer, &url, asker, own_ids, timeout).await, as_client) {
                        (Err(error), Some(as_client)) => match as_client.await {
                            Ok(list) => Ok(Answer::new(url, None, Some(list))),
                            Err(other) => Err(format!("{error}; as a client URL: {other}")),
                        },
                        (answer, _) => check_etcd_is_listed(answer?, timeout).await,
                    }
                });
            }
        }
        let (mut answers, mut errors) = (Vec::new(), Vec::new());
        for answer in asking.join_all().await {
            match answer {
                Ok(answer) => answers.push(answer),
                Err(error) => errors.push(error),
            }
        }
        errors.sort();
        errors.dedup();
        (answers, errors)
    }

    /// Returns these URLs with their answers.
    pub(super) async fn ask_strangers(
        &self,
        admin: &Admin,
        urls: Vec<String>,
    ) -> Vec<(String, Option<Answer>)> {
        let (answers, _) = self.ask(admin, urls.clone()).await;
        let answer_at = |url: &String| answers.iter().find(|answer| answer.url == *url).cloned();
        urls.iter().map(|url| (url.clone(), answer_at(url))).collect()
    }

    /// Returns these members with the way to their peer URLs.
    pub(super) fn peers<'m>(
        &self,
        members: impl IntoIterator<Item = &'m pintle_node::Member>,
    ) -> Peers {
        let members = members.into_iter().cloned().collect();
        Peers { members, dialer: self.dialer.clone(), timeout: self.timeout() }
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(1) + self.config.timeouts.election
    }

    /// Returns the addresses of a name that has several, each of which may be another machine.
    /// Otherwise the only item is `None`, which leaves the name to the dialer.
    async fn addresses(&self, url: &str) -> Vec<Option<IpAddr>> {
        let is_direct = |url: &Url| !url.scheme().is_unix() && !self.dialer.proxies.apply_to(url);
        let Some(url) = Url::parse(url).ok().filter(is_direct) else { return vec![None] };
        match tokio::time::timeout(self.timeout(), SystemDns.addresses(url.hostname(), 0)).await {
            Ok(Ok(found)) if found.len() > 1 => found.iter().map(|it| Some(it.ip())).collect(),
            _ => vec![None],
        }
    }

    /// Returns whether no cluster can be serving: all members that answer are empty, and the ports
    /// of the others, of which there is at least one, are closed. Silence does not count as that.
    pub(super) async fn is_unformed(&self, answers: &Answers) -> bool {
        let is_empty = |it: &Answer| {
            it.status
                .as_ref()
                .is_some_and(|it| matches!(it.state, DataState::Empty | DataState::Listening))
        };
        let has_answered = |url: &&String| answers.at_urls.iter().any(|it| it.url == **url);
        let missing: Vec<_> = self.other_urls.iter().filter(|url| !has_answered(url)).collect();
        if missing.is_empty() || !answers.at_urls.iter().all(is_empty) {
            return false;
        }
        for url in missing {
            if !is_port_closed(&self.dialer, url).await {
                return false;
            }
        }
        true
    }

    async fn ask_quorum(
        &self,
        admin: &mut Admin,
        cluster_id: u64,
        lists: &[&MemberList],
        answers: &[Answer],
    ) -> Result<Quorum, String> {
        let members = lists.iter().flat_map(|list| &list.members);
        let Quorum { list, revision, .. } =
            admin.confirm_members(cluster_id, self.peers(members), &self.own_urls).await?;
        let corrupt = match self.check_fit(admin, &list, answers).await {
            // The status names all alarms among its errors.
            Ok(status) if status.errors.is_empty() => Ok(Vec::new()),
            Ok(_) => admin.corrupt_members().await,
            Err(obstacle) => Err(obstacle),
        };
        Ok(Quorum {
            list,
            revision,
            obstacle: corrupt.clone().err(),
            corrupt: corrupt.unwrap_or_default(),
        })
    }

    /// Checks what would keep this member from getting a new id and its data. Returns the status of
    /// the member that has confirmed the list.
    async fn check_fit(
        &self,
        admin: &mut Admin,
        list: &MemberList,
        answers: &[Answer],
    ) -> Result<StatusResponse, String> {
        let is_local = |url: &String| Url::parse(url).is_ok_and(|url| url.is_loopback());
        let mut listed_urls = list.members.iter().flat_map(|member| &member.peer_urls);
        if self.own_urls.iter().all(is_local) && !listed_urls.any(is_local) {
            return Err(format!(
                "the other members cannot reach {}: set --listen-peer-urls and \
                 --initial-advertise-peer-urls to an address of this machine",
                self.own_urls.join(",")
            ));
        }
        check_directories(self.config)?;
        let status = admin.check_rights().await?;
        let needed = u64::try_from(status.db_size).unwrap_or_default() + LOG_BYTES;
        let data_dir = &self.config.data_dir;
        let space = data_dir.ancestors().find_map(|dir| RealDisk.space(dir));
        if let Some(space) = space.filter(|space| space.available_bytes < needed) {
            return Err(format!(
                "the data of the cluster needs {}, and {} has {} free: enlarge its volume",
                pintle_goformat::human_bytes(needed),
                data_dir.display(),
                pintle_goformat::human_bytes(space.available_bytes)
            ));
        }
        // Each question to a member that hangs would take seconds.
        let mut answering = list.clone();
        answering.members.retain(|member| {
            answers.iter().any(|it| it.list.is_some() && member.peer_urls.contains(&it.url))
        });
        let asked = if answering.members.is_empty() { list } else { &answering };
        bootstrap::check_versions(self.config, &self.dialer, asked, &self.own_urls).await?;
        Ok(status)
    }
}

/// Returns the peer URLs in the lists of some answers.
fn listed_urls(answers: &[Answer]) -> BTreeSet<String> {
    let members = answers.iter().flat_map(|answer| &answer.list).flat_map(|list| &list.members);
    members.flat_map(|member| member.peer_urls.clone()).collect()
}

/// Adds the answers at the URLs that the first answers list. Drops the list of a process that is at
/// none of its URLs, and returns an error for it: a copied volume leads to the original's cluster.
/// So may a restored one, whose list has never served.
fn follow_lists(first: &mut Vec<Answer>, of_listed: Vec<Answer>) -> Vec<String> {
    let process_at = |it: &Answer| Some((it.status.as_ref()?.process_id, it.url.clone()));
    let processes: BTreeSet<_> = first.iter().chain(&of_listed).filter_map(process_at).collect();
    let mut errors = Vec::new();
    for answer in first.iter_mut() {
        let Some((process, url)) = process_at(answer) else { continue };
        let mut urls = listed_urls(std::slice::from_ref(answer)).into_iter();
        let is_listed = urls.any(|listed| processes.contains(&(process, listed)));
        if answer.list.take_if(|list| list.has_served() && !is_listed).is_some() {
            errors.push(describe_unlisted(&url));
        }
    }
    let is_of_same_cluster = |answer: &Answer| {
        let mut lists = first.iter().flat_map(|it| &it.list).filter(|list| list.has_served());
        lists.any(|list| {
            list.member_at(std::slice::from_ref(&answer.url)).is_some()
                && answer.list.as_ref().is_none_or(|own| own.cluster_id == list.cluster_id)
        })
    };
    let followed: Vec<_> = of_listed.into_iter().filter(is_of_same_cluster).collect();
    first.extend(followed);
    errors
}

/// Refuses the answer at a peer URL of etcd unless its list has that URL, or one with the same
/// address. etcd reports no process id by which a copy could be told from an alias.
async fn check_etcd_is_listed(answer: Answer, timeout: Duration) -> Result<Answer, String> {
    let listed = listed_urls(std::slice::from_ref(&answer));
    let has_served = answer.list.as_ref().is_some_and(MemberList::has_served);
    if answer.status.is_some() || !has_served || listed.contains(&answer.url) {
        return Ok(answer);
    }
    let own = resolve(&answer.url, timeout).await.unwrap_or_default();
    for url in listed {
        if resolve(&url, timeout).await.iter().flatten().any(|address| own.contains(address)) {
            return Ok(answer);
        }
    }
    Err(describe_unlisted(&answer.url))
}

async fn resolve(url: &str, timeout: Duration) -> Option<Vec<SocketAddr>> {
    let url = Url::parse(url).ok()?;
    let lookup = SystemDns.addresses(url.hostname(), url.port().parse().ok()?);
    tokio::time::timeout(timeout, lookup).await.ok()?.ok()
}

fn describe_unlisted(url: &str) -> String {
    format!(
        "{url}: this member is at none of the peer URLs that it lists. It may have been \
         removed. If it is a copy, see `pintle recover`. If it has moved, run `pintle member \
         update`. For etcd behind a balancer, name the members themselves"
    )
}

async fn ask_peer(
    dialer: &Dialer,
    url: &str,
    asker: Option<u64>,
    own_ids: Option<(u64, u64)>,
    timeout: Duration,
) -> Result<Answer, String> {
    let status = member_status::fetch(dialer, url, asker, timeout).await;
    let status = status.map_err(|error| format!("{url}: {error}"))?;
    let list = match cluster_info::fetch_members_at(dialer, url, timeout).await {
        Ok((cluster_id, members)) => Some(member_list(cluster_id, members)),
        // The member waits. After any other error, it may just as well run.
        Err(error) if status.is_some() && error.is_status(StatusCode::SERVICE_UNAVAILABLE) => None,
        Err(error) => return Err(format!("{url}: {error}")),
    };
    let is_missing = |(cluster_id, id): &(u64, u64)| {
        let list = list.as_ref().filter(|list| list.cluster_id == *cluster_id);
        list.is_some_and(|list| !list.has(pintle_node::MemberId(*id)))
    };
    let knows_removal = match own_ids.filter(is_missing) {
        Some(ids) => cluster_info::knows_removal(dialer, url, ids, timeout).await,
        None => false,
    };
    Ok(Answer { url: url.to_owned(), status, list, knows_removal })
}

async fn is_port_closed(dialer: &Dialer, url: &str) -> bool {
    let Ok(url) = Url::parse(url) else { return false };
    if dialer.proxies.apply_to(&url) {
        // A refusal would come from the firewall that makes the proxy necessary.
        return false;
    }
    let connected = tokio::time::timeout(REFUSAL_TIMEOUT, pintle_net::Stream::connect(&url)).await;
    matches!(connected, Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused)
}

pub(super) fn member_list(
    cluster_id: u64,
    members: Vec<pintle_proto::etcdserverpb::Member>,
) -> MemberList {
    MemberList { cluster_id, members: members.into_iter().map(bootstrap::member_from).collect() }
}

#[cfg(test)]
mod tests {
    use pintle_node::rejoin::PeerStatus;

    use super::*;

    const ORIGINAL: &str = "http://127.0.0.1:2380";

    fn answer(url: &str, process: Option<u64>, cluster_id: u64, has_served: bool) -> Answer {
        let peer_urls = vec![ORIGINAL.to_owned()];
        let client_urls = if has_served { peer_urls.clone() } else { Vec::new() };
        let members = vec![pintle_node::Member { peer_urls, client_urls, ..Default::default() }];
        let status = process.map(|process_id| PeerStatus { process_id, ..PeerStatus::default() });
        Answer::new(url.to_owned(), status, Some(MemberList { cluster_id, members }))
    }

    #[test]
    fn the_list_of_an_alias_is_followed_and_that_of_a_copy_is_not() {
        for (process, cluster_id, has_served, is_followed) in [
            (Some(1), 1, true, true),
            (Some(2), 1, true, false),
            (Some(2), 1, false, false),
            (None, 2, true, false),
        ] {
            let mut answers = vec![answer("http://given:2380", process, cluster_id, has_served)];
            follow_lists(&mut answers, vec![answer(ORIGINAL, Some(1), 1, true)]);
            let chosen = choose_cluster(&answers, None, &[]);
            assert_eq!(chosen.is_ok_and(|(id, _)| id == 1), is_followed);
        }
    }

    #[tokio::test]
    async fn etcd_must_answer_at_an_address_in_its_list() {
        for (url, is_listed) in [("http://localhost:2380", true), ("http://127.0.0.1:2381", false)]
        {
            let checked = check_etcd_is_listed(answer(url, None, 1, true), Duration::from_secs(60));
            assert_eq!(checked.await.is_ok(), is_listed, "{url}");
        }
    }
}

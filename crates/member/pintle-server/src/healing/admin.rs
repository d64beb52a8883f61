//! The calls that a member makes at the client URLs of the others, as an operator would.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pintle_client::{ClusterClient, Error, User};
use pintle_config::MemberConfig;
use pintle_goformat::FileText;
use pintle_net::{ClientTls, TlsInfo, Url};
use pintle_node::rejoin::{MemberList, Quorum};
use pintle_node::{Member, MemberId};
use pintle_peer::Dialer;
use pintle_proto::Code;
use pintle_proto::Rpc;
use pintle_proto::etcdserverpb::{
    AlarmRequest, AlarmType, AuthStatusRequest, AuthUserListRequest, MemberAddRequest,
    MemberListRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
    RangeRequest, StatusRequest, StatusResponse,
};
use tokio::task::JoinSet;

use super::questions::member_list;
use super::same_process::Peers;

/// The time for which a member looks for its old id at a client URL of its own.
const TWIN_TIMEOUT: Duration = Duration::from_secs(1);

/// A client with the credentials of the `--join-*` options.
pub(super) struct Admin {
    /// Without endpoints and user.
    options: pintle_client::Options,
    /// The reason why the files for TLS cannot be used. A member with data starts without them.
    tls_problem: Option<String>,
    user: Option<(String, PathBuf)>,
    /// Whether this member has TLS for its own clients. It then sends no password in clear text.
    has_client_tls: bool,
    /// The client of the member that has last confirmed the list.
    session: Option<Session>,
}

struct Session {
    client: ClusterClient,
    is_root: bool,
}

impl Admin {
    pub(super) fn new(config: &MemberConfig, peer_tls: &TlsInfo) -> Self {
        let timeout = Duration::from_secs(1) + config.timeouts.election;
        let tls = ClientTls::new(&tls_info(config, peer_tls), &["h2"]);
        let describe =
            |error| format!("cannot use --join-cert, --join-key or --join-cacert: {error}");
        let tls_problem = tls.as_ref().err().map(describe);
        let options = pintle_client::Options {
            endpoints: Vec::new(),
            dial_timeout: timeout,
            request_timeout: timeout * 2,
            keepalive_time: Duration::ZERO,
            keepalive_timeout: Duration::ZERO,
            user: None,
            // No proxy: one that is set for backups or discovery may not reach the client URLs.
            tls: pintle_client::DialOptions {
                client: tls.ok(),
                ..pintle_client::DialOptions::default()
            },
        };
        let has_client_tls = config.advertise.client.iter().any(|url| url.scheme().is_secure());
        let user = config.healing.user.clone();
        Self { options, tls_problem, user, has_client_tls, session: None }
    }

    pub(super) fn check_tls(&self) -> Result<(), String> {
        self.tls_problem.clone().map_or(Ok(()), Err)
    }

    /// Reads the password anew, so that it can be changed while the member runs.
    pub(super) fn read_user(&self) -> Result<Option<User>, String> {
        let Some((name, file)) = &self.user else { return Ok(None) };
        Ok(Some(User { name: name.clone(), password: read_password(file)? }))
    }

    fn client_of(
        &self,
        (url, remote_address): (String, Option<IpAddr>),
        user: Option<User>,
    ) -> Result<ClusterClient, String> {
        if Url::parse(&url).is_ok_and(|url| url.scheme().is_secure()) {
            self.check_tls()?;
        }
        let (endpoints, mut options) = (vec![url], self.options.clone());
        options.tls.remote_address = remote_address;
        ClusterClient::with_one_connection(pintle_client::Options { endpoints, user, ..options })
            .map_err(explain)
    }

    /// Returns the user with which this member may log in at a URL.
    fn user_at(&self, url: &str) -> Result<Option<User>, String> {
        let is_private = |url: Url| url.scheme().is_secure() || url.scheme().is_unix();
        let may_log_in = !self.has_client_tls || Url::parse(url).is_ok_and(is_private);
        Ok(self.read_user()?.filter(|_| may_log_in))
    }

    /// Returns the member list at a URL of `--join`, which may be outdated. The URL may lead to
    /// any program, so this member logs in only after an answer that asks for that as etcd does.
    /// It never logs in to another cluster than `cluster_id`, whose list is empty then. If the URL
    /// does not tell its cluster, a `stand_in` is returned instead of a login.
    pub(super) fn list_at(
        &self,
        dialer: Dialer,
        url: String,
        address: Option<IpAddr>,
        cluster_id: Option<u64>,
        stand_in: Option<MemberList>,
    ) -> impl Future<Output = Result<MemberList, String>> + use<> {
        let client_with = |user| self.client_of((url.clone(), address), user);
        let (logged_in, anonymous) = (self.user_at(&url).and_then(client_with), client_with(None));
        let timeout = self.options.dial_timeout;
        async move {
            let mut client = anonymous?;
            let mut listed = list(&client, false).await;
            if listed.as_ref().is_err_and(Error::needs_new_token) {
                let named = match cluster_id {
                    Some(_) => ask_cluster_id(&client).await?,
                    None => None,
                };
                match (named, stand_in) {
                    (Some(other), _) if named != cluster_id => {
                        return Ok(MemberList { cluster_id: other, members: Vec::new() });
                    }
                    (None, Some(list)) => return Ok(list),
                    _ => client = logged_in?,
                }
                listed = list(&client, false).await;
            }
            let (list, sender) = listed.map_err(explain)?;
            let peers = Peers { members: list.members.clone(), dialer, timeout };
            peers.check_same_process(&client, sender).await.map(|()| list)
        }
    }

    /// Returns the current member list from one of these members. Later calls go to that one.
    pub(super) async fn confirm_members(
        &mut self,
        cluster_id: u64,
        peers: Peers,
        own_peer_urls: &[String],
    ) -> Result<Quorum, String> {
        if let Some(session) = &mut self.session
            && let Ok(list) = confirm(&session.client, cluster_id, &peers, own_peer_urls).await
        {
            return Ok(list);
        }
        self.session = None;
        let is_other_voter = |member: &&Member| {
            !member.is_learner && !member.peer_urls.iter().any(|url| own_peer_urls.contains(url))
        };
        let urls = peers
            .members
            .iter()
            .filter(is_other_voter)
            .flat_map(|member| client_urls(member, self.user.is_some()));
        let mut asking = JoinSet::new();
        for url in urls.collect::<BTreeSet<_>>() {
            let client = self.client_of((url.clone(), None), self.user_at(&url)?)?;
            let own_urls = own_peer_urls.to_vec();
            let peers = peers.clone();
            asking.spawn(async move {
                (confirm(&client, cluster_id, &peers, &own_urls).await, client, url)
            });
        }
        let mut errors = BTreeSet::new();
        while let Some(Ok((list, client, url))) = asking.join_next().await {
            match list {
                Ok(list) => {
                    self.session = Some(Session { client, is_root: false });
                    return Ok(list);
                }
                Err(error) => errors.insert(format!(" ({url}: {error})")),
            };
        }
        let advice = ". If they run, this member must reach their --advertise-client-urls";
        let advice = if errors.is_empty() { "" } else { advice };
        Err(format!("no quorum has confirmed the members{}{advice}", String::from_iter(errors)))
    }

    /// Checks that the user may change the members. Returns the status of the other member.
    pub(super) async fn check_rights(&mut self) -> Result<StatusResponse, String> {
        if self.session.as_ref().is_none_or(|session| !session.is_root) {
            // Every version of etcd allows this only to root.
            self.call("list the users", &AuthUserListRequest {}).await?;
            self.session.iter_mut().for_each(|session| session.is_root = true);
        }
        self.call("report its status", &StatusRequest {}).await
    }

    /// Returns the ids that `CORRUPT` alarms name. This adds an entry to the log.
    pub(super) async fn corrupt_members(&mut self) -> Result<Vec<MemberId>, String> {
        let alarms = self.call("list its alarms", &AlarmRequest::default()).await?.alarms;
        let corrupt = alarms.iter().filter(|alarm| alarm.alarm == AlarmType::Corrupt as i32);
        Ok(corrupt.map(|alarm| MemberId(alarm.member_id)).collect())
    }

    /// Closes the connection, so that the next one checks the credentials again.
    pub(super) fn disconnect(&mut self) {
        self.session = None;
    }

    /// Checks that no process serves with the old id of this member at its client URLs. This is
    /// the only sign of a copy whose other members run etcd, and so report no process id.
    pub(super) async fn check_no_twin(&self, id: MemberId, urls: &[Url]) -> Result<(), String> {
        for url in urls.iter().map(Url::to_string) {
            let Ok(client) = self.client_of((url.clone(), None), self.user_at(&url)?) else {
                continue;
            };
            let status = tokio::time::timeout(TWIN_TIMEOUT, client.read(&StatusRequest {})).await;
            let header = status.ok().and_then(|status| status.ok()?.header);
            if header.is_some_and(|header| header.member_id == id.0) {
                return Err(format!(
                    "another process serves as the member {id} at {url}: correct \
                     --advertise-client-urls of all members, which may lead to another cluster"
                ));
            }
        }
        Ok(())
    }

    pub(super) async fn remove(&mut self, id: MemberId) -> Result<(), String> {
        let request = MemberRemoveRequest { id: id.0 };
        self.call("remove the old id of this member", &request).await.map(drop)
    }

    pub(super) async fn add_learner(&mut self, peer_urls: &[String]) -> Result<(), String> {
        let request = MemberAddRequest { peer_urls: peer_urls.to_vec(), is_learner: true };
        self.call("add this member", &request).await.map(drop)
    }

    pub(super) async fn update(&mut self, entry: &Member) -> Result<(), String> {
        let request = MemberUpdateRequest { id: entry.id.0, peer_urls: entry.peer_urls.clone() };
        self.call("confirm the URLs of this member", &request).await.map(drop)
    }

    pub(super) async fn promote(&mut self, id: u64) -> Result<(), String> {
        self.call("promote this member", &MemberPromoteRequest { id }).await.map(drop)
    }

    async fn call<R: Rpc>(&mut self, what: &str, request: &R) -> Result<R::Reply, String> {
        let session = self.session.as_mut().ok_or("no member has confirmed the list")?;
        let reply = session.client.write(request).await;
        reply.map_err(|error| format!("the cluster did not {what}: {}", explain(error)))
    }
}

/// Returns the URLs at which a member may serve clients. One that advertises `0.0.0.0` or
/// `localhost` is also looked for at the host of its peer URL. A password is not sent there in the
/// place of `localhost`, because another program may have that port.
fn client_urls(member: &Member, has_password: bool) -> Vec<String> {
    let parse = |url: &String| Url::parse(url).ok().filter(|url| !url.scheme().is_unix());
    let peer = member.peer_urls.iter().find_map(parse);
    let is_local = |url: &Url| {
        url.ip_address().is_some_and(|it| it.is_unspecified())
            || (url.is_loopback() && !has_password)
    };
    let at_peer_host = |url: Url| url.with_host_port(peer.as_ref()?.hostname(), url.port()).ok();
    let others =
        member.client_urls.iter().filter_map(parse).filter(is_local).filter_map(at_peer_host);
    others.map(|url| url.to_string()).chain(member.client_urls.clone()).collect()
}

/// Returns the member list after a linearizable read, which etcd 3.4 does not offer for the list.
async fn confirm(
    client: &ClusterClient,
    cluster_id: u64,
    peers: &Peers,
    own_peer_urls: &[String],
) -> Result<Quorum, String> {
    let read = RangeRequest { key: vec![0].into(), count_only: true, ..RangeRequest::default() };
    let header = client.read(&read).await.map_err(explain)?.header.unwrap_or_default();
    let (list, sender) = list(client, true).await.map_err(explain)?;
    if list.cluster_id != cluster_id {
        return Err(format!("it belongs to another cluster, {:x}", list.cluster_id));
    }
    if list.member_at(own_peer_urls).is_some_and(|own| own.id.0 == sender) {
        return Err("it leads to this member: correct --advertise-client-urls of the others".into());
    }
    peers.check_same_process(client, sender).await?;
    Ok(Quorum { list, revision: header.revision, obstacle: None, corrupt: Vec::new() })
}

/// Returns the id of a server's cluster without a login. etcd 3.6 and older do not tell it.
async fn ask_cluster_id(client: &ClusterClient) -> Result<Option<u64>, String> {
    // etcd 3.5 would write the question to the log, where it crashes members of etcd 3.4.
    if is_older_than_3_7(client).await.map_err(explain)? {
        return Ok(None);
    }
    match client.read(&AuthStatusRequest {}).await {
        Ok(reply) => Ok(Some(reply.header.unwrap_or_default().cluster_id)),
        Err(Error::Status { code: Code::Unimplemented, .. }) => Ok(None),
        Err(error) if error.needs_new_token() => Ok(None),
        Err(error) => Err(explain(error)),
    }
}

/// Returns whether a server lacks the call `RangeStream`. Its status would need a login.
async fn is_older_than_3_7(client: &ClusterClient) -> Result<bool, Error> {
    let reply = client.limit(async {
        let mut stream = client.stream(pintle_proto::rpc::RANGE_STREAM).await?;
        // If the server has refused the call already, its reply tells why.
        let _ = stream.send_last(&RangeRequest::default());
        stream.next().await
    });
    match reply.await {
        Err(Error::Status { code, .. }) => Ok(code == Code::Unimplemented),
        other => other.map(|_| false),
    }
}

/// Returns the member list, and the id of the member that has sent it.
async fn list(client: &ClusterClient, linearizable: bool) -> Result<(MemberList, u64), Error> {
    let reply = client.read(&MemberListRequest { linearizable }).await?;
    let header = reply.header.unwrap_or_default();
    Ok((member_list(header.cluster_id, reply.members), header.member_id))
}

fn explain(error: Error) -> String {
    let is_denied = error.needs_new_token()
        || matches!(
            error,
            Error::Authentication(_) | Error::Status { code: Code::PermissionDenied, .. }
        );
    match &error {
        _ if is_denied => {
            format!(
                "{error}: --join-user and --join-password-file must fit a user with the role root. \
                 A member with TLS for its clients sends the password only over TLS"
            )
        }
        Error::Unreachable { endpoint, .. } if endpoint.starts_with("https:") => {
            format!("{error}; if it runs, check --join-cacert and --join-cert")
        }
        _ => error.to_string(),
    }
}

/// Returns the line in a file, without line endings.
fn read_password(file: &Path) -> Result<String, String> {
    let failed = |problem: String| format!("--join-password-file {}: {problem}", file.display());
    let bytes = std::fs::read(file).map_err(|error| failed(error.to_string()))?;
    let text = FileText::decode(&bytes);
    let line = text.valid().map_err(|error| failed(error.to_string()))?;
    let password = line.trim_end_matches(['\r', '\n']);
    match password.is_empty() || password.contains(['\n', '\0']) {
        true => Err(failed("it must have one line with the password, in UTF-8".to_owned())),
        false => Ok(password.to_owned()),
    }
}

/// Returns the TLS settings for client URLs. Those of the peers are the default.
fn tls_info(config: &MemberConfig, peer_tls: &TlsInfo) -> TlsInfo {
    let pintle_config::Healing { cert, key, cacert, .. } = config.healing.clone();
    let mut info = match (cert.is_empty(), config.tls.peer.is_empty()) {
        (true, false) => peer_tls.clone(),
        _ => TlsInfo { cert_file: cert, key_file: key, ..TlsInfo::default() },
    };
    let authorities = [&cacert, &peer_tls.trusted_ca_file, &config.tls.client.trusted_ca_file];
    info.trusted_ca_file =
        authorities.into_iter().find(|it| !it.is_empty()).cloned().unwrap_or_default();
    info.is_for_peers &= info.trusted_ca_file == peer_tls.trusted_ca_file;
    info.files = config.tls.files().clone();
    // These name the certificates of the peer URLs, and not those of the client URLs.
    (info.allowed_cns, info.allowed_hostnames) = (Vec::new(), Vec::new());
    // No authority has signed the certificates of `--auto-tls`.
    info.insecure_skip_verify = config.healing.insecure_skip_verify
        || (cacert.is_empty() && config.tls.client_auto && config.tls.client.is_empty());
    info
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_advertises_no_host_of_its_own_is_looked_for_at_that_of_its_peer_url() {
        for (url, has_password, is_looked_for) in [
            ("http://0.0.0.0:2379", true, true),
            ("http://localhost:2379", false, true),
            ("http://localhost:2379", true, false),
            ("http://other:2379", false, false),
        ] {
            let member = pintle_proto::etcdserverpb::Member {
                peer_urls: vec!["http://m1:2380".to_owned()],
                client_urls: vec![url.to_owned()],
                ..Default::default()
            };
            let expected = is_looked_for.then_some("http://m1:2379").into_iter().chain([url]);
            let urls = client_urls(&member_list(1, vec![member]).members[0], has_password);
            assert_eq!(urls, Vec::from_iter(expected));
        }
    }

    #[test]
    fn a_password_is_one_line_as_editors_save_it() {
        let dir = pintle_testkit::TempDir::new("password");
        let read = |bytes: &[u8]| {
            std::fs::write(dir.join("file"), bytes).unwrap();
            read_password(&dir.join("file"))
        };
        for text in ["two words ", "two words \n", "\u{feff}two words \r\n\r\n"] {
            assert_eq!(read(text.as_bytes()).unwrap(), "two words ");
        }
        for bytes in [&b"\n"[..], b"one\ntwo\n", b"\xe9", b"a\0b\0"] {
            assert!(read(bytes).unwrap_err().starts_with("--join-password-file /"));
        }
    }
}

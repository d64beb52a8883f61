//! Clusters that serve the v2 API, with common names for their ids and addresses.

use std::collections::BTreeMap;
use std::time::Duration;

use pintle_e2e::{Cluster, Server};

use crate::gateway::http::{Connection, HttpRequest, Reply};

/// Elections are short, membership may change without a waiting time, and writes wait for no sync.
pub(crate) const FLAGS: [&str; 5] = [
    "--unsafe-no-fsync",
    "--enable-v2",
    "--heartbeat-interval=50",
    "--election-timeout=500",
    "--strict-reconfig-check=false",
];

/// Time limit for events, expirations and replication.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// The header with the credentials that all tests give to the user root.
pub(crate) const ROOT: (&str, &str) = ("Authorization", "Basic cm9vdDpwdw==");

/// A cluster with a connection to each member.
pub(crate) struct V2Cluster {
    pub(crate) cluster: Cluster,
    connections: Vec<Connection>,
    /// Ids and addresses, each with a name that is the same for all clusters.
    pub(crate) names: Vec<(String, String)>,
    /// Numbers of requests when the tests began.
    first_stats: Vec<Reply>,
}

pub(crate) fn get(path: &str) -> HttpRequest {
    HttpRequest::new(path, "").method("GET")
}

/// Starts members of which the first one is and stays the leader.
pub(crate) fn start_cluster(servers: &[&Server]) -> Cluster {
    if servers.len() == 1 {
        return Cluster::start("v2", servers, &FLAGS).unwrap();
    }
    let flags = FLAGS.into_iter().filter(|flag| !flag.starts_with("--election-timeout"));
    // By default, a restarted member of etcd 3.4 can depose the leader.
    let flags: Vec<_> = flags.chain(["--pre-vote"]).collect();
    Cluster::start_with_stable_leader("v2", servers, &flags).unwrap()
}

/// Starts a cluster of each program, with the same index, no keys, and the first member as leader.
pub(crate) fn start_both(pintle: &Server, etcd: &Server, size: usize) -> (V2Cluster, V2Cluster) {
    let (mut ours, mut theirs) = std::thread::scope(|scope| {
        let theirs = scope.spawn(|| V2Cluster::start(&vec![etcd; size]));
        let ours = V2Cluster::start(&vec![pintle; size]);
        (ours, theirs.join().expect("etcd starts"))
    });
    let index = ours.index().max(theirs.index()) + 2;
    ours.advance_to(index);
    theirs.advance_to(index);
    (ours, theirs)
}

impl V2Cluster {
    /// Starts a member for each of these servers. The first one becomes the leader.
    pub(crate) fn start(servers: &[&Server]) -> Self {
        let size = servers.len();
        let cluster = start_cluster(servers);
        wait_for_highest_version(&cluster);
        let mut names = Vec::new();
        let mut connections = Vec::new();
        for at in 0..size {
            let member = cluster.member(at);
            names.push((format!("{:x}", cluster.id(at).unwrap()), format!("ID{at}")));
            names.push((cluster.peer_url(at).to_owned(), format!("PEER{at}")));
            names.push((member.endpoint(), format!("ENDPOINT{at}")));
            connections.push(Connection::new(member.address()));
        }
        let reply = connections[0].send(&get("/v2/keys"));
        let cluster_id = reply.header("x-etcd-cluster-id").expect("a reply has the cluster id");
        names.push((cluster_id.to_owned(), "CLUSTER".to_owned()));
        Self { cluster, connections, names, first_stats: Vec::new() }
    }

    pub(crate) fn size(&self) -> usize {
        self.connections.len()
    }

    /// Replaces the common names in a text by those of this cluster.
    pub(crate) fn fill_in(&self, text: &str) -> String {
        self.names.iter().fold(text.to_owned(), |text, (own, common)| text.replace(common, own))
    }

    /// Like [`V2Cluster::fill_in`], for path and body of a request.
    pub(crate) fn request(&self, request: &HttpRequest) -> HttpRequest {
        let mut request = request.clone();
        request.path = self.fill_in(&request.path);
        request.body = self.fill_in(&String::from_utf8_lossy(&request.body)).into_bytes();
        request
    }

    /// Sends a request to a member, after [`V2Cluster::request`].
    pub(crate) fn send(&mut self, at: usize, request: &HttpRequest) -> Reply {
        let request = self.request(request);
        self.connections[at].send(&request)
    }

    /// Returns the newest store index that a member has.
    pub(crate) fn index(&mut self) -> u64 {
        self.indexes().into_iter().max().expect("there is a member")
    }

    fn indexes(&mut self) -> Vec<u64> {
        let request = get("/v2/keys").method("HEAD").header(ROOT.0, ROOT.1);
        let index = |connection: &mut Connection| {
            let reply = connection.send(&request);
            let index = reply.header("x-etcd-index").and_then(|index| index.parse().ok());
            index.unwrap_or_else(|| panic!("no index: {reply:?}"))
        };
        self.connections.iter_mut().map(index).collect()
    }

    /// Waits until all members have applied all writes that were acknowledged.
    pub(crate) fn synchronize(&self) {
        if self.size() == 1 {
            return;
        }
        // Unlike a read of the v2 API, this one needs no password, whose check is slow.
        for at in 0..self.size() {
            self.cluster.call_until_ok(at, &pintle_e2e::all_keys(0)).unwrap();
        }
    }

    /// Writes until the index is `index`, and leaves no key.
    fn advance_to(&mut self, index: u64) {
        let put = HttpRequest::new("/v2/keys/before", "").method("PUT");
        while self.index() + 1 < index {
            assert!(self.send(0, &put).status < 300);
        }
        assert_eq!(self.send(0, &put.method("DELETE")).status, 200);
        self.synchronize();
        self.first_stats = self.stats();
    }

    fn stats(&mut self) -> Vec<Reply> {
        let stats = get("/v2/stats/store");
        self.connections.iter_mut().map(|connection| connection.send(&stats)).collect()
    }

    /// Returns by how much the statistics of each member have grown, without those that have not.
    pub(crate) fn new_stats(&mut self) -> Vec<BTreeMap<String, i64>> {
        let now = self.stats();
        let pairs = self.first_stats.iter().zip(&now);
        pairs.map(|(before, now)| growth(before, now)).collect()
    }
}

/// Waits until the cluster version no longer changes, since each change takes an index. With the v2
/// API, it is at most 3.5.
fn wait_for_highest_version(cluster: &Cluster) {
    let is_3_4 = |at: &usize| {
        let (_, versions) = cluster.member(*at).get("/version").unwrap();
        versions.contains("\"etcdserver\":\"3.4.")
    };
    let members = cluster.running();
    let version = if members.iter().any(is_3_4) { "3.4" } else { "3.5" };
    for at in members {
        cluster.member(at).wait_for_cluster_version(version).unwrap();
    }
}

/// Returns how much the numbers have grown.
fn growth(before: &Reply, after: &Reply) -> BTreeMap<String, i64> {
    let numbers = |reply: &Reply| -> BTreeMap<String, i64> {
        serde_json::from_slice(&reply.body).unwrap_or_else(|error| panic!("{error}: {reply:?}"))
    };
    let before = numbers(before);
    let mut found = numbers(after);
    for (name, number) in &mut found {
        *number -= before.get(name).copied().unwrap_or(0);
    }
    found.retain(|_, number| *number != 0);
    found
}

//! Sends the same random requests to the v2 API of pintle and of etcd 3.4: status, headers and body
//! of all replies must be equal. COMPAT.md lists the differences that `replies` hides.
//!
//! Long run: `PINTLE_ROUNDS=100 cargo test --release -p pintle-e2e v2::differential --
//! --include-ignored`.

pub(super) mod replies;
mod requests;
mod watches;

use std::collections::BTreeMap;

use pintle_e2e::Server;
use pintle_env::Random;

use self::replies::{ComparableReply, with_sorted_nodes};
use self::requests::{GeneratedRequest, Mix, RequestGenerator};
use self::watches::OpenResponse;
use super::server::{ROOT, TIMEOUT, V2Cluster, get, start_both};
use super::writers::remove_ttls;
use crate::gateway::http::{HttpRequest, Reply};

/// Responses that are open at the same time.
const MAX_WATCHES: usize = 40;

/// A round ends after this many differences, since each can cause others.
const MAX_DIFFERENCES: usize = 20;

#[test]
#[ignore = "needs etcd"]
fn one_member_gives_the_same_replies() {
    compare("v2", 1, Mix::Keys, 1500);
}

#[test]
#[ignore = "needs etcd"]
fn three_members_give_the_same_replies() {
    compare("v2 cluster", 3, Mix::Keys, 500);
}

/// etcd hashes each password that it checks, which takes most of the time.
#[test]
#[ignore = "needs etcd"]
fn users_and_roles_give_the_same_replies() {
    compare("v2 auth", 1, Mix::Auth, 150);
}

#[test]
#[ignore = "needs etcd"]
fn followers_give_the_same_replies_about_users() {
    compare("v2 auth of a cluster", 3, Mix::Auth, 50);
}

#[test]
#[ignore = "needs etcd"]
fn members_of_pintle_and_etcd_3_4_have_the_same_keys() {
    write_to_mixed_cluster(4, Mix::Keys);
}

#[test]
#[ignore = "needs etcd"]
fn members_of_pintle_and_etcd_3_5_have_the_same_keys() {
    write_to_mixed_cluster(5, Mix::KeysWithoutUpdates);
}

fn write_to_mixed_cluster(minor: u32, mix: Mix) {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(minor));
    for seed in pintle_e2e::round_seeds("v2 mixed cluster", 1) {
        let mut cluster = V2Cluster::start(&[&pintle, &etcd, &pintle]);
        let mut random = Random::new(seed);
        let mut generator = RequestGenerator::new(random.next_u64(), mix, cluster.index());
        for _ in 0..8 {
            let requests = (0..50).map(|_| generator.next()).filter(|it| !it.is_watch);
            let requests: Vec<_> = requests.map(|it| it.http).collect();
            for request in &requests {
                let reply = cluster.send(random.index(3), request);
                generator.observe(&reply);
            }
            check_same_keys(&mut cluster, &format!("3.{minor}, seed {seed}: {requests:?}"));
        }
    }
}

/// Waits until all members have the same nodes, with the same indexes and expirations.
fn check_same_keys(cluster: &mut V2Cluster, what: &str) {
    let all = get("/v2/keys?recursive=true");
    let mut read = || {
        [0, 1, 2].map(|at| {
            let text = with_sorted_nodes(&cluster.send(at, &all).text());
            let mut keys: serde_json::Value = serde_json::from_str(&text).expect("keys are JSON");
            remove_ttls(&mut keys);
            keys
        })
    };
    let has_same = || {
        let [first, second, third] = read();
        (first == second && second == third).then_some(())
    };
    if pintle_e2e::wait_until(TIMEOUT, has_same).is_none() {
        panic!("members have different keys, with etcd {what}\n{:?}", read());
    }
}

fn compare(test: &'static str, size: usize, mix: Mix, requests: usize) {
    let (pintle, etcd) = (Server::pintle(), Server::etcd_3(4));
    for seed in pintle_e2e::round_seeds(test, 1) {
        let mut round = Round::start(&pintle, &etcd, size, mix, seed);
        for number in 0..requests {
            round.step();
            if number % 50 == 49 {
                round.check_watches();
            }
            if round.differences.len() >= MAX_DIFFERENCES {
                break;
            }
        }
        round.finish();
    }
}

fn comparable(server: &V2Cluster, request: &HttpRequest, reply: &Reply) -> ComparableReply {
    ComparableReply::new(reply, &server.names, request.path.starts_with("/v2/stats/"))
}

/// A watch at both servers.
struct Watch {
    request: HttpRequest,
    ours: OpenResponse,
    theirs: OpenResponse,
}

/// Both servers with the state of a test.
struct Round {
    ours: V2Cluster,
    theirs: V2Cluster,
    generator: RequestGenerator,
    random: Random,
    /// The only member that gets requests, if the others may not have the newest users yet.
    single_member: Option<usize>,
    watches: Vec<Watch>,
    expired: i64,
    /// Requests and replies so far.
    transcript: Vec<String>,
    /// Number of replies by their status.
    statuses: BTreeMap<u16, usize>,
    differences: Vec<String>,
    seed: u64,
}

impl Round {
    fn start(pintle: &Server, etcd: &Server, size: usize, mix: Mix, seed: u64) -> Self {
        let (mut ours, theirs) = start_both(pintle, etcd, size);
        let index = ours.index();
        let mut random = Random::new(seed);
        let single_member = (mix == Mix::Auth).then(|| random.index(size));
        Self {
            ours,
            theirs,
            generator: RequestGenerator::new(random.next_u64(), mix, index),
            random,
            single_member,
            watches: Vec::new(),
            expired: 0,
            transcript: Vec::new(),
            statuses: BTreeMap::new(),
            differences: Vec::new(),
            seed,
        }
    }

    /// Sends the next request to the same member of both clusters.
    fn step(&mut self) {
        let request = self.generator.next();
        let size = self.ours.size();
        let at = self.single_member.unwrap_or_else(|| self.random.index(size));
        if request.is_watch {
            return self.watch(at, request.http);
        }
        let expected = self.theirs.send(at, &request.http);
        let actual = self.ours.send(at, &request.http);
        self.compare(at, &request.http, &actual, &expected);
        self.generator.observe(&expected);
        self.wait_for_effects(&request, expected.status < 300);
    }

    fn wait_for_effects(&mut self, request: &GeneratedRequest, is_success: bool) {
        if request.is_write && self.single_member.is_none() {
            self.ours.synchronize();
            self.theirs.synchronize();
        }
        if request.expires_soon && is_success {
            self.expired += 1;
            for server in [&mut self.ours, &mut self.theirs] {
                let expired = |stats: &BTreeMap<String, i64>| {
                    stats.get("expireCount").is_some_and(|count| *count >= self.expired)
                };
                let has_expired = || server.new_stats().iter().all(expired).then_some(());
                if pintle_e2e::wait_until(TIMEOUT, has_expired).is_none() {
                    let name = server.cluster.member(0).name();
                    let what = format!("a node does not expire in {name}: {:?}", request.http);
                    self.differences.push(what);
                }
            }
        }
    }

    fn compare(&mut self, at: usize, request: &HttpRequest, actual: &Reply, expected: &Reply) {
        *self.statuses.entry(expected.status).or_default() += 1;
        let actual = comparable(&self.ours, request, actual);
        let expected = comparable(&self.theirs, request, expected);
        let what = format!("m{at} {request:?}");
        if actual != expected {
            let before = &self.transcript[self.transcript.len().saturating_sub(3)..];
            self.differences.push(format!(
                "after\n  {}\n{what}\n  etcd:   {expected}\n  pintle: {actual}",
                before.join("\n  ")
            ));
        }
        self.transcript.push(format!("{what}: {expected}"));
    }

    fn watch(&mut self, at: usize, request: HttpRequest) {
        if self.watches.len() == MAX_WATCHES {
            return;
        }
        let open = |server: &V2Cluster| {
            let address = server.cluster.member(at).address();
            let response = OpenResponse::open(address, &server.request(&request));
            let has_head = || response.received().map(|_| ());
            let name = server.cluster.member(at).name();
            pintle_e2e::wait_until(TIMEOUT, has_head)
                .unwrap_or_else(|| panic!("{name} sends no headers for {request:?}"));
            response
        };
        let (theirs, ours) = (open(&self.theirs), open(&self.ours));
        self.transcript.push(format!("m{at} {request:?}: watch {}", self.watches.len()));
        self.watches.push(Watch { request, ours, theirs });
    }

    /// Waits until both servers have sent the same events.
    fn check_watches(&mut self) {
        let mut wrong = Vec::new();
        for (number, watch) in self.watches.iter().enumerate() {
            let received = || {
                let (ours, ours_ended) = watch.ours.received().expect("there was a head");
                let (theirs, theirs_ended) = watch.theirs.received().expect("there was a head");
                let ours = (comparable(&self.ours, &watch.request, &ours), ours_ended);
                (ours, (comparable(&self.theirs, &watch.request, &theirs), theirs_ended))
            };
            let is_equal = || Some(received()).filter(|(ours, theirs)| ours == theirs).map(|_| ());
            if pintle_e2e::wait_until(TIMEOUT, is_equal).is_none() {
                let ((ours, ours_ended), (theirs, theirs_ended)) = received();
                self.differences.push(format!(
                    "watch {number} {:?}\n  etcd:   {theirs}, ended: {theirs_ended}\n  pintle: \
                     {ours}, ended: {ours_ended}",
                    watch.request
                ));
                wrong.push(number);
            }
        }
        for number in wrong.into_iter().rev() {
            self.watches.remove(number);
        }
    }

    /// Compares all keys and the numbers of requests, and panics if there were differences.
    fn finish(mut self) {
        self.check_watches();
        let all = get("/v2/keys?recursive=true").header(ROOT.0, ROOT.1);
        for at in 0..self.ours.size() {
            if self.single_member.is_some_and(|single| single != at) {
                continue;
            }
            let (expected, actual) = (self.theirs.send(at, &all), self.ours.send(at, &all));
            self.compare(at, &all, &actual, &expected);
            self.compare_stats(at);
        }
        let (watches, statuses) = (self.watches.len(), &self.statuses);
        eprintln!("{watches} watches, and requests by status: {statuses:?}");
        let count = self.differences.len();
        assert!(
            count == 0,
            "PINTLE_ROUND_SEED={}: {count} differences in {} requests\n{}",
            self.seed,
            self.transcript.len(),
            self.differences.join("\n")
        );
    }

    fn compare_stats(&mut self, at: usize) {
        let grown = |server: &mut V2Cluster| {
            let mut grown = server.new_stats().swap_remove(at);
            // etcd counts its own reads too, of users for example.
            grown.retain(|name, _| !name.starts_with("gets"));
            grown
        };
        let (expected, actual) = (grown(&mut self.theirs), grown(&mut self.ours));
        if expected != actual {
            let what = format!("statistics of m{at}\n  etcd:   {expected:?}\n  pintle: {actual:?}");
            self.differences.push(what);
        }
    }
}

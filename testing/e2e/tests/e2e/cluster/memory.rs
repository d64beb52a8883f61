//! Members serve a burst, and shrink after it. While one is down, the others keep only a bounded
//! part of the log.
//!
//! Long run: `PINTLE_ROUNDS=200 cargo test --release -p pintle-e2e cluster::memory -- --nocapture`.

use std::time::Duration;

use bytes::Bytes;
use pintle_e2e::{Client, Cluster, GrpcClient, Server};
use pintle_env::Random;
use pintle_proto::etcdserverpb::{CompactionRequest, PutRequest};
use tokio::task::JoinSet;

const VALUE_BYTES: usize = 32 << 10;
const WRITES_PER_ROUND: usize = 400;

/// Segments have 64 MB, and the next one is always allocated in advance.
const SEGMENTS: usize = 4;

#[test]
fn memory_and_log_stay_bounded_while_a_member_is_down() {
    let pintle = Server::pintle();
    let flags = [
        "--snapshot-count=100",
        "--snapshot-catchup-entries=20",
        "--max-wals=2",
        "--max-snapshots=2",
        "--unsafe-no-fsync",
    ];
    let mut cluster =
        Cluster::start_with_stable_leader("log-bounds", &[&pintle; 3], &flags).unwrap();
    let down = 2;
    cluster.kill(down).unwrap();
    let mut random = Random::new(pintle_e2e::seed("cluster memory"));
    // The first round allocates memory that members need once.
    write_and_compact(&cluster, &mut random);
    let before = resident_bytes(&cluster);
    let rounds = pintle_e2e::rounds(5) as usize;
    for _ in 0..rounds {
        write_and_compact(&cluster, &mut random);
    }
    let after = resident_bytes(&cluster);
    let written = (rounds * WRITES_PER_ROUND * VALUE_BYTES) as u64;
    eprintln!("cluster memory: {written} bytes written, resident {before:?}, then {after:?}");
    for (before, after) in before.iter().zip(&after) {
        let growth = after.saturating_sub(*before);
        assert!(growth < 24 << 20, "memory has grown by {growth} bytes");
    }
    for at in cluster.running() {
        // Old segments are removed every 30 seconds.
        let is_bounded = pintle_e2e::wait_until(Duration::from_secs(120), || {
            (segments(&cluster, at) <= SEGMENTS).then_some(())
        });
        assert!(is_bounded.is_some(), "m{at} keeps {} segments of the log", segments(&cluster, at));
    }
    cluster.restart(down).unwrap();
    cluster.check_equal_hashes().unwrap();
}

/// The budget of requests is that of a member with 128 MiB, so most of the puts must wait.
#[test]
fn no_put_of_a_burst_at_all_members_fails() {
    const PUTS_PER_CONNECTION: usize = 12;
    let pintle = Server::pintle();
    let flags = ["--request-memory-bytes=4194304", "--unsafe-no-fsync"];
    let cluster = Cluster::start_with_stable_leader("waiting", &[&pintle; 3], &flags).unwrap();
    let put = PutRequest { key: "k".into(), value: vec![0; 1 << 20].into(), ..Default::default() };
    let burst = async |grpc: &GrpcClient| {
        let start = |_| {
            let (grpc, put) = (grpc.clone(), put.clone());
            async move { grpc.call(&put).await.unwrap() }
        };
        (0..PUTS_PER_CONNECTION).map(start).collect::<JoinSet<_>>().join_all().await
    };
    std::thread::scope(|scope| {
        for at in cluster.running().repeat(4) {
            let client = Client::connect(cluster.member(at)).unwrap();
            scope.spawn(move || client.block_on(burst));
        }
    });
}

#[test]
fn members_shrink_again_after_a_burst() {
    const MAX_GROWTH_BYTES: u64 = 10 << 20;
    let pintle = Server::pintle();
    let mut cluster =
        Cluster::start_with_stable_leader("burst", &[&pintle; 3], &["--unsafe-no-fsync"]).unwrap();
    let before = resident_bytes(&cluster);
    std::thread::scope(|scope| {
        for at in cluster.running().repeat(4) {
            let client = Client::connect(cluster.member(at)).unwrap();
            // The allocator has separate pages for each range of sizes. The last value is small.
            scope.spawn(move || {
                for kilobytes in (1..500).step_by(20).rev() {
                    let value = vec![0; kilobytes << 10].into();
                    let put = PutRequest { key: "k".into(), value, ..PutRequest::default() };
                    client.call(&put).unwrap();
                }
            });
        }
    });
    let has_shrunk = pintle_e2e::wait_until(Duration::from_secs(60), || {
        let mut sizes = before.iter().zip(resident_bytes(&cluster));
        sizes.all(|(before, now)| now < before + MAX_GROWTH_BYTES).then_some(())
    });
    assert!(has_shrunk.is_some(), "resident {before:?}, then {:?}", resident_bytes(&cluster));

    // The start of the log is only on the disk now, where no leader sees additions of learners.
    let added = cluster.add_member(&pintle, false).unwrap();
    cluster.check_equal_hashes().unwrap();
    assert!(cluster.member(added).log().contains("applied snapshot"));
}

/// Overwrites a few keys many times, with compactions in between.
fn write_and_compact(cluster: &Cluster, random: &mut Random) {
    let leader = Client::connect(cluster.member(0)).unwrap();
    let mut value = vec![0; VALUE_BYTES];
    for number in 0..WRITES_PER_ROUND {
        random.fill(&mut value[..64]);
        let (key, value) = (format!("k{}", number % 10).into(), Bytes::copy_from_slice(&value));
        let reply = leader.call(&PutRequest { key, value, ..PutRequest::default() });
        let revision = reply.unwrap().header.expect("a reply has a header").revision;
        if number % 100 == 99 {
            // Not the newest revision: members that run the compaction keep a hash for it.
            let request = CompactionRequest { revision: revision - 1, physical: true };
            leader.call(&request).unwrap();
        }
    }
}

fn resident_bytes(cluster: &Cluster) -> Vec<u64> {
    let anonymous_memory = |at: usize| {
        let pid = cluster.member(at).pid().expect("the member is running");
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        // Anonymous memory only: the kernel can drop pages of mapped files.
        let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kilobytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<u64>().ok());
        kilobytes.expect("the status has the anonymous memory") * 1024
    };
    cluster.running().into_iter().map(anonymous_memory).collect()
}

fn segments(cluster: &Cluster, at: usize) -> usize {
    let folder = cluster.member(at).data_dir().join("member/wal");
    let files = std::fs::read_dir(folder).unwrap().flatten();
    files.filter(|file| file.path().extension().is_some_and(|it| it == "wal")).count()
}

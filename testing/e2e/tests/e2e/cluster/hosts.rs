//! Members in network namespaces of their own, with packet loss, slow links or full disks.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pintle_e2e::{Cluster, Server, TempDir};
use pintle_proto::etcdserverpb::{
    LeaseGrantRequest, LeaseTimeToLiveRequest, MoveLeaderRequest, PutRequest,
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::FLAGS;
use super::load::Load;
use super::proxies::Processes;
use super::random_faults::{FaultInjector, HOST_FAULTS, SNAPSHOT_FLAGS};
use super::sick_disks::{metric, wait_for_metric};
use crate::verdicts::diagnose;

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_cut_off_in_one_or_both_directions_is_replaced() {
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::hosts::a_leader_cut_off_in_one_or_both_directions_is_replaced",
        &pintle,
    ) {
        return;
    }
    let cluster = Cluster::start_on_hosts("hosts-cut", &[&pintle; 3], &FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("cluster hosts cut", 1) {
        let load = Load::start(&cluster, seed);
        for (cut_outbound, cut_inbound) in [(true, true), (true, false), (false, true)] {
            load.wait_for_writes(20);
            let old = cluster.wait_for_leader().unwrap();
            let others: Vec<_> = (0..cluster.size()).filter(|at| *at != old).collect();
            for &other in &others {
                if cut_outbound {
                    cluster.block(old, other);
                }
                if cut_inbound {
                    cluster.block(other, old);
                }
            }
            let new = cluster.wait_for_leader_among(&others).unwrap();
            assert_ne!(new, old);
            load.wait_for_writes(40);
            cluster.heal();
            cluster.wait_for_leader().unwrap();
        }
        load.wait_for_writes(20);
        load.finish(&cluster).check("a leader is cut off in one or both directions");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_that_one_follower_suspects_stays_and_counts_as_no_change() {
    let pintle = Server::pintle();
    let test = "cluster::hosts::a_leader_that_one_follower_suspects_stays_and_counts_as_no_change";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let flags = ["--election-timeout=5000", "--unsafe-no-fsync"];
    let cluster = Cluster::start_on_hosts("hosts-suspect", &[&pintle; 3], &flags).unwrap();
    cluster.move_leader(0).unwrap();
    let term_and_changes = || {
        let changes = metric(&cluster, 1, "etcd_server_leader_changes_seen_total");
        (cluster.status(1).unwrap().raft_term, changes)
    };
    let before = term_and_changes();
    cluster.block(0, 1);
    let is_suspected = || cluster.status(1).filter(|status| status.leader == 0);
    pintle_e2e::wait_until(crate::timing::TIMEOUT, is_suspected).expect("it misses the leader");
    cluster.heal();
    assert_eq!(cluster.wait_for_leader().unwrap(), 0);
    assert_eq!(term_and_changes(), before);
}

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_with_a_closed_peer_port_hands_over() {
    let pintle = Server::pintle();
    let test = "cluster::hosts::a_leader_with_a_closed_peer_port_hands_over";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let mut cluster = Cluster::start_on_hosts("hosts-port", &[&pintle; 3], &[]).unwrap();
    cluster.stop(2).unwrap();
    cluster.hosts().unwrap().close_port(2, cluster.member(2).peer_address().port()).unwrap();
    cluster.restart(2).unwrap();
    cluster.call_until_ok(0, &LeaseGrantRequest { id: 1, ttl: 60 }).unwrap();
    let transfer = MoveLeaderRequest { target_id: cluster.id(2).unwrap() };
    cluster.call_until_ok(cluster.wait_for_leader().unwrap(), &transfer).unwrap();
    // Like a renewal, this call needs a connection to the leader.
    let remaining = cluster.call_until_ok(0, &LeaseTimeToLiveRequest { id: 1, keys: false });
    assert!(remaining.unwrap().ttl > 0);
    assert_ne!(cluster.wait_for_leader().unwrap(), 2);
    assert!(cluster.member(2).log().contains("transferring leadership because the other members"));
}

#[test]
#[ignore = "needs network namespaces"]
fn writes_continue_with_packet_loss_and_low_bandwidth() {
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::hosts::writes_continue_with_packet_loss_and_low_bandwidth",
        &pintle,
    ) {
        return;
    }
    let cluster = Cluster::start_on_hosts("hosts-links", &[&pintle; 3], &FLAGS).unwrap();
    let hosts = cluster.hosts().expect("the cluster was started on hosts");
    for seed in pintle_e2e::round_seeds("cluster hosts links", 1) {
        let load = Load::start(&cluster, seed);
        for from in 0..cluster.size() {
            for to in (0..cluster.size()).filter(|to| *to != from) {
                hosts.drop_packets(10, from, to).unwrap();
            }
        }
        load.wait_for_writes(60);
        cluster.heal();
        for at in 0..cluster.size() {
            hosts.limit_rate(at, 1000).unwrap();
        }
        load.wait_for_writes(60);
        cluster.heal();
        load.wait_for_writes(20);
        load.finish(&cluster).check("packet loss and low bandwidth");
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs netem"]
fn writes_continue_with_delayed_packets() {
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::hosts::writes_continue_with_delayed_packets",
        &pintle,
    ) {
        return;
    }
    pintle_testkit::require("netem", has_netem());
    let cluster = Cluster::start_on_hosts("hosts-delay", &[&pintle; 3], &FLAGS).unwrap();
    let hosts = cluster.hosts().expect("the cluster was started on hosts");
    for seed in pintle_e2e::round_seeds("cluster hosts delay", 1) {
        let load = Load::start(&cluster, seed);
        for at in 0..cluster.size() {
            hosts.delay_packets(at, Duration::from_millis(20)).unwrap();
        }
        load.wait_for_writes(60);
        cluster.heal();
        load.wait_for_writes(20);
        load.finish(&cluster).check("delayed packets");
        cluster.check_equal_hashes().unwrap();
    }
}

/// Returns whether the kernel can delay packets in a new network namespace.
fn has_netem() -> bool {
    let mut command = Command::new("unshare");
    command.args("--net tc qdisc add dev lo root netem delay 1ms".split(' '));
    command.status().is_ok_and(|status| status.success())
}

#[test]
#[ignore = "needs network namespaces"]
fn five_members_survive_random_network_faults() {
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::hosts::five_members_survive_random_network_faults",
        &pintle,
    ) {
        return;
    }
    let mut cluster =
        Cluster::start_on_hosts("hosts-faults", &[&pintle; 5], &SNAPSHOT_FLAGS).unwrap();
    for seed in pintle_e2e::round_seeds("random network faults", 1) {
        FaultInjector::new(&mut cluster, seed, &HOST_FAULTS).run(5);
        cluster.check_equal_hashes().unwrap();
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn a_leader_with_a_full_disk_exits_and_restarts_when_there_is_room() {
    let pintle = Server::pintle();
    let name = "a_leader_with_a_full_disk_exits_and_restarts_when_there_is_room";
    if !pintle_e2e::rerun_in_namespaces(&format!("cluster::hosts::{name}"), &pintle) {
        return;
    }
    let mut cluster = Cluster::start_on_hosts("hosts-full", &[&pintle; 3], &FLAGS).unwrap();
    let full = 0;
    cluster.stop(full).unwrap();
    cluster.move_to_small_disk(full, 400).unwrap();
    cluster.restart(full).unwrap();
    for seed in pintle_e2e::round_seeds("cluster hosts full", 1) {
        cluster.move_leader(full).unwrap();
        let filler = cluster.member(full).data_dir().join("filler");
        fill_up(&filler);
        let written = write_until_exit(&mut cluster, full);
        let log = cluster.member(full).log().to_lowercase();
        assert!(log.contains("no space left"), "{}", cluster.member(full).log_tail());
        assert!(!log.contains("panicked at"), "{}", cluster.member(full).log_tail());
        fs::remove_file(filler).unwrap();
        let load = Load::start(&cluster, seed);
        load.wait_for_writes(30);
        cluster.restart(full).unwrap();
        load.update_endpoints(&cluster);
        load.wait_for_writes(30);
        load.finish(&cluster).check("a full disk");
        cluster.check_equal_hashes().unwrap();
        eprintln!("full disk: {written} bytes were acknowledged meanwhile");
    }
}

#[test]
#[ignore = "needs network namespaces"]
fn a_member_warns_before_its_disk_is_full() {
    const LOW: &str = "pintle_disk_space_low";
    let pintle = Server::pintle();
    if !pintle_e2e::rerun_in_namespaces(
        "cluster::hosts::a_member_warns_before_its_disk_is_full",
        &pintle,
    ) {
        return;
    }
    let mut cluster = Cluster::start_on_hosts("hosts-space", &[&pintle], &FLAGS).unwrap();
    cluster.stop(0).unwrap();
    cluster.move_to_small_disk(0, 400).unwrap();
    cluster.restart(0).unwrap();
    let filler = cluster.member(0).data_dir().join("filler");
    let fill = || fs::write(&filler, vec![0; 200 << 20]).unwrap();
    assert!(!cluster.member(0).log().contains("disk is nearly full"));
    fill();
    wait_for_metric(&cluster, 0, LOW, 1);
    assert!(diagnose(cluster.member(0), &[]).stdout.contains("is nearly full"));
    fs::remove_file(&filler).unwrap();
    wait_for_metric(&cluster, 0, LOW, 0);
    assert_eq!(cluster.member(0).log().matches("disk is nearly full").count(), 1);

    cluster.stop(0).unwrap();
    fill();
    cluster.add_flag(0, "--disk-space-warning=false");
    cluster.restart(0).unwrap();
    let available = || metric(&cluster, 0, "pintle_disk_available_bytes");
    pintle_e2e::wait_until(crate::timing::TIMEOUT, || (available() > 0).then_some(())).unwrap();
    assert_eq!(metric(&cluster, 0, LOW), 0);
}

/// Fills the disk with a file.
fn fill_up(path: &Path) {
    let mut file = fs::File::create(path).unwrap();
    let mut block = vec![0; 1 << 20];
    while !block.is_empty() {
        if file.write_all(&block).is_err() {
            block.truncate(block.len() / 2);
        }
    }
}

/// Writes large values to the other members until this one has exited. Returns the number of
/// acknowledged bytes.
fn write_until_exit(cluster: &mut Cluster, full: usize) -> usize {
    let value = vec![b'x'; 1 << 20];
    let put = PutRequest { key: "big".into(), value: value.into(), ..PutRequest::default() };
    let mut acknowledged = 0;
    let ended = pintle_e2e::wait_until(Duration::from_secs(120), || {
        for at in (0..cluster.size()).filter(|at| *at != full) {
            acknowledged += usize::from(cluster.call(at, &put).is_ok());
        }
        cluster.has_ended(full).then_some(())
    });
    assert!(ended.is_some(), "the member still runs\n{}", cluster.member(full).log_tail());
    let status = cluster.wait_for_exit(full).unwrap();
    assert!(!status.success(), "the member exited with {status}");
    let small = PutRequest { key: "big".into(), ..PutRequest::default() };
    let others: Vec<_> = (0..cluster.size()).filter(|at| *at != full).collect();
    let leader = cluster.wait_for_leader_among(&others).unwrap();
    cluster.call_until_ok(leader, &small).unwrap();
    acknowledged << 20
}

/// Returns the local addresses of a member's connections to the peer URLs of the others, and the
/// number of connected members.
fn peer_connections(cluster: &Cluster, at: usize) -> (BTreeSet<Ipv4Addr>, usize) {
    let pid = cluster.member(at).pid().expect("the member is running");
    let table = fs::read_to_string(format!("/proc/{pid}/net/tcp")).unwrap();
    // `address:port`, in the byte order of the machine.
    let socket = |text: &str| -> Option<SocketAddr> {
        let (address, port) = text.split_once(':')?;
        let address = u32::from_str_radix(address, 16).ok()?;
        #[expect(clippy::host_endian_bytes, reason = "the kernel writes it as it lies in memory")]
        let address = address.to_ne_bytes();
        Some((Ipv4Addr::from(address), u16::from_str_radix(port, 16).ok()?).into())
    };
    let others: BTreeSet<_> = (0..cluster.size())
        .filter(|other| *other != at)
        .map(|other| cluster.member(other).peer_address())
        .collect();
    let (mut sources, mut reached) = (BTreeSet::new(), BTreeSet::new());
    for line in table.lines().skip(1) {
        let fields: Vec<_> = line.split_whitespace().collect();
        let (from, to) = (socket(fields[1]).unwrap(), socket(fields[2]).unwrap());
        const ESTABLISHED: &str = "01";
        if let (ESTABLISHED, IpAddr::V4(from)) = (fields[3], from.ip())
            && others.contains(&to)
        {
            sources.insert(from);
            reached.insert(to);
        }
    }
    (sources, reached.len())
}

/// On a host with two addresses, the system chooses the local one. With the feature gate the member
/// does, as in etcd.
#[test]
#[ignore = "needs etcd and network namespaces"]
fn a_member_dials_from_its_advertised_address_with_the_feature_gate() {
    let (pintle, etcd) = Server::pintle_and_etcd();
    let test = "cluster::hosts::a_member_dials_from_its_advertised_address_with_the_feature_gate";
    if !pintle_e2e::rerun_in_namespaces(test, &pintle) {
        return;
    }
    let servers = [&pintle, &etcd, &pintle];
    let mut cluster = Cluster::start_on_hosts("hosts-local", &servers, &FLAGS).unwrap();
    let hosts = cluster.hosts().expect("the cluster was started on hosts");
    let mut expected: Vec<_> = (0..3).map(|at| hosts.change_source_address(at).unwrap()).collect();
    for at in [0, 1] {
        let IpAddr::V4(own) = cluster.member(at).peer_address().ip() else { unreachable!() };
        expected[at] = own;
        cluster.add_flag(at, "--feature-gates=SetMemberLocalAddr=true");
    }
    for at in 0..3 {
        cluster.restart(at).unwrap();
    }
    for (at, expected) in expected.into_iter().enumerate() {
        let reached = pintle_e2e::wait_until(Duration::from_secs(90), || {
            let (sources, reached) = peer_connections(&cluster, at);
            (reached == 2).then_some(sources)
        });
        assert_eq!(
            reached.expect("it is connected to both others"),
            BTreeSet::from([expected]),
            "m{at}"
        );
    }
}

/// Gives `node.test` an IPv4 address, and a preferred IPv6 address whose packets are dropped. Other
/// names are asked of a name server on loopback.
const SILENT_IPV6: &str = "set -e
    ip link set lo up
    ip address add 10.9.0.1/32 dev lo
    ip address add 2001:db8::1/128 dev lo
    nft add table ip6 e2e
    nft 'add chain ip6 e2e in { type filter hook input priority 0; policy drop; }'
    printf '2001:db8::1 node.test\\n10.9.0.1 node.test\\n' >hosts
    printf 'nameserver 127.0.0.1\\noptions timeout:30\\n' >resolv.conf
    mount --bind hosts /etc/hosts
    mount --bind resolv.conf /etc/resolv.conf";

/// Writes `ca.crt`, and `peer.crt` with `peer.key` for these names.
fn issue_peer_certificate(dir: &TempDir, names: &[&str]) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.distinguished_name.push(DnType::CommonName, "authority");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let names: Vec<_> = names.iter().map(ToString::to_string).collect();
    let key = KeyPair::generate().unwrap();
    let peer = CertificateParams::new(names).unwrap().signed_by(&key, &authority).unwrap();
    fs::write(dir.join("ca.crt"), authority.pem()).unwrap();
    fs::write(dir.join("peer.crt"), peer.pem()).unwrap();
    fs::write(dir.join("peer.key"), key.serialize_pem()).unwrap();
}

#[test]
#[ignore = "needs network namespaces"]
fn names_in_the_hosts_file_work_while_ipv6_and_the_name_server_are_silent() {
    let name = "names_in_the_hosts_file_work_while_ipv6_and_the_name_server_are_silent";
    if !pintle_e2e::rerun_in_namespaces(&format!("cluster::hosts::{name}"), &Server::pintle()) {
        return;
    }
    let mut processes = Processes::new("silent", &[]);
    let dir = processes.dir.path();
    let output =
        pintle_e2e::run(Command::new("sh").args(["-c", SILENT_IPV6]).current_dir(dir), "", dir);
    assert_eq!(output.as_ref().unwrap().code, 0, "{output:?}");
    let _name_server = UdpSocket::bind("127.0.0.1:53").unwrap();
    issue_peer_certificate(&processes.dir, &["public.test", "node.test"]);
    let tls = "--peer-cert-file=peer.crt --peer-key-file=peer.key --peer-trusted-ca-file=ca.crt";
    let ports = processes.start_cluster("https", ("node.test", "10.9.0.1"), tls);
    processes.wait_for_put(&format!("http://node.test:{}", ports[0]));
}

/// Gives two names the addresses of two machines each. The first is that of the one that joins.
const SHARED_NAMES: &str = "set -e
    ip link set lo up
    for n in 1 2 3; do ip address add 10.9.0.$n/32 dev lo; done
    printf '10.9.0.%s.test\\n' '2 peers' '1 peers' '3 clients' '1 clients' >hosts
    mount --bind hosts /etc/hosts";

#[test]
#[ignore = "needs network namespaces"]
fn a_member_joins_by_a_name_that_has_its_own_address_too() {
    let (pintle, name) =
        (Server::pintle(), "a_member_joins_by_a_name_that_has_its_own_address_too");
    if !pintle_e2e::rerun_in_namespaces(&format!("cluster::hosts::{name}"), &pintle) {
        return;
    }
    let dir = TempDir::new("one-name");
    let mut script = Command::new("sh");
    let output =
        pintle_e2e::run(script.args(["-c", SHARED_NAMES]).current_dir(dir.path()), "", dir.path());
    assert_eq!(output.as_ref().unwrap().code, 0, "{output:?}");
    let joins = ["", "--join=http://peers.test:2380", "--join=http://clients.test:2379"];
    let mut members = Vec::new();
    for (at, join) in (1..).zip(joins) {
        let flags = format!(
            "--name=m{at} {join} --strict-reconfig-check=false \
             --listen-peer-urls=http://10.9.0.{at}:2380 --listen-client-urls=http://10.9.0.{at}:2379 \
             --initial-advertise-peer-urls=http://10.9.0.{at}:2380 \
             --advertise-client-urls=http://10.9.0.{at}:2379"
        );
        let mut command = Command::new(&pintle.path);
        command.env_clear().current_dir(dir.path()).args(flags.split_whitespace());
        let member = pintle_e2e::RunningCommand::start(&mut command, "", dir.path()).unwrap();
        let is_ready = || member.stderr().contains("successfully notified").then_some(());
        assert!(
            pintle_e2e::wait_until(crate::timing::TIMEOUT, is_ready).is_some(),
            "{}",
            member.stderr()
        );
        members.push(member);
    }
}

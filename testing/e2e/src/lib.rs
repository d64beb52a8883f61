//! Support for the end-to-end tests: server processes, clusters of them, and clients.
//!
//! ```text
//!   test ---> TempDir: a directory --- Member: a process of pintle or etcd in it
//!     |                                   ^            ^
//!     |-- RunningCommand: etcdctl, ... ---'            |
//!     |-- GrpcClient: calls of any content ------------'
//!     '-- Cluster: several members ------> links: a proxy before each, which blocks and delays
//!                                          hosts: or a network namespace for each
//!                                          dns_server: discovery by SRV records
//! ```
//!
//! Rules:
//!
//! * Everything listens on loopback only (or inside network namespaces), on its own ports, and has
//!   a directory of its own.
//! * A process is killed when the value that started it is dropped.
//! * A test that needs another program than pintle is marked with `#[ignore]`: see `testkit`.
//! * All single members have the same name and the same advertised peer URL. So two servers that
//!   have processed the same requests have the same ids, and their replies can be compared.
//!
//! This crate does not know correct results. The tests compare with etcd.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `PINTLE_BIN` | the server to test; with an etcd, this tests the tests | built by cargo |
//! | `PINTLE_PEERS` | directory of etcd 3.7.1, etcdctl, etcdutl, bbolt | `target/peers/bin-3.7.1` |
//! | `PINTLE_PEER_3_6` | etcd 3.6 | `target/peers/bin-3.6.16/etcd` |
//! | `PINTLE_PEER_3_5` | etcd 3.5 | `target/peers/bin-3.5.35/etcd` |
//! | `PINTLE_PEER_3_4` | etcd 3.4 | `/usr/bin/etcd` |
//! | `PINTLE_PEER_3_3` | etcd 3.3 | `target/peers/bin-3.3.27/etcd` |
//! | `PINTLE_PEER_3_2` | etcd 3.2 | `target/peers/bin-3.2.32/etcd` |
//! | `PINTLE_VERSIONS` | versions of etcd to take over from, such as `3.2,3.3` | depends on the test |
//! | `PINTLE_KUBERNETES` | directory of kube-apiserver and kubeadm | `target/peers/kubelet` |
//! | `PINTLE_HELM` | Helm | `helm` in `PATH` |
//! | `PINTLE_DEBIAN_ROOT` | Debian system in which packages are installed | `target/debian-root` |
//! | `PINTLE_CLIENTS` | directory of the clients in other languages | `target/clients` |
//! | `PINTLE_SEED` | seed of all random choices | 1 |
//! | `PINTLE_ROUND_SEED` | repeats the one round that printed this seed | |
//! | `PINTLE_ROUNDS` | number of rounds of the randomized tests | depends on the test |
//! | `PINTLE_SEEDS`, `PINTLE_FIRST_SEED` | number of seeds of the twin run, and the first | |
//! | `PINTLE_JOBS` | number of those seeds that run at the same time | 1 |
//! | `PINTLE_SCHEDULE` | part of the names of the kept schedules to run | all |
//!
//! `TESTING.md` has the long runs, and the faults that a test can ask of a
//! [`Cluster`].
//!
//! Files in reading order: `server`, `member`, `command`, `grpc`, `rpc`, `requests`,
//! `certificates`, `cluster`, `slots`, `links`, `hosts`, `data_files`, `sync_faults`,
//! `service_user`, `background_client`, `dns_server`, `collector`, `proxy`, `time`, `seeds`. The
//! crate `testkit` has directories, ports and binaries.

mod background_client;
mod certificates;
mod cluster;
mod collector;
mod command;
mod data_files;
mod dns_server;
mod grpc;
mod hosts;
mod links;
mod member;
mod proxy;
mod requests;
mod rpc;
mod seeds;
mod server;
mod service_user;
mod slots;
mod sync_faults;
mod time;

pub use background_client::{BackgroundClient, ClientOptions, ClientReport, Latencies};
pub use certificates::CertificateAuthority;
pub use cluster::Cluster;
pub use collector::SpanCollector;
pub use command::{CommandOutput, RunningCommand, run};
pub use data_files::Files;
pub use dns_server::{DnsQuery, DnsServer};
pub use grpc::{Call, GrpcClient, Status, reply_within};
pub use hosts::{Hosts, rerun_in_namespaces};
pub use member::{Member, member_flags};
pub use pintle_testkit::{
    TempDir, etcd_binary, free_port, in_path, kubernetes_binary, without_descriptions,
    workspace_root,
};
pub use proxy::Proxy;
pub use requests::{NormalizedReply, Request, RequestGenerator, RequestMix};
pub use rpc::{Client, all_keys};
pub use seeds::{jobs, long_run_seeds, round_seeds, rounds, seed};
pub use server::{Server, xtask};
pub use service_user::ServiceUser;
pub use time::{now, sleep, wait_until};

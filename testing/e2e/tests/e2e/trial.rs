//! A trial of pintle in a cluster of etcd: the checks before it, the rehearsal, and the way back.

mod checks;
mod late_status;
mod laxer_permissions;
mod refused_requests;
pub(crate) mod rehearsal;
mod way_back;

use std::process::Command;

use pintle_e2e::{Cluster, CommandOutput, Server, TempDir};
use pintle_proto::etcdserverpb::request_op::Request as Op;
use pintle_proto::etcdserverpb::{
    AuthenticateRequest, CompactionRequest, PutRequest, RequestOp, TxnRequest,
};

use crate::timing::ETCDCTL_TIMEOUTS;

const MAX_VERSION: &str = "ETCD_MAX_CLUSTER_VERSION";
const ROOT: &str = "--user=root:secret";

/// Starts members of etcd, whose tokens stay valid across restarts. The directory has their key.
fn start_etcd(minor: u32, size: usize, flags: &[&str]) -> (Cluster, TempDir) {
    let dir = TempDir::new("trial-files");
    std::fs::write(dir.join("secret"), "secret").unwrap();
    let tokens = format!(
        "--auth-token=jwt,sign-method=HS256,ttl=1h,priv-key={}",
        dir.join("secret").display()
    );
    let flags = [&[&tokens, "--bcrypt-cost=4", "--strict-reconfig-check=false"], flags].concat();
    let etcd = Server::etcd_3(minor);
    let cluster = Cluster::start("trial", &vec![&etcd; size], &flags).unwrap();
    wait_for_version(&cluster, minor);
    (cluster, dir)
}

fn wait_for_version(cluster: &Cluster, minor: u32) {
    for at in cluster.running() {
        cluster.member(at).wait_for_cluster_version(&format!("3.{minor}")).unwrap();
    }
}

/// Runs a command of pintle in the directory of the cluster, by default at its first member.
fn pintle(cluster: &Cluster, arguments: &[&str]) -> CommandOutput {
    let (mut command, dir) = (Command::new(Server::pintle().path), cluster.temp_dir().path());
    command.env_clear().env("TMPDIR", dir).current_dir(dir).args(arguments).args(ETCDCTL_TIMEOUTS);
    if !arguments.iter().any(|it| it.starts_with("--endpoints")) {
        command.args(["--endpoints", &cluster.member(0).endpoint()]);
    }
    pintle_e2e::run(&mut command, "", dir).unwrap()
}

#[track_caller]
pub(crate) fn assert_output(output: &CommandOutput, code: i32, words: &str) {
    let has_words = output.stdout.contains(words) || output.stderr.contains(words);
    assert!(output.code == code && has_words, "{code} and {words:?} in {output:?}");
}

/// Enables authentication with the user `app`, who may only write the key `app`. Calls of the
/// cluster then come from root.
fn enable_auth(cluster: &mut Cluster) {
    for step in [
        "user add root:secret",
        "user add app:secret",
        "role add app",
        "role grant-permission app write app",
        "user grant-role app app",
        "auth enable",
    ] {
        assert_output(&pintle(cluster, &Vec::from_iter(step.split(' '))), 0, "");
    }
    cluster.token = Some(log_in(cluster, "root"));
}

fn log_in(cluster: &Cluster, name: &str) -> String {
    let request = AuthenticateRequest { name: name.to_owned(), password: "secret".to_owned() };
    cluster.call_until_ok(0, &request).unwrap().token
}

fn put(key: &str) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: "v".into(), ..PutRequest::default() }
}

/// Puts a key, and returns the revision.
fn write(cluster: &Cluster, key: &str) -> i64 {
    cluster.call_until_ok(0, &put(key)).unwrap().header.unwrap().revision
}

fn compact(cluster: &Cluster, revision: i64) {
    let request = CompactionRequest { revision, physical: true };
    // After an election, an earlier attempt may have done it.
    let is_done =
        || cluster.call(0, &request).err().is_none_or(|it| it.message.contains("compacted"));
    assert!(pintle_e2e::wait_until(crate::timing::TIMEOUT, || is_done().then_some(())).is_some());
}

fn txn(ops: impl IntoIterator<Item = Op>) -> TxnRequest {
    let success = ops.into_iter().map(|op| RequestOp { request: Some(op) }).collect();
    TxnRequest { success, ..TxnRequest::default() }
}

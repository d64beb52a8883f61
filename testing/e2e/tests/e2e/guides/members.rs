//! Runs the commands of `docs/operate/members.md`.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use pintle_e2e::{Server, TempDir, in_path};

use crate::takeover::documented_commands::code_blocks;

/// Members that refuse changes for five seconds would only make the test longer.
const SETTINGS: &str = "export ETCD_STRICT_RECONFIG_CHECK=false ETCDCTL_COMMAND_TIMEOUT=60s
trap 'kill -9 $(jobs -p) || :; tail -n 20 m?.log >&2' EXIT
";

/// The steps of `docs/operate/recover.md`, to which the page refers, for its cluster.
const RECOVERY: &str = r#"kill "${pid[@]:1:3}"; wait
rm -r m2.etcd m3.etcd
mv m1.etcd old.etcd
pintle recover old.etcd --data-dir m1.etcd --yes
member 1
for n in 2 3; do member $n --join http://127.0.0.1:2380 --auto-rejoin; done
for n in 1 2 3; do ready $n; done
pintle get color
"#;

#[test]
#[ignore = "needs curl"]
fn a_cluster_is_formed_grown_shrunk_healed_and_recovered() {
    in_path("curl");
    let dir = TempDir::new("members");
    std::os::unix::fs::symlink(Server::pintle().path, dir.join("pintle")).unwrap();
    // `second_year.rs` runs the blocks for hosts.
    let blocks = code_blocks("operate/members.md").into_iter();
    let script: String = blocks.filter(|it| !it.0.contains("host-")).map(|it| it.1).collect();
    let [client, peer] = [(); 2].map(|()| format!(":{}", pintle_e2e::free_port()));
    let script =
        [SETTINGS, &script, RECOVERY].concat().replace(":2379", &client).replace(":2380", &peer);
    let mut bash = Command::new("timeout");
    bash.args(["180", "bash", "-eu", "-c", &script]).current_dir(dir.path()).process_group(0);
    let path = format!("{}:{}", dir.path().display(), std::env::var("PATH").unwrap());
    let output = bash.env("PATH", path).output().unwrap();
    let (out, errors) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{out}\n{errors}");
    assert_eq!(out.matches("color\nblue\n").count(), 2, "{out}");
    assert!(
        out.contains(&format!("m4, http://127.0.0.4{peer}, http://127.0.0.4{client}, false")),
        "{out}"
    );
}

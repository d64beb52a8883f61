//! A cluster switches between two builds of pintle: an older one, or one for another machine.
//!
//! `backups/upgrade.rs` and `guides/upgrade.rs` do the same for a backup and a folder of `init`,
//! so the filter `upgrade::` selects all three. `TESTING.md` has the commands.

use pintle_e2e::{Cluster, Server};

use crate::cluster::load::Load;

/// Returns the build in `PINTLE_OTHER_BIN`.
pub(crate) fn other_build() -> Server {
    let path = std::env::var_os("PINTLE_OTHER_BIN").expect("PINTLE_OTHER_BIN is set");
    let path = pintle_e2e::workspace_root().join(path);
    assert!(path.is_file(), "PINTLE_OTHER_BIN names {}, which is no file", path.display());
    Server { name: "other-pintle", path }
}

#[test]
#[ignore = "long run: needs another build of pintle in PINTLE_OTHER_BIN"]
fn members_switch_to_this_build_and_back_under_load() {
    let (new, other) = (Server::pintle(), other_build());
    // Members that were away get a snapshot from the other build.
    let flags =
        ["--snapshot-count=100", "--snapshot-catchup-entries=50", "--value-memory-bytes=4096"];
    for seed in pintle_e2e::round_seeds("upgrade", 1) {
        let mut cluster = Cluster::start("upgrade", &[&other; 3], &flags).unwrap();
        let load = Load::start(&cluster, seed);
        let steps = [&new, &other, &new].into_iter().flat_map(|it| (0..3).map(move |at| (at, it)));
        for (step, (at, server)) in steps.enumerate() {
            load.wait_for_writes(100);
            if step % 2 == 0 {
                cluster.stop(at).unwrap();
            } else {
                cluster.kill(at).unwrap();
            }
            load.wait_for_writes(if at == 0 { 300 } else { 10 });
            cluster.restart_as(at, server).unwrap();
            cluster.wait_for_leader().unwrap();
            cluster.check_equal_hashes().unwrap();
            // So each build leads the other one.
            cluster.move_leader(at).unwrap();
        }
        load.wait_for_writes(100);
        load.finish(&cluster).check("members switch builds");
        cluster.check_equal_hashes().unwrap();
    }
}

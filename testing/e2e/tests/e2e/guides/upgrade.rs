//! This build uses and extends a folder of `pintle init`, and its cluster, from an older build.
//! The older build can then take both back.

use super::Guide;
use super::host::Network;
use super::second_year::run;
use super::secure_cluster::{QUICK_CHANGES, backup_steps, restart_members};
use crate::upgrade::other_build;

/// Makes `pintle` the older build, also in the services that the script starts.
const AS_OLD_BUILD: &str = "PATH=$ROOT/old:$PATH\n";

/// Takes the steps that `init` has printed, and gives a second application a certificate.
const FIRST_DAY: &str = "pintle context set prod --command-timeout 20s; take_steps
    pintle cert client prod earlier; pintle put /app/kept 1";

/// Gives all hosts the same storage for backups.
const MOUNT: &str = "mkdir mnt; for host in 2 3 4; do ln -s $ROOT/mnt ../10.0.0.$host/mnt; done";

/// The older build may lack `pintle restart`.
const RESTART: &str = "for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
        ssh root@$host systemctl restart pintle; whole 3
    done";

/// Checks that the first three hosts run the program that the script knows as `pintle`.
const SAME_PROGRAM: &str = r#"for host in 10.0.0.1 10.0.0.2 10.0.0.3; do
        [[ /proc/$(ssh root@$host cat /run/pintle.pid)/exe -ef $(command -v pintle) ]]
    done"#;

/// The context, the certificates and the rights of the older build still work.
const USE: &str = "pintle status | grep 'Auth: *on'; pintle cert list prod
    key=prod/clients/app/client
    pintle --cert $key.crt --key $key.key put /app/upgraded 1
    refuses denied pintle --cert $key.crt --key $key.key put /apple 1";

const NEW_APPLICATION: &str = "pintle cert client prod shop; pintle grant shop /shop/
    key=prod/clients/shop/client; pintle --cert $key.crt --key $key.key put /shop/a 1";

const RENEWAL: &str = "pintle cert renew prod >output; take_steps; whole 4";

/// After one rotation, each host has a user of its own, and a revocation needs no rotation.
const ROTATION: &str = "pintle cert rotate prod >output; finish_rotation
    assert_withdrawn first/clients/{root,earlier}/client first/hosts/b/pki/{join,peer}
    pintle user get host@b | grep root
    pintle cert revoke prod shop >output; take_steps; assert_withdrawn prod/revoked/shop-*/client";

const LOST_DISK: &str =
    "ssh root@10.0.0.2 'systemctl stop pintle; rm -r /var/lib/etcd/*; systemctl start pintle'
    await curl -sf http://10.0.0.2:2381/readyz; whole 4
    pintle --endpoints https://10.0.0.2:2379 get /app/kept | grep -x 1";

const RESTORE: &str = "pintle backup restore file:///mnt/backups/etcd --to-name first-day \
    --backup-key-file prod/authority/backup.key --data-dir restored
    grep -qF /app/kept restored/member/snap/db";

#[test]
#[ignore = "long run: needs an older build of pintle in PINTLE_OTHER_BIN"]
fn a_folder_of_init_from_an_older_build_is_used_and_extended() {
    let (network, guide) = (Network::new("guide-upgrade", 4), Guide::read("secure-cluster.md"));
    let admin = &network.hosts[0];
    std::fs::create_dir(admin.file("old")).unwrap();
    std::os::unix::fs::symlink(other_build().path, admin.file("old/pintle")).unwrap();
    let run_old = |script: &str| run(admin, &format!("{AS_OLD_BUILD}{script}"));
    let quicken = format!("echo '{QUICK_CHANGES}' | tee -a prod/hosts/*/etcd.conf.yml");

    run_old(&format!("{} >output; {quicken}", guide.block("init").trim()));
    run_old(FIRST_DAY);
    run(admin, MOUNT);
    run_old(&backup_steps());
    run_old(RESTART);
    run_old("await pintle backup now --name first-day");
    run_old(SAME_PROGRAM);
    run(admin, "cp -r prod first");

    restart_members(admin);
    run(admin, SAME_PROGRAM);
    run(admin, USE);
    run(admin, NEW_APPLICATION);
    run(admin, "pintle cert member prod d=10.0.0.4 >output");
    for script in ["take_steps; whole 4", RENEWAL, ROTATION, USE, LOST_DISK, RESTORE] {
        run(admin, script);
    }

    // The way back.
    run_old(&RESTART.replace("whole 3", "whole 4"));
    for script in [SAME_PROGRAM, USE, RENEWAL, USE] {
        run_old(script);
    }
}

//! `docs/operate/certificates.md`: keys are taken back by the steps that `pintle cert` prints.

use super::Guide;
use super::host::{Host, Network};
use super::secure_cluster::{
    QUICK_CHANGES, backup_steps, restart_members, start_folder, start_members,
};

const FUNCTIONS: &str =
    concat!(". '", env!("CARGO_MANIFEST_DIR"), "/tests/e2e/guides/second_year.sh'\n");

pub(super) fn run(admin: &Host, script: &str) -> String {
    admin.run(&format!("{FUNCTIONS}set -x\n{script}"))
}

/// Runs commands of the manual, and keeps their output for `take_steps`.
fn begin(admin: &Host, block: &str) {
    admin.run(&format!("{{\n{block}\n}} | tee output"));
}

/// Turns backups on, and starts a client that writes all the time.
fn first_day(admin: &Host) {
    admin.run(&backup_steps());
    restart_members(admin);
    admin.write("/writer.sh", &format!("{FUNCTIONS}write_for_ever"));
    admin.write("/etc/systemd/system/writer.service", "[Service]\nExecStart=bash writer.sh\n");
    let script = "touch acknowledged; systemctl start writer; assert_writes
        await pintle --endpoints https://10.0.0.1:2379 backup now --name first-day
        cp -r prod first";
    run(admin, script);
}

/// The certificates from before and after a renewal end, and the application gets a new one.
const LEAKED_KEY: &str = "hold leaked/client 10.0.0.2:2379
    pintle cert revoke prod shop >output; grep 'or do not answer: a, b, c' output
    refuses 'or do not answer: a, b, c' pintle cert revoke prod revoked/shop; take_steps
    pintle cert revoke prod shop >output; grep 'Every host refuses' output
    assert_withdrawn leaked/client prod/revoked/shop-*/client; assert_cut
    pintle cert client prod shop; pintle cert revoke prod revoked/shop | grep 'Every host refuses'
    opens prod/clients/shop/client 10.0.0.2:2379";

/// A copy from before the renewal does not know the new certificates.
const RENEWAL: &str = "take_steps; cp -r first outdated; assert_outdated revoke outdated app";

const DEPARTED_ADMINISTRATOR: &str = "pintle cert revoke prod root >output; take_steps
    assert_withdrawn first/clients/root/client prod/revoked/root-*/client
    pintle user list
    refuses 'last administrator' pintle cert revoke prod oncall";

/// The list must work before the steps that follow it.
const RETIRED_HOST: &str = "hold first/hosts/c/pki/join 10.0.0.1:2379
    hold first/hosts/c/pki/peer 10.0.0.2:2380
    sed -n '/^3[.]/,$p' output >later; sed -i '/^3[.]/,$d' output; take_steps
    pintle cert revoke prod revoked/c
    cp -r prod partial; rm -r partial/hosts/d
    refuses 'would be left out' pintle cert revoke partial revoked/c
    pintle cert revoke partial c | grep 'may accept c'
    rm partial/revoked/c-*/pki/join.key; refuses 'is missing' pintle cert revoke partial revoked/c
    assert_withdrawn {first/hosts/c,prod/revoked/c-*}/pki/{join,peer,server}; assert_cut
    mv later output; take_steps; whole 3
    grep '^join:.*10.0.0.4' /etc/etcd/etcd.conf.yml | grep -v 10.0.0.3
    diff <(tail -n +2 /etc/etcd/pki/backup.key) first/hosts/c/pki/backup.key";

/// The rotation has begun long ago, and the copy `second` stands for a leak since then.
const NEW_AUTHORITIES: &str = "cp -r prod second; hold second/clients/oncall/client 10.0.0.4:2379
    pintle cert list prod 2>&1 | grep 'rotation is not finished'
    next=prod/authority/next/ca; openssl x509 -in $next.crt -signkey $next.key -days 3600 -out aged
    mv aged $next.crt; pintle cert rotate prod >output; finish_rotation
    refuses differ cmp second/authority/next/ca.key prod/authority/ca.key
    assert_withdrawn second/clients/{oncall,app}/client second/hosts/a/pki/{join,peer}; assert_cut
    ssh root@10.0.0.4 'systemctl stop pintle; rm -r /var/lib/etcd/*; systemctl start pintle'
    await curl -sf http://10.0.0.4:2381/readyz; whole 3";

/// etcd obeys the list, accepts the client of the gateway, and gives it no rights without a login.
const AFTER_A_SWAP: &str = r#"pintle cert revoke prod shop >output; take_steps
    pintle grant patroni /service/ --with-password <<<$'secret\nsecret'
    echo "SERVER=$ETCD" >/etc/default/etcd; systemctl restart pintle; whole 3
    assert_withdrawn prod/revoked/shop-*/client
    cd prod/clients/patroni
    call() { curl -sk --cert client.crt --key client.key https://10.0.0.1:2379/v3/"$@"; }
    token=$(call auth/authenticate -d '{"name":"patroni","password":"secret"}' |
        sed 's/.*"token": *"//; s/".*//')
    call kv/put -H "Authorization: $token" -d '{"key":"L3NlcnZpY2UvYQ=="}' | grep revision
    call kv/put -d '{"key":"L3NlcnZpY2UvYQ=="}' | grep -E 'denied|name is empty'
    call kv/put -H Accept: -d '{"key":"L3NlcnZpY2UvYQ=="}' | grep -E 'denied|name is empty'"#;

const RESTORE: &str = "pintle backup restore file:///mnt/backups/etcd --to-name first-day \
    --backup-key-file prod/authority/backup.key --data-dir restored
    grep -qF /app/0 restored/member/snap/db";

#[test]
#[ignore = "needs etcd, and the programs of the guide"]
fn every_key_is_taken_back_while_a_client_writes() {
    let network = Network::new("guide-second-year", 4);
    let admin = &network.hosts[0];
    let [guide, members] = ["operate/certificates.md", "operate/members.md"].map(Guide::read_page);
    let event = |block: &str, script: &str| {
        begin(admin, block);
        run(admin, script);
        run(admin, "assert_writes");
    };
    start_members(admin, QUICK_CHANGES);
    first_day(admin);
    event(guide.block("issue"), "cp -r prod/clients/shop leaked");
    event(guide.block("renew"), RENEWAL);
    event(guide.block("revoke"), LEAKED_KEY);
    event(":", DEPARTED_ADMINISTRATOR);
    let add = "grep ^backup-url prod/hosts/d/etcd.conf.yml; take_steps; whole 4";
    event(members.block("host-add"), add);
    event(members.block("host-retire"), RETIRED_HOST);
    let moved = "ln -s 10.0.0.2 ../10.0.0.5; take_steps; await curl -sf 10.0.0.5:2381/readyz
        whole 3; pintle --endpoints https://10.0.0.5:2379 get a
        cmp prod/hosts/b/pki/changes /etc/etcd/pki/changes";
    event(members.block("host-move"), moved);
    event(guide.block("rotate"), NEW_AUTHORITIES);
    let etcd = pintle_testkit::etcd_binary("etcd");
    event(":", &format!("ETCD='{}'\n{AFTER_A_SWAP}", etcd.display()));
    run(admin, RESTORE);
    // The next test runs these.
    guide.block("fetch");
    guide.block("backup-key");
    guide.assert_complete();
}

/// Gives the folder of the first layout current dates, and the addresses of the test.
const ADOPT: &str = "pintle cert renew prod
    for host in a=10.0.0.1 b=10.0.0.2 c=10.0.0.3; do pintle cert move prod $host; done
    cd prod/clients/root
    pintle context set prod --cacert ca.crt --cert client.crt --key client.key \
        --endpoints https://10.0.0.1:2379,https://10.0.0.2:2379,https://10.0.0.3:2379";

const FIRST_ROTATION: &str = "cp -r prod first; pintle put kept 1
    pintle cert revoke prod earlier >output; take_steps; finish_rotation
    assert_withdrawn first/clients/{root,earlier}/client first/hosts/b/pki/{join,peer}
    pintle user get host@b | grep root
    pintle cert revoke prod app >output; take_steps; assert_withdrawn prod/revoked/app-*/client
    mv prod second";

/// The folder is in another place than before, and a host has not answered.
const AFTER_THE_LOSS: &str = "mkdir new prod/hosts/gone; mv prod new; cd new
    refuses 'delete that directory' pintle cert rotate prod; rmdir prod/hosts/gone
    pintle cert rotate prod >output; finish_rotation
    cd ..; ln -s new/prod prod
    assert_withdrawn second/clients/root/client second/hosts/b/pki/{join,peer}
    cmp first/authority/backup.key prod/authority/backup.key
    cmp first/authority/backup.key /etc/etcd/pki/backup.key
    pintle get kept | grep 1";

/// A copy from before a rotation would cut off the clients that have their new keys.
const COPY_DURING_A_ROTATION: &str = "cp -r prod/ copy; pintle cert rotate prod >output; take_steps
    assert_outdated rotate copy";

const EXPIRED_AUTHORITIES: &str = "for ca in ca peer-ca; do
        openssl x509 -in prod/authority/$ca.crt -signkey prod/authority/$ca.key -days 0 -out ended
        find prod/ ../*/et?/etcd -name $ca.crt -exec cp ended {} ';'
    done
    await refuses expired pintle get kept --command-timeout 1s
    refuses 'cert renew' pintle cert client prod late
    pintle cert renew prod >output; take_steps
    pintle get kept | grep 1";

#[test]
#[ignore = "needs the programs of the guide"]
fn a_folder_of_the_first_layout_a_lost_one_and_an_expired_one_have_a_way_on() {
    let network = Network::new("guide-old-folder", 3);
    let (admin, fixture) = (&network.hosts[0], pintle_testkit::unpack_fixture("init.tar.gz", &[]));
    std::fs::rename(fixture.join("prod"), admin.file("prod")).unwrap();
    admin.run(ADOPT);
    start_folder(admin);
    admin.run(Guide::read("secure-cluster.md").block("application"));
    run(admin, FIRST_ROTATION);
    admin.run(Guide::read_page("operate/certificates.md").block("fetch"));
    run(admin, AFTER_THE_LOSS);
    run(admin, EXPIRED_AUTHORITIES);
    begin(admin, Guide::read_page("operate/certificates.md").block("backup-key"));
    run(admin, "take_steps; cmp prod/authority/backup.key /etc/etcd/pki/backup.key");
    restart_members(admin);
    run(admin, COPY_DURING_A_ROTATION);
    run(admin, "systemctl stop pintle; refuses 'would stop without c' pintle cert revoke prod c");
}

//! A cluster of `init` in which a step was missed, or a host is lost. The checks name the cause.

/// `install` copies the folder of a host to a directory that stands for its `/etc/etcd`. `cluster`
/// follows the guide up to the line `join:`, with further settings for all hosts.
const FUNCTIONS: &str = r#"
export ETCDCTL_DIAL_TIMEOUT=10s
declare -A pids
install() { cp -r prod/hosts/$1 $1; sed -i -E "s,/(etc|var/lib)/etcd,$PWD/$1," $1/etcd.conf.yml; }
start() { for it; do pintle --config-file $it/etcd.conf.yml 2>>$it.log & pids[$it]=$!; done; }
stop() { for it; do kill ${pids[$it]}; wait ${pids[$it]} || true; done; }
send() { for it; do cp -r prod/hosts/$it/pki/. $it/new; mv $it/new/* $it/pki; done; }
as() { pintle --cert $1/client.crt --key $1/client.key --cacert $1/ca.crt "${@:2}"; }
lacks() { out=$("${@:2}" 2>&1) && ! grep -F -- "$1" <<<"$out"; }
cluster() {
    pintle init prod a=$HOST b=${HOST}0 c=${HOST}1
    printf '%s\n' 'strict-reconfig-check: false' "$@" | tee -a prod/hosts/*/etcd.conf.yml
    install a; install b; install c; start a b c
    pintle context use prod
    pintle user add root --no-password --command-timeout 60s
    pintle auth enable --command-timeout 60s
}
add_join() {
    for it; do echo "join: https://$HOST:2380,https://${HOST}0:2380" >>$it/etcd.conf.yml; done
}
"#;

fn check(script: &str) {
    crate::first_day::check(&[FUNCTIONS, script].concat());
}

#[test]
fn a_missing_join_line_and_the_missing_settings_of_a_new_host_are_named() {
    check(
        r#"mkdir backups; cluster "backup-url: file://$PWD/backups" 'audit-log: /etc/etcd/audit'
        await has 'a, b, c could form an empty cluster' pintle diagnose
        add_join a b; await has 'disks, c could form' pintle diagnose
        add_join c; await lacks 'empty cluster' pintle diagnose
        [[ $out != *differ* ]]
        pintle cert member prod d=${HOST}2; grep ^audit-log prod/hosts/d/etcd.conf.yml
        sed -i '/^backup-url\|^audit-log/d' prod/hosts/d/etcd.conf.yml; install d; start d
        await has 'backups differ: a, b, c have --backup-url; d has none' pintle diagnose
        [[ $out = *'audit logs differ: a, b, c have --audit-log; d has none'* ]]"#,
    );
}

#[test]
fn a_host_that_has_missed_a_revocation_is_named_and_gives_the_administrator_no_rights() {
    check(
        r#"cluster; pintle cert admin prod alice; cp -r prod/clients/alice laptop
        await as laptop put a b
        has 'user alice is deleted' pintle cert revoke prod alice; send a b
        await refuses 'denied' as laptop --endpoints https://${HOST}1:2379 put a b
        await has 'revocation lists differ: a, b have a list of 1' pintle diagnose
        [[ $out = *'c has an empty list'* ]]
        refuses 'is refusing this login' as laptop status --endpoints https://$HOST:2379
        send c; await lacks revocation pintle diagnose
        pintle user add alice:password; has 'unless that is done' pintle cert revoke prod alice
        pintle user get alice"#,
    );
}

#[test]
fn a_rotation_waits_for_connected_clients_with_old_files_unless_it_is_forced() {
    check(
        r#"cluster; pintle cert client prod shop; pintle grant shop /shop/
        pintle cert client prod patroni --gateway; cp -r prod/clients old
        pintle cert rotate prod; send a b c; await has 'Step 2' pintle cert rotate prod
        pintle --cert old/shop/client.crt --key old/shop/client.key watch /shop/a >events &
        is_watching() { pintle put /shop/a b && grep PUT events; }; await is_watching
        as old/patroni get a || true
        refuses '"shop" at 127.0.0.1 is connected' pintle cert rotate prod --clients-ready
        [[ $out = *'"patroni" at 127.0.0.1 has used its old files'* && $out != *host@* ]]
        cp -r prod forced; has 'Step 3' pintle cert rotate forced --clients-ready --force
        kill $!; await has 'Step 3' pintle cert rotate prod --clients-ready"#,
    );
}

#[test]
fn a_member_without_a_quorum_says_so_and_serves_its_waiting_clients_later() {
    check(
        r#"cluster; pintle put color red; stop a b c; start a
        await refuses "$HOST:2379 is waiting for a quorum" pintle status --command-timeout 2s
        [[ $out != *timeout* ]]
        await refuses 'no leader. Remedy: leave it running' pintle diagnose --command-timeout 2s
        refuses 'timeout' curl -sS --connect-timeout 0.5 -k https://$HOST:2379/version
        pintle get color --command-timeout 60s --endpoints https://$HOST:2379 >value & reader=$!
        start b; wait $reader; grep red value"#,
    );
}

#[test]
fn members_that_have_lost_their_disks_lead_to_a_recovery_whose_steps_need_no_password() {
    check(
        r#"cluster; add_join a b c; await pintle endpoint health --cluster
        stop a b; rm -r a/cluster b/cluster; start a b
        await refuses 'waiting will not help' pintle diagnose --command-timeout 2s
        [[ $out = *'a (https://'*'is waiting without data'* && $out != *'Remedy: start it'* ]]
        await refuses '2379  waiting without data' pintle status --command-timeout 2s
        stop c
        lacks --join-user pintle recover c/cluster --data-dir new --yes --name c \
            --initial-advertise-peer-urls https://${HOST}1:2380
        [[ $out = *--join-cert* ]]"#,
    );
}

#[test]
fn a_peer_port_on_loopback_and_a_member_of_another_cluster_are_named() {
    check(
        r#"peers=m0=http://$HOST:2380,m1=http://${HOST}0:2380,m2=http://${HOST}1:2380
        member() {
            pintle --name $1 --listen-client-urls http://$2:2379 --listen-peer-urls http://$3:2380 \
                --advertise-client-urls http://$2:2379 --initial-advertise-peer-urls http://$2:2380 \
                "${@:4}" 2>>$1.log &
        }
        member m0 $HOST $HOST --initial-cluster $peers
        member m1 ${HOST}0 ${HOST}0 --initial-cluster $peers
        member m2 ${HOST}1 ${HOST}2 --initial-cluster $peers
        export ETCDCTL_ENDPOINTS=$HOST:2379
        await has 'm0, m1 cannot connect to m2' pintle diagnose
        kill $!; wait $! || true; member m2 ${HOST}1 ${HOST}1
        await lacks 'cannot connect' pintle diagnose
        kill $!; wait $! || true; member m2 ${HOST}1 ${HOST}1 --data-dir empty
        await has '2379  in another cluster' pintle status"#,
    );
}

#[test]
fn a_member_that_was_added_by_another_spelling_of_its_url_takes_that_entry() {
    check(
        r#"dev
        # The C library resolves a number to the address, as it would a name.
        IFS=. read -r _ high low _ <<<$HOST; name=$((127 << 24 | high << 16 | low << 8 | 10))
        pintle member add m2 --peer-urls http://$name:2380
        pintle --name m2 --join http://$HOST:2380 --initial-cluster-state existing \
            --listen-client-urls http://${HOST}0:2379 --advertise-client-urls http://${HOST}0:2379 \
            --listen-peer-urls http://${HOST}0:2380 \
            --initial-advertise-peer-urls http://${HOST}0:2380 2>log &
        await pintle put color red; [[ $(pintle member list | grep -c ', started,') = 2 ]]"#,
    );
}

#[test]
fn the_comments_in_the_config_file_lead_to_valid_files() {
    check(
        r##"pintle init prod a=$HOST; install a; config=a/etcd.conf.yml
        zero=$(sed -n 's/.*does that itself, set \(.*\)[.]$/\1/p' $config)
        grep 'remove the # and' $config; grep 'the space after it' $config
        sed -i "s/retention: 1h/retention: $zero/; s/^# backup-/backup-/; s,/mnt,$PWD," $config
        pintle --check-config --config-file $config"##,
    );
}

//! The commands that exist only under the name `pintle`, and commands as people type them.

use std::process::Command;

use pintle_e2e::{RunningCommand, Server, TempDir};

use crate::timing::TIMEOUT;

/// `has TEXT COMMAND` checks the output of a command, and `refuses` also that it fails. `dev`
/// starts a cluster, which reads the descriptor 3.
const FUNCTIONS: &str = r#"
has() { out=$("${@:2}" 2>&1) && grep -F -- "$1" <<<"$out"; }
refuses() { ! out=$("${@:2}" 2>&1) && grep -F -- "$1" <<<"$out"; }
await() { until "$@"; do ((SECONDS < 50)); sleep 0.1; done; }
dev() {
    mkfifo keys; exec 3<>keys
    pintle dev --address "$HOST:2379" "$@" <keys >dev.out & DEV=$!
    await grep Ctrl-C dev.out
    eval "$(grep export dev.out)"
    rm keys
}
trap 'kill $(jobs -p) || true; wait' EXIT
"#;

/// Runs a script that must succeed, with an address on loopback that no other test has.
pub(crate) fn check(script: &str) {
    let dir = TempDir::new("first-day");
    std::fs::create_dir(dir.join("tmp")).unwrap();
    std::os::unix::fs::symlink(Server::pintle().path, dir.join("pintle")).unwrap();
    let [high, low] = pintle_e2e::free_port().to_be_bytes();
    let mut shell = Command::new("bash");
    shell.args(["-exc", &[FUNCTIONS, script].concat()]).current_dir(dir.path()).env_clear();
    shell.env("PATH", format!("{}:/usr/bin:/bin", dir.path().display()));
    shell.env("HOME", dir.path()).env("TMPDIR", dir.join("tmp"));
    shell.env("HOST", format!("127.{high}.{low}.1"));
    let output =
        RunningCommand::start(&mut shell, "", dir.path()).unwrap().wait(2 * TIMEOUT).unwrap();
    assert_eq!(output.code, 0, "{}", output.stderr);
}

#[test]
fn dev_stops_and_starts_members_and_leaves_nothing_behind() {
    check(
        r#"dev --members 3
        has m3 pintle member list
        refuses 'address already in use' pintle dev --address $HOST:2381 --data-dir half
        echo stop m1 >&3; await grep 'm1 is stopped' dev.out
        await pintle put color red
        await has '  down' pintle status
        echo stop m2 >&3
        await refuses 'has no leader' pintle get color --command-timeout 1s
        [[ $out != *TLS* ]]
        await refuses 'needs 2 of the 3' pintle status --command-timeout 1s
        (($(wc -L <<<"$out") <= 80))
        echo start m2 >&3
        await has red pintle get color
        kill -INT $DEV; wait $DEV
        rmdir tmp; [[ ! -e half ]]
        refuses 'Connection refused' pintle status"#,
    );
}

#[test]
fn dev_keeps_a_given_directory_and_its_member_does_not_outlive_a_kill() {
    check(
        "dev --data-dir kept; pintle put color red
        member=$(grep -laF $HOST:2380 /proc/[0-9]*/cmdline || true); [[ $member ]]
        kill -9 $DEV; rm dev.out
        await refuses '' grep -sa pintle $member
        refuses 'needs --members 1' pintle dev --address $HOST:3379 --data-dir kept
        dev --data-dir kept; has red pintle get color",
    );
}

#[test]
fn init_refuses_wrong_input_whole_and_keeps_its_keys_private() {
    check(
        r#"refuses 'has this name' pintle init prod a=h1 A=h2
        refuses 'has this address' pintle init prod a=h1 b=H1
        refuses 'new directory' pintle init a=h1 b=h2
        refuses 'must begin' pintle init prod ../a=h1
        for address in 10.0.0.256 h:2379 https://h 0.0.0.0 'h;id' ''; do
            refuses 'one IP address' pintle init prod "a=$address"
        done
        [[ ! -e prod && ! -e .config ]]
        pintle init prod no=10.0.0.1 1=fd00::2 c=host.example
        [[ -z $(find prod -perm /077) ]]
        for host in prod/hosts/*; do
            sed "s|/etc/etcd|$host|; s|/var/lib/||" $host/etcd.conf.yml >config
            pintle --config-file config --check-config
        done
        cp -r prod before
        refuses 'exists already' pintle init prod a=h1
        refuses 'context prod exists' pintle init tmp/prod a=h1
        refuses 'exists already' pintle cert client prod root
        refuses 'has this address' pintle cert member prod 'd=[fd00::2]'
        diff -r prod before; rmdir tmp
        pintle init other a=h1
        cp other/authority/ca.key prod/authority; refuses 'is not the key' pintle cert renew prod
        cp other/authority/* prod/authority; refuses 'another cluster' pintle cert renew prod
        diff -r prod/hosts before/hosts
        rm other/clients/root/client.key; has 'is not renewed' pintle cert renew other
        rm other/clients/root/*; has 'is missing' pintle cert list other
        cat {before,other}/authority/ca.crt >other/hosts/a/pki/ca.crt; pintle cert renew other
        cp other/hosts/a/pki/{peer,server}.key; refuses 'is not the key' pintle cert renew other"#,
    );
}

#[test]
fn diagnose_examines_a_peer_certificate_without_causing_a_warning() {
    check(
        r#"pintle init prod a=$HOST; pintle context use prod; pintle cert member prod b=${HOST}0
        cp prod/hosts/b/pki/peer.* prod/hosts/a/pki
        sed "s|/etc/etcd|prod/hosts/a|; s|/var/lib/||" prod/hosts/a/etcd.conf.yml >config
        echo 'log-level: debug' >>config
        pintle --config-file config 2>log &
        await refuses ':2380 is not valid for' pintle diagnose
        await grep 'rejected connection' log
        [[ $(<log) != *'on peer endpoint'* ]]"#,
    );
}

#[test]
fn a_context_serves_its_own_endpoints_and_no_others() {
    check(
        r#"pintle init prod a=$HOST; pintle context use prod
        sed "s|/etc/etcd|prod/hosts/a|; s|/var/lib/||" prod/hosts/a/etcd.conf.yml >config
        pintle --config-file config 2>log &
        await pintle --endpoints https://$HOST:2379 put color red
        refuses 'would lock out' pintle cert settle prod --enable-auth
        pintle member update a --peer-urls https://$HOST:2380
        refuses '0 members have the name' pintle member remove nobody
        refuses 'would stop without a' pintle cert revoke prod a
        refuses 'only a, root' pintle cert revoke prod nobody
        pintle context set prod --endpoints https://$HOST:1
        refuses 'unknown authority' pintle --endpoints https://$HOST:2379 get color"#,
    );
}

#[test]
fn a_second_init_warns_of_the_key_of_the_old_backups() {
    check(
        "pintle init prod a=h1 b=h2 c=h3 2>warnings; [[ ! -s warnings ]]; rm -r prod
        has 'only key of its backups' pintle init prod a=h1 b=h2 c=h3",
    );
}

#[test]
fn ambiguous_input_says_how_it_was_read() {
    check(
        r#"dev
        has 'Auth:    off' pintle status
        refuses 'no wildcard' pintle grant app '/app/*'
        ETCDCTL_ENDPOINTS=$HOST:1,$HOST:2379 has 'authentication is off' pintle grant app /app/
        has 'TTL(90s)' pintle lock --ttl 1m30s job -- \
            sh -c 'pintle lease timetolive $(pintle lease list | tail -n 1)'
        echo '[{"key":"port","value":"8080"}]' >list.json
        refuses --encoding=text pintle import list.json
        pintle import list.json --encoding=text; [[ $(pintle get port --print-value-only) = 8080 ]]
        pintle get port -w json --decode text >decoded.json
        refuses 'output of --decode' pintle import decoded.json"#,
    );
}

#[test]
fn grant_can_be_repeated_and_refuses_what_it_would_not_do() {
    check(
        r#"dev
        has 'authentication is off' pintle grant other /other/
        refuses '"/app-other/"' pintle grant other /app
        refuses 'no password would be set' pintle grant other /app/ --with-password
        [[ $(pintle role get other) != */app* ]]
        refuses 'empty password' pintle grant new /new/ --with-password <<<''
        pintle user delete other; refuses 'a role other exists' pintle grant other /new/
        pintle role add ops; pintle user add bob --no-password; pintle user grant-role bob ops
        refuses 'rights would change too' pintle grant ops /secret/
        yes pw | pintle grant app /app/ --with-password
        pintle user add root:pw; pintle auth enable
        export ETCDCTL_USER=root:pw ETCDCTL_DIAL_TIMEOUT=1m
        before=$(pintle auth status); pintle grant app /app/; [[ $(pintle auth status) = $before ]]
        has 'other rights' pintle grant app /shared/ --read-only
        ETCDCTL_USER=app:pw
        pintle put /app/a 1; pintle get /shared/a
        refuses denied pintle put /shared/a 1
        refuses denied pintle get /apple"#,
    );
}

#[test]
fn only_the_name_pintle_reads_arguments_as_people_type_them() {
    check(
        "dev
        refuses Quote pintle put motd hello world
        pintle ctl put motd hello world
        refuses --range pintle del a z
        refuses --range pintle del --prefix ''
        has hello pintle del --prefix '' --range --prev-kv
        has 'TTL(90s)' pintle lease grant 1m30s
        refuses 'bad TTL' pintle ctl lease grant 30s
        refuses 'unknown command' pintle ctl status
        has --backup-url pintle diagnose",
    );
}

#[test]
fn a_command_under_a_lock_does_not_outlive_a_kill_of_pintle() {
    check(
        r#"dev; mkfifo pipe
        pintle lock --kill-on-loss l -- sh -c 'trap "" TERM; echo $$; sleep 90; echo late' >pipe &
        exec <pipe; read -r group
        has_guard() { grep -qsaP "guard\x00-$group\x00" /proc/[0-9]*/cmdline; }
        await has_guard
        kill -9 $!; [[ -z $(cat) ]]"#,
    );
}

#[test]
fn lease_and_lock_leave_a_frozen_member() {
    check(
        r#"dev --members 3
        echo stop m1 >&3; await grep 'm1 is stopped' dev.out
        await has granted pintle lease grant 9
        # Only m2 is there when they connect.
        export ETCDCTL_ENDPOINTS=$HOST:2379,$HOST:2381
        pintle lease keep-alive $(cut -d' ' -f2 <<<"$out") >lease &
        pintle lock --ttl 9 l >lock & lock=$!
        await grep TTL lease; await grep l/ lock
        echo start m1 >&3; await env ETCDCTL_ENDPOINTS=$HOST:2379 pintle get a
        kill -STOP $(grep -laP "$PWD/.*/m[2]" /proc/[0-9]*/cmdline | cut -d/ -f3)
        await awk "END { exit NR < $(wc -l <lease) + 4 }" lease
        kill $lock; wait $lock"#,
    );
}

//! `pintle dev` as a store for tests.

use crate::first_day::check;

/// `is_clean` holds if neither a temporary file nor a process that names one is left.
const IS_CLEAN: &str = r#"
is_clean() { [[ -z $(ls tmp) ]] && ! grep -qsaP "$PWD/tm[p]/" /proc/[0-9]*/cmdline; }
"#;

fn check_clean(script: &str) {
    // With job control, a job in the background does not ignore SIGINT.
    check(&format!("set -m{IS_CLEAN}{script}"));
}

#[test]
fn a_command_gets_its_own_store_and_decides_the_exit_code() {
    check_clean(
        r#"export ETCDCTL_ENDPOINTS=$HOST:1 ETCDCTL_CACERT=missing ETCDCTL_CONTEXT=prod
        [[ $(echo blue | pintle dev -- sh -c 'pintle put a; pintle get a --raw') = $'OK\nblue' ]]
        is_clean
        code() { "${@:2}" && set -- "$1" 0 || set -- "$1" $?; (($1 == $2)); is_clean; }
        code 3 pintle dev -- sh -c 'exit 3'
        code 137 pintle dev -- sh -c 'kill -9 $$'
        code 0 nohup pintle dev -- sh -c 'kill -HUP $PPID $$; pintle put a 1'
        setsid -w pintle dev -- sh -c 'trap "" TERM; sleep 90 && echo late &' | cmp - /dev/null
        code 127 pintle dev -- missing
        code 0 pintle dev --members 3 -- \
            sh -c 'grep -a /tmp/pintle-dev /proc/$PINTLE_LEADER_PID/cmdline'
        pintle dev --data-dir kept -- pintle put a 1
        has 1 pintle dev --data-dir kept -- pintle get a --raw
        refuses 'with a port' pintle dev --members 3 --data-dir three -- true
        refuses 'must follow' pintle dev --
        refuses 'in front of a command' pintle dev pytest"#,
    );
}

#[test]
fn signals_reach_the_command_while_its_store_still_serves() {
    check_clean(
        r#"for signal in INT TERM HUP USR1; do
            pintle dev -- sh -c "trap 'pintle put a 1 && exit 5' $signal; >ready
                while :; do sleep 0.1; done" &
            await rm ready; kill -$signal $!
            wait $! || (($? == 5)); is_clean
        done"#,
    );
}

#[test]
fn nothing_outlives_a_kill_of_dev() {
    check_clean(
        r#"pintle dev --members 3 -- sh -c 'trap "" TERM; >ready; while :; do sleep 0.1; done' \
            "$PWD/tmp/" &
        await test -e ready
        has_guards() { (($(grep -lsaP 'guar[d]\x00' $(sed -E 's|[0-9]+|/proc/&/cmdline|g' \
            /proc/$!/task/*/children) | wc -l) == 4)); }
        await has_guards; ! is_clean || false
        kill -9 $!; await is_clean"#,
    );
}

#[test]
fn stores_run_side_by_side() {
    check_clean(
        r#"for number in {1..10}; do
            pintle dev -- sh -c "pintle put --if-absent --command-timeout 1m a 1 && >ready$number &&
                until [ -e end ]; do sleep 0.1; done" &
            runs+=($!)
        done
        for number in {1..10}; do await test -e ready$number; done
        touch end
        for run in "${runs[@]}"; do wait $run; done
        is_clean"#,
    );
}

#[test]
fn a_fixture_reads_the_address_and_options_reach_the_members() {
    check_clean(
        r#"pintle dev --address $HOST:0 -w json --enable-v2 --max-txn-ops 1 >line &
        await grep '^{.*}$' line
        export ETCDCTL_ENDPOINTS=$(grep -oP '"endpoints":\["\K[^"]+' line)
        ETCDCTL_API=2 pintle set /dir/a 1
        ETCDCTL_API=2 has /dir/a pintle ls /dir
        ETCDCTL_API=2 has 1 pintle get /dir/a
        refuses 'too many operations' pintle txn <<<$'\nput a 1\nput b 1\n\n'
        kill $!; wait $!; is_clean
        for option in --config-file=a --join=http://$HOST:1 --name=a --listen-client-urls; do
            refuses "takes no ${option%=*}" pintle dev $option
        done
        refuses --enable-v2 pintle dev --enable-v3
        refuses election-timeout pintle dev --election-timeout 1 -- touch ran
        [[ ! -e ran ]]; is_clean"#,
    );
}

#[test]
fn a_fixture_stops_the_leader_and_learns_of_a_mistake() {
    check(
        r#"pintle dev --members 3 --address $HOST:0 -w json <<<$'stop m9\nstop leader' >lines &
        await grep '^{"stopped":"m[123]"}$' lines
        has '{"error":' sed -n 2p lines"#,
    );
}

#[test]
fn only_a_person_is_told_how_to_turn_the_v2_api_on() {
    check(
        r#"dev
        ask() {
            exec 4<>/dev/tcp/$HOST/2379
            printf 'GET /v2/keys/a HTTP/1.0\r\nHost: localhost\r\nUser-Agent: %s\r\n\r\n' "$1" >&4
            tail -n 1 <&4
        }
        has --enable-v2 ask curl/8.0
        [[ $(ask Go-http-client/1.1) = '404 page not found' ]]"#,
    );
}

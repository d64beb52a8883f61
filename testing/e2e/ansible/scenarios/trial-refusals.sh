# shellcheck shell=bash
# Each reason for which `try` and `return` stop no member, and the repairs that they make.
# shellcheck source=testing/e2e/ansible/etcd.sh
source "$REPOSITORY/testing/e2e/ansible/etcd.sh"
start_etcd
before=$(processes)

step "a group without hosts, a wrong password and a wrong service"
refuses 'no hosts in other' "$TRY_ONE" -e pintle_hosts=other --limit a
refuses 'authentication failed' "$TRY_ONE" -e pintle_password=wrong
refuses 'no service other' "$TRY_ONE" -e pintle_service=other

step "another service has the same program"
on b 'cp /etc/systemd/system/etcd{,-events}.service && systemctl daemon-reload &&
  systemctl show etcd-events >/dev/null && sed -i "s,/etcd;,/etcd grpc-proxy start;," \
  /etc/systemd/system/etcd-events.service && systemctl daemon-reload &&
  systemctl start --no-block etcd-events'
refuses 'also the program of etcd-events.service' "$TRY_ALL"
on b 'systemctl stop etcd-events; rm /etc/systemd/system/etcd-events.service
  systemctl daemon-reload'

step "a host cannot be reached"
ip link set to-c down
refuses 'UNREACHABLE' "$TRY_ALL" -e pintle_wait=5s
refuses 'c (https://10.0.0.3:2379) does not answer' "$TRY_ALL" --limit a,b
ip link set to-c up
eventually client restart wait

step "another file of the service removes its variables"
on a 'mkdir -p /etc/systemd/system/etcd.service.d && cd /etc/systemd/system/etcd.service.d &&
  printf "[Service]\nEnvironment=\n" >override.conf'
refuses 'removes ETCD_MAX_CLUSTER_VERSION' "$TRY_ONE" --limit a
on a 'rm /etc/systemd/system/etcd.service.d/override.conf'

step "a warning, and a rehearsal without writes"
client user add idle --no-password
refuses 'users without a role' "$TRY_ONE" -e pintle_accept_warnings=false
client user delete idle
touch paused
refuses 'NOT PROVEN' "$TRY_ONE"
rm paused
prints "$before" processes

step "one follower, also at the second run"
play "$TRY_ONE"
changes_nothing "$TRY_ONE"
prints 'etcd etcd pintle' programs
swapped=$(client status -w json | jq -r '.members[] | select(.program == "pintle") | .name')
other=$([[ $swapped == a ]] && echo b || echo a)

step "no member that serves stops while another one hangs"
before=$(processes)
on "$other" 'pkill -STOP -x etcd'
refuses "$swapped may not stop" "$RETURN" -e pintle_wait=5s
on "$other" 'pkill -CONT -x etcd'
prints "$before" processes

step "return mends a member that does not start, and starts a stopped one"
on "$swapped" 'systemctl stop etcd && cp /var/lib/pintle-trial/pintle /usr/local/bin/etcd'
on "$other" 'systemctl stop etcd'
play "$RETURN"
prints 'etcd etcd etcd' programs
check_writes

step "after the version has risen, etcd cannot return"
play "$RAISE" --check
grep -q 'no longer return' played || fail "--check hides that the version rises"
play "$RAISE"
prints 3.7 way_back
changes_nothing "$RAISE"
if [[ $ETCD != 3.7 ]]; then
  refuses "cannot return, because the cluster's version is 3.7" "$RETURN"

  step "try mends a member to which an installer has given the old etcd"
  on a 'systemctl stop etcd && cp /usr/local/bin/etcd{.before,}'
  play "$TRY_ALL"
  prints 'pintle pintle pintle' programs
fi
check_writes

# shellcheck shell=bash
# docs/start/takeover.md: one `try` and one `return` under load, with TLS and a password.
# shellcheck source=testing/e2e/ansible/etcd.sh
source "$REPOSITORY/testing/e2e/ansible/etcd.sh"
start_etcd

step "--check changes nothing"
list_files >files
before=$(processes)
play "$TRY_ALL" --check --diff
list_files | diff files -
prints "$before" processes

step "all members are swapped, the leader last, and the output has no secret"
leader=$(client status -w json | jq -r .leader)
play "$TRY_ALL" -vvv --diff >/dev/null || fail "$(tail -n 80 played)"
grep -q PASSED played || fail "no rehearsal has passed"
! grep s3cret played || fail "the output has the password"
prints "changed: [$leader]" sh -c "grep -o '^changed: [^ ]*' played | tail -n 1"
prints 'pintle pintle pintle' programs
prints "$ETCD" way_back
check_writes

step "a second run changes nothing"
before=$(processes)
changes_nothing "$TRY_ALL"
prints "$before" processes

step "etcd returns"
play "$RETURN"
prints 'etcd etcd etcd' programs
for host in a b c; do cmp "$(etcd_program)" "hosts/$host/usr/local/bin/etcd"; done
check_writes

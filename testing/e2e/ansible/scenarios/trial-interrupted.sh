# shellcheck shell=bash
# `try` and `return` are killed after each change, and repeated. Then two runs overlap.
# shellcheck source=testing/e2e/ansible/etcd.sh
source "$REPOSITORY/testing/e2e/ansible/etcd.sh"
start_etcd

step "try"
play_interrupted "$TRY_ALL"
prints 'pintle pintle pintle' programs
prints "$ETCD" way_back
check_writes

step "return"
play_interrupted "$RETURN"
prints 'etcd etcd etcd' programs
check_writes

step "a run waits while another one restarts a member"
client restart begin a
# The mark of a restart lasts a minute, and the playbook may need longer to get there.
client lease keep-alive "$(printf restart | od -An -tx1 | tr -d ' ')" >/dev/null &
refuses 'another restart has begun' "$TRY_ONE" -e pintle_wait=5s
prints 'etcd etcd etcd' programs

# shellcheck shell=bash
# docs/install/secure-cluster.md: one `deploy` on bare hosts, its repetition, and a changed setting.
# shellcheck source=testing/e2e/ansible/secure.sh
source "$REPOSITORY/testing/e2e/ansible/secure.sh"
prepare

step "--check changes nothing"
list_files >files
play "$DEPLOY" --check --diff
list_files | diff files -

step "one run forms the cluster, and its output has no key"
play "$DEPLOY" -vvv --diff >/dev/null || fail "$(tail -n 80 played)"
! grep -F -e 'PRIVATE KEY' -e "$(<prod/authority/backup.key)" \
  -e "$(base64 -w0 prod/hosts/a/pki/peer.key)" played || fail "the output has a key"
manual install/secure-cluster application | bash -e
prints 'a b c' voters
prints true sh -c 'pintle status -w json | jq .auth_enabled'
for host in a b c; do
  cmp "prod/hosts/$host/etcd.conf.yml" "hosts/$host/etc/etcd/etcd.conf.yml"
  grep ^join: "prod/hosts/$host/etcd.conf.yml"
done
start_writer

step "a second run changes nothing"
before=$(processes a b c)
changes_nothing "$DEPLOY"
prints "$before" processes a b c

step "a setting restarts only the member that gets it"
before=$(processes a c) own=$(processes b)
cp -r prod outdated
echo 'max-wals: 6' >>prod/hosts/b/etcd.conf.yml
play "$DEPLOY"
prints "$before" processes a c
[[ $(processes b) != "$own" ]] || fail "b has not restarted"
refuses 'is outdated' "$DEPLOY" -e pintle_folder=outdated
check_writes

# shellcheck shell=bash
# docs/install/own-authority.md, on hosts of which one has the package and a key already.
# shellcheck source=testing/e2e/ansible/secure.sh
source "$REPOSITORY/testing/e2e/ansible/secure.sh"
prepare
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own \
  -addext keyUsage=critical,keyCertSign,cRLSign -keyout own-ca.key -out own-ca.crt
follow() { for name; do manual install/own-authority "$name"; done | bash -e; }
follow issue certificates settings

step "a store that is in use is not replaced"
cp pintle_1.deb hosts/a/root
on a 'dpkg -i pintle_1.deb && pintle put used 1 --command-timeout 1m'
refuses 'serves keys' "$DEPLOY"
on a 'pintle del used'
play "$DEPLOY"
start_writer

step "a renewal needs no restart, and an edit on a host stops it"
before=$(processes a b c)
follow issue certificates
on b 'echo >>/etc/etcd/pki/ca.crt'
refuses 'on the host: pki/ca.crt' "$DEPLOY"
play "$DEPLOY" -e pintle_overwrite_edits=true
cmp prod/hosts/b/pki/server.crt hosts/b/etc/etcd/pki/server.crt
prints "$before" processes a b c

step "a host is retired"
mkdir prod/revoked
mv prod/hosts/c prod/revoked/c-1
play "$DEPLOY"
prints 'a b' voters
prints '' processes c
check_writes

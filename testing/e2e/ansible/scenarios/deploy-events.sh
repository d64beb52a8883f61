# shellcheck shell=bash
# Each later event of a secure cluster takes one command and one run, while a client writes.
# shellcheck source=testing/e2e/ansible/secure.sh
source "$REPOSITORY/testing/e2e/ansible/secure.sh"
prepare
manual install/secure-cluster backups | grep ^sed | bash -e
for host in a b c; do on "$host" 'install -d -m 777 /mnt/backups/etcd'; done
play "$DEPLOY"
manual install/secure-cluster application | bash -e
start_writer
before=$(processes a b)
cp -r prod outdated

event renew prod
event revoke prod app
pintle cert revoke prod revoked/app
refuses 'is outdated' "$DEPLOY" -e pintle_folder=outdated

add_host d 10.0.0.4
on d 'install -d -m 777 /mnt/backups/etcd'
event member prod d=10.0.0.4
prints 'a b c d' voters
grep ^backup-url hosts/d/etc/etcd/etcd.conf.yml

event revoke prod c
prints 'a b d' voters
prints '' processes c
test -d hosts/c/var/lib/etcd/cluster/member
pintle cert revoke prod revoked/c
cmp prod/authority/backup.key hosts/a/etc/etcd/pki/backup.key
! client user get host@c || fail "c still has its user"

step "a successor gets the machine of a retired host in the same run"
pintle cert revoke prod d >printed
event member prod e=10.0.0.4
prints 'a b e' voters
test -d hosts/d/var/lib/etcd/cluster.retired/member

event rotate prod
event rotate prod
event rotate prod --clients-ready --force
event rotate prod
pintle cert rotate prod | grep 'The rotation is finished'
prints "$before" processes a b

step "a host moves"
ip -n b address flush dev eth0
ip -n b address add 10.0.0.5/24 dev eth0
event move prod b=10.0.0.5
client member list | grep -F 'b, https://10.0.0.5:2380, https://10.0.0.5:2379'
prints 'a b e' voters
changes_nothing "$DEPLOY"

# shellcheck shell=bash
# The playbook takes over a cluster that was set up by hand, with the build in PINTLE_OTHER_BIN. It
# then meets an edit, an unreachable host and a wrong setting, and is killed during an upgrade.
# shellcheck source=testing/e2e/ansible/secure.sh
source "$REPOSITORY/testing/e2e/ansible/secure.sh"
install -D "${PINTLE_OTHER_BIN:?name the previous release}" old/pintle
prepare old/pintle
for host in a b c; do
  cp pintle_1.deb "hosts/$host/root"
  on "$host" dpkg -i pintle_1.deb
done
sed -n 's/^     //p' printed | sed 's/ssh root/ssh -F ssh_config root/' >steps
PATH=$PWD/old:$PATH bash -e steps
start_writer
before=$(processes a b c)

step "an edit on a host stops the run until the folder has it"
on b "echo 'max-wals: 6' >>/etc/etcd/etcd.conf.yml"
refuses 'on the host: max-wals' "$DEPLOY"
echo 'max-wals: 6' >>prod/hosts/b/etcd.conf.yml
play "$DEPLOY"
prints "$before" processes a b c

step "the previous release can still use the folder"
old/pintle cert renew prod >printed
play "$DEPLOY"

step "a host that cannot be reached keeps no list from the others, but all restarts"
ip link set to-c down
pintle cert revoke prod app >printed
echo 'max-wals: 7' >>prod/hosts/a/etcd.conf.yml
refuses 'c does not answer' "$DEPLOY" -e pintle_wait=5s
cmp prod/hosts/a/pki/revoked.crl hosts/a/etc/etcd/pki/revoked.crl
ip link set to-c up
prints "$before" processes a b c

step "a wrong setting reaches no member"
echo 'election-timeout: soon' >>prod/hosts/a/etcd.conf.yml
refuses 'election-timeout' "$DEPLOY"
sed -i '$d' prod/hosts/a/etcd.conf.yml
prints "$before" processes a b c

step "a setting with which a member does not start is taken back"
sed -i 's,//10.0.0.1:2381,//10.0.0.9:2381,' prod/hosts/a/etcd.conf.yml
refuses 'failed=1' "$DEPLOY" -e pintle_wait=5s
sed -i 's,//10.0.0.9:2381,//10.0.0.1:2381,' prod/hosts/a/etcd.conf.yml
play "$DEPLOY"

step "an upgrade from a URL is killed after each change"
make_package 2 pintle
python3 -m http.server --bind 10.0.0.254 8000 &>/dev/null &
url=(-e pintle_package=http://10.0.0.254:8000/pintle_2.deb)
refuses 'needs pintle_package_checksum' "$DEPLOY" "${url[@]}"
url+=(-e "pintle_package_checksum=sha256:$(sha256sum <pintle_2.deb | cut -c -64)")
play_interrupted "$DEPLOY" "${url[@]}"
for host in a b c; do
  on "$host" "cmp /proc/$(processes "$host")/exe -" <pintle
done
prints 'a b c' voters
pintle cert revoke prod revoked/app
check_writes

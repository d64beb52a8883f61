# shellcheck shell=bash
# The cluster of docs/install/secure-cluster.md.
# shellcheck source=testing/e2e/ansible/hosts.sh
source "$REPOSITORY/testing/e2e/ansible/hosts.sh"
DEPLOY=$(manual install/secure-cluster deploy)
export DEPLOY

client() { pintle --context prod "$@"; }
processes() { for host; do on "$host" 'pgrep -x pintle || true'; done; }

voters() {
  client status -w json |
    jq -r '[.members[] | select(.serves and (.is_learner | not)) | .name] | sort | join(" ")'
}

# make_package VERSION PROGRAM: replaces pintle_*.deb with a package of the project's scripts.
make_package() {
  local linux=$REPOSITORY/packaging/linux
  rm -rf package pintle_*.deb
  install -D -t package/DEBIAN "$linux"/deb/{postinst,prerm,postrm}
  install -D "$2" package/usr/bin/pintle
  install -D "$linux/setup.sh" package/usr/share/pintle/setup
  install -D -m 644 -t package/usr/lib/systemd/system "$linux/pintle.service"
  printf '%s\n' 'Package: pintle' "Version: $1" 'Architecture: all' 'Maintainer: pintle' \
    'Description: pintle' >package/DEBIAN/control
  dpkg-deb -Z none --build package "pintle_$1.deb"
}

# prepare [PROGRAM]: creates the hosts, the package and the folder.
prepare() {
  create_hosts
  make_package 1 "${1:-pintle}"
  manual install/secure-cluster collection | bash -e | cat
  manual install/secure-cluster init | sed "s,^pintle,${1:-pintle}," | bash -e >printed
  # Elections on a busy machine would only make a scenario longer.
  printf '%s\n' 'heartbeat-interval: 300' 'election-timeout: 3000' |
    tee -a prod/hosts/*/etcd.conf.yml >/dev/null
}

# event COMMAND...: runs a command of `pintle cert`, and then the playbook.
event() {
  step "pintle cert $*"
  pintle cert "$@" >printed
  play "$DEPLOY"
  check_writes
}

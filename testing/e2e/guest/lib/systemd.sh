# shellcheck shell=bash
# The package under systemd.
# shellcheck source=testing/e2e/guest/lib/common.sh
source /opt/lib/common.sh
readonly UNITS=/etc/systemd/system
cd /root || exit

client() { pintle "$@" --command-timeout=60s --dial-timeout=30s; }
has_rebooted() { [[ -e failed-before-reboot ]]; }
! has_rebooted || failed=$(<failed-before-reboot)

# Reboots the guest, which then runs the scenario again.
reboot() {
  echo "$failed" >failed-before-reboot
  systemctl reboot
  sleep 600
  exit 1
}

# Connects the guest and the network namespaces b and c to a bridge.
create_network() {
  local host n=1
  ip link add lan up type bridge
  ip address add 10.0.0.1/24 dev lan
  for host in b c; do
    ip netns add "$host"
    ip link add "to-$host" up master lan type veth peer eth0 netns "$host"
    ip -n "$host" address add "10.0.0.$((++n))/24" dev eth0
    ip -n "$host" link set eth0 up
    ip -n "$host" link set lo up
  done
}

create_network_at_each_boot() {
  echo "$(declare -f create_network); create_network" >network.sh
  cat >"$UNITS/lan.service" <<END
[Unit]
Before=network-online.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=bash -e /root/network.sh
[Install]
WantedBy=network-online.target
END
  systemctl enable --now lan
}

# add_host NAME: adds a copy of the unit, with its own network, /etc/etcd and /var/lib/etcd.
add_host() {
  mkdir -p "/srv/$1/data"
  cp -r "prod/hosts/$1" "/srv/$1/etc"
  chown -R etcd: "/srv/$1"
  grep -v ^StateDirectory= /lib/systemd/system/pintle.service >"$UNITS/pintle-$1.service"
  cat >>"$UNITS/pintle-$1.service" <<END
[Service]
NetworkNamespacePath=/run/netns/$1
BindPaths=/srv/$1/etc:/etc/etcd /srv/$1/data:/var/lib/etcd
END
}

# Prepares the hosts of docs/install/secure-cluster.md. The guest itself is the host a.
install_cluster() {
  require "the installation" dpkg -i /opt/pintle.deb
  require "the network" create_network_at_each_boot
  pintle init prod a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 >/dev/null || exit
  printf '%s\n' 'heartbeat-interval: 500' 'election-timeout: 10000' |
    tee -a prod/hosts/*/etcd.conf.yml >/dev/null
  mkdir -p /etc/etcd
  tar -C prod/hosts/a -c etcd.conf.yml pki | tar -C /etc/etcd -xk
  chown -R etcd: /etc/etcd
  add_host b
  add_host c
  systemctl daemon-reload
  pintle context use prod
}

start_cluster() {
  require "three members report that they are ready" timeout 200 systemctl restart pintle{,-b,-c}
}

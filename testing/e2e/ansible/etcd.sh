# shellcheck shell=bash
# A cluster of etcd with TLS and a password, which is started through bash as Autobase does it.
# shellcheck source=testing/e2e/ansible/hosts.sh
source "$REPOSITORY/testing/e2e/ansible/hosts.sh"
# shellcheck disable=SC2016 # the dollar sign is part of it
readonly PASSWORD='s3cret $HOME "pass"'

client() {
  pintle --endpoints=https://10.0.0.{1,2,3}:2379 --cacert=certificates/clients/root/ca.crt \
    --cert=certificates/clients/tool/client.crt --key=certificates/clients/tool/client.key \
    --user="root:$PASSWORD" "$@"
}

etcd_program() {
  case $ETCD in
    3.4) echo /usr/bin/etcd ;;
    *) printf '%s\n' "$REPOSITORY/target/peers/bin-$ETCD".*/etcd | sort -V | tail -n 1 ;;
  esac
}

install_etcd() {
  local root=hosts/$1 address
  address=$(<"$root.address")
  install "$(etcd_program)" "$root/usr/local/bin/etcd"
  mkdir -p "$root/etc/etcd"
  cp -r "certificates/hosts/$1/pki" "$root/etc/etcd/tls"
  cp certificates/clients/tool/client.{crt,key} "$root/etc/etcd/tls"
  cat >"$root/etc/etcd/etcd.conf" <<END
ETCD_NAME=$1
ETCD_DATA_DIR=data
ETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380,b=https://10.0.0.2:2380,c=https://10.0.0.3:2380
ETCD_LISTEN_CLIENT_URLS=https://$address:2379
ETCD_ADVERTISE_CLIENT_URLS=https://$address:2379
ETCD_LISTEN_PEER_URLS=https://$address:2380
ETCD_INITIAL_ADVERTISE_PEER_URLS=https://$address:2380
ETCD_AUTO_COMPACTION_RETENTION=1
ETCD_HEARTBEAT_INTERVAL=300
ETCD_ELECTION_TIMEOUT=3000
ETCD_BCRYPT_COST=4
ETCD_CERT_FILE=/etc/etcd/tls/server.crt
ETCD_KEY_FILE=/etc/etcd/tls/server.key
ETCD_TRUSTED_CA_FILE=/etc/etcd/tls/ca.crt
ETCD_CLIENT_CERT_AUTH=true
ETCD_PEER_CERT_FILE=/etc/etcd/tls/peer.crt
ETCD_PEER_KEY_FILE=/etc/etcd/tls/peer.key
ETCD_PEER_TRUSTED_CA_FILE=/etc/etcd/tls/peer-ca.crt
ETCD_PEER_CLIENT_CERT_AUTH=true
END
  # The third member has the same options in a config file.
  if [[ $1 == c ]]; then
    awk -F = '{ key = tolower(substr($1, 6)); gsub("_", "-", key) }
      { value = substr($0, length($1) + 2) }
      key ~ /^peer-/ { peer = peer "\n  " substr(key, 6) ": " value; next }
      key ~ /-(file|auth)$/ { client = client "\n  " key ": " value; next }
      { print key ": " value }
      END { print "client-transport-security:" client "\npeer-transport-security:" peer }' \
      "$root/etc/etcd/etcd.conf" | sed 's/retention: 1/retention: "1"/' >"$root/etc/etcd/etcd.yml"
    echo ETCD_CONFIG_FILE=/etc/etcd/etcd.yml >"$root/etc/etcd/etcd.conf"
  fi
  # With `; true`, the shell stays the main process.
  cat >"$root/etc/systemd/system/etcd.service" <<END
[Service]
Type=notify
NotifyAccess=all
User=etcd
WorkingDirectory=/var/lib/etcd
EnvironmentFile=-/etc/etcd/etcd.conf
ExecStart=/bin/bash -c "GOMAXPROCS=2 /usr/local/bin/etcd$([[ $1 != b ]] || echo '; true')"
Restart=on-failure
RestartSec=10
END
  on "$1" 'useradd --system etcd && install -d -o etcd /var/lib/etcd && chown -R etcd /etc/etcd &&
    systemctl daemon-reload && systemctl start --no-block etcd'
}

# Starts the cluster and a writer, and follows the manual up to the first playbook.
start_etcd() {
  local host
  create_hosts
  pintle init certificates a=10.0.0.1 b=10.0.0.2 c=10.0.0.3 >/dev/null
  pintle cert client certificates tool --gateway >/dev/null
  for host in a b c; do install_etcd "$host"; done
  eventually client restart wait
  # With authentication, the check refuses a live swap of Debian's old patch release of 3.4.
  if [[ $ETCD != 3.4 ]]; then
    client user add "root:$PASSWORD"
    client auth enable
  fi
  start_writer
  manual start/takeover collection | bash -e | cat
  manual start/takeover inventory >hosts.yml
  mkdir -p group_vars
  jq -n --arg password "$PASSWORD" '{vault_root_password: $password, ansible_user: "admin",
    pintle_rehearsal_seconds: 2, pintle_wait: "90s"}' >group_vars/etcd.json
  # The check warns of a busy disk, and of the limits that old versions have with authentication.
  local accept='-e pintle_accept_warnings=true'
  TRY_ONE="$(manual start/takeover try-one) $accept"
  TRY_ALL="$(manual start/takeover try-all) $accept"
  RAISE="$(manual start/takeover try-raise) $accept"
  RETURN=$(manual start/takeover try-return)
  export TRY_ONE TRY_ALL RAISE RETURN
}

# Prints the programs of the members in alphabetical order, and the etcd that can return.
programs() { client status -w json | jq -r '[(.members[].program)] | sort | join(" ")'; }
way_back() { client status -w json | jq -r .return_to_etcd; }
processes() { for host in a b c; do on "$host" 'pgrep -x etcd || true'; done; }

# shellcheck shell=sh disable=SC2031
# Settings and functions for the other scripts, which read this file.
set -eu

config_file=/opt/bitnami/etcd/conf/etcd.yaml

# shellcheck source=packaging/helm/pintle/files/member.sh
. /opt/bitnami/scripts/etcd/member.sh
# shellcheck source=packaging/helm/pintle/files/auth.sh
. /opt/bitnami/scripts/etcd/auth.sh
# shellcheck source=packaging/image/bitnami/defaults.sh
. /opt/bitnami/scripts/etcd/defaults.sh

is_yes() {
  case $1 in
    1 | [Yy][Ee][Ss] | [Tt][Rr][Uu][Ee]) return 0 ;;
    *) return 1 ;;
  esac
}

read_server_files
read_variable_files ALLOW_NONE_AUTHENTICATION ETCD_CLUSTER_DOMAIN ETCD_DISASTER_RECOVERY \
  ETCD_EXTRA_AUTH_FLAGS ETCD_INIT_SNAPSHOTS_DIR ETCD_INIT_SNAPSHOT_FILENAME \
  ETCD_PREUPGRADE_START_DELAY ETCD_ROOT_PASSWORD ETCD_SNAPSHOTS_DIR ETCD_SNAPSHOT_HISTORY_LIMIT \
  ETCD_START_FROM_SNAPSHOT

if [ -f "$config_file" ] && name=$(env | grep -m 1 '^ETCD_CFG_[A-Z0-9_]*='); then
  fail "${name%%=*} is set, but there is a config file: write the option into $config_file"
fi
read_cfg_variables
set_defaults ''
ETCD_NAME=${ETCD_NAME:-default}
root_password=${ETCD_ROOT_PASSWORD:-}

# Replaces this process by etcd. It warns of each ETCD_* variable that is not one of its own, so
# these are removed. With a config file, it ignores all variables.
exec_etcd() {
  unset ETCD_CLUSTER_DOMAIN ETCD_DISABLE_PRESTOP ETCD_DISASTER_RECOVERY ETCD_EXTRA_AUTH_FLAGS \
    ETCD_INIT_SNAPSHOTS_DIR ETCD_INIT_SNAPSHOT_FILENAME ETCD_ON_K8S ETCD_PREUPGRADE_START_DELAY \
    ETCD_SNAPSHOTS_DIR ETCD_SNAPSHOT_HISTORY_LIMIT ETCD_START_FROM_SNAPSHOT
  if [ -f "$config_file" ]; then
    if [ -n "${local_url:-}" ]; then
      original=$config_file
      config_file=$(mktemp)
      sed '/^listen-client-urls:/d; /^listen-metrics-urls:/d' "$original" >"$config_file"
      printf '\nlisten-client-urls: %s\n' "$local_url" >>"$config_file"
    fi
    set -- --config-file="$config_file" "$@"
  fi
  exec etcd "$@"
}

# Calls etcdctl with the credentials of this member: ctl URLS COMMAND...
# The password is passed in the environment, since everybody can see arguments.
ctl() (
  endpoints=$1
  shift
  if [ -n "$root_password" ]; then
    export ETCDCTL_USER=root ETCDCTL_PASSWORD="$root_password"
  fi
  # A missing file must not fail a call that needs no TLS.
  if ! echo "$endpoints" | tr , '\n' | grep -qv '^http://'; then
    unset ETCDCTL_CACERT ETCDCTL_CERT ETCDCTL_KEY ETCD_CERT_FILE ETCD_TRUSTED_CA_FILE
  fi
  if [ "${ETCD_AUTO_TLS:-}" = true ]; then
    set -- "$@" --insecure-skip-tls-verify
  elif [ -f "${ETCD_CERT_FILE:-}" ]; then
    set -- "$@" --cert="$ETCD_CERT_FILE" --key="${ETCD_KEY_FILE:-}"
  fi
  if [ -f "${ETCD_TRUSTED_CA_FILE:-}" ]; then
    set -- "$@" --cacert="$ETCD_TRUSTED_CA_FILE"
  fi
  case ${ETCD_EXTRA_AUTH_FLAGS:-} in *--user*:*) unset ETCDCTL_PASSWORD ;; esac
  # The scripts read the default output.
  unset ETCDCTL_WRITE_OUT
  IFS=' ,;'
  # shellcheck disable=SC2086 # a list of flags
  exec_etcdctl --endpoints="$endpoints" "$@" ${ETCD_EXTRA_AUTH_FLAGS:-}
)

# Prints the client URLs of the other members: their hosts in ETCD_INITIAL_CLUSTER with the scheme
# and port of this member.
client_urls_of_others() (
  own=${ETCD_ADVERTISE_CLIENT_URLS%%,*}
  scheme=${own%%://*}
  port=${own##*:}
  port=${port%%/*}
  urls=
  IFS=,
  for member in ${ETCD_INITIAL_CLUSTER:-}; do
    host=${member#*://}
    [ "${member%%=*}" = "$ETCD_NAME" ] || urls=$urls,$scheme://${host%:*}:$port
  done
  [ -n "$urls" ] || [ -z "${ETCD_CLUSTER_DOMAIN:-}" ] || urls=,$scheme://$ETCD_CLUSTER_DOMAIN:$port
  echo "${ETCDCTL_ENDPOINTS:-${urls#,}}"
)

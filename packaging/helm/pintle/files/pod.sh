# shellcheck shell=sh disable=SC2030,SC2031,SC2034
# Runs a member of the cluster in its pod, and the jobs of the chart. Begins with member.sh.
#
#   pod.sh start [FLAG...]     start the server. Without data, the member joins the cluster first
#   pod.sh ctl ARGUMENT...     etcdctl as root, with the addresses and certificates of the cluster
#   pod.sh snapshot DIR COUNT  save a snapshot in DIR and delete old ones, so that COUNT remain
#   pod.sh defrag              give the free space in all members back to the file system
#   pod.sh remove-from N       remove the members of the pods N and higher, before a scale-down
set -eu

ctl() (
  export ETCDCTL_ENDPOINTS="$1"
  shift
  as_root "$@"
)

# Calls etcdctl with the password of root, if there is one.
as_root() {
  if [ -z "$root_password" ]; then
    etcdctl "$@"
  else
    ETCDCTL_USER=root ETCDCTL_PASSWORD=$root_password etcdctl "$@"
  fi
}

# Reads the initial members, the state of the cluster, and the options of etcdctl. They are in a
# file, not in the variables of the pod, so that a change does not restart the pod, and so that
# users can call etcdctl with other options. Jobs have no such file. Also reads the password.
read_settings() {
  if [ -n "${ETCD_ROOT_PASSWORD_FILE:-}" ]; then
    password=$(read_file "$ETCD_ROOT_PASSWORD_FILE")
    # A secret that is emptied while the member waits must not turn authentication off.
    root_password=${password:-$root_password}
  fi
  [ -e "${0%/*}/cluster.env" ] || return 0
  set -a
  # shellcheck source=/dev/null
  . "${0%/*}/cluster.env"
  set +a
  others=
  for url in $(printf '%s' "$ETCDCTL_ENDPOINTS" | tr , ' '); do
    [ "$url" = "${ETCD_ADVERTISE_CLIENT_URLS:-}" ] || others=${others:+$others,}$url
  done
}

exec_etcd() {
  unset ETCD_ROOT_PASSWORD_FILE ETCD_ROOT_PASSWORD
  exec etcd "$@"
}

# A pod that does not answer may have the only copy of the data.
may_form() {
  reason=$(exec_etcd internal-check-empty "$@" 2>&1) && return
  reason=$(last_line "$reason")
  if [ "$reason" != "${last_reason:-}" ]; then
    log INFO "waiting: a new cluster is formed only when all pods are empty; $reason"
    log INFO 'start all pods; if a majority has lost its data, restore a snapshot'
  fi
  last_reason=$reason
  return 1
}

start() {
  # The first process of a container has no default action for signals.
  trap 'exit 143' TERM INT
  if [ -n "${ETCD_ROOT_PASSWORD_FILE:-}" ] && [ -z "$root_password" ]; then
    problem='the password of root in the secret is empty: set one, or set auth.rbac.create=false'
    # An upgrade must not stop a cluster that is in use.
    [ -e "$ETCD_DATA_DIR/member" ] || fail "$problem"
    log WARN "$problem"
  fi
  snapshot=${SNAPSHOT_FILE:-}
  old_data=$ETCD_DATA_DIR.old
  own_url=$ETCD_INITIAL_ADVERTISE_PEER_URLS
  is_restart=
  [ ! -e "${TMPDIR:-/tmp}/started" ] || is_restart=yes
  prepare_member "$@"
  : >"${TMPDIR:-/tmp}/started"
  promote_member &
  enable_auth "$@"
  exec_etcd "$@"
}

# Calls etcdctl for a user, whose options replace those of this script.
call_for_user() {
  case " $*" in *' --endpoints'*) unset ETCDCTL_ENDPOINTS ;; esac
  case " $*" in
    *' --user'*) etcdctl "$@" ;;
    *) as_root "$@" ;;
  esac
}

remove_from() {
  members=$(as_root member list)
  while IFS=', ' read -r id _ name peer_url _; do
    # A member that has never started has no name.
    host=${peer_url#*://}
    name=${name:-${host%%.*}}
    ordinal=${name##*-}
    case $ordinal in '' | *[!0-9]*) continue ;; esac
    if [ "$name" = "$STATEFULSET_NAME-$ordinal" ] && [ "$ordinal" -ge "$1" ]; then
      as_root member remove "$id" </dev/null
    fi
  done <<LIST
$members
LIST
}

command=$1
shift
root_password=
read_settings
case $command in
  start) start "$@" ;;
  ctl) call_for_user "$@" ;;
  snapshot) save_snapshot "$@" "$ETCDCTL_ENDPOINTS" ;;
  defrag) as_root defrag --cluster ;;
  remove-from) remove_from "$@" ;;
  *) fail "unknown command $command" ;;
esac

# shellcheck shell=sh disable=SC2030,SC2031,SC2034,SC2154
# Runs a member of the cluster in its pod, and the jobs of the chart. Begins with member.sh.
#
#   pod.sh start [FLAG...]     start the server, which joins or forms the cluster if it has no data
#   pod.sh ctl ARGUMENT...     etcdctl as root, with the addresses and certificates of the cluster
#   pod.sh snapshot DIR COUNT  save a snapshot in DIR and delete old ones, so that COUNT remain
#   pod.sh defrag              give the free space in all voters back to the file system
#   pod.sh remove-from N [URL [L]]
#                              remove the members of the pods N and higher, and of the learners L
#                              and higher, before a scale-down. The cluster need not answer if the
#                              release has no pod N, and none runs at its URL
set -eu

# This file outlasts restarts of the container, but not the pod. It exists if replicaCount has
# ceased to include this pod.
is_unwanted=${TMPDIR:-/tmp}/unwanted

ctl() (
  export ETCDCTL_ENDPOINTS="$1"
  shift
  as_root "$@"
)

# Calls etcdctl with the password of root, if there is one.
as_root() (
  [ -z "$root_password" ] || export ETCDCTL_USER=root ETCDCTL_PASSWORD="$root_password"
  exec_etcdctl "$@"
)

# Reads the initial members, the state of the cluster, and the options of etcdctl. They are in a
# file, not in the variables of the pod, so that a change does not restart the pod, and so that
# users can call etcdctl with other options. Jobs have no such file. Also reads the password.
read_settings() {
  if [ -n "${ETCD_ROOT_PASSWORD_FILE:-}" ]; then
    root_password=$(read_file "$ETCD_ROOT_PASSWORD_FILE")
  else
    # From extraEnvVars, as for Bitnami's image.
    root_password=${ETCD_ROOT_PASSWORD:-}
  fi
  [ -e "${0%/*}/cluster.env" ] || return 0
  settings=$(cat "${0%/*}/cluster.env")
  set -a
  eval "$settings"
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

# Ends a server that waits if the settings change: it may wait for a pod that is no longer wanted,
# or be that pod. The container then starts again. Runs beside the server.
watch_settings() {
  while kill -0 $$ 2>/dev/null; do
    if has_data; then sleep 10; else sleep 1; fi
    [ "$(cat "${0%/*}/cluster.env")" != "$settings" ] || continue
    was_wanted=$(! is_initial_member || echo yes)
    read_settings
    if [ -n "$was_wanted" ] && ! is_initial_member && ! serves_clients; then
      : >"$is_unwanted"
    elif has_data; then
      continue
    fi
    log INFO 'the settings have changed: starting again'
    kill $$
    return
  done
}

serves_clients() {
  ctl "$ETCD_ADVERTISE_CLIENT_URLS" endpoint status >/dev/null 2>&1
}

wait_while_unwanted() {
  [ -e "$is_unwanted" ] || return 0
  is_initial_member || log INFO 'waiting: replicaCount no longer includes this pod'
  until is_initial_member; do
    sleep 1
    read_settings
  done
  rm -f "$is_unwanted" "$has_started"
}

# Prepares the cluster of a single pod. After `kubectl scale` there are others, which have the data.
prepare_sole_member() {
  while [ -n "${NEXT_POD_URL:-}" ] && ! has_others; do
    case $(probe "$NEXT_POD_URL") in closed | unresolved) break ;; esac
    log INFO 'waiting: replicaCount is 1, but a second pod runs. Set it to the number of pods'
    sleep 5
    read_settings
  done
  ! has_others || return 0
  # New ids tell this cluster, and its snapshots, from an earlier one in the same pod.
  ETCD_INITIAL_CLUSTER_TOKEN=$ETCD_INITIAL_CLUSTER_TOKEN-$(date +%s)-$$
}

# Gives the server the credentials of etcdctl, with which it changes the members.
set_credentials() {
  if [ -n "$root_password" ]; then
    set_option join-user root
    set_option join-password-file "${ETCD_ROOT_PASSWORD_FILE:-$(password_file "$root_password")}"
  fi
  for option in cert key cacert insecure-skip-tls-verify; do
    set_option "join-$option" "$(value_of "ETCDCTL_$(variable_name "$option")")"
  done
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
  read_cfg_variables
  # Bitnami's image ignores another ETCD_DATA_DIR.
  [ -z "${VOLUME_DIR:-}" ] || export PINTLE_DATA_DIRS="$ETCD_DATA_DIR:$VOLUME_DIR/data:$VOLUME_DIR"
  flags=$*
  own_url=$ETCD_INITIAL_ADVERTISE_PEER_URLS
  wait_while_unwanted
  has_data || prepare_sole_member
  set_pod_options
  ! has_others || set_option auto-rejoin true
  # Each pod is meant to vote, however its join was interrupted.
  ! has_others || set_option auto-promote true
  set_option max-voters 0
  # After a change of the domain or of a port, the update of the other pods must not go on. And two
  # clusters must not serve behind one service. A pod from `kubectl scale` asks too few others.
  if is_initial_member || [ -n "${IS_LEARNER:-}" ]; then
    ! has_others || set_option strict-membership true
  fi
  watch_settings &
  is_initial_member || export ETCD_INITIAL_CLUSTER_STATE=existing
  set_cluster_options "${SNAPSHOT_FILE:-}" "${INITIAL_BACKUP_URL:-}"
  ! has_others || set_credentials
  # The voters do that. A learner must also start while it cannot ask them.
  [ -n "${IS_LEARNER:-}" ] || enable_auth "$@"
  # The jobs could not log in, and a pod that loses its volume could not join again.
  if [ -n "${RESTORES_WITH_GENERATED_PASSWORD:-}" ] && [ -n "${is_password_rejected:-}" ]; then
    fail "the restored data has its own password of root, and rejects the generated one: upgrade \
the release with the old password in auth.rbac.rootPassword or auth.rbac.existingSecret"
  fi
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

# Prints `closed` if no pod runs at this client URL, or else `open`, `silent` or `unresolved`.
probe() {
  env -i PATH="$PATH" etcdctl --endpoints="$1" endpoint probe
}

# Prints the id of the member of the highest pod in `members`, if its number is at least this one.
# Learners from the number `kept_learners` on count too.
highest_member_from() {
  printf '%s\n' "$members" | while IFS=', ' read -r id _ name peer_url _; do
    # A member that has never started has no name.
    host=${peer_url#*://}
    name=${name:-${host%%.*}}
    ordinal=${name##*-}
    case $ordinal in '' | *[!0-9]*) continue ;; esac
    if [ "$name" = "$STATEFULSET_NAME-$ordinal" ] && [ "$ordinal" -ge "$1" ]; then
      echo "$ordinal $id"
    elif [ "$name" = "$STATEFULSET_NAME-learner-$ordinal" ] && [ -n "$kept_learners" ]; then
      [ "$ordinal" -lt "$kept_learners" ] || echo "$ordinal $id"
    fi
  done | sort -n | sed -n '$ s/.* //p'
}

# Returns whether the release had the pod with this number before the upgrade. It may be down.
had_pod() {
  grep -qs ",$STATEFULSET_NAME-$1=" "${FORMER_SETTINGS:-/dev/null}"
}

remove_from() {
  kept_learners=${3:-}
  [ "$1" -ge 1 ] || fail "remove-from $1: one member must remain"
  if ! members=$(as_root member list --command-timeout=2s); then
    # Before the first installation there is no cluster, and an upgrade may be a repair.
    members=$(as_root member list --consistency=s --command-timeout=1s 2>/dev/null) || :
    if [ -n "${2:-}" ] && [ -z "$(highest_member_from "$1")" ] && ! had_pod "$1" &&
      [ "$(probe "$2")" = closed ]; then
      log INFO "the cluster does not answer, and there is no pod $1 to remove"
      return 0
    fi
    fail "the members of the pods $1 and higher cannot be removed, since the cluster does not \
answer. Repair it with the larger replicaCount first; to stop all pods, use kubectl scale. Only if \
those pods have never been members, skip this job with --no-hooks"
  fi
  failures=0
  while id=$(highest_member_from "$1") && [ -n "$id" ]; do
    # For some seconds after a change or an election, the cluster refuses the next change.
    if ! as_root member remove "$id"; then
      failures=$((failures + 1))
      [ "$failures" -lt 20 ] || fail "the cluster does not remove the member $id"
      sleep 1
    fi
    if answer=$(as_root member list --command-timeout=2s); then members=$answer; fi
  done
}

# A learner may be off, which would end `defrag --cluster`.
defragment_voters() {
  members=$(as_root member list)
  urls=$(printf '%s\n' "$members" | sed -n 's/.*, \([^ ,][^ ,]*\)[^ ]*, false$/\1/p' | tr '\n' ,)
  ctl "${urls%,}" defrag
}

command=$1
shift
root_password=
# The secret of a hook is optional.
if [ "$command" = remove-from ] && [ ! -e "${ETCD_ROOT_PASSWORD_FILE:-}" ]; then
  unset ETCD_ROOT_PASSWORD_FILE
fi
# This script reads the default output.
[ "$command" = ctl ] || unset ETCDCTL_WRITE_OUT
read_settings
case $command in
  start) start "$@" ;;
  ctl) call_for_user "$@" ;;
  snapshot) save_snapshot "$@" "$ETCDCTL_ENDPOINTS" ;;
  defrag) defragment_voters ;;
  remove-from) remove_from "$@" ;;
  *) fail "unknown command $command" ;;
esac

# shellcheck shell=sh disable=SC2034,SC2154 # common.sh and member.sh have the other part
# Prepares the member before its start.

setup() {
  # The first process of a container has no default action for signals.
  trap 'exit 143' TERM INT
  check_settings
  check_data_dir
  others=$(client_urls_of_others)
  own_url=$(own_peer_url)
  flags=$*
  if [ ! -f "$config_file" ]; then
    check_listed
    choose_snapshot
    ! has_others || choose_healing
    set_cluster_options "$snapshot"
    if is_yes "${ETCD_ON_K8S:-}"; then set_pod_options; fi
    # Each new container is meant to vote. With 0, so would be a learner that replaces itself.
    set_option max-voters 99
    if has_others || [ -n "${ETCD_JOIN:-}" ]; then
      set_credentials
      advertise_own_host
    fi
  elif [ ! -e "$ETCD_DATA_DIR/member" ]; then
    check_members_in_config_file
    check_snapshot_in_config_file
  fi
  enable_auth "$@"
}

# Turns healing on if the data is on a volume. After a wrong mount path, each container would
# otherwise heal into its own file system, and the data would end with the containers.
choose_healing() {
  case " $flags" in *-auto-rejoin*) return 0 ;; esac
  [ -z "${ETCD_AUTO_REJOIN:-}" ] || return 0
  for directory in "$ETCD_DATA_DIR" "$(wal_dir)"; do
    ! is_outside_of_image "$directory" || continue
    log WARN "$directory is not on a volume, so this member does not replace itself after a loss \
of its data. Check the path of the mount. ETCD_AUTO_REJOIN=true brings healing back"
    return 0
  done
  export ETCD_AUTO_REJOIN=true
}

# Refuses an empty member that its own list lacks, as etcd does. It may be a drill that has kept the
# list of production. Only a pod from `kubectl scale` cannot be on the list.
check_listed() {
  [ "${ETCD_INITIAL_CLUSTER_STATE:-}" = existing ] && has_others || return 0
  case " $flags" in *-name* | *-join*) return 0 ;; esac
  if has_data || is_initial_member || [ -n "${ETCD_JOIN:-}" ]; then return 0; fi
  if is_yes "${ETCD_ON_K8S:-}" && ! is_yes "${ETCD_START_FROM_SNAPSHOT:-}"; then return 0; fi
  fail "ETCD_INITIAL_CLUSTER does not list $ETCD_NAME. To join the members that it lists, add this \
one to it. For a separate cluster, replace the list, and set the state to new"
}

# Keeps an empty member from forming a cluster of its own because the server ignores the variable.
check_members_in_config_file() {
  case ${ETCD_INITIAL_CLUSTER:-} in *,*) ;; *) return 0 ;; esac
  has_others || return 0
  grep -Eq '^[^#]*(initial-cluster|join|discovery|discovery-srv|discovery-endpoints)"? *:' \
    "$config_file" || fail "ETCD_INITIAL_CLUSTER has no effect with a config file: add \
\`initial-cluster: $ETCD_INITIAL_CLUSTER\` to $config_file"
}

# Keeps a member that should restore a snapshot from forming an empty cluster.
check_snapshot_in_config_file() {
  ! grep -Eq '^[^#]*((initial-snapshot|initial-backup|join)"? *:|-state"? *:.*existing)' \
    "$config_file" || return 0
  choose_snapshot
  [ -z "$snapshot" ] || fail "ETCD_START_FROM_SNAPSHOT and ETCD_DISASTER_RECOVERY have no effect \
with a config file: add \`initial-snapshot: $snapshot\` to $config_file"
}

# Gives the server the credentials of `ctl`, with which it changes the members.
set_credentials() {
  user=${ETCDCTL_USER:-} password=${ETCDCTL_PASSWORD:-}
  cert=${ETCD_CERT_FILE:-${ETCDCTL_CERT:-}} key=${ETCD_KEY_FILE:-${ETCDCTL_KEY:-}}
  for flag in $(echo "${ETCD_EXTRA_AUTH_FLAGS:-}" | tr ',;' '  ' | sed 's/ \+\([^- ]\)/=\1/g'); do
    case $flag in
      --cert=*) cert=${flag#*=} ;;
      --key=*) key=${flag#*=} ;;
      --cacert=*) set_option join-cacert "${flag#*=}" ;;
      --insecure-skip-tls-verify | --insecure-skip-tls-verify=true)
        set_option join-insecure-skip-tls-verify true
        ;;
      --user=*) user=${flag#*=} ;;
      --password=*) password=${flag#*=} ;;
    esac
  done
  set_option join-cert "${key:+$cert}"
  set_option join-key "${cert:+$key}"
  set_option join-cacert "${ETCD_TRUSTED_CA_FILE:-${ETCDCTL_CACERT:-}}"
  set_option join-insecure-skip-tls-verify "${ETCDCTL_INSECURE_SKIP_TLS_VERIFY:-}"
  case $user in *:*) password=${password:-${user#*:}} user=${user%%:*} ;; esac
  [ -z "$root_password" ] || user=root password=$root_password
  if [ -n "$user" ] && [ -n "$password" ]; then
    set_option join-user "$user"
    set_option join-password-file "$(password_file "$password")"
  fi
}

# Replaces the default client URL, at which the other members would only reach themselves.
advertise_own_host() {
  [ "$ETCD_ADVERTISE_CLIENT_URLS" = http://127.0.0.1:2379 ] || return 0
  host=${own_url#*://}
  case $ETCD_LISTEN_CLIENT_URLS in
    *http://0.0.0.0:2379*) export ETCD_ADVERTISE_CLIENT_URLS="http://${host%:*}:2379" ;;
  esac
}

# Prints the peer URL by which the cluster knows this member.
own_peer_url() (
  urls=${ETCD_INITIAL_ADVERTISE_PEER_URLS:-http://localhost:2380}
  IFS=,
  for member in ${ETCD_INITIAL_CLUSTER:-}; do
    [ "${member%%=*}" != "$ETCD_NAME" ] || urls=${member#*=}
  done
  echo "${urls%%,*}"
)

check_settings() {
  for name in BITNAMI_DEBUG ETCD_DISABLE_PRESTOP; do
    if is_yes "$(value_of "$name")"; then log WARN "$name has no effect in this image"; fi
  done
  case $root_password in
    [[:space:]]* | *[[:space:]]) fail 'ETCD_ROOT_PASSWORD starts or ends with white space' ;;
  esac
  if [ -n "$root_password" ]; then
    if is_yes "${ALLOW_NONE_AUTHENTICATION:-}"; then
      log WARN "ALLOW_NONE_AUTHENTICATION has no effect, since ETCD_ROOT_PASSWORD is set"
    fi
  elif is_yes "${ALLOW_NONE_AUTHENTICATION:-}"; then
    log WARN "ALLOW_NONE_AUTHENTICATION is set: clients can read and change all keys without a \
password. Do not use this in production."
  else
    fail "The ETCD_ROOT_PASSWORD environment variable is empty or not set. Set a password, or \
ALLOW_NONE_AUTHENTICATION=yes to start without authentication."
  fi
}

check_data_dir() {
  if [ -f "$config_file" ]; then
    ETCD_DATA_DIR=$(sed -n "s/^data-dir: *//p" "$config_file" | sed "s/ *#.*//" | tr -d "\"'")
    [ -n "$ETCD_DATA_DIR" ] || fail "$config_file has no data-dir: add \`data-dir: $data_dir\`"
  else
    choose_data_dir
  fi
  mkdir -p "$ETCD_DATA_DIR" 2>/dev/null || :
  directory=$ETCD_DATA_DIR
  [ ! -e "$directory/member" ] || directory=$directory/member
  [ -w "$directory" ] || fail "the user $(id -u) cannot write to $directory: make this user the \
owner of the volume (\`chown -R $(id -u)\`), or run the container as its owner"
  chmod 700 "$ETCD_DATA_DIR" 2>/dev/null || :
}

# Sets `snapshot` to the file from which a new cluster is formed, or to nothing.
choose_snapshot() {
  snapshot='' directory=${ETCD_SNAPSHOTS_DIR:-/snapshots}
  if has_data || [ "${ETCD_INITIAL_CLUSTER_STATE:-}" = existing ]; then return 0; fi
  if is_yes "${ETCD_DISASTER_RECOVERY:-}"; then
    snapshot=$(find "$directory/" -maxdepth 1 -type f -name 'db-*' ! -name '*.part' 2>/dev/null |
      sort | tail -n 1)
    [ -n "$snapshot" ] || log WARN "ETCD_DISASTER_RECOVERY is set, but $directory has no snapshot"
  fi
  is_yes "${ETCD_START_FROM_SNAPSHOT:-}" || return 0
  named=${ETCD_INIT_SNAPSHOTS_DIR:-/init-snapshot}/${ETCD_INIT_SNAPSHOT_FILENAME:-}
  if [ -n "$snapshot" ] && ! cmp -s "$snapshot" "$named"; then
    doubt="ETCD_START_FROM_SNAPSHOT names $named, and ETCD_DISASTER_RECOVERY finds $snapshot. To \
form a cluster from one of them, unset the other variable"
    # The member can still join a cluster that runs.
    { has_others && is_initial_member; } || [ -n "${ETCD_JOIN:-}" ] || fail "$doubt"
    log WARN "$doubt"
    export ETCD_INITIAL_CLUSTER_STATE=existing
  fi
  snapshot=$named
}

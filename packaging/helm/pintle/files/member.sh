# shellcheck shell=sh disable=SC2154
# Chooses the options with which the server forms, joins and rejoins its cluster.
#
# The chart puts this file, auth.sh and snapshots.sh before pod.sh, and the scripts of the image
# with a shell read them. Those define
#
#   ctl URLS ARGUMENT...  call etcdctl as root
#   exec_etcd FLAG...     replace this process by the server, listening on `local_url` if set
#
# and set, besides the variables of etcd,
#
#   flags           the flags of the server, as one text
#   own_url         peer URL by which the cluster knows this member
#   others          client URLs of the other members
#   root_password   password of the user root; empty without authentication

log() {
  printf 'etcd %s %-5s ==> %s\n' "$(date -u +%T)" "$1" "$2" >&2
}

fail() {
  log ERROR "$1"
  exit 1
}

last_line() {
  printf '%s\n' "$1" | tail -n 1
}

# Prints a file with LF instead of CRLF.
read_file() {
  sed "s/$(printf '\r')*\$//" <"$1"
}

# Prints the value of the variable with this name.
value_of() {
  eval "printf '%s' \"\${$1:-}\""
}

# Prints the name of an option as it is written in a variable.
variable_name() {
  echo "$1" | tr a-z- A-Z_
}

# Replaces this process by etcdctl. The flags take the place of their variables, which the user may
# have set for the container: etcdctl refuses to have both.
exec_etcdctl() {
  for argument; do
    case ${argument%%=*} in
      --) break ;;
      *[!a-z-]*) ;;
      --?*)
        argument=${argument#--}
        unset "ETCDCTL_$(variable_name "${argument%%=*}")"
        ;;
    esac
  done
  exec etcdctl "$@"
}

# Turns each ETCD_CFG_NAME into a variable of etcd. NAME is in the notation of the config file, in
# which the options of TLS are in the sections client-transport-security and
# peer-transport-security.
read_cfg_variables() {
  for name in $(env | sed -n 's/^\(ETCD_CFG_[A-Z0-9_]*\)=.*/\1/p'); do
    option=${name#ETCD_CFG_}
    [ "$option" = CLIENT_CERT_AUTH ] || option=${option#CLIENT_}
    eval "export ETCD_$option=\"\$$name\""
    unset "$name"
  done
}

# Sets an option of the server, unless it has a variable or a flag: set_option NAME VALUE
set_option() {
  name=ETCD_$(variable_name "$1")
  case " $flags " in *"-$1="* | *"-$1 "*) return 0 ;; esac
  [ -z "$2" ] || eval "export $name=\"\${$name:-\$2}\""
}

# Prints the directory of the log.
wal_dir() {
  directory=$(echo "$flags" | sed -n 's/.*-wal-dir[= ]\([^ ]*\).*/\1/p')
  echo "${directory:-${ETCD_WAL_DIR:-$ETCD_DATA_DIR/member/wal}}"
}

has_data() {
  for file in "$(wal_dir)"/*.wal; do
    [ -e "$file" ] && return
  done
  return 1
}

# Prints the peer URLs of the other initial members, separated by commas.
peer_urls_of_others() {
  echo "${ETCD_INITIAL_CLUSTER:-}" | tr , '\n' | while IFS='=' read -r name url; do
    [ "$name" = "$ETCD_NAME" ] || [ "$url" = "$own_url" ] || printf '%s' "${url:+,$url}"
  done | cut -c 2-
}

# Prints those URLs of a list that have a scheme, a host and a port. A member of etcd that has data
# ignores ETCD_INITIAL_CLUSTER, so a mistake there may have gone unnoticed.
well_formed_urls() {
  echo "$1" | tr -d ' ' | tr , '\n' | grep -E '^(http|unix)s?://[][A-Za-z0-9.:_-]+:[0-9]+$' |
    tr '\n' , | sed 's/,$//'
}

# Returns whether this member is in ETCD_INITIAL_CLUSTER. A pod from `kubectl scale` is not.
is_initial_member() {
  case ,${ETCD_INITIAL_CLUSTER:-} in *",$ETCD_NAME="*) ;; *) return 1 ;; esac
}

has_others() {
  [ -n "$(peer_urls_of_others)" ]
}

# Returns whether --force-new-cluster makes this member a cluster of its own.
is_forced() {
  has_data || return
  case " $flags " in *'-force-new-cluster '* | *'-force-new-cluster=true '*) return 0 ;; esac
  case ${ETCD_FORCE_NEW_CLUSTER:-} in 1 | [Tt]*) ;; *) return 1 ;; esac
}

uses_discovery() {
  case " $flags" in *' -discovery'* | *' --discovery'*) return 0 ;; esac
  [ -n "${ETCD_DISCOVERY:-}${ETCD_DISCOVERY_SRV:-}${ETCD_DISCOVERY_ENDPOINTS:-}" ]
}

# Lets the member join its cluster, and form a cluster unless its state is `existing`. The arguments
# are the snapshot and the backup for a new cluster; each may be empty.
set_cluster_options() {
  if [ "${ETCD_INITIAL_CLUSTER_STATE:-}" = existing ]; then
    is_forced || set_option join "$(well_formed_urls "$(peer_urls_of_others)")"
  elif ! has_data && [ -z "${ETCD_JOIN:-}" ]; then
    # Not with data: in an upgrade, this script reaches pods whose older server refuses `auto`.
    # Nor if the list lacks this member: a drill with production's list would join production.
    # With `auto`, even a sole founder forms no cluster while later members call it.
    if is_initial_member && { has_others || ! uses_discovery; }; then
      unset ETCD_INITIAL_CLUSTER_STATE
      set_option initial-cluster-state auto
    fi
    set_option initial-snapshot "$1"
    set_option initial-backup "${2:-}"
  fi
}

# This file outlasts restarts of the container, but not the pod.
has_started=${TMPDIR:-/tmp}/started

# Lets a new pod bring its removed member back, as a scale-up needs it. Before a scale-down, members
# are removed while their pods still run, and must stay out even if their containers restart.
set_pod_options() {
  ! has_others || set_option rejoin-if-removed true
  set_option rejoin-delay 5m
  [ ! -e "$has_started" ] || set_option rejoin-delay-at-start true
  true >"$has_started" || log WARN "a restart of this container will bring a removed member back"
}

# Writes a password to a new file, and prints its path. The server would log a variable.
password_file() {
  file=$(mktemp 2>/dev/null || mktemp -p /dev/shm)
  printf '%s\n' "$1" >"$file"
  echo "$file"
}

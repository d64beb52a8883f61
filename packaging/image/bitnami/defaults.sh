# shellcheck shell=sh
# The defaults of Bitnami's image for the variables of etcd. Needs member.sh.

data_dir=/bitnami/etcd/data

# Sets each NAME to the content of the file that NAME_FILE names: read_variable_files NAME...
read_variable_files() {
  for name; do
    file=$(value_of "${name}_FILE")
    if [ -n "$file" ]; then
      value=$(read_file "$file") || fail "${name}_FILE: the file $file cannot be read"
      export "$name=$value"
      unset "${name}_FILE"
    fi
  done
}

# Reads the files for the variables of the server, which any command may start.
read_server_files() {
  read_variable_files ETCD_ADVERTISE_CLIENT_URLS ETCD_AUTO_TLS ETCD_CERT_FILE \
    ETCD_CLIENT_CERT_AUTH ETCD_INITIAL_ADVERTISE_PEER_URLS ETCD_INITIAL_CLUSTER \
    ETCD_INITIAL_CLUSTER_TOKEN ETCD_KEY_FILE ETCD_LISTEN_CLIENT_URLS ETCD_LISTEN_PEER_URLS \
    ETCD_LOG_LEVEL ETCD_NAME ETCD_PEER_AUTO_TLS ETCD_TRUSTED_CA_FILE
}

# Sets the data directory and the client URLs for a command with these arguments. An option that is
# among them gets no variable, since etcd refuses to have both.
set_defaults() {
  case $* in
    *-data-dir*) ;;
    *) export ETCD_DATA_DIR="${ETCD_DATA_DIR:-$data_dir}" ;;
  esac
  case $* in
    *-listen-client-urls*) ;;
    *) export ETCD_LISTEN_CLIENT_URLS="${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}" ;;
  esac
  case $* in
    *-advertise-client-urls*) ;;
    *) export ETCD_ADVERTISE_CLIENT_URLS="${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}" ;;
  esac
}

# Chooses between ETCD_DATA_DIR, which Bitnami's older images use, and the directory that its newer
# ones use instead: the one with data, or else the one in a volume.
choose_data_dir() {
  given=${ETCD_DATA_DIR:-$data_dir}
  given=${given%/}
  [ "$given" != "$data_dir" ] || return 0
  if [ -d "$given" ] && [ ! -x "$given" ]; then
    fail "the user $(id -u) cannot read ETCD_DATA_DIR=$given: make this user its owner"
  elif [ -e "$given/member" ]; then
    [ ! -e "$data_dir/member" ] || fail "both ETCD_DATA_DIR=$given and $data_dir have data: unset \
the variable to use the second, or move $data_dir/member away to use the first"
  elif [ -e "$data_dir/member" ] || is_in_volume "$data_dir" || ! is_in_volume "$given"; then
    log WARN "ETCD_DATA_DIR=$given has no effect: the data is in $data_dir"
    export ETCD_DATA_DIR="$data_dir"
  fi
}

# Returns whether a path is in a volume: on another file system than the image, or a directory that
# the image does not have.
is_in_volume() {
  case $1 in
    "$data_dir" | /data | /etcd | /etcd-data | /tmp | /var/etcd | /var/lib/etcd) ;;
    *) [ ! -d "$1" ] || return 0 ;;
  esac
  is_outside_of_image "$1"
}

# Returns whether a path, which need not exist yet, is on another file system than the image.
is_outside_of_image() (
  path=$1
  while [ ! -d "$path" ]; do path=$(dirname "$path"); done
  [ "$(stat -L -c %d "$path")" != "$(stat -c %d /)" ]
)

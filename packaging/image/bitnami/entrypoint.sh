#!/bin/sh
# The entry point of the image: runs a command with Bitnami's defaults. If that is run.sh, prepares
# the member first.
set -eu
scripts=/opt/bitnami/scripts/etcd

case ${1:-} in
  "$scripts/run.sh")
    shift
    # shellcheck source=packaging/image/bitnami/common.sh
    . "$scripts/common.sh"
    # shellcheck source=packaging/image/bitnami/setup.sh
    . "$scripts/setup.sh"
    # `setup` turns authentication on. An empty server that sees this variable refuses to start.
    unset ETCD_ROOT_PASSWORD
    setup "$@"
    exec_etcd "$@"
    ;;
esac
# shellcheck source=packaging/helm/pintle/files/member.sh
. "$scripts/member.sh"
# shellcheck source=packaging/image/bitnami/defaults.sh
. "$scripts/defaults.sh"

# Returns whether ETCD_DATA_DIR names a directory whose data would end with the container.
is_data_dir_temporary() {
  ! is_in_volume "${ETCD_DATA_DIR:-$data_dir}"
}

case ${1:-} in
  etcd | */etcd)
    read_server_files
    set_defaults "$@"
    # Bitnami's newer images keep the data in their own directory, whatever the variable says.
    if [ -e "$data_dir/member" ] || is_data_dir_temporary; then choose_data_dir; fi
    [ -z "${ETCD_ROOT_PASSWORD:-}${ETCD_ROOT_PASSWORD_FILE:-}" ] ||
      log WARN "ETCD_ROOT_PASSWORD has no effect: only the default command enables authentication"
    ;;
  *)
    # A script may start etcd. But it must also run if a file is missing, or both directories have
    # data.
    if (read_server_files 2>/dev/null); then read_server_files; fi
    set_defaults "$@"
    if is_data_dir_temporary && (choose_data_dir 2>/dev/null); then choose_data_dir; fi
    # The script may fill another directory. If it does not, the server must not start empty there.
    if [ -n "${PINTLE_DATA_DIRS:-}" ] && [ -e "$data_dir/member" ]; then
      export PINTLE_DATA_DIRS="${ETCD_DATA_DIR:-$data_dir}:$PINTLE_DATA_DIRS"
    fi
    ;;
esac
exec "$@"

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
    setup "$@"
    exec_etcd "$@"
    ;;
esac
# shellcheck source=packaging/helm/pintle/files/member.sh
. "$scripts/member.sh"
# shellcheck source=packaging/image/bitnami/defaults.sh
. "$scripts/defaults.sh"
read_server_files
set_defaults "$@"
case ${1:-} in
  etcd | */etcd)
    choose_data_dir
    [ -z "${ETCD_ROOT_PASSWORD:-}${ETCD_ROOT_PASSWORD_FILE:-}" ] ||
      log WARN "ETCD_ROOT_PASSWORD has no effect: only $scripts/run.sh enables authentication"
    # etcd would log it.
    unset ETCD_ROOT_PASSWORD
    ;;
  # A script may start etcd. But a shell must also run if both directories have data.
  *) if (choose_data_dir 2>/dev/null); then choose_data_dir; fi ;;
esac
exec "$@"

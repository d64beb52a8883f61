#!/bin/sh
# Starts etcd without preparing the member. With a password of root, an empty one refuses to start.
# shellcheck source=packaging/image/bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh
[ -f "$config_file" ] || choose_data_dir
exec_etcd "$@"

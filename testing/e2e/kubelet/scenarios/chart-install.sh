# shellcheck shell=bash
# A release is installed as in the manual, and loses a volume. This scenario runs in CI.
start_node_for_chart

step 'install'
manual install/helm install
manual install/helm connect
fails_with 'user name is empty' kubectl exec etcd-0 -- etcdctl get color
prints '*, https://etcd-0.*:2380, http://*' ctl member list
start_release_writer http

step 'one volume is lost'
old_id=$(id_of etcd-1)
lose_volumes etcd-1
check_release 3
prints "!($old_id)" id_of etcd-1

step 'snapshots, on a volume that is bound at its first use'
manual install/helm snapshots
manual install/helm snapshot-now
pintle snapshot status "$(directory_of etcd-snapshotter)"/db-*

step 'scale down'
upgrade replicaCount=1
check_release 1

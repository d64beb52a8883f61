# shellcheck shell=bash
# The rows of the table "Failures" in docs/install/helm.md in which most volumes are lost or wrong.

# restart_with DIRECTORY: starts the last of three pods with a copy of this data directory.
restart_with() {
  local volume
  volume=$(directory_of data-etcd-2)
  kubectl scale statefulset/etcd --replicas=2
  kubectl wait --for=delete pod/etcd-2 --timeout=2m
  rm -r "$volume/data"
  cp -a "$1" "$volume/data"
  kubectl scale statefulset/etcd --replicas=3
}

# Checks that the last pod logs a text, stays out and keeps its files, until its volume is deleted.
check_stays_out() {
  eventually has_logged etcd-2 "$1"
  throughout 10 is_unready etcd-2
  prints '' find "$(directory_of data-etcd-2)/data" -name 'old-*'
  check_writes
  lose_volumes etcd-2
  check_release 3
}

start_node_for_chart
step 'install'
install_release replicaCount=3
wait_for_voters 3
start_release_writer http

step 'two volumes are lost'
lost_volume=$(directory_of data-etcd-2)
# A recovery keeps the writes that the remaining member has received.
stop_writer
kubectl exec etcd-0 -- sh /scripts/pod.sh ctl get w --endpoints=localhost:2379
lose_volumes etcd-1 etcd-2
eventually has_logged etcd-1 'waiting to join the cluster'
manual install/helm stop-servers
manual install/helm recover
manual install/helm start-servers
start_release_writer http
check_release 3

step 'a pod has its volume from before the recovery'
restart_with "$lost_volume/data"
check_stays_out 'cluster ID mismatch'

step 'a pod that is no member has the data of another cluster'
eventually ctl member remove "$(id_of etcd-2)"
restart_with "$lost_volume/data"
check_stays_out 'It may be the only right copy'

step 'a scale-up after removals of which there is no record, as under etcd'
upgrade replicaCount=1 --force-conflicts
wait_for_voters 1
rm "$(directory_of data-etcd-0)/data/member/pintle/removals"
delete_objects pvc/data-etcd-1 pod/etcd-0
wait_for_voters 1
upgrade replicaCount=3
check_stays_out 'this member keeps its files'

step 'all volumes are lost, and a pipeline upgrades the release'
lose_volumes etcd-0 etcd-1 etcd-2
upgrade replicaCount=3
eventually kubectl get pod/etcd-{0,1,2}
delete_objects pod/etcd-{0,1,2}
eventually has_logged etcd-0 'waiting to join the cluster'
throughout 60 is_unready etcd-0

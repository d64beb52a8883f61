# shellcheck shell=bash
# The rows of the table "Failures" in docs/install/helm.md in which most volumes are lost or wrong.

# swap_data POD DIRECTORY: restarts a pod with a copy of another data directory.
swap_data() {
  local volume
  volume=$(directory_of "data-$1")
  kubectl scale statefulset/etcd --replicas="${1##*-}"
  kubectl wait --for=delete "pod/$1" --timeout=2m
  rm -r "$volume/data"
  cp -a "$2" "$volume/data"
  kubectl scale statefulset/etcd --replicas=3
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
swap_data etcd-2 "$lost_volume/data"
eventually has_logged etcd-2 'cluster'
throughout 20 is_unready etcd-2
kubectl logs etcd-2 | tail -n 5
check_writes
lose_volumes etcd-2
check_release 3

step 'all volumes are lost, and a pipeline upgrades the release'
lose_volumes etcd-0 etcd-1 etcd-2
upgrade replicaCount=3
kubectl delete pod etcd-0 etcd-1 etcd-2
eventually has_logged etcd-0 'waiting to join the cluster'
throughout 60 is_unready etcd-0

# shellcheck shell=bash
# A release with TLS grows, shrinks, gets a new image and learners, is drained, and is rolled back.

evict() {
  echo "{\"apiVersion\": \"policy/v1\", \"kind\": \"Eviction\", \"metadata\": {\"name\": \"$1\"}}" |
    kubectl create --raw "/api/v1/namespaces/default/pods/$1/eviction" -f -
}

drain() {
  eventually evict etcd-0
  fails_with 'disruption budget' evict etcd-1
  eventually evict etcd-1
  eventually evict etcd-2
  wait_for_voters 3
}

resize() {
  upgrade "replicaCount=$1"
  wait_for_voters "$1"
}

change_image() {
  upgrade image.tag=next,learners.enabled=true,learners.replicaCount=1
  wait_for_voters 3
}

start_node_for_chart
step 'install one member'
install_release replicaCount=1 --set=auth.{client,peer}.secureTransport=true --wait
start_release_writer https
measure_pause 'from 1 member to 5' resize 5
measure_pause 'from 5 members to 3' resize 3
measure_pause 'all pods are evicted in turn' drain
measure_pause 'an upgrade' change_image

step 'writes through a learner'
eventually has_ready_pods 1 etcd-learner
prints '*etcd-learner-0*, true*' ctl member list
stop_writer
start_release_writer https etcd-learner
stop_writer
start_release_writer https

step 'roll back to one member'
helm rollback etcd 1
check_release 1
prints '!(*learner*)' ctl member list

step 'grow on the volumes of removed members'
resize 3
check_writes

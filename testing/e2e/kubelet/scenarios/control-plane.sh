# shellcheck shell=bash
# Three members with TLS run under a control plane. Leaders are killed, pintle takes over from etcd,
# and a backup is restored.
pki=/etc/kubernetes/pki backup=file://$HOME/backup pids=()
peers=https://127.0.0.1:2380,https://127.0.0.1:2381,https://127.0.0.1:2382

# start_member NUMBER PROGRAM [FLAG...]
start_member() {
  "${@:2}" --name "m$1" --data-dir "m$1" --listen-metrics-urls "http://127.0.0.1:239$1" \
    --{listen,advertise}-client-urls="https://127.0.0.1:237$1" \
    --{listen,initial-advertise}-peer-urls="https://127.0.0.1:238$1" \
    --initial-cluster m0=https://127.0.0.1:2380,m1=https://127.0.0.1:2381,m2=https://127.0.0.1:2382 \
    --{,peer-}{cert-file=$pki/etcd/peer.crt,key-file=$pki/etcd/peer.key} \
    --{,peer-}{trusted-ca-file=$pki/etcd/ca.crt,client-cert-auth} &>>"/var/log/m$1.log" &
  pids[$1]=$!
}

# stop_member NUMBER SIGNAL
stop_member() {
  kill "-$2" "${pids[$1]}"
  wait "${pids[$1]}" || true
}

leader() {
  etcdctl endpoint status | grep -oP '^https://127.0.0.1:237\K.(?=.*, true, false, )'
}

# Checks that the controllers, the scheduler and the kubelet bring the deployment to this size.
scale() {
  eventually kubectl scale deployment/work --replicas "$1"
  eventually has_replicas "$1"
}

has_replicas() {
  prints "$1 $1" kubectl get deploy/work -o 'jsonpath={.status.replicas} {.status.readyReplicas}'
}

# kill_leaders PROGRAM [FLAG...]
kill_leaders() {
  local replicas number
  for replicas in 4 2; do
    number=$(leader)
    stop_member "$number" KILL
    scale "$replicas"
    start_member "$number" "$@"
    eventually etcdctl endpoint health
  done
}

take_over() {
  local number
  pintle takeover check
  for number in 0 1 2; do
    stop_member "$number" TERM
    start_member "$number" pintle --backup-url "$backup"
    manual start/takeover wait
    scale $((number + 1))
  done
}

count_hashes() { manual start/takeover compare | tail -n 3 | cut -d , -f 2 | sort -u | wc -l; }

for name in etcd-{ca,peer,healthcheck-client} apiserver-etcd-client; do
  kubeadm init phase certs "$name" --kubernetes-version "$(kubeadm version -o short)"
done
use_store_of_node
ETCDCTL_ENDPOINTS=${peers//:238/:237}
for number in 0 1 2; do start_member "$number" etcd; done
start_node "etcd: {external: {endpoints: ['${ETCDCTL_ENDPOINTS//,/\', \'}']," \
  "  caFile: $pki/etcd/ca.crt," \
  "  certFile: $pki/apiserver-etcd-client.crt, keyFile: $pki/apiserver-etcd-client.key}}"
kubectl create deployment work --image localhost/pause:1
start_api_writer

measure_pause "etcd's leader is killed twice" kill_leaders etcd
measure_pause 'pintle takes over' take_over
measure_pause "pintle's leader is killed twice" kill_leaders pintle --backup-url "$backup"
prints 1 count_hashes

step 'a backup is restored under the running API server'
stop_writer
revision=$(etcdctl get x -w json | jq .header.revision)
kubectl delete deployment work
kubectl create configmap later
for number in 0 1 2; do stop_member "$number" TERM; done
rm -r m0 m1 m2
pintle backup restore "$backup" --to-revision "$revision" --data-dir m0 --name m0 \
  --initial-advertise-peer-urls "${peers%%,*}"
for number in 0 1 2; do start_member "$number" pintle --backup-url "$backup" --join "$peers"; done
eventually etcdctl endpoint health
start_api_writer
# This read comes from the cache of the API server.
eventually fails_with NotFound kubectl get --raw \
  '/api/v1/namespaces/default/configmaps/later?resourceVersion=0'
scale 3
check_writes

# shellcheck shell=bash
# pintle takes over from etcd in kubeadm's static pod, goes through an upgrade, and hands back.
manifest=/etc/kubernetes/manifests/etcd.yaml

metrics() { curl -sf http://127.0.0.1:2381/metrics; }
start_time() { metrics | grep ^process_start_time; }
certificates() { sha256sum /etc/kubernetes/pki/etcd/{server,peer,healthcheck-client}.crt | sort; }

# The API server has a connection to etcd for each resource. After an outage, each of them waits for
# up to two minutes before it connects again.
wait_for_control_plane() {
  local resources
  eventually kubectl -n kube-system wait --for=condition=Ready pod --all
  resources=$(kubectl api-resources --verbs=list -o name | paste -sd ,)
  eventually kubectl get "$resources" -o name --request-timeout=5s
}

restart_etcd() {
  local before
  before=$(start_time)
  sed 's/--snapshot-count=10000/--snapshot-count=10001/' "$manifest" >/etc/kubernetes/etcd.yaml
  mv /etc/kubernetes/etcd.yaml "$manifest"
  eventually prints "!($before)" start_time
}

take_over() {
  manual install/kubeadm replace
  manual install/kubeadm wait >/dev/null
}

go_back() {
  manual install/kubeadm untag
  manual install/kubeadm return
  eventually prints '*server_version="3.6.16"*' metrics
}

start_node 'etcd: {local: {imageTag: 3.6.16-0}}'
start_api_writer
wait_for_control_plane
measure_pause 'from etcd to etcd' restart_etcd
wait_for_control_plane
manual install/kubeadm patch
manual install/kubeadm snapshot
measure_pause 'from etcd to pintle' take_over
wait_for_control_plane
manual install/kubeadm tag
kubectl -n kube-system get configmap kubeadm-config -o 'jsonpath={.data.*}' >stored.yaml
prints '*registry.example.com/etcd:3.7.1*' kubeadm config images list --config stored.yaml

step 'kubeadm upgrade'
certificates >before
cat >upgrade.yaml <<END
apiVersion: kubeadm.k8s.io/v1beta4
kind: UpgradeConfiguration
apply:
  kubernetesVersion: $(kubeadm version -o short)
  forceUpgrade: true
  skipPhases: [preflight, addon]
  patches: { directory: /etc/kubernetes/patches }
END
kubeadm upgrade apply --config upgrade.yaml
certificates >after
prints '' comm -12 before after
prints '*pintle_*' metrics
check_writes

use_store_of_node
prints '*to etcd 3.6*' pintle status
wait_for_control_plane
measure_pause 'from pintle to etcd' go_back

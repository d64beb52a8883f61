# shellcheck shell=bash
# Starts a Kubernetes cluster of one node with kubeadm.

# Gives the sandbox its own directories, and a network without a way out.
prepare_sandbox() {
  local name
  mkdir -p etc/cni/net.d var/{lib,log,tmp} opt
  ln -s /run var/run
  ln -s "$KIT/packaging" packaging
  cp -r /etc/{passwd,group,ld.so.cache,alternatives} etc
  cp -L /etc/os-release etc
  cp "$FILES/bridge.conflist" etc/cni/net.d
  echo 'hosts: files dns' >etc/nsswitch.conf
  printf 'tcp 6 TCP\nudp 17 UDP\n' >etc/protocols
  printf '127.0.0.1 localhost\n198.18.0.1 node0\n' >etc/hosts
  echo 'nameserver 198.18.0.1' >etc/resolv.conf
  echo 0123456789abcdef0123456789abcdef >etc/machine-id
  ln -s "$KIT/bin/cni" opt/cni
  for name in etc var opt; do mount --bind "$name" "/$name"; done
  mount -t tmpfs none /run
  mount --make-rshared /
  hostname node0
  ip link set lo up
  ip link add cni0 address 02:00:00:00:00:01 type bridge
  ip address add 198.18.0.1/24 dev cni0
  ip link set cni0 up
  # kubeadm needs a default route. This one ends at the bridge of the pods.
  ip route add default dev cni0
  mkdir -p /etc/kubernetes/patches
}

# supervise COMMAND...: keeps a program running, as systemd would.
supervise() {
  while true; do
    "$@" || true
    sleep 2
  done &>>"/var/log/$1.log" &
}

# Loads the images, and gives those of pintle the names that the manual uses.
load_images() {
  local file own images=(ctr -n k8s.io images)
  for file in "$KIT"/images/*.tar; do "${images[@]}" import "$file"; done
  own=$("${images[@]}" list -q | grep '/pintle:.*-shell$')
  "${images[@]}" tag "$own" registry.example.com/pintle:{"${own##*:}",next}
  "${images[@]}" tag "${own%-shell}" registry.example.com/etcd:3.7.1
} >/dev/null

# start_node LINE...: the lines are added to the ClusterConfiguration.
start_node() {
  step 'kubeadm init'
  supervise containerd --config "$FILES/containerd.toml"
  eventually ctr version
  load_images
  {
    cat "$FILES/kubeadm.yaml"
    printf '%s\n' "kubernetesVersion: $(kubeadm version -o short)" "$@"
  } >kubeadm.yaml
  supervise kubelet --config /var/lib/kubelet/config.yaml --node-ip 198.18.0.1 \
    --kubeconfig /etc/kubernetes/kubelet.conf
  kubeadm init --config kubeadm.yaml >/var/log/kubeadm.log
  supervise kube-proxy --config "$FILES/kube-proxy.yaml"
  supervise coredns -conf "$FILES/Corefile"
  eventually kubectl wait --for=condition=Ready node/node0
  eventually kubectl get serviceaccount default
  add_volumes
}

# Writes the guide's patch for a new cluster, which has no version to hold.
patch_new_cluster() {
  manual install/kubeadm patch '/^VERSION=/,+1d; /env:/,+1d'
}

# Starts a node whose static pod runs pintle from the start.
start_node_with_pintle() {
  patch_new_cluster
  start_node 'etcd: {local: {imageTag: 3.7.1}}'
}

# Lets etcdctl and pintle call the members under the API server.
use_store_of_node() {
  local pki=/etc/kubernetes/pki/etcd
  export ETCDCTL_ENDPOINTS=https://127.0.0.1:2379 ETCDCTL_CACERT=$pki/ca.crt
  export ETCDCTL_CERT=$pki/healthcheck-client.crt ETCDCTL_KEY=$pki/healthcheck-client.key
}

# Adds a storage class that binds volumes on first use. They belong to root, as new disks do.
add_volumes() {
  local name
  kubectl create -f "$FILES/storage-class.yaml"
  for name in volume-{1..25}; do
    install -d -m 700 "/var/volumes/$name/lost+found"
    sed "s/NAME/$name/" "$FILES/volume.yaml"
  done | kubectl create -f -
} >/dev/null

# address_of SERVICE [FLAG...]
address_of() { kubectl get service "$@" -o 'jsonpath={.spec.clusterIP}'; }

# directory_of CLAIM [FLAG...]
directory_of() { kubectl get pvc "$@" -o 'jsonpath=/var/volumes/{.spec.volumeName}'; }

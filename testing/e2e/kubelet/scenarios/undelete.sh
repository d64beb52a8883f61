# shellcheck shell=bash
# A deleted namespace comes back, from the history and from a backup. Secrets are encrypted at rest.
backup=file:///var/lib/etcd/backup
kinds=deployments,replicasets,services,secrets,persistentvolumeclaims,databases

# objects NAMESPACE FIELD
objects() {
  kubectl get -n "$1" "$kinds" --no-headers -o "custom-columns=:.kind,:.metadata.name,:.metadata.$2"
}

create_application() {
  local uid
  kubectl create namespace "$1"
  eventually kubectl apply -n "$1" -f "$KIT/testing/e2e/kubelet/scenarios/undelete.yaml"
  # As an operator would, the custom resource owns the deployment and the secret.
  uid=$(kubectl get -n "$1" database orders -o 'jsonpath={.metadata.uid}')
  kubectl patch -n "$1" deployment/web secret/password -p "metadata: {ownerReferences:
    [{apiVersion: example.com/v1, kind: Database, name: orders, uid: $uid, controller: true}]}"
  kubectl rollout status -n "$1" deployment/web
}

# The application is a member that is named after the secret, and keeps a key on its volume.
call_shop() { env -i "$KIT/bin/pintle" --endpoints "$address:2379" "$@"; }

check_shop() {
  prints blue call_shop get color --print-value-only &&
    prints '*, open-sesame, *' call_shop member list &&
    prints "$shop" objects shop uid &&
    kubectl exec -n shop bare -- true
}

mkdir -p /etc/kubernetes/pki
cat >/etc/kubernetes/pki/encryption.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
  - resources: [secrets]
    providers: [aesgcm: { keys: [{ name: first, secret: $(openssl rand -base64 32) }] }]
END
patch_new_cluster
start_node "etcd: {local: {imageTag: 3.7.1, extraArgs: [{name: backup-url, value: '$backup'}]}}" \
  'apiServer: {extraArgs: [{name: encryption-provider-config,' \
  '  value: /etc/kubernetes/pki/encryption.yaml}]}'
use_store_of_node
start_api_writer
create_application shop
create_application shop-2
address=$(address_of web -n shop) shop=$(objects shop uid)
eventually call_shop put color blue
eventually check_shop

step 'from the history'
kubectl delete namespace shop
kubectl delete -n shop-2 service web
other=$(objects shop-2 resourceVersion)
pintle undelete --kubernetes-namespace shop --dry-run
prints '' objects shop uid
manual install/kubernetes undelete
eventually check_shop
throughout 120 check_shop

step 'from a backup, with an interruption'
kubectl delete namespace shop
pintle compaction "$(etcdctl get x -w json | jq .header.revision)"
fails_with --from-backup pintle undelete --kubernetes-namespace shop
pintle undelete --kubernetes-namespace shop --from-backup "$backup" &
until prints '?*' pintle get /registry/services/specs/shop/web --keys-only 2>/dev/null; do
  kill -0 $!
  sleep 0.1
done
kill -KILL $!
fails_with NotFound kubectl get namespace shop
pintle undelete --kubernetes-namespace shop --from-backup "$backup"
eventually check_shop
throughout 15 check_shop

prints "$other" objects shop-2 resourceVersion
check_writes

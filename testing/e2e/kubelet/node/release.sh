# shellcheck shell=bash
# A release of the Helm chart. Its StatefulSet and its service are called $release.

release=etcd

# Starts a node whose default namespace has the strictest standard for pods.
start_node_for_chart() {
  start_node_with_pintle
  kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
}

# With the default requests, only five pods would fit on two cores. Tests hash passwords quickly.
helm() {
  [[ $1 != install ]] || set -- "$@" --set 'resourcesPreset=none,configuration=bcrypt-cost: 4'
  command helm "$@" >/dev/null
}
export -f helm

# install_release VALUES [FLAG...]
install_release() {
  helm install "$release" packaging/helm/pintle --set image.repository=registry.example.com/pintle \
    --set "$@"
}

# Creates the key and the volume for backups, and prints the values that use them.
prepare_backups() {
  kubectl create secret generic backup-key --from-literal="backup.key=$(openssl rand -hex 32)" >&2
  kubectl create -f - >&2 <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backups }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
END
  cat <<END
backup: { urls: ['file:///backups/etcd'], keySecret: backup-key }
extraVolumes: [{ name: backups, persistentVolumeClaim: { claimName: backups } }]
extraVolumeMounts: [{ name: backups, mountPath: /backups }]
END
}

# upgrade VALUES [FLAG...]
upgrade() { helm upgrade "$release" packaging/helm/pintle --reuse-values --set "$@"; }

ctl() { kubectl exec "$release-0" -c etcd -- sh /scripts/pod.sh ctl "$@"; }
id_of() { ctl member list | grep ", $1, " | cut -d , -f 1; }
count_voters() { ctl member list | grep -c ', started, .*, false$'; }
has_logged() { prints "*$2*" kubectl logs "$1"; }
is_unready() { prints '* 0/1 *' kubectl get pod "$1"; }

# has_ready_pods COUNT [STATEFULSET]: checks that this many pods exist, all ready and up to date.
has_ready_pods() {
  kubectl get "statefulset/${2:-$release}" -o json | jq -e --argjson count "$1" '
    .metadata.generation == .status.observedGeneration
    and all(.status | .replicas, .readyReplicas, .updatedReplicas; . == $count)'
}

wait_for_voters() {
  eventually has_ready_pods "$1"
  eventually prints "$1" count_voters
}

# Waits for this number of voters, and checks that they have all writes.
check_release() {
  wait_for_voters "$1"
  check_writes
}

# delete_objects KIND/NAME...: deletes pods and claims, and waits until they are gone. kubectl's own
# wait can miss that, and then waits for the deletion of their successors with the same names.
delete_objects() {
  kubectl get "$@" --no-headers -o custom-columns=:.metadata.uid | sort >deleted
  kubectl delete --wait=false "$@"
  eventually prints '' list_undeleted
}

list_undeleted() {
  kubectl get pods,pvc --no-headers -o custom-columns=:.metadata.uid | sort | comm -12 deleted -
}

# lose_volumes POD...
lose_volumes() { delete_objects "${@/#/pvc/data-}" "${@/#/pod/}"; }

# start_release_writer SCHEME [SERVICE]: starts a writer that calls the JSON gateway as root.
start_release_writer() {
  gateway=$1://$(address_of "${2:-$release}"):2379/v3 token=
  password=$(kubectl get secret etcd -o 'jsonpath={.data.etcd-root-password}' | base64 -d)
  start_writer put_key list_keys
}

call_gateway() { curl -sSf --insecure --max-time 2 "$gateway/$1" --json "${@:2}"; }

put_key() {
  local login="{\"name\": \"root\", \"password\": \"$password\"}"
  [[ -n $token ]] || token=$(call_gateway auth/authenticate "$login" | grep -oP 'token":"\K[^"]+')
  call_gateway kv/put "{\"key\": \"$(printf %s "$1" | base64)\"}" -H "Authorization: $token" &&
    return
  token=
  return 1
}

list_keys() { ctl get --prefix w --keys-only; }

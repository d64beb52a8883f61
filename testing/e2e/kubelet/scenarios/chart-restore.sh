# shellcheck shell=bash
# A release loses all volumes and restores its backup. Another release starts from its snapshot.
start_node_for_chart

step 'install with backups'
prepare_backups >backups.yaml
install_release disasterRecovery.enabled=true --values backups.yaml
wait_for_voters 3
start_release_writer http
upgrade backup.initialUrl=file:///backups/etcd
check_release 3

step 'all volumes are lost'
lose_volumes etcd-0 etcd-1 etcd-2
check_release 3

step 'restore a snapshot'
stop_writer
file=$(manual install/helm snapshot-now | grep -o 'db-[0-9_-]*' | tail -n 1)
helm uninstall etcd
manual install/helm restore "/existingSecret/d; s/db-2026.*/$file/"
release=restored-etcd
# A pod that has missed the founding only waits for the other two.
eventually prints '*rejects the generated one*' kubectl logs -l app.kubernetes.io/instance=restored
helm upgrade restored packaging/helm/pintle --reuse-values
prints '*RESTORES_WITH_GENERATED_PASSWORD=yes*' kubectl get configmap "$release-scripts" -o yaml

step 'the restored release gets the old password'
helm upgrade restored packaging/helm/pintle --reuse-values --set auth.rbac.existingSecret=etcd
kubectl delete pod -l app.kubernetes.io/instance=restored --wait=false
wait_for_voters 3
start_release_writer http

step 'a restored pod loses its volume'
lose_volumes "$release-1"
check_release 3

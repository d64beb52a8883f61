# shellcheck shell=bash
# A release loses all volumes and restores its backup. Another release starts from its snapshot.
start_node_for_chart

step 'install with backups'
kubectl create secret generic backup-key --from-literal="backup.key=$(openssl rand -hex 32)"
kubectl create -f - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: backups }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
END
install_release disasterRecovery.enabled=true --values - <<END
backup: { urls: ['file:///backups/etcd'], keySecret: backup-key }
extraVolumes: [{ name: backups, persistentVolumeClaim: { claimName: backups } }]
extraVolumeMounts: [{ name: backups, mountPath: /backups }]
END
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
fails_with 'its own password' manual install/helm restore '/existingSecret/d'
manual install/helm restore "s/db-2026.*/$file/"
release=restored-etcd
wait_for_voters 3
start_release_writer http

step 'a restored pod loses its volume'
lose_volumes "$release-1"
check_release 3

# shellcheck shell=bash
# The rows of the table "Failures" in docs/install/helm.md in which a majority keeps its data.

# Waits until a pod has another member than this one.
check_replaced() {
  eventually prints "!($2)" id_of "$1"
  check_release 3
}

start_node_for_chart
step 'no pod starts, because the image is wrong'
install_release image.tag=missing,image.pullPolicy=Never
eventually prints '*Never*Never*Never*' kubectl get pods
upgrade image.tag=next
wait_for_voters 3
start_release_writer http

step 'all pods restart'
delete_objects pod/etcd-{0,1,2}
check_release 3

step 'one volume is damaged'
old_id=$(id_of etcd-1)
db=$(directory_of data-etcd-1)/data/member/snap/db
cp -p "$db" "$db.damaged"
dd if=/dev/zero of="$db.damaged" bs=4096 count=4 conv=notrunc
mv "$db.damaged" "$db"
delete_objects pod/etcd-1
check_replaced etcd-1 "$old_id"

step 'a member is rebuilt'
old_id=$(id_of etcd-2)
eventually ctl member remove "$old_id"
eventually has_logged etcd-2 'this member stays out'
delete_objects pod/etcd-2
check_replaced etcd-2 "$old_id"

step 'an upgrade has a wrong option'
upgrade autoCompactionRetention=1day
eventually has_logged etcd-2 1day
check_writes
manual install/helm undo
prints "*STATE='existing'*" kubectl get configmap etcd-scripts -o 'jsonpath={.data.cluster\.env}'
check_release 3

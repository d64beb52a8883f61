# shellcheck shell=bash
# A release with TLS and backups is installed from the chart and the image of the previous version.
# It is upgraded, rolled back and upgraded again, and then heals and restores its backup.

# The image has the same name as the current one, whose other names stay as they are.
load_old_image() {
  local images=(ctr -n k8s.io images) name
  name=$("${images[@]}" import "$KIT/old/image.tar" | grep -oP '\S+/pintle:\S+-shell' | head -n 1)
  "${images[@]}" tag "$name" registry.example.com/pintle:previous
}

# Prints the checksums of the pods' programs, without repetitions.
list_programs() {
  local pod
  for pod in etcd-{0,1,2}; do
    kubectl exec "$pod" -c etcd -- sha256sum /usr/local/bin/etcd
  done | cut -d ' ' -f 1 | sort -u
}

list_member_ids() { ctl member list | cut -d , -f 1 | sort; }

# check_members PROGRAM: checks that the first members all run the program with this checksum.
check_members() {
  wait_for_voters 3
  eventually prints "$1" list_programs
  eventually prints "$first_ids" list_member_ids
}

upgrade_to_this_version() {
  upgrade image.tag=next
  check_members "$new_program"
}

roll_back() {
  helm rollback etcd
  check_members "$old_program"
}

start_node_for_chart
load_old_image
new_program=$(sha256sum "$KIT/bin/pintle" | cut -d ' ' -f 1)

step 'install the previous version'
prepare_backups >backups.yaml
helm install etcd "$KIT/old/chart" --values backups.yaml \
  --set image.repository=registry.example.com/pintle,image.tag=previous \
  --set=auth.{client,peer}.secureTransport=true
wait_for_voters 3
# The manual asks for this after an installation.
helm upgrade etcd "$KIT/old/chart" --reuse-values
start_release_writer https
first_ids=$(list_member_ids) old_program=$(list_programs)
[[ $old_program != "$new_program" ]]
eventually ctl backup now --name previous

measure_pause 'the upgrade' upgrade_to_this_version
measure_pause 'the rollback' roll_back
measure_pause 'the second upgrade' upgrade_to_this_version
prints '*previous*' kubectl exec etcd-0 -c etcd -- pintle backup list file:///backups/etcd

step 'one volume is lost'
lose_volumes etcd-1
check_release 3

step 'all volumes are lost'
upgrade backup.initialUrl=file:///backups/etcd,initialClusterState=new
check_release 3
lose_volumes etcd-0 etcd-1 etcd-2
check_release 3

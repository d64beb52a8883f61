# shellcheck shell=bash
# Power failures. The kernel's dm-log-writes records a write only once the disk was told to flush
# it. So the beginning of its log is the disk after a power failure that has emptied all caches.
# A mark in that log is named after the number of puts that were acknowledged before it.
#
#   CUTS  the most power failures to try; they are spread evenly over the flushes
# shellcheck source=testing/e2e/guest/lib/common.sh
source /opt/lib/common.sh
: "${CUTS:=16}" "${VALUE_BYTES:=3000}"
readonly WRITE_LOG=/dev/vdd REPLAYED=/dev/vde

new_recorded_disk() { TABLE="log-writes $DISK $WRITE_LOG" new_disk 1000; }
put() { load -size "$VALUE_BYTES" -acks /run/acks "$@" put; }
verify() { load -size "$VALUE_BYTES" -acks /run/acks-before-cut verify; }

# Adds a mark, and sets $acknowledged to its name.
mark() {
  mapfile -t </run/acks
  acknowledged=${#MAPFILE[@]}
  dmsetup message data 0 mark "$acknowledged" || exit
}

# put_across COMMAND...: puts one key after the other until the command succeeds, and then one more.
# Sets $first_mark to the last mark after which the command has failed.
put_across() {
  local left=30
  mark
  require "not yet: $*" not "$@"
  until "$@"; do
    ((left-- > 0)) || require "after 30 puts: $*" "$@"
    first_mark=$acknowledged
    put -first "$acknowledged" || exit
    mark
    sleep 2
  done
  put -first "$acknowledged" || exit
  mark
}

remove_disk() {
  crash "${!pids[@]}"
  umount /data || exit
  dmsetup remove data || exit
}

# after_each_cut COMMAND...: runs the command on the disk as it was at each flush since $first_mark.
after_each_cut() {
  local cuts count n from=0 to puts
  dmsetup message data 0 mark end || exit
  remove_disk
  load cuts "$WRITE_LOG" "$first_mark" >/run/cuts || exit
  mapfile -t cuts </run/cuts
  count=$((${#cuts[@]} < CUTS ? ${#cuts[@]} : CUTS))
  require "trying $count of ${#cuts[@]} states of the disk" test "$count" -gt 0
  for ((n = 1; n <= count; n++)); do
    read -r to puts <<<"${cuts[n * ${#cuts[@]} / count - 1]}"
    load replay "$WRITE_LOG" "$REPLAYED" "$from" "$to" || exit
    from=$to
    head -n "$puts" /run/acks >/run/acks-before-cut
    # The writes of the recovery go to another disk, so that the replay can continue afterwards.
    dmsetup create data --table "0 $sectors snapshot $REPLAYED $DISK N 128" || exit
    mount /dev/mapper/data /data || exit
    say "power failure $n leaves $(cd /data/m1/member && echo {wal,snap}/*)"
    "$@"
    remove_disk
  done
}

# recovers N...
recovers() {
  check "starts" start "$@" || return
  check "has all acknowledged writes" verify
  check "takes writes" load -prefix /later/ put
}

# shellcheck shell=bash
# Work under a limit of memory.
# shellcheck source=testing/e2e/guest/lib/common.sh
source /opt/lib/common.sh

sample_memory() {
  local n
  while true; do
    for n in "${!pids[@]}"; do
      printf '%s\nend\n' "$(<"/sys/fs/cgroup/m$n/memory.stat")" >>"/run/m$n.samples"
    done
    sleep 1
  done
}

# print_peak N: prints the largest sample of the member's memory without its cache of files.
print_peak() {
  awk '{ mib[$1] = $2 / 2^20; sum = mib["anon"] + mib["sock"] + mib["kernel"] }
    $1 == "end" && sum > peak { peak = sum; anon = mib["anon"]; sock = mib["sock"] }
    END { printf "%d MiB (%d anonymous, %d in sockets)\n", peak, anon, sock }' "/run/m$1.samples"
}

# survives TEXT COMMAND...: checks that the command succeeds, and that the kernel kills no member.
survives() {
  local n sampler
  rm -f /run/m?.samples
  sample_memory &
  sampler=$!
  check "$@"
  sleep 1
  kill "$sampler"
  for n in "${!pids[@]}"; do
    check "m$n runs after a peak of $(print_peak "$n")" is_running "$n" && continue
    dmesg -t | grep -E '^ *(anon|file|sock|kernel|file_dirty|file_writeback) |Killed'
    print_errors "$n"
    exit 1
  done
}

# ordinary_work KEYS [LOAD-FLAG...]: the load of the sizing table, without its large values.
ordinary_work() {
  local load=(load "${@:2}")
  survives "$1 keys" "${load[@]}" -n "$1" -parallel 4 fill
  survives "small puts" "${load[@]}" -prefix /s/ -n 3000 -keys 1000 -parallel 200 -conns 40 put
  survives "4 lists of all keys" "${load[@]}" -n 4 -parallel 4 -conns 4 list
  survives "40 lists of 10,000 keys" "${load[@]}" -n 40 -keys 10000 -parallel 40 -conns 40 list
  survives "a snapshot" ctl snapshot save /run/snapshot.db
  rm -f /run/snapshot.db
}

# burst COUNT [LOAD-FLAG...]: sends all puts at once. None may fail, unless a flag allows it.
burst() {
  survives "$1 puts of 1 MiB at once" \
    load -prefix /l/ -n "$1" -parallel "$1" -conns 40 -keys 1 -size 1048576 "${@:2}" put
}

# shellcheck shell=bash
# Checks, disks and members for the scenarios. They format disks and set the clock, so they run only
# in the guest. Starting a program is expensive there, so loops poll with the shell's own commands.
#
#   FS     the file system: ext4, xfs or btrfs
#   FLAGS  further flags of the members
if ! grep -qw pintle-guest /proc/cmdline; then
  echo "run this scenario with testing/e2e/guest/run" >&2
  exit 2
fi
set -u
: "${FS:=ext4}" "${FLAGS:=}" "${MEMBERS:=1}" "${ELECTION_MS:=20000}"
readonly DISK=/dev/vdc
failed=0
pids=()

finish() { exit $(($? || failed)); }
trap finish EXIT

exec {silent}<> <(:)
sleep() { read -rt "$1" -u "$silent" || true; }
say() { echo "[$SECONDS s] $*"; }
not() { ! "$@"; }

# check TEXT COMMAND...: if the command fails, the scenario goes on, and fails in the end.
check() {
  if "${@:2}"; then
    say "ok: $1"
  else
    say "FAILED: $1"
    failed=1
    return 1
  fi
}

# require TEXT COMMAND...: if the command fails, the scenario fails at once.
require() { check "$@" || exit; }

# eventually COMMAND...: repeats the command until it succeeds, for at most three minutes.
eventually() {
  local end=$((SECONDS + 180))
  until "$@"; do
    ((SECONDS < end)) || return 1
    sleep 0.5
  done
}

# has_lines FILE COUNT
has_lines() { [[ -e $1 ]] && mapfile -t <"$1" && ((${#MAPFILE[@]} >= $2)); }

# Disks

# new_disk MIB [MKFS-FLAG...]: mounts an empty file system at /data, over the device mapper.
new_disk() {
  local flags=(-f -K)
  [[ $FS != ext4 ]] || flags=(-F -b 4096 -m 0 -E 'nodiscard,lazy_journal_init')
  sectors=$(($1 * 2048))
  dmsetup create data --table "0 $sectors ${TABLE:-linear $DISK 0}" || exit
  "mkfs.$FS" -q "${flags[@]}" "${@:2}" /dev/mapper/data >/dev/null || exit
  mount /dev/mapper/data /data || exit
}

# set_table TARGET: replaces the device under the mounted file system.
set_table() {
  dmsetup load data --table "0 $sectors $1" || exit
  dmsetup resume --nolockfs --noflush data || exit
}

# Members. The first argument is the number N of a member, which has the control group mN.

# limit N FILE VALUE
limit() {
  mkdir -p "/sys/fs/cgroup/m$1"
  echo "$3" >"/sys/fs/cgroup/m$1/$2" || exit
}

launch() {
  local url=http://127.0.0.1:260 cluster='' n flags
  read -ra flags <<<"$FLAGS"
  for ((n = 1; n <= MEMBERS; n++)); do
    cluster+=,m$n=$url${n}1
  done
  : >"/run/m$1.log"
  (
    limit "$1" cgroup.procs "$BASHPID"
    exec pintle --name "m$1" --data-dir "/data/m$1" --initial-cluster "${cluster#,}" \
      --{listen,advertise}-client-urls="$url${1}0" --listen-metrics-urls="$url${1}2" \
      --{listen,initial-advertise}-peer-urls="$url${1}1" \
      --heartbeat-interval $((ELECTION_MS / 10)) --election-timeout "$ELECTION_MS" "${flags[@]}"
  ) &>"/run/m$1.log" &
  pids[$1]=$!
  disown
}

is_running() { kill -0 "${pids[$1]}" 2>/dev/null; }
has_logged() { [[ $(<"/run/m$1.log") == *"$2"* ]]; }

print_errors() {
  grep -aE -m 3 '"level":"(error|fatal|panic)"|^[a-z]' "/run/m$1.log" | cut -c 1-600
}

# probe N PATH: succeeds if a health check does. Bash reads byte by byte, so the body is left out.
probe() {
  local reply=''
  {
    printf 'GET %s HTTP/1.0\r\n\r\n' "$2" >&0
    read -rt 20 reply
  } <>"/dev/tcp/127.0.0.1/260${1}2"
  [[ $reply == HTTP/1.?\ 200* ]]
} 2>/dev/null

has_ended_or_passes() { ! is_running "$1" || probe "$@"; }

# wait_for_probe N PATH: fails at once if the member ends.
wait_for_probe() {
  eventually has_ended_or_passes "$@" && is_running "$1" && return
  print_errors "$1"
  return 1
}

# start N...: launches the members, and waits until they are ready.
start() {
  local n
  for n; do launch "$n"; done
  for n; do wait_for_probe "$n" /readyz || return; done
}

# crash N...
crash() {
  local n
  for n; do kill -9 "${pids[n]}" 2>/dev/null; done
  for n; do eventually not is_running "$n" || exit; done
}

# Runs a command of the client against the first member. The pipe turns progress bars off.
ctl() {
  pintle ctl --endpoints=127.0.0.1:26010 --dial-timeout=20s --command-timeout=3m "$@" 2> >(cat >&2)
}

# shellcheck shell=bash
# The hosts a, b and so on at 10.0.0.1 and up, and a machine with Ansible at 10.0.0.254. A scenario
# runs on that machine, as the first process of its namespaces.
set -euo pipefail
readonly HERE=$REPOSITORY/testing/e2e/ansible
export HOME=$PWD XDG_CONFIG_HOME=$PWD/config PATH=$PWD:$PATH LC_ALL=C.UTF-8 no_proxy='*'
export ANSIBLE_PIPELINING=true ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 ANSIBLE_NOCOLOR=true
export ANSIBLE_SSH_ARGS="-F $PWD/ssh_config" PYTHONWARNINGS=ignore PYTHONUNBUFFERED=1

step() { printf '\n== [%3d s] %s\n' "$SECONDS" "$*"; }

fail() {
  echo "failed: $*"
  exit 1
}

# eventually COMMAND...: repeats a command for up to two minutes.
eventually() {
  local end=$((SECONDS + 120))
  until "$@"; do
    ((SECONDS < end)) || fail "$*"
    sleep 0.3
  done
}

# prints TEXT COMMAND...
prints() {
  local output
  output=$("${@:2}")
  [[ $output == "$1" ]] || fail "${*:2} prints '$output', and not '$1'"
}

# manual PAGE NAME: prints a named block of the manual.
manual() {
  awk -v name="$2" '
    /^ *```/ { indent = index($0, "`"); is_inside = $2 == name; found += is_inside; next }
    is_inside { print substr($0, indent) }
    END { exit !found }' "$REPOSITORY/docs/$1.md"
}

# on HOST COMMAND: runs a command as root.
on() { ssh -F ssh_config "root@$(<"hosts/$1.address")" "${@:2}"; }

save_logs() {
  local host
  for host in hosts/*.upper; do
    cp -r "${host%.*}/var/log" "$LOGS/$(basename "$host" .upper)"
  done
}

create_network() {
  mount -t tmpfs run /run
  ip link set lo up
  ip link add lan up type bridge
  ip address add 10.0.0.254/24 dev lan
  ssh-keygen -q -t ed25519 -N '' -f key
  printf '%s\n' "IdentityFile $PWD/key" 'UserKnownHostsFile /dev/null' 'StrictHostKeyChecking no' \
    'LogLevel error' 'ConnectTimeout 5' 'ServerAliveInterval 5' 'ControlMaster auto' \
    'ControlPersist 10m' 'ControlPath /run/ssh-%C' >ssh_config
  trap save_logs EXIT
}

# add_host NAME ADDRESS
add_host() {
  local root=$PWD/hosts/$1 home
  mkdir -p "$root" "$root".{upper,work}
  echo "$2" >"$root.address"
  mount -t overlay -o "lowerdir=$(realpath "$REPOSITORY/target/peers/ansible-host")" \
    -o "upperdir=$root.upper,workdir=$root.work" host "$root"
  echo "127.0.0.1 localhost $1" >"$root/etc/hosts"
  echo "$1" >"$root/etc/hostname"
  for home in root home/admin; do
    install -D -m 644 key.pub "$root/$home/.ssh/authorized_keys"
  done
  [[ $SYSTEMD == real ]] || install "$HERE/systemctl" "$root/usr/local/bin"
  ip netns add "$1"
  ip link add "to-$1" up master lan type veth peer eth0 netns "$1"
  ip -n "$1" address add "$2/24" dev eth0
  ip -n "$1" link set eth0 up
  ip -n "$1" link set lo up
  (
    if [[ $SYSTEMD == real ]]; then
      mkdir -p "$CONTROL_GROUP/$1-$BASHPID"
      echo 0 >"$CONTROL_GROUP/$1-$BASHPID/cgroup.procs"
    fi
    exec nsenter "--net=/run/netns/$1" unshare --mount --pid --uts --ipc --cgroup --fork \
      "$HERE/boot" "$root"
  ) &
  eventually on "$1" true 2>/dev/null
}

create_hosts() {
  create_network
  add_host a 10.0.0.1
  add_host b 10.0.0.2
  add_host c 10.0.0.3
  ansible-galaxy collection build "$REPOSITORY/packaging/ansible" | cat
}

# play COMMAND [ARGUMENT...]: runs the text of a command, and keeps its output in the file `played`.
play() { bash -c "$1 \"\$@\"" - "${@:2}" 2>&1 | tee played; }

# refuses TEXT COMMAND [ARGUMENT...]
refuses() {
  ! play "${@:2}" || fail "the playbook has not stopped"
  grep -qF -- "$1" played || fail "the playbook does not say: $1"
}

changes_nothing() {
  play "$@"
  ! grep -E 'changed=[1-9]' played || fail "the playbook has changed something"
}

# Prints all files that differ from the hosts' original system, except for data and logs.
list_files() {
  find hosts/*.upper \( -path '*/var/lib/etcd' -o -path '*/var/log' -o -name .ansible \
    -o -name __pycache__ -o -name '.sudo_*' \) -prune \
    -o ! -type d -printf '%p %T@ %m %U\n' -o ! -name tmp -print | sort
}

# Reads the output of a playbook up to its first change. A look at a package only announces one.
read_until_change() {
  local line task=''
  while IFS= read -r line; do
    [[ $line != TASK* ]] || task=$line
    if [[ $line == changed:* && $task != *'Look at'* ]]; then
      echo "killed after $task $line"
      return 0
    fi
  done
  return 1
}

# play_interrupted COMMAND [ARGUMENT...]: kills the playbook after each task that has changed
# something, and starts it again until it ends by itself.
play_interrupted() {
  local id
  while true; do
    : >played
    setsid bash -c "$1 \"\$@\"" - "${@:2}" &>played &
    id=$!
    if ! read_until_change < <(tail -n +1 -s 0.02 --pid "$id" -f played); then
      wait "$id" || fail "$(<played)"
      return
    fi
    kill -KILL -- "-$id" || true
    wait "$id" || true
    # The next run would wait a minute for the lease of `restart begin`.
    client lease revoke 72657374617274 &>/dev/null || true
  done
}

# Starts a client that writes all the time. The scenario defines the function `client`.
start_writer() {
  local number=0
  : >acknowledged
  while ((++number)); do
    [[ -e paused ]] || ! client put "written/$number" x &>/dev/null ||
      echo "written/$number $EPOCHREALTIME" >>acknowledged
    sleep 0.2
  done &
  check_writes
}

has_more_writes_than() { (($(wc -l <acknowledged) > $1)); }

# Waits for another write, and checks that no acknowledged one is missing.
check_writes() {
  eventually has_more_writes_than "$(wc -l <acknowledged)"
  cut -d ' ' -f 1 acknowledged | sort >expected
  client get --prefix written/ --keys-only | sort >stored
  prints '' comm -23 expected stored
  awk 'last && $2 - last > longest { longest = $2 - last } { last = $2 }
    END { printf "%d writes, at most %.1f s apart\n", NR, longest }' acknowledged
}

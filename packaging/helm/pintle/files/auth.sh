# shellcheck shell=sh disable=SC2030,SC2031,SC2034,SC2154
# Enables authentication at the first start. Needs member.sh.

# Creates the user root and enables authentication, at the first start. Unless the others have done
# this, the server runs meanwhile, but listens on the loopback interface only. Sets
# `is_password_rejected` if root has another password.
enable_auth() {
  if [ -z "$root_password" ] || [ -e "$ETCD_DATA_DIR/member/auth-enabled" ]; then return 0; fi
  url='' is_learner=''
  if others_answer && auth_is_set_up "$others"; then return 0; fi
  address=${ETCD_LISTEN_CLIENT_URLS%%,*}
  address=${address#*://}
  case $address in
    127.*) ;;
    *:[1-9]*) address=127.0.0.1:${address##*:} ;;
    *) address=127.0.0.1:2379 ;;
  esac
  url=http://${address%%/*}
  log INFO "starting etcd on $url to enable authentication"
  (
    local_url=$url
    export ETCD_LISTEN_CLIENT_URLS="$url" ETCD_LOG_LEVEL=warn
    # Probes must not find a member ready that clients cannot reach.
    export ETCD_METRICS_ONLY_WHILE_WAITING=true
    exec_etcd "$@"
  ) &
  etcd_pid=$!
  trap 'kill "$etcd_pid"; wait "$etcd_pid"; exit 143' TERM INT
  last_answer=
  until auth_is_set_up "$url" || (others_answer && auth_is_set_up "$others"); do
    kill -0 "$etcd_pid" 2>/dev/null || fail 'etcd has ended, see its messages above'
    [ "$answer" = "$last_answer" ] || log INFO "authentication is not enabled yet: $answer"
    last_answer=$answer
    sleep 1
  done
  kill "$etcd_pid"
  wait "$etcd_pid" 2>/dev/null || :
  trap 'exit 143' TERM INT
}

# Returns whether the other members accept the password, and have a leader.
others_answer() {
  has_others || return
  answer=$(ctl "$others" member list --command-timeout=2s 2>&1) && return
  case $answer in
    *'invalid user ID or password'*) complete_password "$others" ;;
    *) return 1 ;;
  esac
}

# Tries to enable authentication. Succeeds if it is enabled; otherwise, sets `answer` to the reason.
auth_is_set_up() {
  answer=$(ctl "$1" auth status 2>&1) || :
  case $answer in
    *'Status: true'*)
      log INFO 'authentication is enabled'
      [ ! -e "$ETCD_DATA_DIR/member" ] || : >"$ETCD_DATA_DIR/member/auth-enabled"
      return 0
      ;;
    *'invalid user ID or password'* | *'no password user'*)
      if complete_password "$1"; then return 0; fi
      is_password_rejected=yes
      log WARN "the given password is not that of the user root. It is only used at the first \
start; \`etcdctl user passwd root\` changes the password"
      return 0
      ;;
    # A learner cannot enable it, and does not tell the status.
    *'not supported for learner'*)
      [ "$1" != "$url" ] || is_learner=yes
      if refuses_anonymous "$1"; then return 0; fi
      ;;
    *'Status: false'*)
      # The others may be another cluster, unless this member has joined them.
      [ "$1" = "$url" ] || [ -n "$is_learner" ] || return 1
      add_root "$1" && answer=$(ctl "$1" auth enable 2>&1) && auth_is_set_up "$1" && return 0
      ;;
  esac
  answer=$(last_line "$answer")
  return 1
}

# Returns whether a member refuses a read without a user.
refuses_anonymous() (
  root_password=
  unset ETCDCTL_USER ETCDCTL_PASSWORD ETCD_EXTRA_AUTH_FLAGS
  case $(ctl "$1" get --consistency=s key 2>&1) in *'user name is empty'*) ;; *) return 1 ;; esac
)

# Creates the user root unless it exists. After a failure, `answer` is the reason.
add_root() {
  answer=$(send_password "$1" add "$root_password" 2>&1) && return
  case $answer in *'user name already exists'*) ;; *) return 1 ;; esac
}

# Sets the password of root: send_password URLS add|passwd PASSWORD
send_password() {
  # etcdctl would skip these parts, but clients that read the same secret would send them.
  case $3 in
    "$(printf '\357\273\277')"* | *'
'*)
      echo 'the password of root must be one line without a byte-order mark' >&2
      return 1
      ;;
  esac
  printf '%s\n' "$3" | ctl "$1" user "$2" root --interactive=false
}

# Gives root its whole password if the cluster has only the first word, which is all that etcd's
# etcdctl stores. Anybody who guesses that word could log in, and the jobs could not.
complete_password() (
  whole=$root_password
  root_password=$(printf '%s\n' "$whole" | sed -n '1 { s/^[[:space:]]*//; s/[[:space:]].*//; p; }')
  if [ -z "$root_password" ] || [ "$root_password" = "$whole" ]; then return 1; fi
  ctl "$1" auth status >/dev/null 2>&1 || return
  log WARN 'the password of root in the cluster is only the first word of the given one'
  send_password "$1" passwd "$whole" >/dev/null || return
  root_password=$whole
  ctl "$1" auth status >/dev/null || return
  log WARN 'changed the password of root to the whole one; clients must use that'
)

# shellcheck shell=bash
# A client that writes all the time. Each write is named after its time in microseconds.

# start_writer WRITE LIST: WRITE is a command that takes a name, and LIST prints all stored names.
start_writer() {
  local name
  list_writes=$2
  : >>acknowledged
  while true; do
    name=w${EPOCHREALTIME/./}
    if "$1" "$name" >/dev/null 2>>/var/log/writer.log; then
      echo "$name $EPOCHREALTIME" >>acknowledged
    fi
    sleep 0.3
  done &
  writer=$!
  check_writes
}

stop_writer() {
  kill "$writer"
  wait "$writer" || true
}

# Waits for a write that begins after this call, and checks that no acknowledged one is missing.
check_writes() {
  eventually has_write_after "w${EPOCHREALTIME/./}"
  cut -d ' ' -f 1 acknowledged | sort >expected
  eventually save_stored_writes
  prints '' comm -23 expected stored
}

has_write_after() { [[ $(tail -n 1 acknowledged) > $1 ]]; }
save_stored_writes() { "$list_writes" | sort >stored; }

# measure_pause LABEL COMMAND...: reports the longest time without a write during a command.
measure_pause() {
  local first
  step "$1"
  first=$(wc -l <acknowledged)
  "${@:2}"
  check_writes
  tail -n "+$first" acknowledged | awk -v label="$1" '
    last && $2 - last > longest { longest = $2 - last }
    { last = $2 }
    END { printf "measured: %s: no write for %.1f s\n", label, longest }'
}

# Starts a writer that creates config maps through the API server.
start_api_writer() {
  sed -n 's/.*client-.*-data: //p' "$KUBECONFIG" | base64 -d >admin.pem
  start_writer create_config_map list_config_maps
}

create_config_map() {
  curl -sSf --max-time 15 --cacert /etc/kubernetes/pki/ca.crt --cert admin.pem \
    --json "{\"metadata\": {\"name\": \"$1\"}}" \
    https://198.18.0.1:6443/api/v1/namespaces/default/configmaps
}

list_config_maps() { kubectl get configmaps -o name | cut -d / -f 2; }

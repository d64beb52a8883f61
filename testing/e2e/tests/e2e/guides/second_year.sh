#!/usr/bin/env bash
# The functions of second_year.rs. A key is the path of a certificate without its extension.

# Prints the output of a command that must fail, if it has the text in $1.
refuses() {
  local output
  ! output=$("${@:2}" 2>&1) && grep -F -- "$1" <<<"$output"
}

# Runs a command until it succeeds.
await() {
  until "$@"; do
    ((SECONDS < 200))
    sleep 1
  done
}

# Waits until this many voters are in the list, and all are healthy.
whole() {
  until [[ $(pintle member list | grep -c ', started, .*false$') == "$1" ]]; do
    ((SECONDS < 200))
    sleep 1
  done
  await pintle endpoint health --cluster
}

# Runs the commands that the file `output` has, and puts their output there.
take_steps() {
  printed <output >steps
  bash -euxo pipefail steps >output
  cat output
}

# Checks that the hosts refuse the steps that this command of `pintle cert` prints.
assert_outdated() {
  pintle cert "$@" | printed >steps
  refuses 'is outdated' bash steps
}

# Takes the steps of a rotation. Each is skipped once, and then taken twice.
finish_rotation() {
  for step in 1 2 3 4; do
    grep "^Step $step of 4" output
    refuses "Step $step of 4" pintle cert rotate prod
    printed <output | sed '/cert rotate/d' >steps
    bash -euo pipefail steps
    # The connections of `hold` stand for a thief, whom only --force locks out.
    [[ -z ${connections[*]:-} ]] || sed -i 's/prod --clients-ready$/& --force/' output
    take_steps
  done
  grep 'The rotation is finished' output
}

# Succeeds if the key in $1 gets an answer at the address in $2.
opens() {
  curl -fsk --cert "$1.crt" --key "$1.key" "https://$2/version"
}

# Checks that the keys, which may be patterns, open no port of any host.
assert_withdrawn() {
  local pattern files file address addresses
  addresses=$(pintle member list | grep -oE '[0-9.]+:23(79|80)')
  for pattern; do
    files=$(compgen -G "$pattern.key")
    for file in $files; do
      for address in $addresses; do
        if opens "${file%.key}" "$address"; then return 1; fi
      done
    done
  done
}

# Connects with the key in $1 to the address in $2, and keeps the connection open.
hold() {
  local file
  file=$(mktemp -p .)
  exec {held}> >(openssl s_client -quiet -connect "$2" -cert "$1.crt" -key "$1.key" >"$file" 2>&1)
  connections+=("$held $! $file")
  printf 'GET /version HTTP/1.1\r\nHost: a\r\n\r\n' >&"$held"
  await grep -q etcdserver "$file"
}

# Checks that no connection of `hold` gets a second answer.
assert_cut() {
  local connection held process file
  for connection in "${connections[@]}"; do
    read -r held process file <<<"$connection"
    (printf 'GET /version HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n' >&"$held") || true
    wait "$process" || true
    [[ $(grep -c 'HTTP/1.1 ' "$file") == 1 ]]
  done
}

# Writes as the application, and lists the acknowledged keys. It tries each key until it succeeds.
write_for_ever() {
  local key=prod/clients/app/client number=0
  while sleep 1; do
    if pintle --cert $key.crt --key $key.key put /app/$number v; then
      echo /app/$((number++)) >>acknowledged
    fi
  done
}

# Waits for a further write, and checks that the cluster has all of them.
assert_writes() {
  await grep -qx "/app/$(wc -l <acknowledged)" acknowledged
  sort acknowledged >expected
  pintle get --prefix /app/ --keys-only | sort >stored
  [[ -z $(comm -23 expected stored) ]]
}

# shellcheck shell=bash
# Assertions, and the commands of the manual.

readonly WAIT_SECONDS=300

step() { echo "== $SECONDS s: $*"; }

# eventually COMMAND...: repeats a command until it succeeds.
eventually() {
  local deadline=$((SECONDS + WAIT_SECONDS)) output
  until output=$("$@" 2>&1); do
    if ((SECONDS > deadline)); then
      echo "waited in vain for $*: $output" >&2
      return 1
    fi
    sleep 1
  done
}

# throughout SECONDS COMMAND...: checks again and again that a command succeeds.
throughout() {
  local end=$((SECONDS + $1))
  while ((SECONDS < end)); do
    "${@:2}"
    sleep 3
  done
}

# prints PATTERN COMMAND...: checks that a command succeeds, and that its output matches a glob.
prints() {
  local output
  # shellcheck disable=SC2053 # it is a pattern
  output=$("${@:2}") && [[ $output == $1 ]] && return
  echo "${*:2} has printed '${output:0:2000}' instead of '$1'" >&2
  return 1
}

# fails_with TEXT COMMAND...
fails_with() {
  local output
  ! output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]] && return
  echo "${*:2} should have failed with '$1': $output" >&2
  return 1
}

# manual PAGE BLOCK [SED-SCRIPT]: runs a named block of a page in docs/.
manual() {
  local script
  script=$(awk -v name="$2" '
    indent && $1 == "```" { exit }
    indent { print substr($0, indent) }
    $1 == "```sh" && $2 == name { indent = index($0, "`") }' "$KIT/docs/$1.md" | sed "${3:-}")
  timeout "$WAIT_SECONDS" bash -ec "${script:?$1 has no block $2}"
}

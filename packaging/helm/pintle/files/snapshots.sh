# shellcheck shell=sh
# Saves snapshots and deletes old ones. Needs member.sh.

# Saves a snapshot from the first member that is up to date, and deletes old ones:
# save_snapshot DIRECTORY COUNT URLS
save_snapshot() {
  # An interrupted job leaves a file.
  rm -f "$1"/db-*.part
  while file=$1/db-$(date -u +%Y-%m-%d_%H-%M-%S) && [ -e "$file" ]; do sleep 1; done
  for url in $(echo "$3" | tr , ' '); do
    # A member that is cut off would send old data. It cannot answer this read.
    if ctl "$url" get health >/dev/null && ctl "$url" snapshot save "$file.part" &&
      etcdutl snapshot status "$file.part"; then
      keep_other_history "$1" "$file.part" "$2"
      mv "$file.part" "$file"
      sync "$1" 2>/dev/null || :
      # After a wrong clock, other names can sort after the new one.
      rotated_snapshots "$1" | while read -r old; do
        [ "${old##*/}" = "${file##*/}" ] || echo "$old"
      done | tail -n "+$2" | while read -r old; do rm -f "$old"; done
      return 0
    fi
    log WARN "$url has sent no snapshot"
  done
  fail 'no member has sent a snapshot'
}

# Prints the snapshots in a directory, the newest first, except those with a file keep-NAME.
rotated_snapshots() {
  find "$1/" -maxdepth 1 -type f -name 'db-[0-9]*' ! -name '*.part' | sort -r |
    while read -r path; do [ -e "$1/keep-${path##*/}" ] || echo "$path"; done
}

# Takes the snapshots in a directory out of the rotation if a new one does not continue them, as
# after a member came back empty. They may be the last copy. To save time, it reads only the newest
# one and those that are about to be deleted: keep_other_history DIRECTORY NEW COUNT
keep_other_history() {
  position=0 has_read_newest=
  previous=$(rotated_snapshots "$1" | while read -r path; do
    position=$((position + 1))
    if [ -n "$has_read_newest" ] && [ "$position" -lt "$3" ]; then continue; fi
    [ -n "$(snapshot_revision "$path")" ] || continue
    if ! continues "$path" "$2"; then echo "$path" && break; fi
    # A name that sorts after the new one is from a wrong clock, and may hide a later snapshot.
    last=$(printf '%s\n' "${path##*/}" "${2##*/}" | sort | tail -n 1)
    if [ "$last" = "${2##*/}" ]; then has_read_newest=yes; fi
  done)
  if [ -z "$previous" ]; then return 0; fi
  log WARN "the cluster does not continue ${previous##*/}: it has lost its data, or was restored. \
The older snapshots stay until you delete their files keep-db-*"
  # The newest comes last, so that the next job repeats this after an interruption.
  rotated_snapshots "$1" | sort | while read -r path; do : >"$1/keep-${path##*/}"; done
}

# Returns whether a snapshot is a later state of another: its revision is not lower, and it knows
# all members of the other, as present or removed ones. continues OLD NEW
continues() {
  [ "$(snapshot_revision "$2")" -ge "$(snapshot_revision "$1")" ] || return
  known=$(snapshot_ids "$2" members && snapshot_ids "$2" members_removed)
  for id in $(snapshot_ids "$1" members); do
    case $known in *"$id"*) ;; *) return 1 ;; esac
  done
}

# Prints the revision of a snapshot, or nothing if it cannot be read.
snapshot_revision() {
  etcdutl snapshot status "$1" 2>/dev/null | cut -d , -f 2 | tr -d ' '
}

# Prints the member ids in a bucket of a snapshot: snapshot_ids FILE BUCKET
snapshot_ids() {
  etcdutl dump-db iterate-bucket "$1" "$2" | cut -d '"' -f 2
}

# shellcheck shell=bash
# bash completion for pintle
_pintle() {
    local program=${COMP_WORDS[0]} replaced=${2-${COMP_WORDS[COMP_CWORD]}} lines
    [[ -x $program ]] || program=pintle
    COMPREPLY=()
    lines=$("$program" __complete bash "$replaced" "${COMP_WORDS[@]:1:COMP_CWORD}" \
        </dev/null 2>/dev/null) || return 0
    [[ -z $lines ]] || mapfile -t COMPREPLY <<<"$lines"
    compopt +o default 2>/dev/null
    [[ ${COMPREPLY[0]-} != */ ]] || compopt -o nospace 2>/dev/null
    return 0
}
complete -o default -F _pintle pintle

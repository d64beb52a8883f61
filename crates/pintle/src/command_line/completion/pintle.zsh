#compdef pintle
_pintle() {
    local program=$words[1] lines
    [[ -x $program ]] || program=pintle
    if ! lines=$($program __complete zsh "${(@)words[2,CURRENT]}" </dev/null 2>/dev/null); then
        compset -P '--*='
        _files
        return
    fi
    local -a found=(${(f)lines})
    compadd -S '' -- ${(M)found:#*/}
    compadd -- ${found:#*/}
}
if [ "$funcstack[1]" = _pintle ]; then
    _pintle "$@"
else
    compdef _pintle pintle
fi

# fish completion for pintle
function __pintle_complete
    set -l words (commandline -opc | string escape)
    set -l program (commandline -opc)[1]
    set -l typed (commandline -ct)
    test -x $program; or set program pintle
    set -e words[1]
    command $program __complete fish $words "$typed" </dev/null 2>/dev/null
    or __fish_complete_path "$typed"
end
complete -c pintle -f -a '(__pintle_complete)'

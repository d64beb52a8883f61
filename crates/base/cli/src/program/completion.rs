//! Scripts with which a shell completes the names of commands and flags.
//!
//! Each script has a table from levels, such as `etcdctl/lease`, to the names that can follow.

use super::{HELP, Program, Topic};

/// The shells of [`Program::completion`].
pub const SHELLS: &[&str] = &["bash", "zsh", "fish", "powershell"];

/// A command with all that can follow its name.
#[derive(Debug, PartialEq, Eq)]
struct Level {
    /// The names of the commands up to this one: `etcdctl/lease`.
    path: String,
    /// The names of its commands, flags and arguments.
    names: String,
}

impl<R: 'static> Program<R> {
    /// Returns the script for a shell; for bash if it is none of [`SHELLS`].
    pub fn completion(&'static self, shell: &str) -> String {
        let (program, topics) = (self.root.name(), self.topics());
        let level = |topic: &Topic| {
            let commands = topics.iter().filter_map(|it| it.name_below(&topic.path));
            let words = commands.chain(topic.valid_arguments.iter().copied()).map(str::to_owned);
            let flags = topic.flags.iter().chain(topic.global_flags).chain([&HELP]);
            let names: Vec<_> = words.chain(flags.map(|it| format!("--{}", it.name))).collect();
            Level { path: topic.full_name(program).replace(' ', "/"), names: names.join(" ") }
        };
        let levels: Vec<_> = topics.iter().map(level).collect();
        match shell {
            "zsh" => zsh(program, &levels),
            "fish" => fish(program, &levels),
            "powershell" => powershell(program, &levels),
            _ => bash(program, &levels),
        }
    }
}

fn paths(levels: &[Level], separator: &str) -> String {
    levels.iter().map(|level| level.path.as_str()).collect::<Vec<_>>().join(separator)
}

/// Returns the part that bash and zsh have in common: it sets `names` to what can follow the words
/// in `before`. The value of a flag for a path has no names, so the shell offers files.
fn find_names(program: &str, levels: &[Level]) -> String {
    let known = paths(levels, "|");
    let rows =
        levels.iter().map(|Level { path, names }| format!("        {path}) names='{names}' ;;\n"));
    format!(
        "    local level='{program}' word names=''
    for word in \"${{before[@]}}\"; do
        case \"$level/$word\" in
            {known}) level=\"$level/$word\" ;;
        esac
    done
    case \"$level\" in
{}    esac
    case \"${{word-}}\" in
        = | --*-dir | --*-file | --*cert | --key) names='' ;;
    esac
",
        rows.collect::<String>()
    )
}

fn bash(program: &str, levels: &[Level]) -> String {
    format!(
        "# bash completion for {program}
_{program}() {{
    local before=(\"${{COMP_WORDS[@]:1:COMP_CWORD-1}}\")
{}    COMPREPLY=($(compgen -W \"$names\" -- \"${{COMP_WORDS[COMP_CWORD]}}\"))
}}
complete -o default -F _{program} {program}
",
        find_names(program, levels)
    )
}

fn zsh(program: &str, levels: &[Level]) -> String {
    format!(
        "#compdef {program}
_{program}() {{
    local -a before
    before=(\"${{(@)words[2,CURRENT-1]}}\")
{}    compadd -- ${{=names}} || _files
}}
if [ \"$funcstack[1]\" = _{program} ]; then
    _{program} \"$@\"
else
    compdef _{program} {program}
fi
",
        find_names(program, levels)
    )
}

fn fish(program: &str, levels: &[Level]) -> String {
    let known = paths(levels, " ");
    let rows = levels.iter().map(|Level { path, names }| {
        format!("complete -c {program} -n 'test (__{program}_level) = {path}' -a '{names}'\n")
    });
    format!(
        "# fish completion for {program}
function __{program}_level
    set -l level {program}
    for word in (commandline -opc)[2..-1]
        switch $level/$word
            case {known}
                set level $level/$word
        end
    end
    echo $level
end
{}",
        rows.collect::<String>()
    )
}

fn powershell(program: &str, levels: &[Level]) -> String {
    let rows = levels.iter().map(|Level { path, names }| format!("        '{path}' = '{names}'\n"));
    format!(
        "# powershell completion for {program}
Register-ArgumentCompleter -Native -CommandName '{program}' -ScriptBlock {{
    param($wordToComplete, $commandAst, $cursorPosition)
    $names = @{{
{}    }}
    $level = '{program}'
    foreach ($element in $commandAst.CommandElements | Select-Object -Skip 1) {{
        if ($names.ContainsKey(\"$level/$element\")) {{ $level = \"$level/$element\" }}
    }}
    $names[$level] -split ' ' | Where-Object {{ $_ -like \"$wordToComplete*\" }}
}}
",
        rows.collect::<String>()
    )
}

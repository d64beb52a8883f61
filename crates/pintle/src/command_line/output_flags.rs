//! The flags about output that pintle's own commands obey. Such a command refuses the others before
//! it does anything. The commands of etcdctl and etcdutl ignore what these programs ignore.

use pintle_cli::Flags;
use pintle_cli::program::Topic;

/// The first names of the commands that etcd's programs have.
const OF_ETCD: &str = "alarm auth compaction defrag del downgrade elect endpoint get hashkv lease \
    lock make-mirror member migrate move-leader options put role snapshot txn user watch";

/// The formats of `--write-out` that a command has, and those that obey `--hex` and `--decode`.
pub(super) struct Formats {
    pub(super) all: &'static [&'static str],
    with_hex: &'static [&'static str],
    with_decode: &'static [&'static str],
}

/// Returns the formats of a command; `None` if it takes any.
pub(super) fn formats_of(topic: &Topic) -> Option<Formats> {
    const TEXT: &[&str] = &["simple"];
    const USUAL: &[&str] = &["simple", "json"];
    const TABLE: &[&str] = &["simple", "table", "json"];
    const MESSAGE: &[&str] = &["simple", "table", "json", "protobuf"];
    let formats = |all, with_hex, with_decode| Some(Formats { all, with_hex, with_decode });
    match topic.path[..] {
        ["endpoint", "probe"] => formats(USUAL, &[], &[]),
        // It stores the flags.
        ["context", "set"] | ["check", _] | [] => None,
        [name, ..] if OF_ETCD.split(' ').any(|it| it == name) => None,
        ["history"] => formats(USUAL, TEXT, USUAL),
        ["ls"] => formats(USUAL, TEXT, &[]),
        ["undelete"] => formats(TABLE, &["simple", "table"], &[]),
        ["top"] => formats(TABLE, TABLE, &[]),
        ["du"] | ["quota", _] => formats(MESSAGE, TABLE, &[]),
        ["status" | "diagnose" | "check" | "recover" | "salvage"]
        | ["takeover", "check"]
        | ["backup", "list"] => formats(TABLE, &[], &[]),
        ["dump-db", "kubernetes"] => formats(USUAL, &[], &[]),
        // These have the text of etcd's tools, or report nothing.
        ["dump-db" | "dump-logs", ..] | ["context", "use" | "delete"] => formats(TEXT, &[], &[]),
        _ => formats(USUAL, &[], &[]),
    }
}

/// Fails if the command line has a flag about output that the command would ignore.
pub(super) fn check(topic: &Topic, flags: &Flags) -> Result<(), String> {
    let Some(Formats { all, with_hex, with_decode }) = formats_of(topic) else { return Ok(()) };
    let name = topic.path.join(" ");
    let format = if flags.is_given("write-out") { flags.text("write-out") } else { "simple" };
    if !all.contains(&format) {
        return Err(format!("{name} has no format {format:?}: use -w {}", all.join(" or ")));
    }
    for (flag, formats) in [("hex", with_hex), ("decode", with_decode)] {
        let is_global = topic.global_flags.iter().any(|it| it.name == flag);
        if is_global && flags.is_given(flag) && !formats.contains(&format) {
            return Err(format!("{name} -w {format} cannot obey --{flag}: leave it out"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use pintle_cli::program::shell_words;

    use crate::command_line::PROGRAM;
    use crate::command_line::table::commands;

    #[test]
    fn no_example_is_refused() {
        for topic in commands().iter().map(|command| &command.topic) {
            for example in &topic.examples {
                let words = Vec::from_iter(shell_words(example).into_iter().map(Into::into));
                if let Ok(Some(arguments)) = topic.parse_flags(PROGRAM, &words) {
                    assert_eq!(super::check(topic, &arguments.flags), Ok(()), "{example}");
                }
            }
        }
    }
}

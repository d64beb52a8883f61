//! Tests of the command line. `testing/e2e` compares all commands with those of etcdctl 3.4.

use super::PROGRAM;
use super::parse::{Usage, parse};

/// Returns the flags that were given and the arguments, or the error.
fn parsed(line: &str) -> Result<(Vec<String>, Vec<String>), Usage> {
    let words: Vec<_> = line.split_whitespace().map(Into::into).collect();
    let (_, arguments) = parse(&PROGRAM, &words)?;
    let flags = arguments.flags.iter().filter(|(flag, _)| arguments.flags.is_given(flag.name));
    let flags = flags.map(|(flag, value)| format!("{}={value}", flag.name)).collect();
    let words = arguments.words.iter().map(|word| word.display().to_string()).collect();
    Ok((flags, words))
}

#[test]
fn flags_may_follow_arguments() {
    for (line, flags, words) in [
        ("set /a b", "", "/a b"),
        ("-o json set --ttl 5 /a b", "output=json ttl=5", "/a b"),
        ("--output=json set /a b -ttl=5", "output=json ttl=5", "/a b"),
        ("set /a -1", "", "/a -1"),
        ("set -- /a --ttl", "", "/a --ttl"),
        ("mk /a --in-order b", "in-order=true", "/a b"),
        ("role grant r --rw --path /a", "path=/a readwrite=true", "r"),
        ("exec-watch -r /a -- sh -c x", "recursive=true", "/a sh -c x"),
    ] {
        let (found_flags, found_words) = parsed(line).expect(line);
        assert_eq!((found_flags.join(" "), found_words.join(" ")), (flags.into(), words.into()));
    }
}

#[test]
fn invalid_flags_have_gos_texts() {
    for (line, reason) in [
        ("--x ls", "flag provided but not defined: -x"),
        ("ls ---x", "bad flag syntax: ---x"),
        ("ls -r --recursive", "Cannot use two forms of the same flag: r recursive"),
        ("ls -r=x", "invalid boolean value \"x\" for -r: parse error"),
        ("set --ttl", "flag needs an argument: -ttl"),
        ("set --ttl x", "invalid value \"x\" for flag -ttl: parse error"),
        (
            "set --ttl 9223372036854775808",
            "invalid value \"9223372036854775808\" for flag -ttl: value out of range",
        ),
    ] {
        let usage = parsed(line).expect_err(line);
        assert_eq!((usage.errors, usage.code), (format!("{reason}\n"), 1));
    }
}

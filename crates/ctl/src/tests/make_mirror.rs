//! The command `make-mirror`.

use super::run;

#[test]
fn the_help_text_is_that_of_etcdctl_with_four_more_flags() {
    let flags = ["--drain ", "--resync ", "--skip-hidden ", "--v2 "];
    let is_own = |line: &str| flags.iter().any(|flag| line.trim_start().starts_with(flag));
    let (code, output, _) = run(&["make-mirror", "--help"], &[], "");
    let lines = output.split_inclusive('\n');
    let (own, common): (Vec<_>, Vec<_>) = lines.partition(|line| is_own(line));
    let expected = include_str!("help/make_mirror.txt");
    assert_eq!((code, own.len(), common.concat().as_str()), (0, 4, expected));
}

#[test]
fn errors_are_those_of_etcdctl() {
    let both = "`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one";
    for (arguments, text) in [
        (&[][..], "make-mirror takes one destination argument"),
        (&["a", "b"], "make-mirror takes one destination argument"),
        (&["a", "--dest-prefix=b", "--no-dest-prefix"], both),
        (&["a", "--resync", "--rev=2"], "--resync copies all keys: leave out --rev"),
        (&["a", "--skip-hidden"], "--skip-hidden has no effect without --v2"),
        (&["a", "--v2", "--rev=1"], "--rev and --max-txn-ops have no effect with --v2"),
    ] {
        let expected = (128, String::new(), format!("Error: {text}\n"));
        assert_eq!(run(&[&["make-mirror"], arguments].concat(), &[], ""), expected);
    }
}

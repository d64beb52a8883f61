//! The command `make-mirror`.

use super::run;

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

//! Stored contexts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use super::run;

/// Runs a command with the contexts of a directory, and returns exit code, output and errors.
fn run_in(directory: &pintle_testkit::TempDir, line: &str) -> (u8, String, String) {
    let directory = directory.path().display().to_string();
    let words: Vec<_> = line.split(' ').collect();
    let (code, output, errors) = run(&words, &[("XDG_CONFIG_HOME", &directory)], "");
    (code, output.replace(&directory, "DIR"), errors.replace(&directory, "DIR"))
}

#[test]
fn contexts_are_stored_selected_and_deleted() {
    let directory = pintle_testkit::TempDir::new("contexts");
    let run = |line| {
        let (code, output, errors) = run_in(&directory, line);
        assert_eq!((code, errors.as_str()), (0, ""), "{line}");
        output
    };
    let stored = "context prod stored in DIR/pintle/contexts.yml\n";
    assert_eq!(run("context set prod --endpoints=a:1,b:1 --cacert=/ca.crt --hex"), stored);
    assert_eq!(run("context set prod --user=root --hex=true --cacert="), stored);
    run("context set test --endpoints=c:1");
    run("context use prod");
    assert_eq!(run("context list"), "* prod a:1,b:1\n  test c:1\n");
    assert_eq!(run("context show prod"), "endpoints: a:1,b:1\nhex: true\nuser: root\n");

    let path = directory.path().join("pintle/contexts.yml");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    run("context delete prod");
    assert_eq!(run("context list"), "  test c:1\n");
}

#[test]
fn passwords_are_not_stored() {
    let directory = pintle_testkit::TempDir::new("contexts");
    let (code, _, errors) =
        run_in(&directory, "context set a --user=root:secret --password=secret");
    assert!(code == 0 && errors.contains("passwords and tokens are not stored"), "{errors}");
    let text = fs::read_to_string(directory.path().join("pintle/contexts.yml")).unwrap();
    assert!(text.contains("user: root\n") && !text.contains("secret"), "{text}");
}

#[test]
fn files_of_people_are_read_and_errors_name_them() {
    let directory = pintle_testkit::TempDir::new("contexts");
    let path = directory.path().join("pintle/contexts.yml");
    fs::create_dir(path.parent().unwrap()).unwrap();
    for (text, line, code, expected) in [
        (
            "\u{feff}# ours\r\ncontexts:\r\n\tprod:\t# the big one\r\n\t\twrite-out: nope\r\n",
            "--context=prod get a",
            4,
            "unsupported output format (context prod in DIR/pintle/contexts.yml)",
        ),
        (
            "contexts: {prod: {dial-timeout: 5}}",
            "--context prod get a",
            128,
            "context prod in DIR/pintle/contexts.yml: dial-timeout: time: missing unit in duration \
             \"5\"",
        ),
        (
            "contexts: {prod: {endpoints: [a, b]}}",
            "--context prd get a",
            128,
            "no context prd in DIR/pintle/contexts.yml, which has prod\nDid you mean prod?",
        ),
        (
            "contexts: {prod: {endpoint: a}}",
            "context list",
            1,
            "the contexts in DIR/pintle/contexts.yml: context prod has the unknown setting endpoint\
             \nDid you mean endpoints?",
        ),
        // With --endpoints, the current context is not used.
        ("current: gone", "get a -w nope", 4, "unsupported output format"),
    ] {
        fs::write(&path, text).unwrap();
        let expected = (code, String::new(), format!("Error: {expected}\n"));
        assert_eq!(run_in(&directory, line), expected, "{text}");
    }
}

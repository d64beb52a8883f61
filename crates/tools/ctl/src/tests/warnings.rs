//! Doubtful input that is accepted. A command that accepts it waits for the server in vain.

use super::run;

/// Returns the warnings of a command; `None` if it refuses its input.
fn warnings(line: &str, input: &'static str) -> Option<String> {
    let words: Vec<_> = line.split(' ').chain(["--command-timeout=5ms"]).collect();
    let (_, _, errors) = run(&words, &[], input);
    let warnings = errors.lines().filter(|line| line.starts_with("Warning: "));
    errors.contains("deadline exceeded").then(|| warnings.collect())
}

fn v2_errors(line: &str, context: &str) -> String {
    let words: Vec<_> =
        ["--no-sync", "--total-timeout=5ms"].into_iter().chain(line.split(' ')).collect();
    run(&words, &[("ETCDCTL_API", "2"), ("ETCDCTL_CONTEXT", context)], "").2
}

#[test]
fn a_comment_after_an_unquoted_value_causes_a_warning() {
    let warning = warnings("txn", "\nput note issue # 24 is open\n\n\n").unwrap();
    assert!(warning.contains("line 2: the text from # on"), "{warning}");
    assert_eq!(warnings("txn", "\nput k 'k' # c\nput k 'a # b'\nput k #\n\n\n").unwrap(), "");
}

#[test]
fn only_a_lone_semicolon_may_follow_a_quote() {
    let input = "mod(\"k\") > \"0\";\nc(\"k\") > \"0\" ; # c\n\nput k \"v\";\nput k 'v' ;\n\n\n";
    assert_eq!(warnings("txn", input).unwrap(), "");
    for input in [
        "mod(\"k\") > \"0\"; mod(\"l\") > \"0\"\n\n\n\n",
        "\nput k 'v'; put l 'v'\n\n\n",
        "\nget 'a'; z\n\n\n",
        "\nput k 'v';;\n\n\n",
        "\nput k v ;\n\n\n",
    ] {
        assert_eq!(warnings("txn", input), None, "{input}");
    }
}

#[test]
fn an_empty_password_causes_a_warning_or_is_refused() {
    let expected = "the password of u is empty";
    for line in ["user add u:", "user add u: --new-user-password="] {
        assert!(warnings(line, "").unwrap().contains(expected), "{line}");
    }
    assert!(v2_errors("user add u:", "").contains(expected));
    for line in ["user add u:p", "user add u --no-password"] {
        assert_eq!(warnings(line, "").unwrap(), "", "{line}");
    }
    for line in ["user add u --new-user-password=", "user passwd u"] {
        assert_eq!(warnings(&format!("{line} --interactive=false"), "\n"), None, "{line}");
    }
}

#[test]
fn commands_of_the_v2_api_warn_of_a_context() {
    assert!(v2_errors("set k v", "st").starts_with("Warning: context st is ignored"));
    assert!(!v2_errors("set k v", "").contains("Warning"));
}

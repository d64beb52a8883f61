//! Commands stop reading standard input when it cannot fit into a request.

use std::io::Cursor;

use tokio::io::{AsyncReadExt as _, BufReader, repeat};

use super::run_as;

const LIMIT: (&str, &str) = ("ETCDCTL_MAX_REQUEST_BYTES", "1000");

fn errors_of(words: &[&str], variables: &[(&str, &str)], input: String) -> String {
    let words = [words, &["--command-timeout=5ms"]].concat();
    run_as(false, &words, variables, Cursor::new(input)).2
}

#[test]
fn an_endless_input_is_refused() {
    for (words, api, expected) in [
        (&["put", "k"][..], "3", "standard input is too large for a request of 2097152 bytes"),
        (&["txn"], "3", "line 1: the line is too large"),
        (&["user", "add", "u", "--interactive=false"], "3", "line 1: the line is too large"),
        (&["--no-sync", "set", "k"], "2", "more than the 10485760 bytes"),
    ] {
        // It has an end, so that a command without a limit fails the test, and not the machine.
        let input = BufReader::new(repeat(b'x').take(64 << 20));
        let (code, _, errors) = run_as(false, words, &[("ETCDCTL_API", api)], input);
        assert!(code == 1 && errors.contains(expected), "{words:?}: {errors:.200}");
    }
}

#[test]
fn a_transaction_ends_at_the_line_that_exceeds_the_limit() {
    let value = "x".repeat(400);
    let input = format!("val(\"k\") = \"{value}\"\n\nput k {value}\n\nput k {value}\nunread");
    let errors = errors_of(&["txn"], &[LIMIT], input);
    assert!(errors.contains("line 5: the transaction is too large"), "{errors}");
}

#[test]
fn all_that_fits_into_a_request_is_sent() {
    let raised = ("ETCDCTL_MAX_REQUEST_BYTES", "4000000");
    let escaped = format!("\nput k \"{}\" # comment\n\n\n", r"\u0000".repeat(980));
    for (words, limit, input) in
        [(&["put", "k"][..], raised, "x".repeat(3_999_990)), (&["txn"], LIMIT, escaped)]
    {
        let errors = errors_of(words, &[limit], input);
        assert!(errors.contains("deadline exceeded"), "{words:?}: {errors}");
    }
}

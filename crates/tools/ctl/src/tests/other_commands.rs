//! The commands about leases, members, endpoints, users, locks and elections.

use super::run;

/// Each line has the arguments, the exit code and standard error of etcdctl 3.7.1.
const ERRORS: &[(&[&str], u8, &str)] = &[
    (&["lease", "grant"], 128, "lease grant command needs TTL argument"),
    (&["lease", "grant", "x"], 128, "bad TTL (strconv.ParseInt: parsing \"x\": invalid syntax)"),
    (&["lease", "revoke"], 128, "lease revoke command needs 1 argument"),
    (
        &["lease", "revoke", "xyz", "-w", "nope"],
        128,
        "bad lease ID arg (strconv.ParseInt: parsing \"xyz\": invalid syntax), expecting ID in Hex",
    ),
    (&["lease", "revoke", "1", "-w", "nope"], 4, "unsupported output format"),
    (&["lease", "timetolive"], 128, "lease timetolive command needs lease ID as argument"),
    (&["lease", "timetolive", "xyz", "-w", "nope"], 4, "unsupported output format"),
    (
        &["lease", "timetolive", "zz"],
        128,
        "bad lease ID arg (strconv.ParseInt: parsing \"zz\": invalid syntax), expecting ID in Hex",
    ),
    (&["lease", "keep-alive"], 128, "lease keep-alive command needs lease ID as argument"),
    (&["member", "add"], 128, "member name not provided"),
    (&["member", "add", "a", "b"], 128, "too many arguments"),
    (
        &["member", "add", "a", "http://a:1", "HTTP://b"],
        128,
        "too many arguments, did you mean --peer-urls=http://a:1, did you mean \
         --peer-urls=HTTP://b",
    ),
    (&["member", "add", "a"], 128, "member peer urls not provided"),
    (
        &["member", "add", "a", "--peer-urls=junk"],
        1,
        "URL scheme must be http, https, unix, or unixs: junk",
    ),
    (&["member", "remove"], 128, "member ID is not provided"),
    (
        &["member", "remove", "zz"],
        128,
        "bad member ID arg (strconv.ParseUint: parsing \"zz\": invalid syntax), expecting ID in \
         Hex",
    ),
    (&["member", "update", "12"], 128, "member peer urls not provided"),
    (&["member", "promote"], 128, "member ID is not provided"),
    // etcdctl names the wrong value here: that of `get`.
    (&["member", "list", "--consistency", "x"], 4, "unknown consistency flag \"x\""),
    (&["alarm", "list", "x"], 128, "alarm list command accepts no arguments"),
    (&["alarm", "disarm", "x"], 128, "alarm disarm command accepts no arguments"),
    (&["snapshot", "save"], 128, "snapshot save expects one argument <filename>"),
    (&["move-leader"], 128, "move-leader command needs 1 argument"),
    (&["move-leader", "zz"], 128, "strconv.ParseUint: parsing \"zz\": invalid syntax"),
    (&["downgrade", "validate"], 128, "TARGET_VERSION not provided"),
    (&["downgrade", "enable", "a", "b"], 128, "too many arguments"),
    (&["downgrade", "enable", ""], 128, "target version not provided"),
    (&["auth", "enable", "x"], 128, "auth enable command does not accept any arguments"),
    (&["auth", "disable", "x"], 128, "auth disable command does not accept any arguments"),
    (&["auth", "status", "x"], 128, "auth status command does not accept any arguments"),
    (&["user", "add"], 128, "user add command requires user name as its argument"),
    (&["user", "add", ":p"], 128, "empty user name is not allowed"),
    (&["user", "delete"], 128, "user delete command requires user name as its argument"),
    (&["user", "get"], 128, "user get command requires user name as its argument"),
    (&["user", "list", "x"], 128, "user list command requires no arguments"),
    (&["user", "passwd"], 128, "user passwd command requires user name as its argument"),
    (
        &["user", "grant-role", "a"],
        128,
        "user grant command requires user name and role name as its argument",
    ),
    (
        &["user", "revoke-role", "a"],
        128,
        "user revoke-role requires user name and role name as its argument",
    ),
    (&["role", "add"], 128, "role add command requires role name as its argument"),
    (&["role", "delete"], 128, "role delete command requires role name as its argument"),
    (&["role", "get"], 128, "role get command requires role name as its argument"),
    (&["role", "list", "x"], 128, "role list command requires no arguments"),
    (
        &["role", "grant-permission", "r", "read"],
        128,
        "role grant command requires role name, permission type, and key [endkey] as its argument",
    ),
    (&["role", "grant-permission", "r", "bad", "k"], 128, "invalid permission type: bad"),
    (
        &["role", "grant-permission", "r", "write", "a", "b", "--from-key"],
        128,
        "unexpected endkey argument with --from-key flag",
    ),
    (
        &["role", "grant-permission", "r", "write", "a", "b", "--prefix"],
        128,
        "unexpected endkey argument with --prefix flag",
    ),
    (
        &["role", "revoke-permission", "r", "a", "--prefix", "--from-key"],
        128,
        "--from-key and --prefix flags are mutually exclusive",
    ),
    (
        &["role", "revoke-permission", "r", "", "--prefix", "--from-key"],
        128,
        "--from-key and --prefix flags are mutually exclusive",
    ),
    (
        &["role", "revoke-permission", "r"],
        128,
        "role revoke-permission command requires role name and key [endkey] as its argument",
    ),
    (&["lock"], 128, "lock takes a lock name argument and an optional command to execute"),
    (&["elect"], 128, "elect takes one election name argument and an optional proposal argument"),
    (&["elect", "a"], 128, "no proposal argument but -l not set"),
    (&["elect", "a", "b", "-l"], 128, "proposal given but -l is set"),
    (&["check", "perf", "--load", "x"], 4, "unknown load option x"),
    (&["check", "datascale", "--load", "XL"], 4, "unknown load option XL"),
];

#[test]
fn errors_are_those_of_etcdctl() {
    for (words, code, text) in ERRORS {
        let expected = (*code, String::new(), format!("Error: {text}\n"));
        assert_eq!(run(words, &[], ""), expected, "{words:?}");
    }
}

#[test]
fn runs_the_commands_of_etcdutl_that_etcdctl_had_up_to_3_5() {
    let missing = "stat /none: no such file or directory";
    for (words, name, error) in [
        (&["snapshot", "status", "/none", "-w", "table"][..], "snapshot status", missing),
        (
            &["--data-dir", "/none/a", "snapshot", "restore", "/none", "--name=a"],
            "snapshot restore",
            "couldn't find local name \"a\" in the initial cluster configuration",
        ),
        (
            &["defrag", "--data-dir=/none"],
            "defrag",
            "Failed to defragment etcd data[/none] (stat /none/member/snap/db: no such file or \
             directory)",
        ),
    ] {
        let errors = format!("Deprecated: Use `etcdutl {name}` instead.\n\nError: {error}\n");
        assert_eq!(run(words, &[("ETCDCTL_API", "3")], ""), (1, String::new(), errors));
    }
}

#[test]
fn new_passwords_are_read_twice() {
    let empty = "empty password; enter one, or create a user who logs in only by certificate with \
                 `user add NAME --no-password`";
    let (code, _, errors) = run(&["user", "add", "u", "--interactive=false"], &[], "\n");
    assert!(code == 128 && errors.contains(empty), "{errors}");
    for (input, problem) in [("\n", empty), ("a\nb\n", "given passwords are different")] {
        let (code, output, errors) = run(&["user", "add", "u"], &[], input);
        assert_eq!((code, errors), (128, format!("Error: {problem}\n")));
        assert!(output.starts_with("Password of u: \n"), "{output}");
    }
}

//! Commands that run for events.

use super::{Shell, wait_for};

/// The longest text that fits into `ETCD_WATCH_VALUE`.
const LONGEST: usize = 128 * 1024 - "ETCD_WATCH_VALUE=\0".len();

#[test]
fn a_command_gets_the_revision_and_the_value_of_each_event() {
    let shell = Shell::new();
    // The variable has two quotes more.
    for size in [1, LONGEST - 2, LONGEST - 1] {
        shell.write_input("x".repeat(size));
        shell.ok("ctl put k <input");
    }
    shell.ok("ctl del k");
    let watch = shell.start(
        "export ETCD_WATCH_VALUE=inherited
        ctl watch k --rev=2 -- sh -c 'echo ran $ETCD_WATCH_REVISION ${#ETCD_WATCH_VALUE} $(wc -c)'",
    );
    for run in ["2 3 0", &format!("3 {LONGEST} 0"), &format!("4 0 {}", LONGEST - 1), "5 2 0"] {
        wait_for(&watch, &format!("ran {run}\n"));
    }
    wait_for(&watch, "ETCD_WATCH_VALUE is not set");
}

#[test]
fn v2_keys_in_latin_1_work_and_such_user_names_are_refused() {
    let shell = Shell::new();
    let one = r#""$(printf 'm\374ller')""#;
    shell.ok(&format!("ctl2 set {one} 1"));
    let other = shell.run(r#"ctl2 set "$(printf 'm\366ller')" 2"#);
    assert!(other.stderr.contains(r#"would overwrite "m\xfcller""#), "{other:?}");
    assert_eq!(shell.ok(&format!("ctl2 get {one}")), "1\n");
    for command in ["ctl2 user remove", "ctl2 role add", "ctl role add"] {
        let output = shell.run(&format!("{command} {one}"));
        assert!(output.code != 0 && output.stderr.contains("is not UTF-8"), "{output:?}");
    }
}

#[test]
fn exec_watch_passes_values_that_fit_into_no_variable() {
    let shell = Shell::new();
    shell.ok("ctl2 set other v");
    for value in [&"x".repeat(140_000), "a\0b", "small"] {
        shell.write_input(value);
        shell.ok("ctl2 set k <input");
    }
    let watch = shell.start(
        "ctl2 exec-watch --after-index=1 k -- sh -c 'echo ${ETCD_WATCH_VALUE-unset} $(wc -c)'",
    );
    for run in ["unset 140000\n", "unset 3\n", "small 0\n"] {
        wait_for(&watch, run);
    }
}

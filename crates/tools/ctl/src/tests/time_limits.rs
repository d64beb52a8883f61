//! `--command-timeout` with a server that never answers.

use super::run;

const COMMANDS: &str = "get k, get k --stream, put k v, del k, txn, compaction 1, lease grant 5, \
    lease revoke 5, lease list, lease timetolive 5, lease keep-alive --once 5, lock l, elect e v, \
    user add u:p, user delete u, user get u, user list, user grant-role u r, user revoke-role u r, \
    user passwd u --interactive=false, role add r, role delete r, role get r, role list, \
    role grant-permission r read k, role revoke-permission r k, auth enable, auth disable, \
    auth status, member list, member remove 1, member promote 1, alarm list, alarm disarm, defrag, \
    endpoint health, endpoint status, endpoint hashkv, move-leader 1, downgrade cancel, check perf";

#[test]
fn commands_fail_after_the_given_time() {
    for command in COMMANDS.split(", ") {
        let words: Vec<_> = command.split(' ').collect();
        let input = if command == "txn" { "\nput k v\n\n\n" } else { "secret\n" };
        let by_flag = run(&[&words[..], &["--command-timeout=5ms"]].concat(), &[], input);
        let by_variable = run(&words, &[("ETCDCTL_COMMAND_TIMEOUT", "5ms")], input);
        for (code, _, errors) in [by_flag, by_variable] {
            assert!(code != 0 && errors.contains("deadline exceeded"), "{command}: {errors}");
        }
    }
}

#[test]
fn silence_is_not_the_end_of_a_lease() {
    let (code, output, errors) = run(&["lease", "keep-alive", "5", "--dial-timeout=5ms"], &[], "");
    assert_eq!((code, output.as_str()), (2, ""));
    assert!(errors.contains("Error: lease 0000000000000005 was not renewed"), "{errors}");
}

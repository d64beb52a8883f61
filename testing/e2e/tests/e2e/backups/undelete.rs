//! `ctl undelete`, from a cluster and from a backup.

use pintle_e2e::{CommandOutput, Member};
use pintle_proto::etcdserverpb::PutRequest;

use super::{Backup, assert_fails, read_keys, wait_for};

/// Runs `ctl` with arguments that are separated by spaces.
fn ctl(backup: &Backup, member: &Member, arguments: &str) -> CommandOutput {
    let endpoint = member.endpoint();
    let start = [&["ctl", "--endpoints", &endpoint][..], &crate::timing::ETCDCTL_TIMEOUTS].concat();
    backup.run(&start.into_iter().chain(arguments.split(' ')).collect::<Vec<_>>())
}

fn ctl_ok(backup: &Backup, member: &Member, arguments: &str) -> String {
    let output = ctl(backup, member, arguments);
    assert_eq!(output.code, 0, "{arguments}: {output:?}");
    output.stdout
}

fn names(member: &Member) -> String {
    let keys = read_keys(member).1;
    keys.iter().map(|kv| String::from_utf8_lossy(&kv.key)).collect::<Vec<_>>().join(" ")
}

#[test]
fn only_the_keys_of_one_deletion_come_back_unless_all_are_asked_for() {
    for is_from_backup in [false, true] {
        let backup = Backup::in_directory();
        let member = backup.start_member(&[]);
        let ctl = |arguments: &str| ctl_ok(&backup, &member, arguments);
        wait_for(&member, "last_revision", 1);
        for command in ["put a/1 v", "put a/2 v", "put a/revoked v", "del a/1 a/3", "del a/revoked"]
        {
            ctl(command);
        }
        wait_for(&member, "last_revision", 6);
        let source = format!(" --from-backup={}", backup.url);
        let source = if is_from_backup { source.as_str() } else { "" };
        let undelete = format!("undelete --prefix a/ --rev=4{source}");
        assert_eq!(
            ctl(&format!("{undelete} --dry-run")),
            "would restore 2 keys; skipped 0 that exist and 0 whose lease has ended\n  \"a/1\"\n  \
             \"a/2\"\n1 keys were deleted later; --all restores them too\n  \"a/revoked\"\n"
        );
        assert_eq!(names(&member), "");
        ctl(&undelete);
        assert_eq!(names(&member), "a/1 a/2");
        ctl(&format!("{undelete} --all"));
        assert_eq!(names(&member), "a/1 a/2 a/revoked");
        // No deletion follows this revision, so it stands for all that existed then.
        ctl("del --prefix a/");
        ctl(&format!("undelete --prefix a/ --rev=3{source}"));
        assert_eq!(names(&member), "a/1 a/2");
    }
}

#[test]
fn keys_come_back_as_they_were_at_a_time() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    wait_for(&member, "last_revision", 1);
    ctl_ok(&backup, &member, "put a old");
    wait_for(&member, "last_revision", 2);
    let listed = backup.json("list", &[]);
    let time = listed["ranges"][0]["end"]["time"].as_str().unwrap();
    member.stop().unwrap();
    member.restart(&backup.pintle).unwrap();
    ctl_ok(&backup, &member, "put a new");
    ctl_ok(&backup, &member, "del a");
    let undelete = format!("undelete a --to-time={time}");
    assert_fails(&ctl(&backup, &member, &undelete), "needs --from-backup");
    let export = format!("export --prefix=a --to-time= --from-backup={}", backup.url);
    assert_fails(&ctl(&backup, &member, &export), "--to-time is empty");
    ctl_ok(&backup, &member, &format!("{undelete} --from-backup={}", backup.url));
    assert_eq!(ctl_ok(&backup, &member, "get a"), "a\nold\n");
}

#[test]
fn a_key_that_the_server_refuses_is_named_and_the_others_come_back() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&["--max-request-bytes=5000"]);
    // It fits into a put, but not into a transaction that has the key twice.
    let large = format!("k/b{}", "b".repeat(3000));
    for key in ["k/a", &large, "k/c"] {
        ctl_ok(&backup, &member, &format!("put {key} v"));
    }
    ctl_ok(&backup, &member, "del --prefix k/");
    let output = ctl(&backup, &member, "undelete --prefix k/ --rev=4");
    assert_fails(&output, &format!("cannot restore \"{large}\": etcdserver: request is too large"));
    assert_eq!(names(&member), "k/a k/c");
}

#[test]
fn a_namespace_comes_back_as_it_was_before_kubernetes_marked_it() {
    let backup = Backup::in_directory();
    let mut member = backup.start_member(&[]);
    // The oldest base cannot be read.
    wait_for(&member, "last_revision", 1);
    member.stop().unwrap();
    let mut find = std::process::Command::new("find");
    find.arg(backup.dir.join("target")).args(["-name", "part-0", "-delete"]);
    assert!(find.status().unwrap().success());
    member.restart(&backup.pintle).unwrap();
    let run = |arguments: &str| ctl(&backup, &member, arguments);
    let ok = |arguments: &str| ctl_ok(&backup, &member, arguments);
    let whole = r#"{"apiVersion":"v1","kind":"Any","metadata":{}}"#;
    let marked = whole.replace("{}", r#"{"deletionTimestamp":"2026-01-01T00:00:00Z"}"#);
    let undelete = "undelete --kubernetes-namespace=shop";
    wait_for(&member, "last_revision", 1);
    for path in ["namespaces/shop", "health", "events/shop/a", "secrets/a/shop", "secrets/shop/a"] {
        ok(&format!("put /registry/{path} {whole}"));
    }
    assert_fails(&run(&format!("{undelete} --rev=6")), "the one that still exists");
    ok(&format!("put /registry/namespaces/shop {marked}"));
    assert_fails(&run(undelete), "still deleting this namespace");
    ok("del --prefix /registry/");
    assert_fails(&run("undelete /registry/namespaces/shop --rev=7"), "has a deletionTimestamp");
    assert_fails(&run(&format!("{undelete} --rev=7")), "name an earlier moment");
    assert_eq!(
        ok(&format!("{undelete} --dry-run")),
        "would restore 2 objects of the namespace shop at revision 6\n  namespaces: shop\n  \
         secrets: a\nleft out 1 that are outdated, or that controllers create anew\n  events: 1\n"
    );
    assert_eq!(names(&member), "");

    ok("put /registry/secrets/shop/a new");
    ok("compaction 9");
    assert_fails(&run(undelete), "--from-backup");
    wait_for(&member, "last_revision", 9);
    for expected in ["restored 1 objects", "restored 0 objects"] {
        let output = run(&format!("{undelete} --from-backup={}", backup.url));
        assert!(output.code == 0 && output.stdout.starts_with(expected), "{output:?}");
        assert!(output.stderr.contains("revision 6. 1 older bases were not read"), "{output:?}");
        assert_eq!(ok("get --prefix / --print-value-only"), format!("{whole}\nnew\n"));
    }
}

#[test]
fn many_keys_come_back_in_transactions_of_128() {
    let backup = Backup::in_directory();
    let member = backup.start_member(&["--unsafe-no-fsync"]);
    let client = pintle_e2e::Client::connect(&member).unwrap();
    for number in 0..512 {
        let (key, value) = (format!("a/{number:03}").into(), vec![b'v'; 100].into());
        client.call(&PutRequest { key, value, ..PutRequest::default() }).unwrap();
    }
    let listed = ctl_ok(&backup, &member, "get --prefix a/");
    ctl_ok(&backup, &member, "del --prefix a/");
    ctl_ok(&backup, &member, "undelete --prefix a/ --rev=513");
    assert_eq!(read_keys(&member).0, 514 + 4);
    assert!(ctl_ok(&backup, &member, "get --prefix a/ --stream") == listed);
}

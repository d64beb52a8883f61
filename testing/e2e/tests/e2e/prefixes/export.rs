//! `export` and `import`.

use std::process::Command;

use pintle_e2e::{Member, Server, TempDir};

use super::{assert_fails, ok, quota_flag, run};
use crate::backups::{Backup, QUICK_UPLOADS, wait_for};

fn lines(count: usize) -> String {
    (0..count).map(|at| format!("{{\"key\":\"a/{at:04}\",\"value\":\"{at}\"}}\n")).collect()
}

/// Returns the lines of the keys in an export.
fn keys(export: &str) -> &str {
    export.split_once('\n').unwrap().1.strip_suffix("{\"end\":true}\n").unwrap()
}

#[test]
#[ignore = "needs etcd"]
fn keys_move_between_pintle_and_etcd_unchanged() {
    let ((pintle, etcd), dir) = (Server::pintle_and_etcd(), TempDir::new("export"));
    let pintle = Member::start(&pintle, &dir.join("pintle"), &[]).unwrap();
    let etcd = Member::start(&etcd, &dir.join("etcd"), &["--max-txn-ops=50"]).unwrap();
    let file = lines(700) + "{\"key_base64\":\"YS//\",\"value_base64\":\"AP8=\"}\n";
    assert!(run(&etcd, "import -", &file).stdout.starts_with("Created 701 keys"));
    let export = ok(&etcd, "export --prefix a/");
    assert_eq!(keys(&export), file);
    assert_eq!(run(&pintle, "import - --dest-prefix=b/c/", &export).code, 0);
    assert_eq!(ok(&pintle, "get b/c/0699"), "b/c/0699\n699\n");
    let mut etcdctl = Command::new(pintle_e2e::etcd_binary("etcdctl"));
    etcdctl.env_clear().args([
        "--endpoints",
        &etcd.endpoint(),
        "get",
        "--prefix",
        "a/",
        "-w",
        "json",
    ]);
    let json = pintle_e2e::run(&mut etcdctl, "", dir.path()).unwrap().stdout;
    assert_eq!(run(&pintle, "import -", &json).code, 0);
    assert_eq!(keys(&ok(&pintle, "export --prefix a/")), file);
}

#[test]
fn an_import_checks_first_overwrites_only_on_request_and_can_be_repeated() {
    let dir = TempDir::new("import");
    let flag = quota_flag(&dir, "- { prefix: a/, keys: 200 }");
    let mut member = Member::start(&Server::pintle(), dir.path(), &[&flag]).unwrap();
    assert_fails(run(&member, "import -", &(lines(300) + "oops")), "line 301: ");
    assert_fails(run(&member, "import -", &(lines(300) + &lines(1))), "first occurs in line 1");
    assert_fails(run(&member, "import - --dest-prefix --dry-run", &lines(1)), "needs a prefix");
    assert_fails(run(&member, "import - --prefix=typo", &lines(1)), "none of its 1 keys");
    ok(&member, "put a/0001 mine");
    let keys_only = ok(&member, "get a/0001 --keys-only -w json");
    assert_fails(run(&member, "import - --overwrite", &keys_only), "no key has a value");
    let listed = run(&member, "import - --dry-run", &lines(2)).stdout;
    assert!(
        listed.starts_with("create \"a/0000\"\ndiffers \"a/0001\"\nWould create 1 "),
        "{listed}"
    );
    assert_eq!(ok(&member, "get --prefix a/"), "a/0001\nmine\n");

    assert_fails(run(&member, "import -", &lines(300)), "quota of prefix");
    member.kill().unwrap();
    quota_flag(&dir, "");
    member.restart(&Server::pintle()).unwrap();
    assert_fails(run(&member, "import -", &lines(300)), "1 keys exist with another value");
    assert_eq!(run(&member, "import - --keep-existing", &lines(300)).code, 0);
    let counts = run(&member, "import - --overwrite -w json", &lines(300)).stdout;
    assert!(counts.contains(r#""created":0,"overwritten":1,"unchanged":299"#), "{counts}");
    assert_eq!(keys(&ok(&member, "export --prefix=")), lines(300));
}

#[test]
fn a_key_from_a_backup_returns_only_with_its_lease_unless_that_is_dropped() {
    let (backup, dir) = (Backup::in_directory(), TempDir::new("export"));
    let member =
        Member::start(&Server::pintle(), dir.path(), &[&backup.flag(), QUICK_UPLOADS]).unwrap();
    wait_for(&member, "last_revision", 1);
    let granted = ok(&member, "lease grant 600");
    let lease = granted.split(' ').nth(1).unwrap();
    ok(&member, &format!("put a v --lease={lease}"));
    ok(&member, "del a");
    wait_for(&member, "last_revision", 3);
    let source = backup.flag().replace("--backup-url", "--from-backup");
    let export = ok(&member, &format!("export --prefix a --rev=2 {source}"));
    assert_eq!(export, ok(&member, "export --prefix a --rev=2"));
    let import = |flags| run(&member, &format!("import -{flags}"), &export).stdout;
    assert!(import("").contains("1 because of their lease"));
    assert!(import(" --leases=keep").starts_with("Created 1 "));
    ok(&member, &format!("lease revoke {lease}"));
    assert!(import(" --leases=keep").contains("1 because of their lease"));
    assert!(import(" --leases=drop").starts_with("Created 1 "));
}

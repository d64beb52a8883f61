use pintle_testkit::TempDir;

use super::*;
use crate::command::{output_of, run_command};

/// Runs a script, and commits its changes.
fn commit(root: &Path, script: &str) {
    let identity = "-c user.name=test -c user.email=test@example.com";
    let script = format!("{script} && git add . && git {identity} commit -qm change");
    run_command(Command::new("sh").args(["-c", &script]).current_dir(root)).unwrap();
}

fn repository() -> TempDir {
    let dir = TempDir::new("qualify");
    pintle_testkit::in_path("git");
    let files = "mkdir testing docs && echo target >.gitignore && touch testing/a testing/b";
    commit(dir.path(), &format!("git init -q && {files}"));
    dir
}

fn rows(root: &Path) -> Vec<Row> {
    read_report(root).unwrap().unwrap().rows
}

#[test]
#[ignore = "needs git"]
fn a_fresh_clone_continues_and_its_report_hides_nothing() {
    let (first, clone) = (repository(), TempDir::new("qualify-clone"));
    let checks = "install: testing/a\ninstall -D /dev/null $PINTLE_BIN\n\n\
                  early: testing/a\n! test -e README.md || exit 1\n\
                  echo '2 skipped, missing: IPv6:'; echo 'summary: x | y'\n\n\
                  ci: .\ntest -e $PINTLE_BIN";
    let run = |dir: &TempDir, names| Qualification::new(dir.path(), checks)?.run(names);
    let early = ["early".to_owned()];
    assert!(run(&first, &early).unwrap_err().to_string().ends_with("have not passed: ci"));
    commit(first.path(), "true");
    commit(clone.path(), &format!("git clone -q {:?} . && touch README.md", first.path()));
    run(&clone, &[]).unwrap();
    let remarks = Vec::from_iter(rows(clone.path()).into_iter().map(|row| row.remarks));
    assert_eq!(remarks, ["", "2 skipped without IPv6; x / y", ""]);
}

#[test]
#[ignore = "needs git"]
fn a_pass_ends_with_a_change_of_the_shipped_sources_or_of_its_definition() {
    let dir = repository();
    let checks = "install: .gitignore\ntrue\n\na: testing/a*\ntrue\n\nci: .\ntrue";
    let open = |checks| Qualification::new(dir.path(), checks).unwrap().report.open_checks();
    for (change, expected) in [
        ("touch README.md", "ci"),
        ("echo x >testing/b", "ci"),
        ("mkdir -p crates/a/src crates/a/tests && touch crates/a/src/tests.rs", "ci"),
        ("touch crates/a/tests/it.rs crates/a/README.md", "ci"),
        ("touch testing/another", "a ci"),
        ("touch crates/a/src/requests.rs", "install a ci"),
        ("chmod +x crates/a/src/requests.rs", "install a ci"),
        ("mkdir packaging && touch packaging/unit", "install a ci"),
    ] {
        Qualification::new(dir.path(), checks).unwrap().run(&[]).unwrap();
        commit(dir.path(), change);
        assert_eq!(open(checks).join(" "), expected, "{change}");
    }
    Qualification::new(dir.path(), checks).unwrap().run(&[]).unwrap();
    commit(dir.path(), "true");
    assert_eq!(open(checks), [""; 0], "the report itself changes nothing");
    assert_eq!(open("install: .gitignore\ntrue\n\na: testing/a*\nfalse"), ["a"]);
}

#[test]
#[ignore = "needs git"]
fn a_failed_check_waits_until_its_log_is_deleted_but_the_installation_does_not() {
    let dir = repository();
    let checks = "install: testing/a\ntest -e online.md\n\nci: .\necho in $PWD; test -e lucky.md";
    let passes = || Qualification::new(dir.path(), checks).unwrap().run(&[]).is_ok();
    for change in ["touch online.md", "touch lucky.md", "mkdir crates && touch crates/other.rs"] {
        assert!(!passes(), "before {change}");
        commit(dir.path(), change);
    }
    assert!(!passes());
    assert_eq!(rows(dir.path())[1].result, FAILED);
    let log = dir.join("testing/qualification/ci.log.gz");
    assert!(output_of(Command::new("zcat").arg(&log)).unwrap().contains("\nin .\n"));
    commit(dir.path(), "rm testing/qualification/ci.log.gz");
    assert!(passes());
}

#[test]
#[ignore = "needs git"]
fn the_loss_of_its_log_gives_a_failed_check_no_second_run() {
    let dir = repository();
    let checks = "install: testing/a\ntrue\n\nlong: testing/b\ntest -e lucky.md";
    let passes = || Qualification::new(dir.path(), checks).unwrap().run(&[]).is_ok();
    for change in ["touch lucky.md && rm -r testing/qualification", "echo fix >testing/b"] {
        assert!(!passes(), "before {change}");
        commit(dir.path(), change);
    }
    assert!(passes());
    commit(dir.path(), "mkdir -p testing/qualification && touch testing/qualification/long.log.gz");
    assert!(!passes(), "a pass does not hide the failure in another clone");
    let report = read_report(dir.path()).unwrap().unwrap();
    assert_eq!(report.open_checks(), ["long"]);
}

#[test]
#[ignore = "needs git"]
fn each_state_of_the_files_of_a_check_has_its_own_hash() {
    let (dir, file) = (repository(), "testing/e2e/tests/e2e/a.md");
    commit(dir.path(), &format!("mkdir -p testing/e2e/tests/e2e && touch {file}"));
    let hash = || sources::of_check(dir.path(), "", file).unwrap();
    let first = hash();
    fs::write(dir.join(file), "changed").unwrap();
    let uncommitted = hash();
    commit(dir.path(), "true");
    assert!(first != uncommitted && first != hash() && uncommitted != hash());
}

#[test]
#[ignore = "needs git"]
fn a_later_run_in_the_same_work_tree_installs_lost_tools_again() {
    let dir = repository();
    let checks = "install: testing/a\ninstall -D /dev/null $PINTLE_BIN; touch target/tool\n\n\
                  early: testing/a\nrm target/tool\n\nlate: testing/a\ntest -e target/tool";
    let run = |names| Qualification::new(dir.path(), checks)?.run(names);
    let early = ["early".to_owned()];
    assert!(run(&early).is_err());
    run(&[]).unwrap();
}

#[test]
#[ignore = "needs git"]
fn a_check_does_not_pass_without_tests_out_of_time_or_with_changed_sources() {
    for (script, time_limit, result) in [
        ("echo cargo test: ok. 0 passed", TIME_LIMIT, "FAILED: no test ran"),
        ("sleep 1000", Duration::ZERO, "FAILED: out of time"),
        ("touch new.rs", TIME_LIMIT, "the sources have changed"),
        ("touch kept.txt; false", TIME_LIMIT, "FAILED"),
    ] {
        let (dir, check) = (repository(), format!("install: testing/a\n{script}"));
        let qualification = Qualification::new(dir.path(), &check).unwrap();
        assert!(Qualification::new(dir.path(), &check).is_err());
        assert!(Qualification { time_limit, ..qualification }.run(&[]).is_err());
        assert_eq!(rows(dir.path())[0].result, result);
    }
}

#[test]
#[ignore = "needs git"]
fn the_checks_and_the_report_of_this_repository_can_be_read() {
    let (root, checks) = (crate::repository_root().unwrap(), Check::parse_all(CHECKS));
    assert!(checks.iter().any(|check| check.name == "soak"));
    for Check { patterns, script, .. } in checks {
        run_command(Command::new("bash").args(["-nc", script])).unwrap();
        let mut list = Command::new("git");
        list.args(["ls-files", "--error-unmatch", "--"]).args(patterns.split(' '));
        output_of(list.current_dir(&root)).unwrap();
    }
    assert!(read_report(&root).unwrap().is_some());
}

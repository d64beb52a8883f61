//! The decisions about a host. `testing/e2e/ansible` runs their scripts.

use super::*;

const RECORD: &str = ".deployed/etcd.conf.yml";
const SETTINGS: &str = "name: a\nmax-wals: 1\ninitial-advertise-peer-urls: https://10.0.0.1:2380\n";

fn set(files: &mut Files, path: &str, text: &str) {
    files.insert(path.to_owned(), text.into());
}

/// Returns a running host that matches its folder.
fn deployed() -> (Wanted, Survey) {
    let mut files = Files::new();
    for (path, text) in
        [(CONFIG, SETTINGS), (BACKUP_KEYS, "k2\nk1\n"), (CHANGES, "c1\n"), (REVOCATION_LIST, "1")]
    {
        set(&mut files, path, text);
    }
    let wanted = Wanted { files: files.clone(), ..Wanted::default() };
    set(&mut files, RECORD, SETTINGS);
    let sums = [CHANGES, REVOCATION_LIST].map(|it| format!("{}  {it}\n", sha256(&files[it])));
    set(&mut files, CHECKSUMS, &sums.concat());
    (wanted, Survey { files, process: 7, has_data: true, ..Survey::default() })
}

/// Returns the changes or the refusal after an edit of both sides.
fn after(edit: impl FnOnce(&mut Wanted, &mut Survey)) -> String {
    let (mut wanted, mut survey) = deployed();
    edit(&mut wanted, &mut survey);
    plan(&wanted, &survey).map_or_else(|refusal| refusal.text, |plan| plan.changes.join("; "))
}

#[test]
fn a_member_restarts_only_for_a_setting_that_it_reads_or_for_a_new_program() {
    let append = |line| after(|it, _| set(&mut it.files, CONFIG, &format!("{SETTINGS}{line}")));
    assert_eq!(append(""), "");
    assert_eq!(append("# a comment"), "etcd.conf.yml");
    assert_eq!(append("join: https://b:2380"), "etcd.conf.yml: join");
    assert_eq!(append("max-wals: 2"), "etcd.conf.yml: max-wals; restart");
    assert_eq!(after(|it, _| set(&mut it.files, BACKUP_KEYS, "k3\nk2\nk1")), "pki/backup.key");
    assert_eq!(after(|_, host| host.is_replaced = true), "restart");
    assert_eq!(after(|_, host| host.process = 0), "start");
}

#[test]
fn a_restart_stays_due_after_the_file_has_arrived() {
    assert_eq!(after(|_, host| set(&mut host.files, RESTART_DUE, "")), "restart");
}

#[test]
fn a_setting_with_which_the_member_does_not_start_can_be_taken_back() {
    let changes = after(|_, host| {
        for path in [CONFIG, RECORD] {
            set(&mut host.files, path, &format!("{SETTINGS}cors: x"));
        }
        host.process = 0;
    });
    assert_eq!(changes, "etcd.conf.yml: cors; start");
}

#[test]
fn a_newer_list_on_the_host_is_kept_unless_the_printed_steps_explain_it() {
    let refusal = after(|_, host| set(&mut host.files, REVOCATION_LIST, "2"));
    assert!(refusal.ends_with("on the host: pki/revoked.crl"), "{refusal}");
    let changes = after(|wanted, host| {
        set(&mut host.files, REVOCATION_LIST, "2");
        set(&mut host.files, CHANGES, "c2\nc1\n");
        set(&mut wanted.files, CHANGES, "c3\nc2\nc1\n");
    });
    assert_eq!(changes, "pki/changes; pki/revoked.crl");
}

#[test]
fn an_edit_on_the_host_is_kept_also_without_a_record() {
    let edited = SETTINGS.replace("max-wals: 1", "cors: x");
    let refusal = after(|_, host| set(&mut host.files, CONFIG, &edited));
    assert!(refusal.ends_with("on the host: cors, max-wals"), "{refusal}");
    let refusal = after(|_, host| {
        set(&mut host.files, CONFIG, &format!("{edited}join: https://b:2380"));
        host.files.remove(RECORD);
    });
    assert!(refusal.ends_with("on the host: cors"), "{refusal}");
    let refusal = after(|wanted, host| {
        set(&mut wanted.files, "quotas.yml", "1");
        set(&mut host.files, "quotas.yml", "2");
    });
    assert!(refusal.ends_with("on the host: quotas.yml"), "{refusal}");
    let changes = after(|wanted, host| {
        set(&mut host.files, CONFIG, &edited);
        wanted.overwrites = true;
    });
    assert_eq!(changes, "etcd.conf.yml: cors, max-wals; restart");
}

#[test]
fn a_copy_that_has_only_missed_edits_can_give_them_up() {
    let with_variable = |overwrites| {
        after(|wanted, host| {
            set(&mut wanted.files, STATES, "own 1\nfirst 0\n");
            set(&mut host.files, STATES, "other 1\nfirst 0\n");
            wanted.overwrites = overwrites;
        })
    };
    assert!(with_variable(false).contains("is outdated"));
    assert_eq!(with_variable(true), STATES);
    let refusal = after(|wanted, host| {
        set(&mut host.files, STATES, "other 1\n");
        set(&mut host.files, REVOCATION_LIST, "2");
        wanted.overwrites = true;
    });
    assert!(refusal.contains("other certificates or revocations"), "{refusal}");
}

#[test]
fn no_variable_lets_an_outdated_or_foreign_folder_pass() {
    for (path, text, words) in [
        (CHANGES, "c1\nc2\n", "is outdated"),
        (BACKUP_KEYS, "k3\nk2\nk1\n", "newest key"),
        (BACKUP_KEYS, "other\n", "another cluster"),
        (CONFIG, "name: b", "of the host \"b\""),
    ] {
        let refusal = after(|wanted, host| {
            wanted.overwrites = true;
            set(&mut host.files, path, text);
        });
        assert!(refusal.contains(words), "{refusal}");
    }
}

#[test]
fn the_list_waits_for_a_retired_member_and_a_move_for_the_restart() {
    let with_list = |holds_list| {
        after(|wanted, _| {
            set(&mut wanted.files, REVOCATION_LIST, "2");
            wanted.holds_list = holds_list;
        })
    };
    assert_eq!([with_list(true), with_list(false)], ["", REVOCATION_LIST]);
    let (mut wanted, survey) = deployed();
    set(&mut wanted.files, CONFIG, &SETTINGS.replace("10.0.0.1", "10.0.0.5"));
    set(&mut wanted.files, "pki/peer.crt", "new");
    let plan = plan(&wanted, &survey).unwrap();
    assert!(plan.at_once.is_none() && plan.before_restart.unwrap().contains("peer.crt"));
}

//! The expected lines are those of etcd-dump-db.

use std::path::Path;

use pintle_print::kubernetes::document;

use super::{find_db, hash_db, iterate_bucket, list_buckets, print_objects, scan_keys};
use crate::Error;
use crate::fixture::Fixture;

fn lines(print: impl FnOnce(&mut Vec<u8>) -> Result<(), Error>) -> Vec<String> {
    let mut out = Vec::new();
    print(&mut out).expect("the db file is valid");
    let text = String::from_utf8(out).expect("the text is valid UTF-8");
    text.lines().map(str::to_owned).collect()
}

#[test]
fn prints_records_in_reverse_order() {
    let fixture = Fixture::new();
    let (opener, db) = (fixture.opener(), &fixture.snapshot);
    let changes = fixture.disk.changes();
    let names = lines(|out| list_buckets(&opener, db, out));
    assert_eq!((names.len(), names[0].as_str(), names[9].as_str()), (10, "alarm", "meta"));
    let print = |bucket: &str, limit, decode| {
        lines(|out| iterate_bucket(&opener, db, bucket, (limit, decode), out))
    };
    let key = [
        r#"key="\x00\x00\x00\x00\x00\x00\x00\t_\x00\x00\x00\x00\x00\x00\x00\x00", "#,
        r#"value="\n\x02k9\x10\t\x18\t \x01*\x01x""#,
    ];
    assert_eq!(print("key", 1, false), [key.concat()]);
    let changes_of_keys = [
        "rev={Revision:{Main:9 Sub:0} tombstone:false}, value=[key \"k9\" | val \"x\" | created 9 \
         | mod 9 | ver 1]",
        "rev={Revision:{Main:8 Sub:0} tombstone:true}, value=[key \"k5\" | val \"\" | created 0 | \
         mod 0 | ver 0]",
    ];
    assert_eq!(print("key", 2, true), changes_of_keys);
    assert_eq!(print("key", 0, true).len(), 8);
    let lease = "lease ID=51c6a2a3426c8a0c, TTL=1000s, remaining TTL=0s";
    assert_eq!(print("lease", 0, true), [lease]);
    assert_eq!(print("auth", 0, true), [r#"key="authRevision", value=1"#]);
    let meta = print("meta", 0, true);
    assert_eq!(meta[0], r#"key="term", value=2"#);
    assert_eq!(meta[2], r#"key="scheduledCompactRev", value={5 0}"#);
    let current = lines(|out| print_objects(&opener, db, b"k9", document, out));
    assert_eq!(current, ["--- # k9, revision 9", "x"]);
    assert_eq!(lines(|out| print_objects(&opener, db, b"l", document, out)), [""; 0]);
    let error = iterate_bucket(&opener, db, "nope", (0, false), &mut Vec::new());
    assert_eq!(error.expect_err("it does not exist").to_string(), "there is no bucket \"nope\"");
    assert_eq!(fixture.disk.changes(), changes);
}

#[test]
fn scans_pages_of_snapshots_and_data_directories() {
    let fixture = Fixture::new();
    let data_dir = Path::new("/data");
    fixture.restore(data_dir);
    let disk = &fixture.disk;
    for path in [&*fixture.snapshot, data_dir] {
        let db = find_db(disk, path);
        let found = lines(|out| scan_keys(disk, &db, 8, out));
        let of_key = |key: &str| found.iter().filter(|line| line.contains(key)).count();
        // Free pages can have further copies.
        assert!(of_key("key \"k9\"") >= 1 && of_key("tombstone:true") >= 1, "{found:?}");
        assert!(of_key("key \"k1\"") == 0 && found[0].starts_with("pageID="), "{found:?}");
    }
    let hash = hash_db(&fixture.opener(), &fixture.snapshot).expect("the db file is valid");
    assert_eq!(hash, 1_538_824_963);
    let text = fixture.truncated_snapshot(0);
    scan_keys(disk, &text, 0, &mut Vec::new()).expect_err("it is not a db file");
}

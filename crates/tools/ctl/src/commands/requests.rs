//! Tests of the requests that the arguments of commands lead to.

use std::ffi::OsString;

use pintle_cli::program::{Arguments, Request};
use pintle_proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};

use super::{PROGRAM, del, get, put};

fn arguments(words: &[&str]) -> Arguments {
    let words: Vec<OsString> = words.iter().map(OsString::from).collect();
    match PROGRAM.parse(&words) {
        Request::Run(_, arguments) => arguments,
        other => panic!("{words:?}: {other:?}"),
    }
}

#[test]
fn get_reads_a_key_or_a_range() {
    for (words, key, range_end) in [
        (&["get", "a"][..], "a", ""),
        (&["get", "a", "c"], "a", "c"),
        (&["get", "a", "--prefix"], "a", "b"),
        (&["get", "a", "--from-key"], "a", "\0"),
        (&["get", "", "--prefix"], "\0", "\0"),
        (&["get", "", "--from-key"], "\0", "\0"),
        (&["get", "--", "--prefix"], "--prefix", ""),
    ] {
        let request = get::range_request(&arguments(words)).expect("the arguments are valid");
        let expected =
            RangeRequest { key: key.into(), range_end: range_end.into(), ..Default::default() };
        assert_eq!(request, expected, "{words:?}");
    }
}

#[test]
fn get_passes_its_flags_on() {
    let words = "get a --consistency s --limit 2 --rev 3 --sort-by modify --order descend \
                 --keys-only --min-mod-rev 4 --max-mod-rev 5 --min-create-rev 6 --max-create-rev 7";
    let words: Vec<&str> = words.split_whitespace().collect();
    let request = get::range_request(&arguments(&words)).expect("the arguments are valid");
    let expected = RangeRequest {
        key: "a".into(),
        limit: 2,
        revision: 3,
        sort_order: 2,
        sort_target: 3,
        serializable: true,
        keys_only: true,
        min_mod_revision: 4,
        max_mod_revision: 5,
        min_create_revision: 6,
        max_create_revision: 7,
        ..Default::default()
    };
    assert_eq!(request, expected);
    // The order of the keys needs no sorting.
    let request = get::range_request(&arguments(&["get", "a", "--order", "ASCEND"]));
    assert_eq!(request.map(|request| request.sort_order), Ok(0));
}

#[test]
fn put_takes_the_value_from_arguments_or_input() {
    let put = |words: &[&str], input: &str| {
        let request = put::put_request(&arguments(words), input.as_bytes().to_vec());
        request.map_err(|error| error.code)
    };
    let expected = PutRequest { key: "k".into(), value: "v".into(), ..Default::default() };
    assert_eq!(put(&["put", "k", "v"], ""), Ok(expected.clone()));
    assert_eq!(put(&["put", "k", "v", "more"], "x"), Ok(expected.clone()));
    assert_eq!(put(&["put", "k"], "v"), Ok(expected.clone()));
    assert_eq!(put(&["put", "k"], ""), Err(128));
    assert_eq!(
        put(&["put", "k", "", "--lease", "1f", "--prev-kv", "--ignore-lease"], ""),
        Ok(PutRequest {
            value: Default::default(),
            lease: 31,
            prev_kv: true,
            ignore_lease: true,
            ..expected
        })
    );
}

#[test]
fn del_removes_a_key_or_a_range() {
    for (words, key, range_end, prev_kv) in [
        (&["del", "a"][..], "a", "", false),
        (&["del", "a", "c", "--prev-kv"], "a", "c", true),
        (&["del", "a", "--prefix"], "a", "b", false),
        (&["del", "a", "--from-key"], "a", "\0", false),
        (&["del", "", "--prefix"], "\0", "\0", false),
    ] {
        let request = del::delete_request(&arguments(words)).expect("the arguments are valid");
        let expected = DeleteRangeRequest { key: key.into(), range_end: range_end.into(), prev_kv };
        assert_eq!(request, expected, "{words:?}");
    }
}

use std::io::Read;

use pintle_print::{Decode, Format, Style};
use pintle_proto::etcdserverpb::{RangeResponse, ResponseHeader};

use super::*;

type Keys = Result<Vec<(Bytes, Bytes, i64)>, String>;

fn keys(file: impl AsRef<[u8]>) -> Keys {
    keys_as(None, file.as_ref())
}

fn keys_as(encoding: Option<Encoding>, file: impl Read) -> Keys {
    let mut keys = Vec::new();
    read(file, ReadOptions { is_map: false, encoding, max_request_bytes: 1000 }, |_, item| {
        if let Item::Key(put) = item {
            keys.push((put.key, put.value, put.lease));
        }
        Ok(())
    })
    .map(|()| keys)
}

#[test]
fn format_1_keeps_text_and_bytes() {
    let file = r#"{"pintle_export":1,"revision":7,"prefix":""}
{"key":"ä","value":"1\r\n"}
{"key_base64":"/w==","value_base64":"AA==","lease":"ffffffffffffffff"}
{"end":true}
"#;
    let expected: [(Bytes, Bytes, i64); 2] =
        [("ä".into(), "1\r\n".into(), 0), (vec![0xff].into(), "\0".into(), -1)];
    let [one, two] = expected.clone().map(|(key, value, lease)| {
        Line::of_key(&KeyValue { key, value, lease, ..KeyValue::default() })
    });
    assert_eq!(
        [Line::header(b"", 7), one, two, Line::end()].map(|it| it.encode()).concat(),
        file.as_bytes()
    );
    let windows = format!("\u{feff}\n{file}\n").replace('\n', "\r\n");
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for file in [file.trim().as_bytes(), windows.as_bytes(), &utf16] {
        assert_eq!(keys(file).unwrap(), expected);
    }
    for len in 0..file.trim().len() {
        assert!(keys(&file.as_bytes()[..len]).is_err(), "cut at {len}");
    }
}

#[test]
fn the_files_of_etcdctl_and_consul_are_read() {
    let etcdctl =
        r#"{"header":{"cluster_id":3},"kvs":[{"key":"YQ==","version":1,"lease":7}],"count":1}"#;
    assert_eq!(keys(etcdctl).unwrap(), [("a".into(), Bytes::new(), 7)]);
    let reordered = r#"{"kvs":[{"key":"YQ==","lease":7}],"header":{"cluster_id":3}}"#;
    assert_eq!(keys(reordered), keys(etcdctl));
    let consul =
        "[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t}\n]\n";
    assert_eq!(keys(consul).unwrap(), [("a/b".into(), "1".into(), 0)]);
    let by_hand =
        r#"[{"Key":"a","Value":"MQ\n==","note":{"a":[1]},"more":1.5},{"key":"b/","value":null}]"#;
    assert_eq!(
        keys_as(Some(Encoding::Consul), by_hand.as_bytes()).unwrap(),
        [("a".into(), "1".into(), 0), ("b/".into(), "".into(), 0)]
    );
    assert!(
        keys(r#"[{"key":"YQ==","mod_revision":2}]"#).unwrap_err().contains("only keys and values")
    );
    assert!(keys(r#"[{"key":"a","val":"MQ=="}]"#).unwrap_err().contains("unknown field"));
    assert!(keys(r#"[{"key":"a","flags":0,"value":["b"]}]"#).unwrap_err().contains("in quotes"));
    assert!(keys(r#"[{"name":"a","value":"MQ=="}]"#).unwrap_err().contains("no field"));
    assert!(keys(etcdctl.replace("\"count\":1", "\"more\":true")).unwrap_err().contains("--limit"));
    assert_eq!(
        keys(consul.replace("MQ==", "1")).unwrap_err(),
        "line 6: the value is not valid base64"
    );
}

#[test]
fn a_list_that_does_not_show_its_encoding_needs_the_flag() {
    let list = r#"[{"key":"YQ==","value":"Yg=="}]"#;
    let without_header = format!(r#"{{"kvs":{list}}}"#);
    let of_txn = format!(r#"{{"header":{{"revision":3}},"kvs":{list}}}"#);
    for file in [list, &without_header, &of_txn, list.trim_matches(['[', ']'])] {
        assert!(keys(file).unwrap_err().contains("Add --encoding=text"), "{file}");
        for (name, key, value) in
            [("text", "YQ==", "Yg=="), ("consul", "YQ==", "b"), ("base64", "a", "b")]
        {
            let read = keys_as(Encoding::parse(name), file.as_bytes());
            assert_eq!(read.unwrap(), [(key.into(), value.into(), 0)], "{name}: {file}");
        }
    }
    let mixed =
        "[{\"key\":\"a\",\"flags\":0,\"value\":\"\"},\n{\"key\":\"b\",\"value\":\"true\"}\n]";
    assert!(keys(mixed).unwrap_err().starts_with("line 2: the list does not show"));
}

#[test]
fn the_flag_must_not_contradict_the_file() {
    for file in [
        r#"[{"key":"YQ==","flags":0,"value":"true"}]"#,
        r#"{"header":{"cluster_id":1},"kvs":[{"key":"YQ==","value":"true"}]}"#,
    ] {
        let read = keys_as(Some(Encoding::Text), file.as_bytes());
        assert!(read.unwrap_err().contains("If you have decoded it, remove"), "{file}");
    }
    let export = r#"{"pintle_export":1,"prefix":""} {"key":"YQ==","value":"Yg=="} {"end":true}"#;
    assert_eq!(keys(export).unwrap(), [("YQ==".into(), "Yg==".into(), 0)]);
    assert!(keys_as(Some(Encoding::Base64), export.as_bytes()).unwrap_err().contains("leave out"));
}

#[test]
fn lines_are_text_unless_all_their_keys_could_be_base64() {
    let lines = r#"{"key":"YQ==","value":"Yg=="} {"key":"/app/port","value":"8080"}"#;
    assert_eq!(keys(lines).unwrap()[1], ("/app/port".into(), "8080".into(), 0));
}

#[test]
fn the_output_of_decode_is_refused() {
    let reply = RangeResponse {
        header: Some(ResponseHeader { cluster_id: 1, ..ResponseHeader::default() }),
        kvs: vec![KeyValue { key: "port".into(), value: "8080".into(), ..KeyValue::default() }],
        ..RangeResponse::default()
    };
    let file = |decode| Style { format: Format::Json, hex: false, decode }.print(&reply).unwrap();
    assert_eq!(keys(file(Decode::None)).unwrap(), [("port".into(), "8080".into(), 0)]);
    for decode in [Decode::Text, Decode::Kubernetes] {
        assert!(keys(file(decode)).unwrap_err().contains("output of --decode"));
    }
}

#[test]
fn the_limit_is_for_each_entry_and_not_for_the_file() {
    let limit = crate::input::max_text_bytes(1000) as u64;
    for start in [r#"{"key":"k","value":""#, r#"[{"key":"k","value":""#, r#"{"kvs":[{"key":""#] {
        let mut rest = std::io::repeat(b'x').take(3 * limit);
        let error = keys_as(None, start.as_bytes().chain(&mut rest)).unwrap_err();
        assert!(error.starts_with("line 1: the entry is too large"), "{error}");
        assert!(rest.limit() > limit, "the rest is not read");
    }
    let line = format!("{{\"key\":\"k\",\"value\":\"{}\"}}\n", "x".repeat(limit as usize / 2));
    assert_eq!(keys(line.repeat(3)).unwrap().len(), 3);
}

#[test]
fn a_bad_line_is_named() {
    let good = br#"{"key":"a","value":""}"#;
    for (line, cause) in [
        (&br#"{"key":"b"}"#[..], "needs either \"value\""),
        (br#"{"key":"b","value":1}"#, "expected a string"),
        (br#"{"key":"b","value":"cut"#, "control character"),
        (br#"{"key":"b","value":"","ttl":5}"#, "unknown field `ttl`"),
        (b"{\"key\":\"\xe4\",\"value\":\"\"}", "unicode"),
        (br#"{"pintle_export":2}"#, "newer pintle"),
    ] {
        let error = keys([good, line, good].join(&b'\n')).unwrap_err();
        assert!(error.starts_with("line 2: ") && error.contains(cause), "{error}");
    }
}

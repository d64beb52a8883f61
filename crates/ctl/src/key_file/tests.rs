use super::*;

fn keys(file: impl AsRef<[u8]>) -> Result<Vec<(Bytes, Bytes, i64)>, String> {
    let mut keys = Vec::new();
    read(file.as_ref(), |_, item| {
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
        r#"{"header":{"revision":3},"kvs":[{"key":"YQ==","version":1,"lease":7}],"count":1}"#;
    assert_eq!(keys(etcdctl).unwrap(), [("a".into(), Bytes::new(), 7)]);
    let consul =
        "[\n\t{\n\t\t\"key\": \"a/b\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t}\n]\n";
    assert_eq!(keys(consul).unwrap(), [("a/b".into(), "1".into(), 0)]);
    let by_hand = r#"[{"Key":"a","Value":"MQ\n==","note":1},{"key":"b/","value":null}]"#;
    assert_eq!(keys(by_hand).unwrap(), [("a".into(), "1".into(), 0), ("b/".into(), "".into(), 0)]);
    assert!(keys(r#"[{"key":"YQ==","mod_revision":2}]"#).unwrap_err().contains("not from Consul"));
    assert!(keys(r#"[{"key":"a","val":"MQ=="}]"#).unwrap_err().contains("unknown field"));
    assert!(keys(r#"[{"name":"a","value":"MQ=="}]"#).unwrap_err().contains("no field"));
    assert!(keys(etcdctl.replace("\"count\":1", "\"more\":true")).unwrap_err().contains("--limit"));
    assert_eq!(
        keys(consul.replace("MQ==", "1")).unwrap_err(),
        "line 6: the value is not valid base64"
    );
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

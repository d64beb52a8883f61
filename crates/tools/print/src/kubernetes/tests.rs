use super::{to_yaml, value_yaml};

// The fixtures are values that kube-apiserver 1.37.2 has written, and the objects in its API as
// YAML (without `managedFields` and `resourceVersion`).

#[test]
fn objects_are_those_of_the_api() {
    for (value, expected) in [
        (
            &include_bytes!("fixtures/deployment.value")[..],
            include_str!("fixtures/deployment.yaml"),
        ),
        (include_bytes!("fixtures/lease.value"), include_str!("fixtures/lease.yaml")),
    ] {
        assert_eq!(to_yaml(value).as_deref(), Some(expected));
        // An incomplete value does not panic. The last bytes are empty fields after the object.
        for end in 0..value.len() - 4 {
            assert_ne!(to_yaml(&value[..end]).as_deref(), Some(expected));
        }
    }
}

#[test]
fn texts_of_all_kinds_survive() {
    // kubectl quotes and folds some of them in another way.
    let yaml = to_yaml(include_bytes!("fixtures/configmap.value")).unwrap();
    let parse = |yaml| serde_saphyr::from_str::<serde_json::Value>(yaml).unwrap();
    assert_eq!(parse(&yaml), parse(include_str!("fixtures/configmap.yaml")));
}

#[test]
fn fields_and_kinds_of_newer_versions_are_shown() {
    // A namespace with a text in field 99, and an object of an unknown kind with a number.
    let namespace = b"k8s\0\n\x0f\n\x02v1\x12\tNamespace\x12\x0a\n\x03\n\x01a\x9a\x06\x02hi";
    let expected = "apiVersion: v1\nkind: Namespace\nmetadata:\n  name: a\nunknownField99:\n- hi\n";
    assert_eq!(to_yaml(namespace).as_deref(), Some(expected));
    let other = b"k8s\0\n\x08\n\x04b/v9\x12\0\x12\x02\x10\x05";
    let expected = "apiVersion: b/v9\nkind: \"\"\nunknownField2:\n- 5\n";
    assert_eq!(to_yaml(other).as_deref(), Some(expected));
}

#[test]
fn other_values_are_no_objects() {
    let encrypted = b"k8s:enc:aescbc:v1:key1:\x01\x02\xff";
    assert_eq!(to_yaml(encrypted).as_deref(), Some("# encrypted by aescbc:v1:key1\n"));
    for (value, expected) in [
        (&b"18"[..], "\"18\"\n"),
        (b"{\"a\":1}", "\"{\\\"a\\\":1}\"\n"),
        (b"k8s\0\xff", "!!binary azhzAP8=\n"),
        (b"", ""),
    ] {
        assert_eq!(to_yaml(value), None);
        assert_eq!(value_yaml(value), expected);
    }
}

use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

use super::command_line::{Parsed, parse};
use super::environment::{self, Notice};
use super::{
    FileKey, Finding, Group, OPTIONS, Settings, Source, Value, ValueKind, config_file, find, help,
};

/// All options of etcd 3.7.1 with their defaults, from its documentation, and [`V2_OPTIONS`].
const ETCD_OPTIONS: &str = include_str!("known_options.txt");
/// Options of etcd 3.5 that etcd 3.7 does not have.
const V2_OPTIONS: [&str; 3] = ["discovery", "discovery-proxy", "enable-v2"];
/// The compatibility table, with rows of the form `| `--name` | verdict | how |`.
const COMPAT: &str = include_str!("../../../../../COMPAT.md");

fn arguments(line: &[&str]) -> Vec<OsString> {
    line.iter().map(OsString::from).collect()
}

fn settings(line: &[&str]) -> Settings {
    match parse(&arguments(line)) {
        Parsed::Settings(settings, rest) if rest.is_empty() => *settings,
        other => panic!("{line:?} gave {other:?}"),
    }
}

fn wrong(line: &[&str]) -> String {
    problems(line).swap_remove(0).text
}

fn problems(line: &[&str]) -> Vec<Finding> {
    match parse(&arguments(line)) {
        Parsed::Invalid(settings) => settings.problems,
        other => panic!("{line:?} gave {other:?}"),
    }
}

#[test]
fn the_table_has_every_option_of_etcd_with_its_default() {
    let mut seen = BTreeSet::new();
    for line in ETCD_OPTIONS.lines().filter(|line| !line.starts_with('#')) {
        let (name, default) = line.split_once(' ').unwrap_or((line, ""));
        let row = find(name).unwrap_or_else(|| panic!("no row for {name}"));
        assert_eq!(row.default, default, "{name}");
        seen.insert(name);
    }
    let theirs = OPTIONS.iter().filter(|row| row.group != Group::Extensions);
    let extra: Vec<_> = theirs.map(|row| row.name).filter(|name| !seen.contains(name)).collect();
    assert!(extra.is_empty(), "rows that etcd does not have: {extra:?}");
}

#[test]
fn compat_md_lists_only_options_of_etcd() {
    let mut listed = std::collections::BTreeMap::new();
    for line in COMPAT.lines() {
        let Some((name, rest)) = line.strip_prefix("| `--").and_then(|it| it.split_once("` | "))
        else {
            continue;
        };
        let (verdict, _how) = rest.split_once(" |").expect("the row has a verdict");
        assert!(["same", "differs", "own"].contains(&verdict), "{line}");
        assert!(listed.insert(name, verdict).is_none(), "{name} stands there twice");
    }
    assert!(!listed.is_empty());
    for (name, verdict) in listed {
        let row = find(name).filter(|row| row.group != Group::Extensions);
        assert!(row.is_some(), "{name} is no option of etcd");
        assert_eq!(verdict == "own", V2_OPTIONS.contains(&name), "{name}");
    }
}

#[test]
fn rows_are_unique_and_their_defaults_are_valid() {
    let mut names = BTreeSet::new();
    let mut variables = BTreeSet::new();
    let mut keys = BTreeSet::new();
    for row in OPTIONS {
        assert!(names.insert(row.name), "{} twice", row.name);
        assert!(variables.insert(row.variable()), "{} twice", row.variable());
        let key = match &row.file {
            FileKey::FlagName | FileKey::CommaSeparated => row.name.to_owned(),
            FileKey::Path(path) => path.join("."),
            FileKey::None => format!("none for {}", row.name),
        };
        assert!(keys.insert(key), "the key of {} twice", row.name);
        // The default is valid, and its text gives the same value.
        let value = row.default_value();
        let given =
            matches!(row.kind, ValueKind::Gates | ValueKind::SomeOf(_)) || row.default.is_empty();
        assert!(given || row.kind.read(row.default, &value) == Ok(value), "{}", row.name);
        assert!(row.help().all(|line| line.len() <= 84), "help of {}", row.name);
        assert!(
            row.help().last().is_some_and(|line| line.ends_with(['.', ':'])),
            "help of {}",
            row.name
        );
    }
}

#[test]
fn variables_are_derived_from_option_names() {
    let variable = |name| find(name).expect("the option exists").variable();
    assert_eq!(variable("listen-peer-urls"), "ETCD_LISTEN_PEER_URLS");
    assert_eq!(variable("feature-gates"), "ETCD_FEATURE_GATES");
    assert_eq!(variable("name"), "ETCD_NAME");
    assert_eq!(variable("cluster-active-size"), "ETCD_CLUSTER_ACTIVE_SIZE");
}

#[test]
fn help_lists_every_option() {
    let text = help::flag_list();
    for row in OPTIONS {
        let listed = text.contains(&format!("  --{} '{}'\n", row.name, row.default));
        assert_eq!(listed, row.group != Group::Hidden, "{}", row.name);
    }
    assert!(text.contains("    FastLeaseKeepAlive=true|false (BETA - default=true)\n"));
}

#[test]
fn reads_flags_in_all_forms_of_go() {
    let all = settings(&[
        "-name",
        "a",
        "--data-dir=/x=y",
        "--pre-vote=false",
        "-enable-pprof",
        "--max-wals",
        "0x10",
        "--heartbeat-interval=1_000",
        "--name=b",
        "--quota-backend-bytes=-1",
        "--v",
        "-vv=3",
        "--grpc-keepalive-timeout",
        "1h1.5s",
        "--wal-dir",
        "-dashes-are-values",
    ]);
    assert_eq!(all.text("name"), "b");
    assert_eq!(all.path("data-dir"), "/x=y");
    assert_eq!(all.path("wal-dir"), "-dashes-are-values");
    assert!(!all.flag("pre-vote") && all.flag("enable-pprof"));
    assert_eq!((all.uint("max-wals"), all.uint("heartbeat-interval")), (16, 1000));
    assert_eq!(all.int("quota-backend-bytes"), -1);
    assert_eq!(all.duration("grpc-keepalive-timeout").to_string(), "1h0m1.5s");
    assert_eq!(all.source("name"), Source::Flag);
    assert_eq!(all.source("metrics"), Source::Default);
}

#[test]
fn sorts_the_lists_that_etcd_sorts() {
    let all = settings(&[
        "--listen-client-urls=http://127.0.0.1:2,http://127.0.0.1:1,http://127.0.0.1:2",
        "--log-outputs=stdout,stderr,stdout",
        "--cipher-suites=b,a,b",
        "--cors=http://b:1,http://a:1",
        "--advertise-client-urls=",
    ]);
    let urls: Vec<_> =
        all.urls("listen-client-urls").iter().map(pintle_net::Url::to_string).collect();
    assert_eq!(urls, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
    assert_eq!(all.paths("log-outputs"), ["stderr", "stdout"]);
    assert_eq!(all.list("cipher-suites"), ["b", "a", "b"]);
    assert_eq!(all.list("cors"), ["http://a:1", "http://b:1"]);
    // An empty list of URLs keeps the current value.
    assert_eq!(all.urls("advertise-client-urls").len(), 1);
}

/// Such names exist on machines whose file names are in Latin-1.
#[test]
fn only_paths_may_be_invalid_utf8() {
    let bytes = OsStr::from_bytes;
    let given = |text: &[u8]| parse(&[bytes(text).to_owned()]);
    for (flag, option) in
        [(&b"--data-dir=\xe9=\xe8"[..], "data-dir"), (b"-wal-dir=\xe9=\xe8", "wal-dir")]
    {
        let Parsed::Settings(settings, _) = given(flag) else { panic!("{option} is a path") };
        assert_eq!(settings.path(option), bytes(b"\xe9=\xe8"));
    }
    let Parsed::Settings(settings, _) = given(b"--log-outputs=b\xe9,a") else { panic!("paths") };
    assert_eq!(settings.paths("log-outputs"), [bytes(b"a"), bytes(b"b\xe9")]);
    for (flag, expected) in [
        (&b"--name=a\xe9"[..], r#"invalid value "a\xE9" for flag -name: not valid UTF-8"#),
        (b"--pre-vote=\xe9", r#"invalid boolean value "\xE9" for -pre-vote: not valid UTF-8"#),
        (b"--nam\xe9=a", "flag provided but not defined: -nam\u{fffd}"),
    ] {
        let Parsed::Invalid(settings) = given(flag) else { panic!("{expected}") };
        assert_eq!(settings.problems[0].text, expected);
    }
    let mut all = Settings::defaults();
    let variable = |name: &str| vec![(name.into(), bytes(b"\xe9").to_owned())];
    environment::apply(&mut all, &variable("ETCD_DATA_DIR"));
    assert_eq!(all.path("data-dir"), bytes(b"\xe9"));
    assert_eq!(all.problems, []);
    environment::apply(&mut all, &variable("ETCD_NAME"));
    let refused = r#"invalid value "\xE9" for ETCD_NAME: not valid UTF-8"#;
    assert_eq!(all.problems[0].text, refused);
}

#[test]
fn refuses_a_file_in_another_encoding_with_the_line() {
    let refused = |bytes| config_file::read(bytes).problems.swap_remove(0);
    let latin = refused(b"name: a\r\ndata-dir: donn\xe9es\r\nwal-dir: w\r\n");
    assert_eq!(
        latin.text,
        "error converting YAML to JSON: yaml: line 2: invalid characters: \"data-dir: donn�es\""
    );
    assert_eq!((latin.line, latin.advice.as_deref()), (Some(2), Some("save the file as UTF-8")));
    assert!(refused(b"\xe9").text.ends_with("line 1: invalid characters: \"�\""));
    // UTF-16 without a byte-order mark, an odd number of bytes, an unpaired surrogate, and UTF-32.
    for (bytes, reason) in [
        (&b"n\0a\0m\0e\0:\0 \0a\0"[..], "line 1: a zero byte"),
        (b"\xff\xfea\0\n\0b", "line 2: invalid characters: \"�\""),
        (b"\xfe\xff\xd8\x00\0a", "line 1: invalid characters: \"�a\""),
        (b"\xff\xfe\0\0a\0\0\0", "line 1: a zero byte"),
    ] {
        let refused = refused(bytes);
        assert!(refused.text.ends_with(reason), "{refused}");
        assert_eq!(refused.advice.as_deref(), Some("save the file as UTF-8"));
    }
}

/// Editors and shells on Windows write such files.
#[test]
fn a_file_may_be_utf16_and_have_a_byte_order_mark() {
    let text = "\u{feff}# comment\r\n\r\nname: 'ä'\r\ndata-dir: d\r\n";
    let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for bytes in [text.as_bytes(), &little, &big] {
        let settings = config_file::read(bytes);
        assert_eq!(settings.problems, []);
        assert_eq!((settings.text("name"), settings.path("data-dir")), ("ä".into(), "d".into()));
        assert_eq!(settings.line("data-dir"), Some(4));
    }
}

#[test]
fn flags_end_where_gos_flags_end() {
    let rest = |line: &[&str]| match parse(&arguments(line)) {
        Parsed::Settings(_, rest) => rest,
        other => panic!("{other:?}"),
    };
    assert_eq!(rest(&["--name=a", "b", "--nonsense"]), ["b", "--nonsense"]);
    assert_eq!(rest(&["--", "--name"]), ["--name"]);
    assert_eq!(rest(&["-"]), ["-"]);
    // A boolean flag does not take the next argument.
    assert_eq!(rest(&["--pre-vote", "false"]), ["false"]);
    assert!(matches!(parse(&arguments(&["--name=a", "-h"])), Parsed::Help));
    assert!(matches!(parse(&arguments(&["--help=x"])), Parsed::Help));
}

#[test]
fn errors_have_the_texts_of_gos_flag_package() {
    let cases: &[(&[&str], &str)] = &[
        (&["--foo"], "flag provided but not defined: -foo"),
        (&["-foo=1"], "flag provided but not defined: -foo"),
        (&["--proxy", "x"], "invalid value \"x\" for flag -proxy: invalid value"),
        (&["--name"], "flag needs an argument: -name"),
        (&["---x"], "bad flag syntax: ---x"),
        (&["-=x"], "bad flag syntax: -=x"),
        (&["--=x"], "bad flag syntax: --=x"),
        (&["--pre-vote=maybe"], "invalid boolean value \"maybe\" for -pre-vote: parse error"),
        (
            &["--heartbeat-interval=x"],
            "invalid value \"x\" for flag -heartbeat-interval: parse error",
        ),
        (&["--max-wals=-1"], "invalid value \"-1\" for flag -max-wals: parse error"),
        (
            &["--snapshot-count=99999999999999999999"],
            "invalid value \"99999999999999999999\" for flag -snapshot-count: value out of range",
        ),
        (
            &["--max-concurrent-streams=99999999999"],
            "invalid value \"99999999999\" for flag -max-concurrent-streams: \
             strconv.ParseUint: parsing \"99999999999\": value out of range",
        ),
        (
            &["--backend-batch-interval=5"],
            "invalid value \"5\" for flag -backend-batch-interval: parse error",
        ),
        (
            &["--v2-deprecation=never"],
            "invalid value \"never\" for flag -v2-deprecation: invalid value \"never\"",
        ),
        (
            &["--initial-cluster-state=x"],
            "invalid value \"x\" for flag -initial-cluster-state: invalid value",
        ),
        (
            &["--listen-client-urls=127.0.0.1:2379"],
            "invalid value \"127.0.0.1:2379\" for flag -listen-client-urls: parse \
             \"127.0.0.1:2379\": first path segment in URL cannot contain colon",
        ),
        (
            &["--cors="],
            "invalid value \"\" for flag -cors: URL scheme must be http, https, unix, or unixs: ",
        ),
        (
            &["--feature-gates=X=true"],
            "invalid value \"X=true\" for flag -feature-gates: unrecognized feature gate: X",
        ),
    ];
    for (line, text) in cases {
        assert_eq!(wrong(line), *text);
    }
}

fn variables(list: &[(&str, &str)]) -> Vec<(OsString, OsString)> {
    list.iter().map(|(name, value)| (name.into(), value.into())).collect()
}

fn unknown(variable: &str, advice: Option<&str>) -> Notice {
    Notice::Unknown { variable: variable.into(), advice: advice.map(str::to_owned) }
}

#[test]
fn variables_set_options_without_a_flag() {
    let mut all = settings(&["--metrics=extensive"]);
    let given = variables(&[
        ("PATH", "/bin"),
        ("ETCD_WAL_DIR", "w"),
        ("ETCD_VERSION", "3.7"),
        ("ETCD_NAME", "a"),
        ("ETCD_FOO", "1"),
        ("ETCD_DATA_DIR", ""),
    ]);
    let (notices, conflicts) = environment::apply(&mut all, &given);
    assert_eq!((conflicts, &all.problems), (vec![], &vec![]));
    assert_eq!((all.text("name"), all.path("wal-dir")), ("a".into(), "w".into()));
    assert_eq!(all.source("name"), Source::Environment);
    let used = |name: &str, value: &str| Notice::Used { name: name.into(), value: value.into() };
    assert_eq!(
        notices,
        [
            Notice::Special { key: "ETCD_VERSION".into(), value: "3.7".into() },
            used("ETCD_NAME", "a"),
            used("ETCD_WAL_DIR", "w"),
            unknown("ETCD_FOO=***", None),
            unknown("ETCD_DATA_DIR=", None),
        ]
    );
}

#[test]
fn a_variable_conflicts_with_its_flag() {
    for value in ["a", ""] {
        let mut all = settings(&["--name=b"]);
        let (_, conflicts) = environment::apply(&mut all, &variables(&[("ETCD_NAME", value)]));
        assert_eq!(conflicts, ["ETCD_NAME"]);
    }
}

#[test]
fn reports_all_invalid_variables() {
    let mut all = settings(&[]);
    let given = variables(&[
        ("ETCD_MAX_WALS", "x"),
        ("ETCD_NAME", "a"),
        ("ETCD_ELECTION_TIMEOUT", "\"1000\"\r"),
    ]);
    environment::apply(&mut all, &given);
    let found: Vec<_> = all.problems.iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        [
            "invalid value \"\\\"1000\\\"\\r\" for ETCD_ELECTION_TIMEOUT: parse error\n    \
             write ETCD_ELECTION_TIMEOUT=1000",
            "invalid value \"x\" for ETCD_MAX_WALS: parse error\n    write a whole number",
        ]
    );
}

/// Variables from a file with a byte-order mark, Windows line ends, and quotes that the program
/// which loaded it has kept.
#[test]
fn warns_of_quotes_and_white_space_in_variables() {
    let mut all = settings(&[]);
    let given = variables(&[
        ("\u{feff}ETCD_NAME", "a"),
        ("etcd_wal_dir", "w"),
        ("ETCD_DATA_DIR", "'d'"),
        ("ETCD_INITIAL_CLUSTER_TOKEN", "t\r"),
        ("ETCD_LISTEN_PEER_URLS", "http://127.0.0.1:1\r"),
        ("ETCD_DEBUG", "'true'"),
    ]);
    let (notices, _) = environment::apply(&mut all, &given);
    assert_eq!((all.problems.len(), all.path("data-dir")), (0, "'d'".into()));
    let surrounded =
        |name: &str, value: &str| Notice::QuotedValue { name: name.into(), value: value.into() };
    let warnings = notices.into_iter().filter(|notice| !matches!(notice, Notice::Used { .. }));
    assert_eq!(
        warnings.collect::<Vec<_>>(),
        [
            surrounded("ETCD_DATA_DIR", "'d'"),
            surrounded("ETCD_INITIAL_CLUSTER_TOKEN", "t\r"),
            unknown("\u{feff}ETCD_NAME=***", Some("did you mean ETCD_NAME=a?")),
            unknown("etcd_wal_dir=***", Some("did you mean ETCD_WAL_DIR=w?")),
            unknown("ETCD_DEBUG=***", Some("use ETCD_LOG_LEVEL=debug")),
        ]
    );
}

fn from_file(text: &str) -> Settings {
    let settings = config_file::parse(text);
    assert_eq!(settings.problems, [], "{text}");
    settings
}

#[test]
fn a_config_file_sets_options_of_every_kind() {
    let all = from_file(
        "name: '123'\n\
         data-dir: /var/lib/etcd\n\
         snapshot-count: 1000\n\
         grpc-keepalive-timeout: 600000000000\n\
         listen-client-urls: http://127.0.0.1:2, http://127.0.0.1:1\n\
         log-outputs: [stderr, stdout]\n\
         host-whitelist: b,a\n\
         cors: '*'\n\
         Pre-Vote: off\n\
         socket-options:\n  reuse-port: true\n\
         client-transport-security:\n  cert-file: c\n  allowed-hostname: [h]\n  \
         allowed-cn: [me]\n  \
         skip-client-san-verification: true\n\
         peer-transport-security:\n  cert-file: p\n  allowed-cn: [cn]\n\
         discovery-config:\n  token: t\n  client:\n    endpoints: [e]\n    dial-timeout: 5\n    \
         secure:\n      cert: dc\n\
         feature-gates: LeaseCheckpoint=true\n\
         auto-compaction-retention: '1'\n\
         max-wals: null\n\
         proxy: 'off'\n\
         experimental-anything: 3\n\
         self-signed-cert-validity: 0\n\
         initial-cluster-state: ''\n",
    );
    assert_eq!(all.text("name"), "123");
    assert_eq!((all.uint("snapshot-count"), all.uint("max-wals")), (1000, 5));
    assert_eq!(all.duration("grpc-keepalive-timeout").to_string(), "10m0s");
    let urls: Vec<_> =
        all.urls("listen-client-urls").iter().map(pintle_net::Url::to_string).collect();
    assert_eq!(urls, ["http://127.0.0.1:1", "http://127.0.0.1:2"]);
    assert_eq!(all.paths("log-outputs"), ["stderr", "stdout"]);
    assert_eq!(all.list("host-whitelist"), ["a", "b"]);
    assert!(!all.flag("pre-vote") && all.flag("socket-reuse-port"));
    assert_eq!((all.path("cert-file"), all.path("peer-cert-file")), ("c".into(), "p".into()));
    assert_eq!(all.list("client-cert-allowed-hostname"), ["h"]);
    assert_eq!(all.client_cert_settings.allowed_cns, ["me"]);
    assert!(all.client_cert_settings.skip_san);
    assert_eq!(all.list("peer-cert-allowed-cn"), ["cn"]);
    assert_eq!(
        (all.text("discovery-token"), all.path("discovery-cert")),
        ("t".into(), "dc".into())
    );
    assert_eq!(all.list("discovery-endpoints"), ["e"]);
    assert_eq!(all.duration("discovery-dial-timeout").0, 5);
    assert!(all.gates("feature-gates").enabled("LeaseCheckpoint"));
    assert_eq!(all.text("auto-compaction-retention"), "1");
    assert_eq!(all.uint("self-signed-cert-validity"), 1);
    assert_eq!(all.text("initial-cluster-state"), "new");
    assert_eq!(all.source("name"), Source::File);
}

/// A config file with all keys of the sample file of etcd.
const SAMPLE: &str = include_str!("sample_keys.yml");

/// The keys of the sample file: key, option, and a value other than the default as written in a
/// file and as a flag.
const SAMPLE_KEYS: &[(&str, &str, &str, &str)] = &[
    ("name", "name", "a", "a"),
    ("data-dir", "data-dir", "/d", "/d"),
    ("wal-dir", "wal-dir", "/w", "/w"),
    ("snapshot-count", "snapshot-count", "7", "7"),
    ("heartbeat-interval", "heartbeat-interval", "50", "50"),
    ("election-timeout", "election-timeout", "500", "500"),
    ("quota-backend-bytes", "quota-backend-bytes", "-1", "-1"),
    ("listen-peer-urls", "listen-peer-urls", "http://127.0.0.1:1", "http://127.0.0.1:1"),
    ("listen-client-urls", "listen-client-urls", "http://127.0.0.1:2", "http://127.0.0.1:2"),
    ("max-snapshots", "max-snapshots", "3", "3"),
    ("max-wals", "max-wals", "0", "0"),
    ("cors", "cors", "http://a:1", "http://a:1"),
    ("initial-advertise-peer-urls", "initial-advertise-peer-urls", "http://m:1", "http://m:1"),
    ("advertise-client-urls", "advertise-client-urls", "http://m:2", "http://m:2"),
    ("discovery", "discovery", "http://d:1/token", "http://d:1/token"),
    ("discovery-proxy", "discovery-proxy", "http://p:1", "http://p:1"),
    ("discovery-srv", "discovery-srv", "example.com", "example.com"),
    ("initial-cluster", "initial-cluster", "a=http://m:1", "a=http://m:1"),
    ("initial-cluster-token", "initial-cluster-token", "t", "t"),
    ("initial-cluster-state", "initial-cluster-state", "existing", "existing"),
    ("strict-reconfig-check", "strict-reconfig-check", "false", "false"),
    ("enable-pprof", "enable-pprof", "true", "true"),
    ("client-transport-security.cert-file", "cert-file", "/c", "/c"),
    ("client-transport-security.key-file", "key-file", "/k", "/k"),
    ("client-transport-security.client-cert-auth", "client-cert-auth", "true", "true"),
    ("client-transport-security.trusted-ca-file", "trusted-ca-file", "/ca", "/ca"),
    ("client-transport-security.auto-tls", "auto-tls", "true", "true"),
    ("peer-transport-security.cert-file", "peer-cert-file", "/pc", "/pc"),
    ("peer-transport-security.key-file", "peer-key-file", "/pk", "/pk"),
    ("peer-transport-security.client-cert-auth", "peer-client-cert-auth", "true", "true"),
    ("peer-transport-security.trusted-ca-file", "peer-trusted-ca-file", "/pca", "/pca"),
    ("peer-transport-security.auto-tls", "peer-auto-tls", "true", "true"),
    ("peer-transport-security.allowed-cn", "peer-cert-allowed-cn", "[cn]", "cn"),
    ("peer-transport-security.allowed-hostname", "peer-cert-allowed-hostname", "[h]", "h"),
    ("self-signed-cert-validity", "self-signed-cert-validity", "9", "9"),
    ("log-level", "log-level", "debug", "debug"),
    ("logger", "logger", "zap", "zap"),
    ("log-outputs", "log-outputs", "[stdout]", "stdout"),
    ("force-new-cluster", "force-new-cluster", "true", "true"),
    ("auto-compaction-mode", "auto-compaction-mode", "revision", "revision"),
    ("auto-compaction-retention", "auto-compaction-retention", "'5'", "5"),
    ("cipher-suites", "cipher-suites", "[A, B]", "A,B"),
    ("tls-min-version", "tls-min-version", "TLS1.3", "TLS1.3"),
    ("tls-max-version", "tls-max-version", "TLS1.3", "TLS1.3"),
];

/// Keys of earlier versions, which both etcd 3.7 and pintle ignore.
const OLD_SAMPLE_KEYS: [&str; 7] = [
    "discovery-fallback",
    "proxy",
    "proxy-dial-timeout",
    "proxy-failure-wait",
    "proxy-read-timeout",
    "proxy-refresh-interval",
    "proxy-write-timeout",
];

#[test]
fn every_key_of_the_sample_file_equals_its_flag() {
    for (key, option, file_setting, in_flag) in SAMPLE_KEYS {
        let text = match key.split_once('.') {
            Some((object, key)) => format!("{object}:\n  {key}: {file_setting}\n"),
            None => format!("{key}: {file_setting}\n"),
        };
        let file = from_file(&text);
        let flag = settings(&[&format!("--{option}={in_flag}")]);
        assert_eq!(file.value(option), flag.value(option), "{key}");
        assert_eq!(file.source(option), Source::File, "{key}");
        // `logger` has only one valid value.
        let changed: Vec<_> = file.changed().map(|row| row.name).collect();
        assert!(changed == [*option] || *option == "logger", "{key}: {changed:?}");
    }
    for key in OLD_SAMPLE_KEYS {
        assert_eq!(from_file(&format!("{key}: 1\n")).changed().count(), 0, "{key}");
    }
}

#[test]
fn the_sample_file_is_valid_and_has_all_keys() {
    let document: serde_json::Value = serde_saphyr::from_str(SAMPLE).expect("valid YAML");
    let mut keys = BTreeSet::new();
    for (key, value) in document.as_object().expect("the document is an object") {
        match value.as_object() {
            Some(object) => keys.extend(object.keys().map(|inner| format!("{key}.{inner}"))),
            None => _ = keys.insert(key.clone()),
        }
    }
    let known = SAMPLE_KEYS.iter().map(|(key, ..)| *key).chain(OLD_SAMPLE_KEYS);
    assert_eq!(keys, known.map(str::to_owned).collect());
    let sample = from_file(SAMPLE);
    let changed: BTreeSet<_> = sample.changed().map(|row| row.name).collect();
    let expected = [
        "auto-compaction-retention",
        "cipher-suites",
        "enable-pprof",
        "log-level",
        "log-outputs",
        "strict-reconfig-check",
        "tls-max-version",
    ];
    assert_eq!(changed, expected.into());
    assert_eq!(crate::member::check::check(&sample).problems, []);
}

#[test]
fn the_shipped_sample_keeps_the_data_directory_and_the_defaults_of_the_service() {
    let text = include_str!("../../../../../docs/reference/pintle.conf.yml");
    let service = include_str!("../../../../../packaging/linux/pintle.service");
    let sample = from_file(text);
    assert_eq!(sample.changed().map(|row| row.name).collect::<Vec<_>>(), ["data-dir"]);
    assert!(service.contains(&format!("ETCD_DATA_DIR={}\n", sample.path("data-dir").display())));
    let is_example = |rest: &&str| !rest.starts_with(' ') || rest.starts_with("  ");
    let lines = text.lines().map(|line| line.strip_prefix('#').filter(is_example).unwrap_or(line));
    let with_examples = from_file(&lines.collect::<Vec<_>>().join("\n"));
    assert!(with_examples.flag("peer-client-cert-auth"));
    for settings in [sample, with_examples] {
        assert_eq!(settings.ignored, []);
        assert_eq!(crate::member::check::check(&settings).problems, []);
    }
}

#[test]
fn reads_json_and_empty_files() {
    assert_eq!(from_file("{\"name\": \"a\", \"pre-vote\": false}").text("name"), "a");
    for text in ["", "# nothing\n", "---\n", "name:\n"] {
        assert_eq!(from_file(text).text("name"), "default", "{text}");
    }
    assert_eq!(from_file("name: a\nname: b\n").text("name"), "b");
    // Only the first of several documents is read.
    assert_eq!(from_file("name: a\n---\nname: b\n").text("name"), "a");
    assert_eq!(from_file("max-wals: 010\nsnapshot-count: 1e4\n").uint("max-wals"), 8);
}

#[test]
fn words_that_look_like_numbers_have_the_types_of_go() {
    assert_eq!(from_file("max-wals: 09").uint("max-wals"), 9);
    for (yaml, name) in [
        ("'09'", "09"),
        ("!!str 09", "09"),
        ("!str 5", "5"),
        ("0xFFFFFFFFFFFFFFFFF", "0xFFFFFFFFFFFFFFFFF"),
    ] {
        assert_eq!(from_file(&format!("name: {yaml}")).text("name"), name);
    }
    for number in ["09", "18446744073709551616", "-9223372036854775809"] {
        let problem = config_file::parse(&format!("name: {number}")).problems.swap_remove(0);
        assert!(problem.text.contains("cannot unmarshal number"), "{}", problem.text);
    }
}

#[test]
fn refuses_values_of_the_wrong_type_with_etcds_texts() {
    let head = "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal";
    let error = |text: &str| config_file::parse(text).problems.swap_remove(0).text;
    let cases = [
        (
            "heartbeat-interval: x",
            "string into Go struct field configYAML.Config.heartbeat-interval of type uint",
        ),
        (
            "grpc-keepalive-timeout: 10m",
            "string into Go struct field configYAML.Config.grpc-keepalive-timeout of type time.Duration",
        ),
        ("name: [a]", "array into Go struct field configYAML.Config.name of type string"),
        (
            "log-outputs: stderr",
            "string into Go struct field configYAML.Config.log-outputs of type []string",
        ),
        ("pre-vote: 'on'", "string into Go struct field configYAML.Config.pre-vote of type bool"),
        ("name: 3", "number into Go struct field configYAML.Config.name of type string"),
        ("- a", "array into Go value of type embed.configYAML"),
        (
            "listen-peer-urls: [a]",
            "array into Go struct field configYAML.configJSON.listen-peer-urls of type string",
        ),
        ("pre-vote: maybe", "string into Go struct field configYAML.Config.pre-vote of type bool"),
        ("max-wals: -1", "number -1 into Go struct field configYAML.Config.max-wals of type uint"),
        (
            "max-wals: 1.5",
            "number 1.5 into Go struct field configYAML.Config.max-wals of type uint",
        ),
        (
            "client-transport-security:\n  cert-file: [1]",
            "array into Go struct field securityConfig.configJSON.client-transport-security.cert-file of type \
             string",
        ),
        (
            "peer-transport-security: 3",
            "number into Go struct field configYAML.configJSON.peer-transport-security of type \
             embed.securityConfig",
        ),
    ];
    for (text, tail) in cases {
        assert_eq!(error(text), format!("{head} {tail}"));
    }
    assert!(error("a: b: c").starts_with("error converting YAML to JSON: yaml: "));
    assert_eq!(error("feature-gates: X=true"), "unrecognized feature gate: X");
    assert_eq!(
        error("listen-peer-urls: 127.0.0.1:1"),
        "unexpected error setting up listen-peer-urls: parse \"127.0.0.1:1\": first path segment \
         in URL cannot contain colon"
    );
    assert!(
        error("advertise-client-urls: x://y")
            .starts_with("unexpected error setting up advertise-client-urls: URL scheme must be")
    );
}

#[test]
fn refuses_a_yaml_bomb_and_deep_nesting() {
    let bomb = "a: &a [x,x,x,x,x,x,x,x,x]\nb: &b [*a,*a,*a,*a,*a,*a,*a,*a,*a]\n\
                c: &c [*b,*b,*b,*b,*b,*b,*b,*b,*b]\nd: &d [*c,*c,*c,*c,*c,*c,*c,*c,*c]\n\
                e: &e [*d,*d,*d,*d,*d,*d,*d,*d,*d]\nf: &f [*e,*e,*e,*e,*e,*e,*e,*e,*e]\n\
                g: [*f,*f,*f,*f,*f,*f,*f,*f,*f]\n";
    assert_eq!(config_file::parse(bomb).problems.len(), 1);
    assert_eq!(config_file::parse(&"[".repeat(100_000)).problems.len(), 1);
}

#[test]
fn changed_returns_the_options_that_differ_from_their_default() {
    let all = settings(&["--name=default", "--metrics=extensive", "--auto-tls"]);
    let changed: Vec<_> = all.changed().map(|row| row.name).collect();
    assert_eq!(changed, ["auto-tls", "metrics"]);
    assert!(all.is_set("name"));
    assert_eq!(*all.value("vv"), Value::Text(String::new()));
}

use pintle_cli::{Flag, FlagKind, flag};

/// The flags of the table that etcdctl does not have.
pub(crate) const OWN_FLAGS: [&str; 2] = ["context", "decode"];

/// The flags that all commands have. Each can also be set by a variable, such as
/// `ETCDCTL_DIAL_TIMEOUT` for `--dial-timeout`.
pub(crate) const GLOBAL_FLAGS: &[Flag] = &[
    flag(
        "auth-jwt-token",
        FlagKind::Text,
        "",
        "log in with this JSON web token instead of a user and password",
    ),
    flag("cacert", FlagKind::Path, "", "file with the CAs that may sign the members' certificates"),
    flag("cert", FlagKind::Path, "", "file with the client certificate to show to members"),
    flag(
        "command-timeout",
        FlagKind::Duration,
        "5s",
        "time that a request may take once connected",
    ),
    flag(
        "context",
        FlagKind::Text,
        "",
        "use the settings that \"context set\" has stored under this name",
    ),
    flag("debug", FlagKind::Bool, "", "print the settings in effect to standard error"),
    flag(
        "decode",
        FlagKind::Text,
        "",
        "form of keys and values: \"text\" for strings in JSON, or \"kubernetes\" to show its \
         objects as YAML",
    )
    .values(&["text", "kubernetes"]),
    flag("dial-timeout", FlagKind::Duration, "2s", "time that connecting may take"),
    flag(
        "discovery-srv",
        FlagKind::Text,
        "",
        "take the endpoints from the SRV records of this domain",
    )
    .letter('d'),
    flag(
        "discovery-srv-name",
        FlagKind::Text,
        "",
        "suffix of the SRV service name, for a domain with several clusters",
    ),
    flag(
        "endpoints",
        FlagKind::List,
        "127.0.0.1:2379",
        "client URLs or host:port of members, separated by commas",
    ),
    flag("hex", FlagKind::Bool, "", "show keys and values in hexadecimal"),
    flag(
        "insecure-discovery",
        FlagKind::Bool,
        "true",
        "also use SRV records of endpoints without TLS",
    ),
    flag(
        "insecure-skip-tls-verify",
        FlagKind::Bool,
        "",
        "trust any certificate of a member; unsafe, since anybody can then pose as one",
    ),
    flag(
        "insecure-transport",
        FlagKind::Bool,
        "true",
        "connect without TLS, unless a URL or certificates ask for it",
    ),
    flag(
        "keepalive-time",
        FlagKind::Duration,
        "2s",
        "idle time after which a connection is tested with a ping",
    ),
    flag(
        "keepalive-timeout",
        FlagKind::Duration,
        "6s",
        "time without an answer to a ping after which the connection is closed",
    ),
    flag("key", FlagKind::Path, "", "file with the private key of --cert"),
    flag("max-recv-bytes", FlagKind::Int, "", "largest reply to accept, in bytes; 0 means 2 GiB"),
    flag(
        "max-request-bytes",
        FlagKind::Int,
        "",
        "largest request to send, in bytes; 0 means 2 MiB",
    ),
    flag("password", FlagKind::Text, "", "password of --user, which is then taken as a name only"),
    flag(
        "user",
        FlagKind::Text,
        "",
        "log in as name or name:password; asks for a missing password",
    ),
    flag("write-out", FlagKind::Text, "simple", "print as simple, table, json, fields or protobuf")
        .letter('w')
        .values(&["simple", "table", "json", "fields", "protobuf"]),
];

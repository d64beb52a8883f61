//! A table of data: all options of etcd 3.7.1, those of etcd 3.5 that concern the v2 API, and those
//! that only pintle has.

mod rows;

use std::time::Duration;

use super::{OptionRow, ValueKind};
use rows::{
    auth, clustering, extension, features, hidden, logging, member, monitoring, removed, security,
    tracing, unsafe_feature,
};

const TEXT: ValueKind = ValueKind::Text;
const PATH: ValueKind = ValueKind::Path;
const BOOL: ValueKind = ValueKind::Bool;
const UINT: ValueKind = ValueKind::Uint(64);
const UINT32: ValueKind = ValueKind::Uint(32);
const INT: ValueKind = ValueKind::Int;
const DURATION: ValueKind = ValueKind::Duration;
// Times of pintle's own options, by the smallest unit that makes sense for them.
const MILLIS: ValueKind = ValueKind::Time(Duration::from_millis(1));
const SECONDS: ValueKind = ValueKind::Time(Duration::from_secs(1));
const MINUTES: ValueKind = ValueKind::Time(Duration::from_secs(60));
const SIZE: ValueKind = ValueKind::Size;
const URLS: ValueKind = ValueKind::Urls;
const LIST: ValueKind = ValueKind::List;
const NAMES: ValueKind = ValueKind::Names;
const IGNORED: ValueKind = ValueKind::Ignored;
const LESS_IF_LIMITED: &str = "The default is less if memory is limited.";
const CLIENT_TLS: &str = "client-transport-security";
const PEER_TLS: &str = "peer-transport-security";
const CLUSTER_STATE: ValueKind = ValueKind::OneOf(&["new", "existing", "auto"]);
const FALLBACK: ValueKind = ValueKind::OneOf(&["exit", "proxy"]);
const V2_STAGE: ValueKind = ValueKind::SomeOf(&[
    "not-yet",
    "write-only",
    "write-only-skip-check",
    "write-only-drop-data",
    "gone",
]);
const ROTATION: &str =
    r#"{"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#;

/// All options.
pub const OPTIONS: &[OptionRow] = &[
    member("name", TEXT, "default", "Name of this member."),
    member("data-dir", PATH, "", "Data directory of the member; NAME.etcd if empty."),
    member("wal-dir", PATH, "", "Directory of the WAL, if it is not to be in the data directory."),
    member(
        "snapshot-count",
        UINT,
        "10000",
        "Number of applied entries after which a raft snapshot is taken.",
    ),
    member("heartbeat-interval", UINT, "100", "Milliseconds between heartbeats of the leader."),
    member(
        "election-timeout",
        UINT,
        "1000",
        "Milliseconds without a leader after which a member starts an election.",
    ),
    member(
        "initial-election-tick-advance",
        BOOL,
        "true",
        "Start the first election sooner after a start.",
    ),
    member(
        "listen-peer-urls",
        URLS,
        "http://localhost:2380",
        "URLs to listen on for other members.",
    ),
    member(
        "listen-client-urls",
        URLS,
        "http://localhost:2379",
        "URLs to listen on for clients: gRPC, and HTTP unless",
    )
    .second_line("listen-client-http-urls is set."),
    member("listen-client-http-urls", URLS, "", "URLs to listen on for HTTP only, without gRPC."),
    member(
        "max-snapshots",
        UINT,
        "5",
        "Snapshot files to keep; 0 keeps all. etcd 3.8 will remove this option.",
    ),
    member("max-wals", UINT, "5", "WAL files to keep; 0 keeps all."),
    member(
        "memory-mlock",
        BOOL,
        "false",
        "Lock the member's memory, so that it is not swapped out.",
    ),
    member(
        "quota-backend-bytes",
        INT,
        "0",
        "Size of live data in bytes at which the member refuses further writes;",
    )
    .second_line("0 means 2 GiB, a negative number means no limit."),
    member(
        "backend-bbolt-freelist-type",
        TEXT,
        "",
        "Type of free list, array or map. It has no effect in pintle.",
    ),
    member(
        "backend-batch-interval",
        DURATION,
        "0",
        "Maximum time between commits of the db file; 0 means 100ms to 5s, by the load.",
    ),
    member(
        "backend-batch-limit",
        INT,
        "0",
        "Maximum number of operations per commit of the db file; 0 means 10000.",
    ),
    member("max-txn-ops", UINT, "128", "Maximum number of operations in a transaction."),
    member("max-request-bytes", UINT, "1572864", "Maximum size of a request in bytes."),
    member(
        "max-concurrent-streams",
        UINT32,
        "4294967295",
        "Maximum number of concurrent streams per client connection.",
    ),
    member(
        "grpc-keepalive-min-time",
        DURATION,
        "5s",
        "Minimum interval between pings of a client.",
    ),
    member(
        "grpc-keepalive-interval",
        DURATION,
        "2h",
        "Interval of the server's pings on an idle connection; 0 disables them.",
    ),
    member(
        "grpc-keepalive-timeout",
        DURATION,
        "20s",
        "Timeout for the response to a ping; 0 disables it.",
    ),
    member(
        "socket-reuse-port",
        BOOL,
        "false",
        "Allow other processes to listen on the same ports.",
    )
    .key_path(&["socket-options", "reuse-port"]),
    member(
        "socket-reuse-address",
        BOOL,
        "false",
        "Allow listening while connections of an earlier process are closing.",
    )
    .key_path(&["socket-options", "reuse-address"]),
    member("enable-grpc-gateway", BOOL, "true", "Serve the JSON API under /v3/."),
    member(
        "raft-read-timeout",
        DURATION,
        "5s",
        "Read timeout of connections between members; at least 5s.",
    )
    .no_key(),
    member(
        "raft-write-timeout",
        DURATION,
        "5s",
        "Write timeout of connections between members; at least 5s.",
    )
    .no_key(),
    member(
        "feature-gates",
        ValueKind::Gates,
        "",
        "Feature gates to set, as Name=true,Other=false. Feature gates:",
    ),
    clustering(
        "initial-advertise-peer-urls",
        URLS,
        "http://localhost:2380",
        "URLs at which other members reach this one.",
    ),
    clustering(
        "initial-cluster",
        TEXT,
        "default=http://localhost:2380",
        "Members of a new cluster, as name=url,name=url.",
    ),
    clustering(
        "initial-cluster-state",
        CLUSTER_STATE,
        "new",
        "new to form a cluster, existing to join one, auto to ask the",
    )
    .second_line("other members. Ignored once the member has a WAL."),
    clustering(
        "initial-cluster-token",
        TEXT,
        "etcd-cluster",
        "Token that makes the ids of clusters different.",
    ),
    clustering(
        "advertise-client-urls",
        URLS,
        "http://localhost:2379",
        "URLs at which clients reach this member.",
    ),
    clustering("discovery", TEXT, "", "URL of the cluster at a discovery service of the v2 API."),
    clustering("discovery-token", TEXT, "", "Token of the cluster at the discovery service.")
        .key_path(&["discovery-config", "token"]),
    clustering("discovery-endpoints", NAMES, "", "Endpoints of the discovery service.")
        .key_path(&["discovery-config", "client", "endpoints"]),
    clustering("discovery-dial-timeout", DURATION, "2s", "Discovery: timeout for connecting.")
        .key_path(&["discovery-config", "client", "dial-timeout"]),
    clustering("discovery-request-timeout", DURATION, "5s", "Discovery: timeout for a request.")
        .key_path(&["discovery-config", "client", "request-timeout"]),
    clustering("discovery-keepalive-time", DURATION, "2s", "Discovery: interval of pings.")
        .key_path(&["discovery-config", "client", "keepalive-time"]),
    clustering(
        "discovery-keepalive-timeout",
        DURATION,
        "6s",
        "Discovery: timeout for the response to a ping.",
    )
    .key_path(&["discovery-config", "client", "keepalive-timeout"]),
    clustering("discovery-insecure-transport", BOOL, "true", "Discovery: connect without TLS.")
        .key_path(&["discovery-config", "client", "secure", "insecure-transport"]),
    clustering(
        "discovery-insecure-skip-tls-verify",
        BOOL,
        "false",
        "Discovery: accept any server certificate. For tests only.",
    )
    .key_path(&["discovery-config", "client", "secure", "insecure-skip-tls-verify"]),
    clustering("discovery-cert", PATH, "", "Discovery: client certificate.").key_path(&[
        "discovery-config",
        "client",
        "secure",
        "cert",
    ]),
    clustering("discovery-key", PATH, "", "Discovery: key of that certificate.").key_path(&[
        "discovery-config",
        "client",
        "secure",
        "key",
    ]),
    clustering("discovery-cacert", PATH, "", "Discovery: trusted CAs.").key_path(&[
        "discovery-config",
        "client",
        "secure",
        "cacert",
    ]),
    clustering("discovery-user", TEXT, "", "Discovery: user[:password].").key_path(&[
        "discovery-config",
        "client",
        "auth",
        "username",
    ]),
    clustering(
        "discovery-password",
        TEXT,
        "",
        "Discovery: password, if it is not part of discovery-user.",
    )
    .key_path(&["discovery-config", "client", "auth", "password"]),
    clustering(
        "discovery-fallback",
        FALLBACK,
        "exit",
        "No effect: the member always exits if discovery fails.",
    )
    .no_key(),
    clustering("discovery-proxy", TEXT, "", "HTTP proxy for connections to the --discovery URL."),
    clustering("discovery-srv", TEXT, "", "DNS domain whose SRV records name the members."),
    clustering("discovery-srv-name", TEXT, "", "Suffix of the SRV records' service name."),
    clustering(
        "strict-reconfig-check",
        BOOL,
        "true",
        "Refuse membership changes that would lose the quorum.",
    ),
    clustering(
        "pre-vote",
        BOOL,
        "true",
        "Ask whether an election could be won before starting it, so that a member",
    )
    .second_line("that was disconnected does not disrupt the cluster."),
    clustering(
        "auto-compaction-retention",
        TEXT,
        "0",
        "History that automatic compaction keeps; 0 disables it.",
    ),
    clustering(
        "auto-compaction-mode",
        TEXT,
        "periodic",
        "Unit of the retention: periodic (hours, or a duration such as 5m) or",
    )
    .second_line("revision (number of revisions)."),
    clustering("enable-v2", BOOL, "false", "Serve the v2 API to clients, as etcd did until 3.5."),
    clustering(
        "v2-deprecation",
        V2_STAGE,
        "write-only",
        "No effect, as in etcd. Values: write-only, write-only-skip-check,",
    )
    .second_line("write-only-drop-data or gone."),
    security("cert-file", PATH, "", "Server certificate for clients.")
        .key_path(&[CLIENT_TLS, "cert-file"]),
    security("key-file", PATH, "", "Key of that certificate.").key_path(&[CLIENT_TLS, "key-file"]),
    security("client-cert-auth", BOOL, "false", "Require client certificates.")
        .key_path(&[CLIENT_TLS, "client-cert-auth"]),
    security(
        "client-cert-file",
        PATH,
        "",
        "Certificate that the server uses as a client; cert-file if empty.",
    )
    .key_path(&[CLIENT_TLS, "client-cert-file"]),
    security("client-key-file", PATH, "", "Key of that certificate.")
        .key_path(&[CLIENT_TLS, "client-key-file"]),
    security("client-crl-file", PATH, "", "Certificate revocation list for clients.")
        .key_path(&["ClientTLSInfo", "CRLFile"]),
    security(
        "client-cert-allowed-hostname",
        LIST,
        "",
        "Allowed host names in client certificates.",
    )
    .key_path(&[CLIENT_TLS, "allowed-hostname"]),
    security("trusted-ca-file", PATH, "", "Trusted CAs of client certificates.")
        .key_path(&[CLIENT_TLS, "trusted-ca-file"]),
    security("auto-tls", BOOL, "false", "Generate a self-signed server certificate for clients.")
        .key_path(&[CLIENT_TLS, "auto-tls"]),
    security("peer-cert-file", PATH, "", "Server certificate for members.")
        .key_path(&[PEER_TLS, "cert-file"]),
    security("peer-key-file", PATH, "", "Key of that certificate.")
        .key_path(&[PEER_TLS, "key-file"]),
    security("peer-client-cert-auth", BOOL, "false", "Require certificates of members.")
        .key_path(&[PEER_TLS, "client-cert-auth"]),
    security(
        "peer-client-cert-file",
        PATH,
        "",
        "Certificate for connections to members; peer-cert-file if empty.",
    )
    .key_path(&[PEER_TLS, "client-cert-file"]),
    security("peer-client-key-file", PATH, "", "Key of that certificate.")
        .key_path(&[PEER_TLS, "client-key-file"]),
    security("peer-trusted-ca-file", PATH, "", "Trusted CAs of member certificates.")
        .key_path(&[PEER_TLS, "trusted-ca-file"]),
    security("peer-cert-allowed-cn", LIST, "", "Allowed common names in member certificates.")
        .key_path(&[PEER_TLS, "allowed-cn"]),
    security("peer-cert-allowed-hostname", LIST, "", "Allowed host names in member certificates.")
        .key_path(&[PEER_TLS, "allowed-hostname"]),
    security("peer-auto-tls", BOOL, "false", "Generate a self-signed certificate for members.")
        .key_path(&[PEER_TLS, "auto-tls"]),
    security("peer-crl-file", PATH, "", "Certificate revocation list for members.")
        .key_path(&["PeerTLSInfo", "CRLFile"]),
    security(
        "peer-skip-client-san-verification",
        BOOL,
        "false",
        "Do not check that a member's address is in its certificate.",
    )
    .key_path(&[PEER_TLS, "skip-client-san-verification"]),
    security(
        "self-signed-cert-validity",
        UINT,
        "1",
        "Validity of generated certificates in years.",
    ),
    security(
        "cipher-suites",
        LIST,
        "",
        "Allowed cipher suites; empty allows all that are supported.",
    ),
    security("tls-min-version", TEXT, "TLS1.2", "Minimum TLS version: TLS1.2 or TLS1.3."),
    security(
        "tls-max-version",
        TEXT,
        "",
        "Maximum TLS version: TLS1.2 or TLS1.3; empty means no limit.",
    ),
    security(
        "cors",
        ValueKind::Origins,
        "*",
        "Origins for CORS; * allows all. If unset, plain loopback refuses other sites.",
    ),
    security(
        "host-whitelist",
        NAMES,
        "*",
        "Allowed host names in plain HTTP; * allows all. Listed names are not other sites.",
    )
    .comma_separated(),
    auth("auth-token", TEXT, "simple", "Type of auth tokens: simple, or jwt with its options."),
    auth("bcrypt-cost", UINT, "10", "Cost of the bcrypt hash of passwords, from 4 to 31."),
    auth("auth-token-ttl", UINT, "300", "Lifetime of simple tokens in seconds."),
    monitoring("enable-pprof", BOOL, "false", "Serve /debug/pprof/, without Go's profiles."),
    monitoring(
        "metrics",
        TEXT,
        "basic",
        "basic, or extensive to add histograms of request durations.",
    ),
    monitoring("listen-metrics-urls", URLS, "", "Additional URLs for /metrics and /health."),
    logging("logger", TEXT, "zap", "No effect: the log always has zap's format."),
    logging(
        "log-outputs",
        ValueKind::Paths,
        "default",
        "Log outputs: default, stderr, stdout, systemd/journal or files.",
    ),
    logging(
        "log-level",
        TEXT,
        "info",
        "Minimum log level: debug, info, warn, error, panic or fatal.",
    ),
    logging("log-format", TEXT, "json", "Log format: json or console."),
    logging(
        "enable-log-rotation",
        BOOL,
        "false",
        "Rotate the log file; requires a single file in log-outputs.",
    ),
    logging(
        "log-rotation-config-json",
        TEXT,
        ROTATION,
        "Log rotation: maxsize in MB, maxage in days (0 means no limit),",
    )
    .second_line("maxbackups (0 keeps all), localtime in the names of old files, compress."),
    logging(
        "warning-unary-request-duration",
        DURATION,
        "300ms",
        "Duration above which a request is logged as slow.",
    ),
    tracing(
        "enable-distributed-tracing",
        BOOL,
        "false",
        "Send trace spans to an OpenTelemetry collector.",
    ),
    tracing("distributed-tracing-address", TEXT, "localhost:4317", "Address of the collector."),
    tracing(
        "distributed-tracing-service-name",
        TEXT,
        "etcd",
        "Service name, the same for all members.",
    ),
    tracing("distributed-tracing-instance-id", TEXT, "", "Instance id, different for each member."),
    tracing(
        "distributed-tracing-sampling-rate",
        INT,
        "0",
        "Number of requests to trace per million.",
    ),
    features(
        "corrupt-check-time",
        DURATION,
        "0s",
        "Interval of data comparisons between members; 0 disables them.",
    ),
    features(
        "compact-hash-check-time",
        DURATION,
        "1m",
        "Interval of compaction hash comparisons between members.",
    ),
    features(
        "compaction-batch-limit",
        INT,
        "0",
        "Maximum number of revisions deleted per compaction step; 0 means 1000.",
    ),
    features(
        "compaction-sleep-interval",
        DURATION,
        "0",
        "Pause between compaction steps; 0 means 10ms.",
    ),
    features(
        "watch-progress-notify-interval",
        DURATION,
        "0",
        "Interval of progress notifications to watchers; 0 means 10m.",
    ),
    features(
        "warning-apply-duration",
        DURATION,
        "100ms",
        "Duration above which applying an entry is logged as slow.",
    ),
    features(
        "bootstrap-defrag-threshold-megabytes",
        UINT,
        "0",
        "Defragment at start if this frees at least this many megabytes; 0 disables it.",
    ),
    features("max-learners", INT, "1", "Maximum number of learners in the cluster."),
    features(
        "snapshot-catchup-entries",
        UINT,
        "5000",
        "Number of entries kept after a snapshot, for slow members.",
    ),
    features("downgrade-check-time", DURATION, "5s", "Interval of checks of the downgrade status."),
    unsafe_feature(
        "force-new-cluster",
        BOOL,
        "false",
        "Start a new cluster with this member and its existing data.",
    ),
    unsafe_feature(
        "unsafe-no-fsync",
        BOOL,
        "false",
        "Do not sync writes to disk. A crash loses acknowledged writes.",
    ),
    extension("join", URLS, "", "Peer or client URLs of a cluster to join if there is no data."),
    extension("auto-rejoin", BOOL, "false", "Replace this member if its data is lost or damaged."),
    extension("auto-promote", BOOL, "false", "Have this member promoted while it is a learner.")
        .second_line("On by default for a member that joins by itself."),
    extension("max-voters", UINT32, "7", "Stay a learner if the cluster has this many voters.")
        .second_line("Applies to --auto-promote. 0 is no limit."),
    extension("learner-serves-clients", BOOL, "false", "As a learner, answer like a follower."),
    extension(
        "rejoin-if-removed",
        BOOL,
        "false",
        "Join again if this member finds at its start that it was removed.",
    ),
    extension("rejoin-delay", MILLIS, "0s", "Time to wait before joining, after a removal.")
        .second_line("Applies to a new member that sees another learner being removed."),
    extension(
        "rejoin-delay-at-start",
        BOOL,
        "false",
        "With --rejoin-delay, do not take this start for a wish to join again.",
    ),
    extension(
        "strict-membership",
        BOOL,
        "false",
        "Be unready with wrong peer URLs. With --rejoin-if-removed, exit for another cluster.",
    ),
    extension("join-user", TEXT, "", "User with the role root, to join a cluster with auth."),
    extension("join-password-file", PATH, "", "File with the password of --join-user."),
    extension("join-cert", PATH, "", "Client certificate to join; default: that of the peers."),
    extension("join-key", PATH, "", "Key of --join-cert."),
    extension("join-cacert", PATH, "", "CA of the other members' client URLs.")
        .second_line("Default: --peer-trusted-ca-file."),
    extension("join-insecure-skip-tls-verify", BOOL, "false", "Join: accept any certificate."),
    extension("initial-snapshot", PATH, "", "Snapshot to restore if this member forms a cluster."),
    extension("initial-backup", TEXT, "", "URL of a backup to restore if it forms a cluster."),
    extension(
        "metrics-only-while-waiting",
        BOOL,
        "false",
        "Close --listen-metrics-urls when the member has found its cluster.",
    ),
    extension(
        "max-cluster-version",
        TEXT,
        "",
        "Highest cluster version, from 3.4 to 3.7, so that this version of etcd can return.",
    ),
    extension(
        "leader-priority",
        INT,
        "0",
        "Members with a higher priority are preferred as leader.",
    ),
    extension("backup-url", LIST, "", "Targets of continuous backups, separated by commas.")
        .second_line("Each is file:///DIR, s3://BUCKET/PATH, az://... or gs://...")
        .comma_separated(),
    extension("backup-key-file", PATH, "", "File with keys; the first one encrypts the backups."),
    extension("backup-log-interval", MILLIS, "1s", "Interval of uploads of new entries."),
    extension("backup-full-interval", SECONDS, "6h", "Interval of uploads of a full copy."),
    extension(
        "backup-retention",
        MINUTES,
        "7d",
        "Time for which any moment can be restored; 0 deletes no backup.",
    ),
    extension("backup-keep-daily", UINT, "30", "Number of days that keep one full copy."),
    extension("backup-buffer-bytes", SIZE, "64MiB", "Memory for entries that await an upload.")
        .second_line(LESS_IF_LIMITED),
    extension(
        "backup-verify-interval",
        SECONDS,
        "24h",
        "Time between two rehearsals of a restore; 0 disables them.",
    ),
    extension("enable-console", BOOL, "false", "Serve a web console at /console on client URLs."),
    extension("console-allow-writes", BOOL, "false", "Let the console change and delete keys."),
    extension(
        "disk-stall-timeout",
        MILLIS,
        "2s",
        "A disk operation that takes longer is a stall; 0 disables the detection.",
    ),
    extension(
        "slow-leader-transfer",
        BOOL,
        "true",
        "Transfer the leadership if this disk is much slower than those of the others.",
    ),
    extension(
        "move-clients",
        BOOL,
        "false",
        "Disconnect clients while this member cannot serve them and others can.",
    ),
    extension("disk-space-warning", BOOL, "true", "Warn if the disk is nearly full."),
    extension(
        "data-checksums",
        BOOL,
        "true",
        "Keep checksums of the db file, and stop serving if it is damaged.",
    ),
    extension(
        "scrub-interval",
        SECONDS,
        "24h",
        "Time between two background checks of the whole db file; 0 disables them.",
    ),
    extension(
        "history-check",
        BOOL,
        "true",
        "Keep the data, and stop serving, if the leader contradicts the committed log.",
    ),
    extension(
        "request-memory-bytes",
        SIZE,
        "64MiB",
        "Bytes of memory for large reads and writes in progress; 0 is no limit.",
    )
    .second_line(LESS_IF_LIMITED),
    extension(
        "fair-scheduling",
        BOOL,
        "true",
        "Let clients take turns for writes and large reads.",
    ),
    extension(
        "max-watches",
        UINT,
        "0",
        "Maximum number of watches. If unset, memory is the limit; a given 0 is no limit.",
    ),
    extension(
        "max-watches-per-client",
        UINT,
        "0",
        "Maximum number of watches of one client on this member; 0 is no limit.",
    ),
    extension(
        "hold-cpu",
        BOOL,
        "false",
        "Keep the CPU between requests on a busy machine, which lowers latency.",
    ),
    extension(
        "alarm-auto-disarm",
        BOOL,
        "false",
        "Disarm this member's NOSPACE alarm when a tenth of its quota is free again.",
    ),
    extension(
        "audit-log",
        PATH,
        "",
        "Audit log file with a line for each request; empty disables it.",
    ),
    extension(
        "audit-log-methods",
        NAMES,
        "",
        "Methods in the audit log, as Put, etcdserverpb.KV or etcdserverpb.KV/Put;",
    )
    .second_line("empty logs all."),
    extension(
        "audit-log-prefixes",
        NAMES,
        "",
        "Key prefixes of the requests in the audit log; empty logs all.",
    ),
    extension(
        "audit-log-rotation-json",
        TEXT,
        ROTATION,
        "Rotation of the audit log, as in log-rotation-config-json.",
    ),
    extension("go-metrics", BOOL, "false", "Serve substitutes for the metrics of the Go runtime."),
    extension(
        "slow-request-log-duration",
        MILLIS,
        "0s",
        "Log the timings of requests that take longer; 0 disables it.",
    ),
    extension("quota-file", PATH, "", "File with limits for prefixes; read again when it changes."),
    extension(
        "catch-up-log-bytes",
        ValueKind::SignedSize,
        "-1",
        "Bytes of log to keep for members that are behind; -1 follows the size of the data.",
    ),
    extension(
        "compaction-scan",
        TEXT,
        "auto",
        "Whether a compaction hashes all records: auto (up to 1 GiB), always or never.",
    ),
    extension("value-memory-bytes", SIZE, "512MiB", "Bytes of memory for the newest values.")
        .second_line(LESS_IF_LIMITED),
    extension("page-cache-bytes", SIZE, "4MiB", "Bytes of memory for pages of the db file.")
        .second_line(LESS_IF_LIMITED),
    extension(
        "recent-events-bytes",
        SIZE,
        "2MiB",
        "Bytes of memory for recent events; slower watchers read the db file.",
    )
    .second_line(LESS_IF_LIMITED),
    extension(
        "v2-history",
        UINT,
        "1000",
        "Number of events of the v2 API that are kept for watchers, at least 1000.",
    ),
    hidden("config-file", PATH, "", "Config file, which replaces all other options.").no_key(),
    hidden("version", BOOL, "false", "Print the version.").no_key(),
    removed("cluster-active-size"),
    removed("cluster-remove-delay"),
    removed("cluster-sync-interval"),
    removed("config"),
    removed("force"),
    removed("max-result-buffer"),
    removed("max-retry-attempts"),
    removed("peer-heartbeat-interval"),
    removed("peer-election-timeout"),
    removed("retry-interval"),
    removed("snapshot"),
    removed("v"),
    removed("vv"),
    removed("test.coverprofile"),
    removed("test.outputdir"),
];
